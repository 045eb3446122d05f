package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// env is the session of one tool.
type env struct {
	*session.Env
	zooKeeper string // the value of --zookeeper
}

// admin is an [ops.Admin] with the methods of this package, some of which print.
type admin struct {
	*ops.Admin
	env *env
}

// withAdmin is [session.Env.WithAdmin] for an admin of this package.
func (e *env) withAdmin(fn func(ctx context.Context, a *admin) error) error {
	if e.zooKeeper != "" {
		if err := e.bootstrapFromZooKeeper(); err != nil {
			return err
		}
	}
	return e.WithAdmin(func(ctx context.Context, a *ops.Admin) error { return fn(ctx, &admin{a, e}) })
}

// kafkaTool implements one of Apache Kafka's command-line tools. Its flags, output and exit codes match Apache's as far as
// scripts depend on them.
type kafkaTool func(e *env, args []string) error

// ToolName returns the name of the Kafka tool that a program name stands for, or "" if there is none. It runs at every start
// of the process, so it must stay cheap.
func ToolName(program string) string {
	name := filepath.Base(program)
	if !strings.HasPrefix(name, "kafka-") && !strings.HasPrefix(name, "zookeeper-") {
		return ""
	}
	return strings.TrimSuffix(name, ".sh")
}

// Names returns the names of the tools that [Run] has, sorted.
func Names() []string { return slices.Sorted(maps.Keys(kafkaTools())) }

func kafkaTools() map[string]kafkaTool {
	return map[string]kafkaTool{
		"kafka-acls":                runKafkaACLs,
		"kafka-broker-api-versions": runKafkaBrokerAPIVersions,
		"kafka-delegation-tokens":   runKafkaDelegationTokens,
		"kafka-topics":              runKafkaTopics,
		"kafka-configs":             runKafkaConfigs,
		"kafka-consumer-groups":     runKafkaConsumerGroups,
		"kafka-console-producer":    runKafkaConsoleProducer,
		"kafka-console-consumer":    runKafkaConsoleConsumer,
		"kafka-features":            runKafkaFeatures,
		"kafka-get-offsets":         runKafkaGetOffsets,
		"kafka-log-dirs":            runKafkaLogDirs,
		"kafka-dump-log":            runKafkaDumpLog,
		"kafka-reassign-partitions": runKafkaReassignPartitions,
		"kafka-producer-perf-test":  runKafkaProducerPerf,
		"kafka-consumer-perf-test":  runKafkaConsumerPerf,
	}
}

// insteadOfTools maps the Kafka tools that this program does not implement to the commands to use instead.
var insteadOfTools = map[string]string{
	"kafka-client-metrics":  "barnabas config",
	"kafka-cluster":         "barnabas cluster info",
	"kafka-delete-records":  "barnabas topic delete-records",
	"kafka-groups":          "barnabas group list",
	"kafka-leader-election": "barnabas cluster elect",
	"kafka-metadata-quorum": "barnabas cluster quorum",
	"kafka-server-stop":     "systemctl stop barnabas, or kill PID", // SIGTERM is a clean stop
	"kafka-transactions":    "barnabas cluster producers",

	// The scripts of older releases, and of Confluent.
	"kafka-avro-console-consumer":      "barnabas consume",
	"kafka-avro-console-producer":      "barnabas produce --value-schema latest",
	"kafka-consumer-offset-checker":    "barnabas group describe",
	"kafka-mirror-maker":               "barnabas mirror create",
	"kafka-preferred-replica-election": "barnabas cluster elect",
	"kafka-replay-log-producer":        "barnabas copy",
	"kafka-replica-verification":       "barnabas topic describe --under-replicated",
	"kafka-simple-consumer-shell":      "barnabas consume",
	"zookeeper-server-start":           "zkServer.sh of Apache ZooKeeper",
	"zookeeper-server-stop":            "zkServer.sh of Apache ZooKeeper",
	"zookeeper-shell":                  "zkCli.sh of Apache ZooKeeper",
}

// toolError is an error that is printed verbatim, in the Kafka tool's wording and on the stream that the tool uses for it.
type toolError struct {
	text   string
	stdout bool
}

func (e *toolError) Error() string { return e.text }

