package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/aclflags"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func aclExplainCommand() *command {
	var host, file string
	var groups []string
	return &command{
		name: "explain", args: "PRINCIPAL OPERATION RESOURCE", minArgs: 3, maxArgs: 3,
		summary: "Show whether an operation is allowed, which ACL decides, and which command would allow it",
		detail: `
PRINCIPAL has the form User:alice. RESOURCE is topic:NAME, group:NAME, transactional-id:ID, delegation-token:ID,
user:PRINCIPAL or cluster; the form in the broker's log, Topic:LITERAL:NAME, works too. Without --host, it says whether
the address matters. The result is computed from the ACLs; no request is sent as the principal. Brokers do not
reveal super.users and allow.everyone.if.no.acl.found, so pass --config to take them into account. With that file,
the groups of an account such as Account:alice@EXAMPLE.COM are read from LDAP.
For example:
  barnabas acl explain User:alice Read topic:orders --host 10.0.0.1`,
		complete: []string{"", strings.Join(aclflags.OperationNames()[1:], "|"), "topic:|group:|cluster|transactional-id:|delegation-token:|user:"},
		flags: func(f *cmdline.FlagSet) {
			f.String(&host, "host", 0, "ADDRESS", "the address that the principal connects from")
			f.Strings(&groups, "member-of", 0, "GROUP", "a group that the token, certificate or directory of the principal names; may be repeated")
			f.String(&file, "config", 0, "FILE", "the broker's server.properties, for super.users and allow.everyone.if.no.acl.found")
		},
		run: func(e *env, args []string) error {
			q, err := parseExplainAction(args, host)
			if err != nil {
				return err
			}
			if q.Principal, err = q.Principal.WithGroups(groups); err != nil {
				return cmdline.Usagef("--member-of: %v", err)
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				settings, err := a.authorizerSettings(ctx, file)
				if err != nil {
					return err
				}
				authorizer, err := a.loadAuthorizer(ctx, settings.options)
				if err != nil {
					return err
				}
				if q.Principal.IsAccount() && file != "" && len(groups) == 0 {
					if q.Principal, err = lookUpAccount(ctx, file, q.Principal); err != nil {
						return err
					}
				}
				x := authorizer.Explain(q)
				if q.Principal.Groups == "" && x.HasOtherGroups() {
					settings.notes = append(settings.notes, "A token, a certificate or a directory can name further groups: --member-of takes them into account.")
				}
				return e.showExplanation(x, ops.HostsThatDiffer(authorizer, x), settings.notes)
			})
		},
	}
}

// lookUpAccount adds the groups of an account, if a broker's file names an LDAP directory.
func lookUpAccount(ctx context.Context, file string, account auth.Principal) (auth.Principal, error) {
	c, err := config.Load(config.Options{File: file, Environ: os.Environ(), SecureListeners: true})
	if err == nil {
		account, err = security.LookUpAccount(ctx, c, account)
	}
	if err != nil && !errors.Is(err, security.ErrNoDirectory) {
		return account, &session.Failure{What: "cannot read the groups of " + account.String(), Cause: err}
	}
	return account, nil
}

// parseExplainAction parses the arguments of `acl explain` into the action to be authorized.
func parseExplainAction(args []string, host string) (q acl.Action, err error) {
	kind, name, ok := strings.Cut(args[0], ":")
	if !ok || kind == "" || name == "" {
		return q, cmdline.Usagef("%q is not a principal such as User:alice", args[0])
	}
	q.Principal = auth.ParsePrincipal(args[0])
	if q.Operation, err = aclflags.ParseOperation(args[1]); err != nil {
		return q, err
	}
	if q.Operation == acl.All {
		return q, cmdline.Usagef("name a single operation, not All")
	}
	if q.Resource, err = parseResource(args[2]); err != nil {
		return q, err
	}
	if !slices.Contains(q.Resource.Type.Operations(), q.Operation) {
		var names []string
		for _, op := range q.Resource.Type.Operations() {
			names = append(names, op.Name())
		}
		return q, cmdline.Usagef("%s does not apply to a %s; valid operations: %s", q.Operation.Name(), q.Resource.Type.Name(), strings.Join(names, ", "))
	}
	if host != "" {
		if q.Host, err = netip.ParseAddr(host); err != nil {
			return q, cmdline.Usagef("--host must be an IP address, not %q", host)
		}
	}
	return q, nil
}

