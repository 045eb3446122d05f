package console

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const denialsOnPage = 200

// denialsPage lists the requests that authorization denied in the last hour.
type denialsPage struct {
	Find   string
	Rows   []denialRow // the newest first
	Total  int         // number of denials that match Find
	Silent []int32     // brokers that did not respond
	// MayLackRows is true unless the user is a super user. The page does not say whether rows are missing: with a search,
	// that would reveal the names of resources.
	MayLackRows bool
}

type denialRow struct {
	statsapi.DenialCount
	Broker int32
}

// denialRemedy shows an administrator how to allow an action that was denied.
type denialRemedy struct {
	Text    string
	Command string // may be empty
	Link    string // URL of the form that does the same as Command; may be empty
}

// remedyFor returns the remedy for a denied action: to delete the Deny ACL (the argument denial) if there is one, and
// otherwise to add an Allow ACL.
func remedyFor(a acl.Action, denial *acl.Binding) *denialRemedy {
	var d acl.Decision
	if denial != nil {
		d = acl.Decision{Reason: acl.MatchingACL, Binding: denial}
	}
	command, advice := a.GrantCommand(d)
	switch {
	case command == "":
		return &denialRemedy{Text: toSentence(advice)}
	case denial != nil:
		return &denialRemedy{Text: "Delete the denial", Command: command, Link: deleteACLLink(denial)}
	}
	r := &denialRemedy{Text: "Allow it", Command: command}
	if slices.Contains(formTypes, a.Resource.Type) {
		r.Link = "/security/allow?" +
			queryOf("principal", a.Principal.String(), "operation", a.Operation.Name(), "type", a.Resource.Type.Name(), "name", a.Resource.Name)
	}
	return r
}

// Remedies returns what would let the client work, or nothing if the action is allowed now.
func (r *denialRow) Remedies() (all []*denialRemedy) {
	switch {
	case r.Allowed:
		return nil
	case r.NoACL:
		return []*denialRemedy{{Text: "Only nodes with the cluster's secret may do this."}}
	}
	d := request.Denial{Action: acl.Action{Principal: r.Principal, Operation: r.Operation, Resource: r.Resource, API: r.API}, IsProducer: r.IsProducer}
	if r.Denial != nil {
		d.Decision = acl.Decision{Reason: acl.MatchingACL, Binding: r.Denial}
	}
	grants := d.Grants()
	if op := grants[0].Operation; op != 0 && op != r.Operation {
		command, _ := d.GrantCommand(d.Decision)
		grants = append(grants, request.Grant{Text: "allow a tool only to " + r.Operation.Name(), Command: command, Operation: r.Operation})
	}
	if d.PrefixHint(grants[0]) != "" {
		all = append(all, &denialRemedy{Text: "If the application generates such names, use the prefix that its notice suggests", Link: "/#applications"})
	}
	for _, g := range grants {
		remedy := &denialRemedy{Text: strings.ToUpper(g.Text[:1]) + g.Text[1:], Command: g.Command}
		if g.Command != "" {
			a := d.Action
			a.Operation = g.Operation
			remedy.Link = remedyFor(a, r.Denial).Link
		}
		all = append(all, remedy)
	}
	return all
}

// What returns the resource in words.
func (r *denialRow) What() string { return resourceText(r.Resource) }

func (v *pageRequest) denialsPage(info *clusterInfo) error {
	if !v.who.May(acl.Describe, acl.Cluster()) { // the recorders would return an empty list instead of an error
		return &deniedError{acl.Describe, acl.Cluster()}
	}
	p := &denialsPage{Find: v.trimmedFormValue("find"), MayLackRows: !v.who.IsSuper()}
	responses := v.queryStats(info, statsapi.Question{Denials: true})
	for _, b := range info.Brokers {
		if responses[b.ID] == nil {
			p.Silent = append(p.Silent, b.ID)
			continue
		}
		for _, f := range responses[b.ID].Denials {
			p.Rows = append(p.Rows, denialRow{f, b.ID})
		}
	}
	p.Rows = keepMatches(p.Rows, p.Find, func(r denialRow) string {
		return r.Principal.String() + " " + r.Resource.Name + " " + r.Operation.Name()
	})
	slices.SortFunc(p.Rows, func(a, b denialRow) int { return b.Last.Compare(a.Last) })
	p.Total, p.Rows = len(p.Rows), p.Rows[:min(len(p.Rows), denialsOnPage)]
	return v.showPage("denials", "Denials", "security", p)
}

// explainAccessPage says whether a principal may do something, and why.
type explainAccessPage struct {
	Principal, Operation, Type, Name, Host string
	MemberOf                               string // the groups of a login, separated by |
	Operations, Types                      []string

	Verdict  string // empty until the form has been submitted
	Allowed  bool
	Depends  bool              // on the address, which the form leaves open
	ACLs     []evaluatedACLRow // the ACLs that cover the resource
	More     int               // number of further ACLs that are not shown
	Remedy   *denialRemedy
	Note     string
	Warnings []string
	Command  suggest.Line
	Failure  *displayedError
}

type evaluatedACLRow struct {
	aclRow
	Decides bool
	Why     string // why the ACL does not apply; empty if it does
}

