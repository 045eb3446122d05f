package cli

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
)

// rootCommand declares the tree of administration commands.
func rootCommand() *command {
	return &command{name: "barnabas", sub: []*command{
		topicCommand(), groupCommand(), configCommand(), produceCommand(), consumeCommand(), copyCommand(),
		backupCommand(), restoreCommand(), schemaCommand(), clusterCommand(), topCommand(), clientCommand(),
		aclCommand(), userCommand(), quotaCommand(), tokenCommand(), certCommand(), keyCommand(), mirrorCommand(),
		remoteCommand(), auditCommand(), securityCommand(), applyCommand(), exportCommand(),
		tenantCommand(), profileCommand(),
	}}
}

// run runs a command whose flags are set. It prints the command's error, and returns nil or an [ExitCode].
func (e *env) run(c *command, path string, args []string) error {
	if e.output != "table" && e.output != "json" && (e.output != "html" || !c.html) {
		if c.html {
			return cmdline.Usagef("-o must be table, json or html, not %q", e.output)
		}
		return cmdline.Usagef("-o must be table or json, not %q", e.output)
	}
	stop := e.CancelOnSignal()
	defer stop()
	var err error
	if c.destroys && !e.execute && !e.validateOnly {
		err = e.CheckUnprotected()
	}
	if err == nil && c.runConnected != nil {
		err = e.withAdmin(func(ctx context.Context, a *admin) error { return c.runConnected(ctx, a, args) })
	} else if err == nil {
		err = c.run(e, args)
	}
	if usage, ok := errors.AsType[*cmdline.UsageError](err); ok && usage.Path == "" {
		usage.Path = path
	}
	return Exit(e.ExitCode(err))
}

// addGlobalFlags adds the flags that every administration command has. For otherOutput, see [command].
func (e *env) addGlobalFlags(f *cmdline.FlagSet, otherOutput func(string) error) {
	e.Bootstrap, e.output, e.Timeout = e.Getenv("BARNABAS_BOOTSTRAP"), "table", 10*time.Second
	e.CommandConfig = e.Getenv("BARNABAS_COMMAND_CONFIG")
	e.AsNode = e.Getenv("BARNABAS_AS_NODE")
	e.Flags = &session.ConnectionFlags{}
	noted := func(value *string, isGiven *bool) func(string) error {
		return func(s string) error { *value, *isGiven = s, true; return nil }
	}
	f.Global = true
	f.String(&e.Flags.Profile, "profile", 0, "NAME", "use the address and the login of this profile (BARNABAS_PROFILE, or the current profile)")
	f.NotEmpty()
	f.SetCompletion("profile")
	f.Add("bootstrap-server", 'b', "HOST:PORT,...", "addresses of brokers to connect to first (BARNABAS_BOOTSTRAP, or "+session.DefaultBootstrap+")",
		noted(&e.Bootstrap, &e.Flags.HasAddress))
	f.NotEmpty()
	f.Add("command-config", 'C', "FILE", "properties of the client: security.protocol, sasl.*, ssl.* (BARNABAS_COMMAND_CONFIG)",
		noted(&e.CommandConfig, &e.Flags.HasLogin))
	f.Add("as-node", 0,
		"FILE|env", "connect with the identity of the broker that this server.properties, or this container's environment, configures (BARNABAS_AS_NODE)",
		noted(&e.AsNode, &e.Flags.HasLogin))
	f.Strings(&e.Properties, "client-property", 'X', "KEY=VALUE", "a property of the client; may be repeated")
	f.Add("output", 'o', "table|json", "output format", func(s string) error {
		if otherOutput != nil && s != "table" && s != "json" {
			return otherOutput(s)
		}
		e.output = s
		return nil
	})
	f.Duration(&e.Timeout, "timeout", 0, "DURATION", "time limit for requests to the cluster")
	f.NoteGiven(&e.HasTimeout)
	f.Global = false
}