func parseResource(text string) (acl.Resource, error) {
	kind, name, _ := strings.Cut(text, ":")
	t := acl.ParseResourceType(kind)
	if strings.EqualFold(kind, "token") {
		t = acl.DelegationTokenResource
	}
	for _, pattern := range []string{"LITERAL:", "literal:", "Literal:"} { // as in the broker's log
		if rest, found := strings.CutPrefix(name, pattern); found {
			name = rest
			break // the name itself may begin with such a word
		}
	}
	switch {
	case t == acl.ClusterResource:
		return acl.Cluster(), nil
	case t <= acl.AnyResource || name == "":
		return acl.Resource{},
			cmdline.Usagef("%q is not a resource such as topic:orders, group:billing, cluster, transactional-id:t1, delegation-token:ID or user:User:alice", text)
	}
	return acl.Resource{Type: t, Name: name}, nil
}

// authorizerSettings holds the broker settings that affect authorization besides the ACLs, such as super.users. A setting
// that could not be read has its default value.
type authorizerSettings struct {
	options acl.Options
	notes   []string // notes for the user about unreadable or unusual settings
}

// authorizerSettings reads the settings of the authorizer. It reads the broker's configuration file, if one is given, and
// asks a broker for the settings that DescribeConfigs returns.
func (a *admin) authorizerSettings(ctx context.Context, file string) (s authorizerSettings, err error) {
	values := map[string]string{}
	if file != "" {
		if values, err = session.ReadProperties(file); err != nil {
			return s, err
		}
	} else {
		s.notes = append(s.notes, "Brokers do not show super.users and allow.everyone.if.no.acl.found: --config server.properties takes them into account.")
	}
	keys := append([]string{"barnabas.acl.dry.run", "barnabas.acl.principal.groups"}, config.ProtectedTopicKeys...)
	ofBroker, err := a.SettingsOfAnyBroker(ctx, keys...)
	if err != nil {
		s.notes = append(s.notes, "The broker does not show its settings: barnabas.acl.* are not taken into account.")
	}
	maps.Copy(values, ofBroker)
	s.options.ProtectedTopics = config.ProtectedTopics(func(key string) string { return values[key] })
	s.options.AuditTopic = values["barnabas.audit.topic"]
	if s.options.SuperUsers, err = acl.ParseSuperUsers(values["super.users"]); err != nil {
		return s, &session.Failure{What: "cannot read super.users", Cause: err}
	}
	if s.options.Groups, err = acl.ParseGroups(values["barnabas.acl.principal.groups"]); err != nil {
		return s, &session.Failure{What: "cannot read barnabas.acl.principal.groups", Cause: err}
	}
	if s.options.AllowEveryoneIfNoACLFound, err = parseBoolSetting(values, "allow.everyone.if.no.acl.found"); err != nil {
		return s, err
	}
	if s.options.DryRun, err = parseBoolSetting(values, "barnabas.acl.dry.run"); err != nil {
		return s, err
	}
	if s.options.DryRun {
		s.notes = append(s.notes, "barnabas.acl.dry.run=true: the broker allows every request, and only reports what it would deny.")
	}
	return s, nil
}

// parseBoolSetting parses a boolean broker setting the way the broker does. A missing setting has its default value.
func parseBoolSetting(values map[string]string, name string) (bool, error) {
	key := config.LookupBroker(name)
	value, ok := values[name]
	if !ok {
		value = key.Default
	}
	on, err := key.Bool(value)
	if err != nil {
		return false, &session.Failure{What: fmt.Sprintf("cannot use %s=%s", name, value), Cause: err}
	}
	return on, nil
}