func (v *pageRequest) serveExplainAccess() error {
	p := &explainAccessPage{Principal: v.trimmedFormValue("principal"),
		Operation: cmp.Or(v.trimmedFormValue("operation"), "Read"), Type: cmp.Or(v.trimmedFormValue("type"), "Topic"),
		Name: v.trimmedFormValue("name"), Host: v.trimmedFormValue("host"), MemberOf: v.trimmedFormValue("groups")}
	p.Operations, p.Types = aclFormChoices(acl.Read)
	if p.Principal != "" {
		p.Failure = v.toDisplayedError(v.explainAccess(p))
	}
	return v.showPage("explain", "Why is it denied?", "security", p)
}

// action parses the form's fields into the action to be authorized.
func (p *explainAccessPage) action() (a acl.Action, err error) {
	kind, name, _ := strings.Cut(p.Principal, ":")
	a = acl.Action{Principal: auth.ParsePrincipal(p.Principal), Operation: acl.ParseOperation(p.Operation),
		Resource: acl.Resource{Type: acl.ParseResourceType(p.Type), Name: p.Name}}
	if a.Resource.Type == acl.ClusterResource {
		a.Resource = acl.Cluster()
	}
	if p.Host != "" {
		if a.Host, err = netip.ParseAddr(p.Host); err != nil {
			return a, inputError(fmt.Sprintf("%q is not an IP address", p.Host))
		}
	}
	var groups []string
	for group := range strings.SplitSeq(p.MemberOf, "|") {
		if group = strings.TrimSpace(group); group != "" {
			groups = append(groups, group)
		}
	}
	if a.Principal, err = a.Principal.WithGroups(groups); err != nil {
		return a, inputError(err.Error())
	}
	switch {
	case kind == "" || name == "":
		return a, inputError(fmt.Sprintf("%q is not a principal such as User:alice", p.Principal))
	case !slices.Contains(formTypes, a.Resource.Type) || a.Resource.Name == "":
		return a, inputError("no resource is specified")
	case !slices.Contains(a.Resource.Type.Operations(), a.Operation):
		return a, inputError(fmt.Sprintf("the operation %s does not apply to %s", p.Operation, resourceText(a.Resource)))
	}
	return a, nil
}

// explainAccess evaluates the form's action against the ACLs, as barnabas acl explain does. No Kafka request reveals super.users, the
// groups of principals or allow.everyone.if.no.acl.found. To keep them confidential, decide uses these settings only for a
// user who may change all ACLs anyway.
func (v *pageRequest) explainAccess(p *explainAccessPage) error {
	a, err := p.action()
	if err != nil {
		return err
	}
	covering, err := v.acls(acl.Filter{ResourceType: a.Resource.Type, ResourceName: &a.Resource.Name, PatternType: acl.MatchPattern})
	if err != nil {
		return err
	}
	knowsGroups := p.MemberOf != ""
	settings := &v.who.Context.Config().Broker().Authorization
	options := acl.Options{ProtectedTopics: settings.ProtectedTopics, AuditTopic: settings.AuditTopic}
	if own := v.who.Context.ACLs; own != nil && v.who.MayQuietly(acl.Alter, acl.Cluster()) {
		options = own.Options()
		options.Groups = own.Groups()
		if !knowsGroups && a.Principal.IsAccount() {
			a.Principal, knowsGroups = v.h.options.WithDirectoryGroups(a.Principal)
		}
	} else {
		p.Note = "This is what the ACLs say. Super users, " +
			"groups of principals and allow.everyone.if.no.acl.found are taken into account only if you have Alter on the cluster."
	}
	authorizer := acl.NewStandardAuthorizer(options)
	authorizer.Swap(acl.NewSnapshot(func(yield func(acl.Binding) bool) {
		for i := 0; i < len(covering) && yield(covering[i].Binding); i++ {
		}
	}))
	x, verb := authorizer.Explain(a), "may"
	if p.Allowed = !x.Decision.Denied(); !p.Allowed {
		verb, p.Remedy = "may not", remedyFor(a, x.Decision.Binding)
	}
	if x.Decision.DryRun {
		p.Note = "barnabas.acl.dry.run is on: the broker reports this denial, and lets the request pass."
	}
	p.Verdict = fmt.Sprintf("%s %s %s on %s: %s.", a.Principal, verb, a.Operation.Name(), resourceText(a.Resource), x.Decision.Why())
	if hosts := ops.HostsThatDiffer(authorizer, x); len(hosts) > 0 {
		p.Depends, p.Remedy = true, nil
		p.Verdict = fmt.Sprintf("Whether %s may %s on %s %s. Enter the client's address.", a.Principal, a.Operation.Name(), resourceText(a.Resource),
			ops.DescribeHostsThatDiffer(x, hosts))
	}
	if !knowsGroups && x.HasOtherGroups() && x.Decision.Reason != acl.SuperUser {
		p.Verdict += " This does not count the groups from its directory, token or certificate, which can change the result: enter them as “member of”."
	}
	p.Warnings = v.checkDeniedNames(covering[:min(len(covering), aclsOnPage)])
	for _, c := range x.ACLs {
		p.ACLs = append(p.ACLs, evaluatedACLRow{aclRow: aclRow{*c.Binding}, Decides: c.Binding == x.Decision.Binding, Why: c.Why})
	}
	slices.SortStableFunc(p.ACLs, func(a, b evaluatedACLRow) int { return cmp.Compare(min(len(a.Why), 1), min(len(b.Why), 1)) })
	p.ACLs, p.More = firstOf(p.ACLs, aclsOnPage)
	p.Command = explainCommand(a)
	return nil
}
