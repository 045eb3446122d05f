package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
)

// aclsOnPage is the number of ACLs that a page lists.
const aclsOnPage = 500

// securityPage lists users and ACLs.
type securityPage struct {
	Find      string
	Users     []userRow
	MoreUsers int // number of matching users that are not shown
	ACLs      []aclRow
	Total     int // number of ACLs that match Find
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
		return strings.ToLower(a.ResourceType.Name()) + " " + a.ResourceName + "…"
	case a.ResourceName == acl.Wildcard:
		return "every " + strings.ToLower(a.ResourceType.Name())
	}
	return strings.ToLower(a.ResourceType.Name()) + " " + a.ResourceName
}

func (v *pageRequest) securityPage() error {
	p := &securityPage{Find: v.trimmedFormValue("find")}
	var err error
	if p.Users, err = v.users(); err != nil {
		p.Hidden = append(p.Hidden, *v.toDisplayedError(err))
	}
	// Users and ACLs need the same right, so report a denial only once.
	if p.ACLs, err = v.acls(acl.Everything); err != nil && (len(p.Hidden) == 0 || !isDenied(err)) {
		p.Hidden = append(p.Hidden, *v.toDisplayedError(err))
	}
	find := strings.ToLower(p.Find)
	p.ACLs = slices.DeleteFunc(p.ACLs, func(a aclRow) bool {
		return !strings.Contains(strings.ToLower(a.Principal+" "+a.ResourceName+" "+a.Operation.Name()), find)
	})
	p.Users = slices.DeleteFunc(p.Users, func(u userRow) bool { return !strings.Contains(strings.ToLower(u.Name), find) })
	p.MoreUsers = max(0, len(p.Users)-aclsOnPage)
	p.Users = p.Users[:len(p.Users)-p.MoreUsers]
	p.Total = len(p.ACLs)
	p.ACLs = p.ACLs[:min(len(p.ACLs), aclsOnPage)]
	return v.showPage("security", "Security", "security", p)
}

// users returns the users with SCRAM credentials.
func (v *pageRequest) users() (all []userRow, err error) {
	resp, err := sendRequest[*kmsg.DescribeUserSCRAMCredentialsResponse](v.cluster, anyBroker, withLatestVersion(kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()))
	if err == nil {
		err = responseError(resp.ErrorCode, resp.ErrorMessage, acl.Describe, acl.Cluster())
	}
	if err != nil {
		return nil, err
	}
	for _, u := range resp.Results {
		var mechanisms []string
		for _, c := range u.CredentialInfos {
			if c.Mechanism > 0 && int(c.Mechanism) < len(scramMechanisms) {
				mechanisms = append(mechanisms, scramMechanisms[c.Mechanism])
			}
		}
		all = append(all, userRow{u.User, mechanisms})
	}
	slices.SortFunc(all, func(a, b userRow) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// acls returns the ACLs on the resources that a filter selects.
func (v *pageRequest) acls(f acl.Filter) (all []aclRow, err error) {
	req := withLatestVersion(kmsg.NewPtrDescribeACLsRequest())
	req.ResourceType, req.ResourceName, req.ResourcePatternType = kmsg.ACLResourceType(f.ResourceType), f.ResourceName, kmsg.ACLResourcePatternType(f.PatternType)
	req.Operation, req.PermissionType = kmsg.ACLOperation(acl.AnyOperation), kmsg.ACLPermissionType(acl.AnyPermission)
	resp, err := sendRequest[*kmsg.DescribeACLsResponse](v.cluster, anyBroker, req)
	if err == nil {
		err = responseError(resp.ErrorCode, resp.ErrorMessage, acl.Describe, acl.Cluster())
	}
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			b := acl.Binding{ResourceType: acl.ResourceType(r.ResourceType), ResourceName: r.ResourceName, PatternType: acl.PatternType(r.ResourcePatternType),
				Principal: a.Principal, Host: a.Host, Operation: acl.Operation(a.Operation), Permission: acl.Permission(a.PermissionType)}
			all = append(all, aclRow{b})
		}
	}
	slices.SortFunc(all, func(a, b aclRow) int {
		return cmp.Or(strings.Compare(a.Principal, b.Principal), a.Binding.Compare(&b.Binding))
	})
	return all, nil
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
	Prefixed                               bool
	Command                                string
	Operations                             []string
	Types                                  []string
	Failure                                *displayedError
}

func (v *pageRequest) readAddACLForm() (*addACLPage, acl.Binding) {
	p := &addACLPage{Principal: v.trimmedFormValue("principal"), Operation: cmp.Or(v.trimmedFormValue("operation"), "Read"), Type: cmp.Or(v.trimmedFormValue("type"), "Topic"),
		Name: v.trimmedFormValue("name"), Host: cmp.Or(v.trimmedFormValue("host"), acl.Wildcard), Prefixed: v.trimmedFormValue("prefixed") != ""}
	p.Operations, p.Types = aclFormChoices(acl.All)
	b := acl.Binding{ResourceType: acl.ParseResourceType(p.Type), ResourceName: p.Name, PatternType: acl.Literal, Principal: p.Principal,
		Host: p.Host, Operation: acl.ParseOperation(p.Operation), Permission: acl.Allow}
	if b.ResourceType == acl.ClusterResource {
		b.ResourceName = acl.ClusterName
	} else if p.Prefixed {
		b.PatternType = acl.Prefixed
	}
	p.Command = b.CreateCommand()
	return p, b
}

func (v *pageRequest) showAddACLForm() error {
	p, _ := v.readAddACLForm()
	return v.showPage("allow", "Allow", "security", p)
}

func (v *pageRequest) submitAddACLForm() error {
	p, b := v.readAddACLForm()
	if v.serveCommandIfRequested(p.Command) {
		return nil
	}
	if err := v.createACL(b); err != nil {
		p.Failure = v.toDisplayedError(err)
		return v.showPage("allow", "Allow", "security", p)
	}
	return v.seeOther("/security", "find", b.Principal)
}

func (v *pageRequest) createACL(b acl.Binding) error {
	if err := b.Validate(); err != nil {
		return err
	}
	req := withLatestVersion(kmsg.NewPtrCreateACLsRequest())
	req.Creations = []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceType(b.ResourceType), ResourceName: b.ResourceName,
		ResourcePatternType: kmsg.ACLResourcePatternType(b.PatternType), Principal: b.Principal, Host: b.Host,
		Operation: kmsg.ACLOperation(b.Operation), PermissionType: kmsg.ACLPermissionType(b.Permission)}}
	resp, err := sendRequest[*kmsg.CreateACLsResponse](v.cluster, anyBroker, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		if err := responseError(r.ErrorCode, r.ErrorMessage, acl.Alter, acl.Cluster()); err != nil {
			return err
		}
	}
	return nil
}
