package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/aclflags"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func userCommand() *command {
	return &command{name: "user", summary: "list, describe, create and delete SCRAM users, and hash passwords for PLAIN", sub: []*command{
		userListCommand(), userDescribeCommand(), userCreateCommand(),
		userPasswordCommand(), userExpireOldPasswordCommand(), userDeleteCommand(), userHashCommand(),
	}}
}

func userListCommand() *command {
	return &command{
		name: "list", args: "[USER]...", maxArgs: -1, summary: "List users and their mechanisms",
		runConnected: func(ctx context.Context, a *admin, args []string) error {
			list, err := ops.ScramUsers(ctx, a.AsClient(), args...)
			if err != nil {
				return err
			}
			for _, name := range args {
				if !hasUser(list, name) {
					return &session.Failure{What: "there is no user " + name}
				}
			}
			if list == nil {
				list = []ops.ScramCredential{}
			}
			t := newTable("USER", "MECHANISM", ">ITERATIONS")
			for _, c := range list {
				t.addRow(c.User, c.Mechanism, formatNumber(c.Iterations))
			}
			return a.show(list, t.writeTo)
		},
	}
}

func hasUser(list []ops.ScramCredential, name string) bool {
	return slices.ContainsFunc(list, func(c ops.ScramCredential) bool { return c.User == name })
}

// scramFlags are the flags of the commands user create and user password.
type scramFlags struct {
	mechanisms []string
	iterations int32
	password   passwordSource
}

func (s *scramFlags) addFlags(f *cmdline.FlagSet, otherwise string) {
	f.Strings(&s.mechanisms, "mechanism", 'm', "MECHANISM", "SCRAM-SHA-256 or SCRAM-SHA-512; may be repeated (default: "+otherwise+")")
	f.SetCompletion("SCRAM-SHA-256|SCRAM-SHA-512")
	f.Int32(&s.iterations, "iterations", 0, "N", "hash iterations, 4096 to 16384 (default: 8192)")
	s.password.addFlags(f)
}

// change returns the change that the flags ask for.
func (s *scramFlags) change(user string) (c ops.PasswordChange, err error) {
	c = ops.PasswordChange{User: user, Iterations: int(s.iterations)}
	if c.Iterations != 0 && (c.Iterations < ops.ScramMinIterations || c.Iterations > ops.ScramMaxIterations) {
		return c, cmdline.Usagef("--iterations must be between %d and %d", ops.ScramMinIterations, ops.ScramMaxIterations)
	}
	c.Mechanisms, err = parseMechanisms(s.mechanisms)
	return c, err
}

func mechanismNames(mechanisms []kadm.ScramMechanism) (names []string) {
	for _, m := range mechanisms {
		names = append(names, m.String())
	}
	return names
}

