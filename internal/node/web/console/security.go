package console

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// aclsOnPage is the number of ACLs that a page lists.
const aclsOnPage = 500

// securityPage lists users and ACLs.
type securityPage struct {
	Find      string
	Users     []userRow
	MoreUsers int // number of matching users that are not shown
	ACLs      []aclGroup
	Shown     int // number of ACLs in ACLs
	Total     int // number of ACLs that match Find
	Warnings  []string
	Hidden    []displayedError
}

type userRow struct {
	Name       string
	Mechanisms []string
}

type aclRow struct{ acl.Binding }

// DeleteLink returns the address of the form that deletes the ACL.
func (a *aclRow) DeleteLink() string { return deleteACLLink(&a.Binding) }

// Allows reports whether the ACL allows something; if not, it denies it.
func (a *aclRow) Allows() bool { return a.Permission == acl.Allow }

// Resource returns the resource in words.
func (a *aclRow) Resource() string {
	switch {
	case a.ResourceType == acl.ClusterResource:
		return "cluster"
	case a.PatternType == acl.Prefixed:
		return strings.ToLower(a.ResourceType.Name()) + "s that begin with " + a.ResourceName
	case a.ResourceName == acl.Wildcard:
		return "every " + strings.ToLower(a.ResourceType.Name())
	}
	return strings.ToLower(a.ResourceType.Name()) + " " + a.ResourceName
}

// aclGroup is a row of a table: the ACLs that differ only in their operation. It is never empty.
type aclGroup []aclRow

// First returns one of the ACLs, for the fields that they have in common.
func (g aclGroup) First() *aclRow { return &g[0] }

// aclTable is the data of the template "acls".
type aclTable struct {
	Rows      []aclGroup
	MayDelete bool
}

// groupACLs joins ACLs into rows, in the order of each row's first ACL.
func groupACLs(all []aclRow) (groups []aclGroup) {
	index := map[acl.Binding]int{}
	for _, a := range all {
		key := a.Binding
		key.Operation = acl.AnyOperation
		if _, known := index[key]; !known {
			index[key] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[key]] = append(groups[index[key]], a)
	}
	return groups
}

func (v *pageRequest) securityPage() error {
	p := &securityPage{Find: v.trimmedFormValue("find")}
	var err error
	p.Users, err = v.users()
	v.noteHidden(&p.Hidden, err)
	// Users and ACLs need the same permission, so report a denial only once.
	all, err := v.acls(acl.Everything)
	if len(p.Hidden) == 0 || !isDenied(err) {
		v.noteHidden(&p.Hidden, err)
	}
	all = keepMatches(all, p.Find, func(a aclRow) string { return a.Principal + " " + a.ResourceName + " " + a.Operation.Name() })
	p.Users = keepMatches(p.Users, p.Find, func(u userRow) string { return u.Name })
	p.Users, p.MoreUsers = firstOf(p.Users, aclsOnPage)
	p.Total, p.Shown = len(all), min(len(all), aclsOnPage)
	p.ACLs, p.Warnings = groupACLs(all[:p.Shown]), v.checkDeniedNames(all[:p.Shown])
	return v.showPage("security", "Security", "security", p)
}

// checkDeniedNames returns a sentence for each principal whose Deny matches no client.
func (v *pageRequest) checkDeniedNames(rows []aclRow) (warnings []string) {
	if !v.who.MayQuietly(acl.DescribeConfigs, acl.Cluster()) && !v.who.MayQuietly(acl.Alter, acl.Cluster()) {
		return nil
	}
	var q facts.NameQuestion
	for i := range rows {
		q.Add(&rows[i].Binding)
	}
	for principal, f := range adminapi.CheckDeniedNames(v.ctx, v.newOpsClient(), q) {
		if f.IsCertain() {
			warnings = append(warnings, toSentence(f.Warning(principal)))
		}
	}
	slices.Sort(warnings)
	return warnings
}

// users returns those of the named users that have SCRAM credentials, or all of them.
func (v *pageRequest) users(names ...string) (all []userRow, _ error) {
	credentials, err := ops.ScramUsers(v.ctx, v.newOpsClient(), names...)
	for _, c := range credentials {
		if len(all) == 0 || all[len(all)-1].Name != c.User {
			all = append(all, userRow{Name: c.User})
		}
		all[len(all)-1].Mechanisms = append(all[len(all)-1].Mechanisms, c.Mechanism)
	}
	return all, opsError(err, acl.Describe, acl.Cluster())
}

// acls returns the ACLs of the resources and the principal that a filter selects, sorted by principal.
func (v *pageRequest) acls(f acl.Filter) (all []aclRow, _ error) {
	f.Operation, f.Permission = acl.AnyOperation, acl.AnyPermission
	bindings, err := ops.DescribeACLs(v.ctx, v.newOpsClient(), &f)
	for _, b := range bindings {
		all = append(all, aclRow{b})
	}
	slices.SortStableFunc(all, func(a, b aclRow) int { return strings.Compare(a.Principal, b.Principal) })
	return all, opsError(err, acl.Describe, acl.Cluster())
}

