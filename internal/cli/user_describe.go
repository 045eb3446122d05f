package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func userDescribeCommand() *command {
	var client string
	return &command{
		name: "describe", args: "USER", minArgs: 1, maxArgs: 1, summary: "Show a user's passwords, logins, tokens, quotas and ACLs",
		detail: `
It needs Describe and DescribeConfigs on the cluster, and Alter for the tokens. It names the parts that it could not see,
and then exits with 4. The last login is known for users with a password.
With --client it prints only the settings with which such a client logs in as this user, also at the schema registry.`,
		flags: func(f *cmdline.FlagSet) { addChoiceFlag(f, &client, "client", ops.ClientKinds...) },
		runConnected: func(ctx context.Context, a *admin, args []string) error {
			if client != "" {
				return a.printClientSettings(ctx, a, args[0], client)
			}
			u, err := a.DescribeUser(ctx, args[0])
			if err != nil {
				return err
			}
			if u.IsUnknown() {
				return &session.Failure{What: "there is no user " + args[0], Why: "no password, ACL, quota or token has this name",
					Advice: "Name an account of a directory as Account:NAME@DOMAIN."}
			}
			return a.showUser(u)
		},
	}
}

func (e *env) showUser(u *ops.UserDescription) error {
	result := struct {
		*ops.UserDescription
		ACLs []ops.NamedACL `json:"acls"`
	}{u, ops.NameACLs(u.ACLs)}
	err := e.showVerdict(result, func(w io.Writer) { writeUser(w, u, time.Now()) }, len(u.NotSeen) > 0)
	printEach(e.Stderr, "not seen: ", u.NotSeen)
	return err
}

// writeUser writes a line with a label for each fact about a user.
func writeUser(w io.Writer, u *ops.UserDescription, now time.Time) {
	add := func(label, format string, args ...any) { printLine(w, "%-12s %s", label, fmt.Sprintf(format, args...)) }
	at := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	add("user", "%s%s", u.User, textIf(u.IsSuperUser, " (a super user: ACLs do not limit it)"))
	for _, p := range u.Passwords {
		text := p.Mechanism + ", of unknown age"
		if !p.Set.IsZero() {
			text = fmt.Sprintf("%s, set at %s (%s ago)", p.Mechanism, at(p.Set), ops.FormatCount(max(0, int(now.Sub(p.Set).Hours()/24)), "day"))
		}
		add("password", "%s%s", text, textIf(!p.OldExpires.IsZero(), "; the old one is valid until "+at(p.OldExpires)))
	}
	if use := u.Use; use != nil && !use.Deleted.IsZero() && len(u.Passwords) == 0 {
		add("password", "deleted")
	}
	if use := u.Use; use != nil && use.LastLogin.IsZero() {
		add("last login", "none since %s", at(use.KnownSince))
	} else if use != nil {
		add("last login", "%s", at(use.LastLogin))
	}
	for _, c := range u.Connections {
		add("connections", "%d from %s, client id %s", c.Count, c.Host, c.ClientID)
	}
	if u.Connections != nil && len(u.Connections) == 0 {
		add("connections", "none")
	}
	for _, t := range u.Tokens {
		add("token", "%s of %s, valid until %s", t.ID, t.Owner, at(time.UnixMilli(t.ExpiryMs)))
	}
	for _, q := range u.Quotas {
		for _, key := range slices.Sorted(maps.Keys(q.Values)) {
			add("quota", "%s=%.15g for %s", key, q.Values[key], q.Entity)
		}
	}
	for _, group := range u.Groups {
		add("member of", "%s", group)
	}
	for i := range u.ACLs {
		add("ACL", "%s", ops.FormatACL(&u.ACLs[i]))
	}
}

// printClientSettings prints a file for one kind of client. What a person has to add goes to standard error.
func (e *env) printClientSettings(ctx context.Context, a *admin, user, client string) error {
	credentials, err := ops.ScramUsers(ctx, a.AsClient(), user)
	if err != nil {
		return err
	}
	if !hasUser(credentials, user) {
		return &session.Failure{What: "there is no user " + user + " with a SCRAM password"}
	}
	login := ops.Login{User: user}
	login.Address, login.Protocol = e.findSASLListener(ctx, a)
	login.Mechanism = ops.ChooseMechanism(ctx, a.AsClient(), credentials)
	registry, err := e.RegistryURL("")
	if err != nil {
		return err
	}
	if registry == "" {
		urls, err := a.registryURLs(ctx, login.Protocol != "SASL_PLAINTEXT")
		if err != nil && err != errNoRegistry { //nolint:errorlint // a cluster need not have a registry
			return err
		}
		registry = strings.Join(urls, ",")
	}
	settings := login.SettingsOf(client, registry)
	printEach(e.Stderr, "", login.Hints())
	return e.reportDone(settings, settings.Text)
}