func parseMechanisms(names []string) ([]kadm.ScramMechanism, error) {
	var list []kadm.ScramMechanism
	for _, name := range names {
		for _, one := range cmdline.SplitList(name) {
			m := ops.ParseScramMechanism(one)
			if m == 0 {
				return nil, cmdline.Usagef("%q is neither SCRAM-SHA-256 nor SCRAM-SHA-512", one)
			}
			list = append(list, m)
		}
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

func userCreateCommand() *command {
	var s scramFlags
	var roles aclflags.Options
	return &command{
		name: "create", args: "USER", minArgs: 1, maxArgs: 1, summary: "Create a user with a password, and optionally its ACLs",
		detail: passwordDetail + "\nIt prints the settings for clients in Java, Spring Boot, librdkafka and Go. They have the password only with --generate.",
		flags: func(f *cmdline.FlagSet) {
			s.addFlags(f, "SCRAM-SHA-512")
			roles.RoleFlags(f)
		},
		run: func(e *env, args []string) error {
			acls, err := roles.RoleACLs(args[0])
			if err != nil {
				return err
			}
			if len(s.mechanisms) == 0 {
				s.mechanisms = []string{kadm.ScramSha512.String()}
			}
			change, err := s.change(args[0])
			if err != nil {
				return err
			}
			change.IsNew, change.ACLs = true, acls
			return e.setPassword(change, &s.password)
		},
	}
}

func userPasswordCommand() *command {
	var s scramFlags
	var keepOld time.Duration
	return &command{
		name: "password", args: "USER", minArgs: 1, maxArgs: 1, summary: "Change a user's password",
		needsExecute: "for the password of the nodes, unless --keep-old is given",
		detail: passwordDetail + "\nNew connections need the new password. Existing ones stay open, unless the brokers have\n" +
			"security.profile=strict or barnabas.sasl.close.on.password.change=true." + keepOldDetail,
		flags: func(f *cmdline.FlagSet) {
			s.addFlags(f, "all of the user's mechanisms")
			addOldPasswordFlag(f, &keepOld, "keep-old", "keep the old password valid for this long, such as 24h")
		},
		run: func(e *env, args []string) error {
			if keepOld > 0 {
				if err := s.checkKeepOld(); err != nil {
					return err
				}
			}
			change, err := s.change(args[0])
			if err != nil {
				return err
			}
			change.KeepOld = keepOld
			return e.setPassword(change, &s.password)
		},
	}
}

// plainIterations is the default iteration count of `user hash`. With it, the broker needs about a tenth of a second to
// check the password at a user's first login.
const plainIterations = 210_000

func userHashCommand() *command {
	var source passwordSource
	var iterations int32
	return &command{
		name: "hash", args: "USER", minArgs: 1, maxArgs: 1, summary: "Hash a password for PLAIN in a JAAS configuration",
		detail: passwordDetail + `
It prints an option to add to the PlainLoginModule in the broker's configuration, and contacts no broker. Do not use the
option with Apache Kafka, which would treat the hash itself as the password.`,
		flags: func(f *cmdline.FlagSet) {
			f.Int32(&iterations, "iterations", 0, "N", fmt.Sprintf("hash iterations, 10000 to 1000000 (default: %d)", plainIterations))
			source.addFlags(f)
		},
		run: func(e *env, args []string) error {
			if strings.ContainsAny(args[0], " \t\"'=;") {
				return cmdline.Usagef("the user name %q must not contain whitespace, quotes, = or ;", args[0])
			}
			if iterations == 0 {
				iterations = plainIterations
			}
			if _, err := auth.HashPlainPassword("", int(iterations)); err != nil {
				return cmdline.Usagef("--iterations: %v", err)
			}
			password, made, err := source.read(e, args[0])
			if err != nil {
				return err
			}
			hash, err := auth.HashPlainPassword(password, int(iterations))
			if err != nil {
				return err
			}
			result := struct {
				User     string `json:"user"`
				Hash     string `json:"hash"`
				Password string `json:"password,omitempty"`
			}{User: args[0], Hash: hash}
			lines := []string{fmt.Sprintf("user_%s=%q", args[0], hash)}
			if made {
				result.Password = password
				lines = append(lines, "password: "+password)
			}
			return e.reportDone(result, lines...)
		},
	}
}

// setPassword plans a change, reads the password, and sets it. The user may take a long time to type it, so the execution
// gets a timeout of its own.
func (e *env) setPassword(change ops.PasswordChange, source *passwordSource) error {
	var plan *ops.PasswordPlan
	err := e.withAdmin(func(ctx context.Context, a *admin) (err error) {
		if plan, err = ops.PlanPassword(ctx, a.AsClient(), change); err != nil {
			return err
		}
		return e.checkConfirmed(plan.Plan, "nothing was changed")
	})
	if err != nil {
		return err
	}
	password, made, err := source.read(e, change.User)
	if err != nil {
		return err
	}
	if err := plan.SetPassword(password); err != nil {
		return err
	}
	e.WarnOfEavesdroppers()
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		if _, err := a.executePlan(plan.Plan); err != nil {
			return err
		}
		if !change.IsNew || len(change.ACLs) > 0 {
			defer e.warnOfUnappliedRevocation(a.Admin)
		}
		if change.KeepOld > 0 {
			return e.reportOldPassword(change.User, plan.OldExpires, "user "+change.User+" has the new password")
		}
		return e.reportPassword(ctx, a, plan.PasswordChange, textIf(made, password))
	})
}