// loadAuthorizer loads all ACLs of the cluster into an authorizer that makes the same decisions as the broker's.
func (a *admin) loadAuthorizer(ctx context.Context, options acl.Options) (*acl.StandardAuthorizer, error) {
	list, err := a.DescribeACLs(ctx, &acl.Everything)
	if err != nil {
		return nil, err
	}
	authorizer := acl.NewStandardAuthorizer(options)
	authorizer.Swap(acl.NewSnapshot(slices.Values(list)))
	return authorizer, nil
}

// explanation is the result of explain.
type explanation struct {
	Principal  string          `json:"principal"`
	Operation  string          `json:"operation"`
	Resource   string          `json:"resource"`
	Host       string          `json:"host,omitempty"`
	Allowed    bool            `json:"allowed"`
	Rule       string          `json:"rule"`
	Why        string          `json:"why"`
	Considered []consideredACL `json:"considered"`
	Grant      string          `json:"grant,omitempty"`
	Notes      []string        `json:"notes,omitempty"`
	// OppositeFrom has the hosts of the ACLs that reverse the result for some addresses. It is empty if Host is set.
	OppositeFrom []string `json:"oppositeFrom,omitempty"`
}

type consideredACL struct {
	ops.NamedACL
	Decides bool   `json:"decides"`
	WhyNot  string `json:"whyNot,omitempty"`
	Through string `json:"through,omitempty"`
}

func (e *env) showExplanation(x acl.Explanation, otherHosts, notes []string) error {
	if x.Advice != "" {
		notes = append([]string{strings.ToUpper(x.Advice[:1]) + x.Advice[1:] + "."}, notes...)
	}
	out := explanation{Principal: x.Action.Principal.String(), Operation: x.Action.Operation.Name(), Resource: x.Action.Resource.String(),
		Allowed: !x.Decision.Denied(), Rule: x.Decision.Rule(), Why: x.Decision.Why(), Considered: []consideredACL{}, Grant: x.Grant, Notes: notes}
	out.OppositeFrom = otherHosts
	if x.Action.Host.IsValid() {
		out.Host = x.Action.Host.String()
	}
	for _, c := range x.ACLs {
		decides := x.Decision.Binding != nil && *c.Binding == *x.Decision.Binding
		out.Considered = append(out.Considered, consideredACL{NamedACL: ops.NameACL(*c.Binding), Decides: decides, WhyNot: c.Why, Through: c.Through})
	}
	return e.show(out, func(w io.Writer) {
		verdict, from := "is DENIED", ""
		if out.Allowed {
			verdict = "is allowed"
		}
		if len(otherHosts) > 0 {
			verdict = ops.DescribeHostsThatDiffer(x, otherHosts)
		}
		if out.Host != "" {
			from = " from " + out.Host
		}
		fmt.Fprintf(w, "%s %s on %s%s %s: %s.\n", session.EscapeControls(out.Principal), out.Operation,
			session.EscapeControls(ops.FormatACLResource(x.Action.Resource.Type, x.Action.Resource.Name)), from, verdict, out.Why)
		for i, c := range x.ACLs {
			mark, why := "  ", ""
			if out.Considered[i].Decides {
				mark = "* "
			}
			if remark := cmp.Or(c.Why, c.Through); remark != "" {
				why = "   (" + remark + ")"
			}
			fmt.Fprintln(w, mark+session.EscapeControls(ops.FormatACL(c.Binding))+session.EscapeControls(why))
		}
		if out.Grant != "" {
			fmt.Fprintln(w, "To allow it: "+out.Grant)
		}
		for _, n := range out.Notes {
			fmt.Fprintln(w, "Note: "+n)
		}
	})
}