// Run runs the tool that [ToolName] has named, and returns its exit code, which is 0 or 1, as in Apache's tools. For a tool
// that this package lacks, it prints what to use instead. Run is safe for concurrent use.
func Run(name string, args []string, s session.Streams) int {
	e := &env{Env: session.NewEnv(s)}
	stop := e.CancelOnSignal()
	defer stop()
	tool := kafkaTools()[name]
	if instead := replacementOf(name, args); instead != "" {
		fmt.Fprintf(e.Stderr, "%s is not among the Kafka commands that this program has. Use: %s\n", name, instead)
		return session.ExitError
	}
	if tool == nil {
		fmt.Fprintf(e.Stderr, "%s is not among the Kafka commands that this program has: %s. Apache Kafka's own commands work with Barnabas too\n",
			name, strings.Join(Names(), ", "))
		return session.ExitError
	}
	e.Timeout = 30 * time.Second
	err := tool(e, args)
	var own *toolError
	var usage *cmdline.UsageError
	switch {
	case err == nil, errors.Is(err, errHelp):
		return session.ExitOK
	case errors.As(err, &own):
		if own.stdout {
			fmt.Fprintln(e.Stdout, own.text)
		} else {
			fmt.Fprintln(e.Stderr, own.text)
		}
		return session.ExitError
	case errors.As(err, &usage):
		fmt.Fprintf(e.Stderr, "%s\n%s --help shows its options\n", usage.Message, name)
		return session.ExitError
	}
	return min(e.ExitCode(err), session.ExitError)
}

// toolFlags is the flag set of a Kafka tool, including the flags that all tools share.
type toolFlags struct {
	cmdline.FlagSet
	version bool
	// If bootstrapLater is set, --bootstrap-server is optional: the tool may need none, or find it in the client properties.
	bootstrapLater bool
}

func (e *env) newToolFlags() *toolFlags {
	f := &toolFlags{}
	e.Bootstrap, e.CommandConfig, e.AsNode = e.Getenv("BARNABAS_BOOTSTRAP"), e.Getenv("BARNABAS_COMMAND_CONFIG"), e.Getenv("BARNABAS_AS_NODE")
	f.String(&e.Bootstrap, "bootstrap-server", 0, "HOST:PORT,...", "addresses of brokers to connect to first")
	f.String(&e.CommandConfig, "command-config", 0, "FILE", "client properties file")
	f.Bool(&f.version, "version", 0, "show the version")
	return f
}

// parseToolFlags reads a tool's command line, which may have flags only.
func (e *env) parseToolFlags(f *toolFlags, args []string) error {
	err := f.parse(args)
	if errors.Is(err, errHelp) {
		fmt.Fprintln(e.Stdout, "Options:")
		for i := range f.Flags {
			fmt.Fprintf(e.Stdout, "  --%-38s %s\n", f.Flags[i].Name+" "+f.Flags[i].Placeholder, f.Flags[i].Usage)
		}
		return errHelp
	}
	if err != nil {
		return &cmdline.UsageError{Message: err.Error()}
	}
	if f.version {
		fmt.Fprintln(e.Stdout, "barnabas")
		return errHelp
	}
	if e.zooKeeper != "" {
		if e.Controllers != "" {
			return f.checkExclusive("zookeeper", "bootstrap-controller")
		}
		e.CommandConfig, e.AsNode = "", "" // the variables may be for another cluster
		return f.checkExclusive("zookeeper", "bootstrap-server", "command-config")
	}
	if e.Bootstrap == "" && e.Controllers == "" && !f.bootstrapLater {
		return &cmdline.UsageError{Message: "Missing required argument \"[bootstrap-server]\""}
	}
	return nil
}

// parseAdminFlags is parseToolFlags for a tool that uses Kafka's admin client. It also applies the client's properties.
func (e *env) parseAdminFlags(f *toolFlags, args []string) error {
	if err := e.parseToolFlags(f, args); err != nil {
		return err
	}
	var c clientSettings
	_, err := e.configureClient(&c, c.adminProperties(e.Controllers != ""), propertySources{})
	return err
}

// checkExclusive returns an error, in Kafka's words, if the named option is given together with any of the other listed options.
func (f *toolFlags) checkExclusive(name string, others ...string) error {
	for _, other := range others {
		if f.isGiven(name) && f.isGiven(other) {
			return &cmdline.UsageError{Message: fmt.Sprintf(`Option "[%s]" can't be used with option "[%s]"`, other, name)}
		}
	}
	return nil
}

// topicNameMatcher returns a matcher for topic names in the syntax of Kafka's tools: a regular expression in which commas separate
// alternatives.
func topicNameMatcher(pattern string) (func(string) bool, error) {
	if pattern == "" {
		return func(string) bool { return true }, nil
	}
	cleaned := strings.Trim(strings.NewReplacer(",", "|", " ", "").Replace(pattern), `"'`)
	re, err := regexp.Compile("^(?:" + cleaned + ")$")
	if err != nil {
		return nil, &cmdline.UsageError{Message: fmt.Sprintf("%s is an invalid regex.", pattern)}
	}
	return re.MatchString, nil
}