// formTypes are the types of resources that forms offer.
var formTypes = []acl.ResourceType{acl.TopicResource, acl.GroupResource, acl.ClusterResource, acl.TransactionalIDResource}

// aclFormChoices returns the options for an ACL form: the names of the operations, starting with the operation first, and the
// names of the resource types in formTypes.
func aclFormChoices(first acl.Operation) (operations, types []string) {
	for op := first; op <= acl.IdempotentWrite; op++ {
		operations = append(operations, op.Name())
	}
	for _, t := range formTypes {
		types = append(types, t.Name())
	}
	return operations, types
}

// addACLPage is the form that adds an ACL.
type addACLPage struct {
	Principal, Operation, Type, Name, Host string
	Group                                  string // for the preset consumer
	Prefixed                               bool
	Operations                             []string
	Types                                  []string
	plannedChange
}

func (v *pageRequest) readAddACLForm() (*addACLPage, []acl.Binding) {
	p := &addACLPage{Principal: v.trimmedFormValue("principal"), Operation: cmp.Or(v.trimmedFormValue("operation"), "Read"),
		Type: cmp.Or(v.trimmedFormValue("type"), "Topic"),
		Name: v.trimmedFormValue("name"), Host: cmp.Or(v.trimmedFormValue("host"), acl.Wildcard), Prefixed: v.trimmedFormValue("prefixed") != ""}
	p.Operations, p.Types = aclFormChoices(acl.All)
	b := acl.Binding{ResourceType: acl.ParseResourceType(p.Type), ResourceName: p.Name, PatternType: acl.Literal, Principal: p.Principal,
		Host: p.Host, Operation: acl.ParseOperation(p.Operation), Permission: acl.Allow}
	if b.ResourceType == acl.ClusterResource {
		b.ResourceName = acl.ClusterName
	} else if p.Prefixed {
		b.PatternType = acl.Prefixed
	}
	p.Group = v.trimmedFormValue("group")
	if p.Operation == "producer" || p.Operation == "consumer" {
		return p, p.expandPreset(b)
	}
	p.Command = withPlaceholders(b).CreateCommand()
	return p, []acl.Binding{b}
}

// withPlaceholders returns the ACL for the command of a form that may not be filled in yet.
func withPlaceholders(b acl.Binding) *acl.Binding {
	b.Principal, b.ResourceName = cmp.Or(b.Principal, "PRINCIPAL"), cmp.Or(b.ResourceName, "NAME")
	return &b
}

// expandPreset returns the ACLs of the flag --producer or --consumer of `barnabas acl create`, and sets p.Command. b names the topic.
func (p *addACLPage) expandPreset(b acl.Binding) (all []acl.Binding) {
	shown := withPlaceholders(b)
	words := suggest.Options{"--allow-principal", shown.Principal, "--" + p.Operation, "--topic", shown.ResourceName}
	operations := []acl.Operation{acl.Write, acl.Describe, acl.Create}
	if p.Operation == "consumer" {
		operations = []acl.Operation{acl.Read, acl.Describe}
	}
	for _, b.Operation = range operations {
		all = append(all, b)
	}
	if p.Operation == "consumer" {
		b.ResourceType, b.ResourceName, b.Operation = acl.GroupResource, p.Group, acl.Read
		all, words = append(all, b), append(words, "--group", cmp.Or(p.Group, "GROUP"))
	}
	if b.Host != acl.Wildcard {
		words = append(words, "--allow-host", b.Host)
	}
	if b.PatternType == acl.Prefixed {
		words = append(words, "--resource-pattern-type", "prefixed")
	}
	p.Command = suggest.Command("barnabas acl create %s", words)
	return all
}

// check rejects fields that do not go together.
func (p *addACLPage) check() error {
	switch consumer := p.Operation == "consumer"; {
	case (consumer || p.Operation == "producer") && acl.ParseResourceType(p.Type) != acl.TopicResource:
		return inputError("producers and consumers need a topic, not another type of resource")
	case consumer && p.Group == "":
		return inputError("a consumer needs a group")
	case !consumer && p.Group != "":
		return inputError("the field for the group is only for a consumer: leave it empty")
	}
	return nil
}

func (v *pageRequest) serveAddACLForm() error {
	p, all := v.readAddACLForm()
	p.done = "/security?" + queryOf("find", p.Principal)
	p.needs, p.success = deniedError{acl.Alter, acl.Cluster()}, "Created "+ops.FormatCount(len(all), "ACL")+" for "+p.Principal+"."
	p.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		if err := p.check(); err != nil {
			return nil, err
		}
		return ops.PlanACLCreation(ctx, client, all)
	}
	return v.serveForm(&p.plannedChange, "allow", "Allow", "security", p)
}