// reportPassword reports a completed change. generated is the password if the command has made it up.
func (e *env) reportPassword(ctx context.Context, a *admin, change ops.PasswordChange, generated string) error {
	user, isNew, acls, names := change.User, change.IsNew, change.ACLs, mechanismNames(change.Mechanisms)
	result := struct {
		User       string   `json:"user"`
		Mechanisms []string `json:"mechanisms"`
		Password   string   `json:"password,omitempty"`

		Settings []ops.ClientSettings `json:"settings,omitempty"`
		ACLs     []ops.NamedACL       `json:"acls,omitempty"`
	}{User: user, Mechanisms: names, ACLs: ops.NameACLs(acls)}
	did := "changed the password of user"
	if isNew {
		did = "created user"
	}
	lines := []string{fmt.Sprintf("%s %s for %s", did, user, strings.Join(names, ", "))}
	if generated != "" {
		result.Password = generated
		lines = append(lines, "password: "+generated)
	}
	for i := range acls {
		lines = append(lines, "created the ACL "+ops.FormatACL(&acls[i]))
	}
	if isNew {
		login := ops.Login{User: user, Password: result.Password, Mechanism: names[len(names)-1]}
		login.Address, login.Protocol = e.findSASLListener(ctx, a)
		result.Settings = login.Settings()
		for _, s := range result.Settings {
			lines = append(lines, "", "# "+s.Client, s.Text)
		}
		lines = append(append(lines, ""), login.Hints()...)
	}
	if isNew && len(acls) == 0 {
		lines = append(lines, "To allow a topic: "+suggest.Command("barnabas acl create --allow-principal User:%s --producer --topic TOPIC", user).OrComment())
	}
	return e.reportDone(result, lines...)
}

// findSASLListener prefers the listener at which this command has logged in, because it is known to be reachable.
func (e *env) findSASLListener(ctx context.Context, a *admin) (address, security string) {
	if e.Config.Protocol.SASL() && e.AsNode == "" {
		return strings.Join(e.Addresses(), ","), e.Config.Protocol.String()
	}
	return ops.FindSASLListener(ctx, a.AsClient())
}

func userDeleteCommand() *command {
	var names []string
	return &command{
		name: "delete", destroys: true, args: "USER", minArgs: 1, maxArgs: 1, summary: "Delete a user's passwords",
		needsExecute: "for the user of the nodes or the last administrator",
		detail: "\nThe connections that have logged in with these passwords end within seconds. With its last password," +
			"\nthe user loses the delegation tokens that it owns or has created." +
			"\nIts ACLs and quotas stay: `barnabas acl delete --principal User:NAME` deletes the ACLs.",
		flags: func(f *cmdline.FlagSet) {
			f.Strings(&names, "mechanism", 'm', "MECHANISM", "only for this mechanism; may be repeated")
			f.SetCompletion("SCRAM-SHA-256|SCRAM-SHA-512")
		},
		run: func(e *env, args []string) error {
			mechanisms, err := parseMechanisms(names)
			if err != nil {
				return err
			}
			return e.withRevokingAdmin(func(ctx context.Context, a *admin) error {
				plan, removed, err := ops.PlanUserDeletion(ctx, a.AsClient(), args[0], mechanisms)
				if err != nil {
					return err
				}
				if _, err := a.executePlan(plan); err != nil {
					return err
				}
				gone := mechanismNames(removed)
				return e.reportDone(map[string]any{"user": args[0], "mechanisms": gone},
					fmt.Sprintf("deleted the password of user %s for %s", args[0], strings.Join(gone, ", ")))
			})
		},
	}
}
