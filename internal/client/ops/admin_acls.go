package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CreateACLs creates ACLs without any check, and returns the error of each; see [PlanACLCreation].
func CreateACLs(ctx context.Context, client Client, bindings []acl.Binding) []error {
	req := &kmsg.CreateACLsRequest{Creations: mapSlice(bindings, func(b acl.Binding) kmsg.CreateACLsRequestCreation {
		return kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceType(b.ResourceType), ResourceName: b.ResourceName,
			ResourcePatternType: kmsg.ACLResourcePatternType(b.PatternType), Principal: b.Principal, Host: b.Host,
			Operation: kmsg.ACLOperation(b.Operation), PermissionType: kmsg.ACLPermissionType(b.Permission)}
	})}
	found := map[acl.Binding]error{}
	resp, err := request(ctx, client, req)
	for i, r := range resp.Results {
		if i < len(bindings) {
			found[bindings[i]] = ResponseError(r.ErrorCode, r.ErrorMessage, "cannot create the ACL %s", FormatACL(&bindings[i]))
		}
	}
	return errorsOf(bindings, func(b acl.Binding) acl.Binding { return b }, found, err, "cannot create ACLs")
}

func effectsOnACLs(verb string, bindings []acl.Binding) []Effect {
	return mapSlice(bindings, func(b acl.Binding) Effect { return Effect{b.Principal, verb + " the ACL " + FormatACL(&b)} })
}

// PlanACLCreation plans new ACLs, with an effect for each. It rejects all of them if one can match no request.
func PlanACLCreation(ctx context.Context, client Client, bindings []acl.Binding) (*Plan, error) {
	p := NewPlan(effectsOnACLs("create", bindings), func(ctx context.Context, client Client) []error { return CreateACLs(ctx, client, bindings) })
	var err error
	if p.Warnings, err = reviewNewACLs(bindings); err != nil {
		return nil, err
	}
	p.Warnings = append(p.Warnings, ReviewAdministrators(ctx, client, AccessChange{NewACLs: bindings})...)
	return p, nil
}

// ACLDeletion is a plan that deletes ACLs.
type ACLDeletion struct {
	*Plan
	ACLs []acl.Binding // those that match; after the execution, those that are deleted
}

// PlanACLDeletion plans to delete the ACLs that match the filters. A plan that isShown to the user deletes exactly its ACLs, and
// spares any that is created while the user reads. Otherwise the controller applies the filters, because the broker that lists
// the ACLs may not know the newest ones yet.
func PlanACLDeletion(ctx context.Context, client Client, filters []acl.Filter, isShown bool) (p *ACLDeletion, err error) {
	p = &ACLDeletion{Plan: &Plan{}}
	if p.ACLs, err = SelectACLs(ctx, client, filters); err != nil {
		return nil, err
	}
	p.Warnings = ReviewAdministrators(ctx, client, AccessChange{DeletedACLs: p.ACLs})
	effects := slices.Repeat([]Effect{{Text: "delete the ACLs of a filter"}}, len(filters))
	if isShown {
		effects, filters = effectsOnACLs("delete", p.ACLs), mapSlice(p.ACLs, FilterOf)
	}
	p.addStep(effects, func(ctx context.Context, client Client) (errs []error) {
		p.ACLs = nil
		for some := range slices.Chunk(filters, maxACLFilters) {
			gone, more := DeleteACLs(ctx, client, some)
			p.ACLs, errs = append(p.ACLs, gone...), append(errs, more...)
		}
		return errs
	})
	return p, nil
}

// FilterOf returns the filter that matches only one ACL.
func FilterOf(b acl.Binding) acl.Filter {
	return acl.Filter{ResourceType: b.ResourceType, ResourceName: &b.ResourceName, PatternType: b.PatternType,
		Principal: &b.Principal, Host: &b.Host, Operation: b.Operation, Permission: b.Permission}
}

// maxACLFilters keeps a request well below the 10,000 metadata records that a controller writes for one.
const maxACLFilters = 1000

// DescribeACLs is the function of that name.
func (a *Admin) DescribeACLs(ctx context.Context, f *acl.Filter) ([]acl.Binding, error) {
	return DescribeACLs(ctx, a.AsClient(), f)
}

// DescribeACLs returns the ACLs that match the filter, sorted.
func DescribeACLs(ctx context.Context, client Client, f *acl.Filter) ([]acl.Binding, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourceName, req.ResourcePatternType = kmsg.ACLResourceType(f.ResourceType), f.ResourceName, kmsg.ACLResourcePatternType(f.PatternType)
	req.Principal, req.Host = f.Principal, f.Host
	req.Operation, req.PermissionType = kmsg.ACLOperation(f.Operation), kmsg.ACLPermissionType(f.Permission)
	resp, err := request(ctx, client, req)
	if err := requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot list ACLs"); err != nil {
		return nil, err
	}
	var list []acl.Binding
	for _, r := range resp.Resources {
		for _, e := range r.ACLs {
			list = append(list, acl.Binding{ResourceType: acl.ResourceType(r.ResourceType), ResourceName: r.ResourceName,
				PatternType: acl.PatternType(r.ResourcePatternType), Principal: e.Principal, Host: e.Host,
				Operation: acl.Operation(e.Operation), Permission: acl.Permission(e.PermissionType)})
		}
	}
	slices.SortFunc(list, func(x, y acl.Binding) int { return x.Compare(&y) })
	return slices.Compact(list), nil
}

// DeleteACLs deletes the ACLs that match the filters without any check. It returns them, and the error of each filter.
func DeleteACLs(ctx context.Context, client Client, filters []acl.Filter) (gone []acl.Binding, errs []error) {
	req := &kmsg.DeleteACLsRequest{Filters: mapSlice(filters, func(f acl.Filter) kmsg.DeleteACLsRequestFilter {
		return kmsg.DeleteACLsRequestFilter{ResourceType: kmsg.ACLResourceType(f.ResourceType), ResourceName: f.ResourceName,
			ResourcePatternType: kmsg.ACLResourcePatternType(f.PatternType), Principal: f.Principal, Host: f.Host,
			Operation: kmsg.ACLOperation(f.Operation), PermissionType: kmsg.ACLPermissionType(f.Permission)}
	})}
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Results) != len(filters) {
		return nil, slices.Repeat([]error{wrapError(cmp.Or(err, errNoResponse), "cannot delete ACLs")}, len(filters))
	}
	for _, r := range resp.Results {
		err := ResponseError(r.ErrorCode, r.ErrorMessage, "cannot delete ACLs")
		for _, m := range r.MatchingACLs {
			b := acl.Binding{ResourceType: acl.ResourceType(m.ResourceType), ResourceName: m.ResourceName,
				PatternType: acl.PatternType(m.ResourcePatternType), Principal: m.Principal, Host: m.Host,
				Operation: acl.Operation(m.Operation), Permission: acl.Permission(m.PermissionType)}
			err = cmp.Or(err, ResponseError(m.ErrorCode, m.ErrorMessage, "cannot delete the ACL %s", FormatACL(&b)))
			if m.ErrorCode == 0 {
				gone = append(gone, b)
			}
		}
		errs = append(errs, err)
	}
	return gone, errs
}

// maxFilterRequests is the number of filters up to which each gets a request of its own. A request has room for only one.
const maxFilterRequests = 16

// SelectACLs returns the ACLs that match any of the filters, without duplicates. For many filters it lists all ACLs once.
func SelectACLs(ctx context.Context, client Client, filters []acl.Filter) ([]acl.Binding, error) {
	describe := func(f *acl.Filter) ([]acl.Binding, error) { return DescribeACLs(ctx, client, f) }
	if len(filters) > maxFilterRequests {
		listed, err := describe(new(acl.Everything))
		if err != nil {
			return nil, err
		}
		byName := map[string][]acl.Binding{}
		for _, b := range listed {
			byName[b.ResourceName] = append(byName[b.ResourceName], b)
		}
		describe = func(f *acl.Filter) (matching []acl.Binding, _ error) {
			candidates := listed
			if f.ResourceName != nil && f.PatternType != acl.MatchPattern {
				candidates = byName[*f.ResourceName]
			}
			for i := range candidates {
				if f.Matches(&candidates[i]) {
					matching = append(matching, candidates[i])
				}
			}
			return matching, nil
		}
	}
	seen := map[acl.Binding]bool{}
	var all []acl.Binding
	for i := range filters {
		list, err := describe(&filters[i])
		if err != nil {
			return nil, err
		}
		for _, b := range list {
			if !seen[b] {
				seen[b] = true
				all = append(all, b)
			}
		}
	}
	return all, nil
}

// FormatACL formats an ACL as one human-readable line.
func FormatACL(b *acl.Binding) string {
	text := fmt.Sprintf("%s %s %s on %s %s", b.Permission.Name(), b.Principal, b.Operation.Name(),
		strings.ToLower(b.PatternType.Name()), FormatACLResource(b.ResourceType, b.ResourceName))
	if b.Host != acl.Wildcard {
		text += " from " + b.Host
	}
	return text
}

// FormatACLResource formats a resource, as in "topic orders".
func FormatACLResource(t acl.ResourceType, name string) string {
	if t == acl.ClusterResource {
		return "cluster"
	}
	return strings.ToLower(t.Name()) + " " + name
}

// LacksAlterOnCluster reports whether the cluster says that the user lacks Alter on it. Changes of ACLs and users need that
// permission, and have no dry run.
func LacksAlterOnCluster(ctx context.Context, to kmsg.Requestor) bool {
	return lacksOnCluster(ctx, to, acl.Alter)
}

// lacksOnCluster reports whether the cluster says that the user lacks one of the permissions on it. The question causes no
// denial in the broker's log. It returns false if the cluster does not report permissions, as brokers before 2.8 do not.
func lacksOnCluster(ctx context.Context, to kmsg.Requestor, operations ...acl.Operation) bool {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, to)
	return err == nil && resp.ErrorCode == 0 && lacks(resp.ClusterAuthorizedOperations, operations...)
}

// lacks reports whether the authorized operations of a response lack one of some. They are negative if they are not known.
func lacks(authorized int32, operations ...acl.Operation) bool {
	return authorized >= 0 && slices.ContainsFunc(operations, func(op acl.Operation) bool { return authorized&(1<<op) == 0 })
}

// UnappliedBrokers returns the brokers that have not applied the newest changes of the metadata, apart from those that were shut
// down. Only the controllers of Barnabas know them.
func (a *Admin) UnappliedBrokers(ctx context.Context) ([]int32, error) {
	return adminapi.UnappliedBrokers.Call(ctx, a.target, adminapi.None{})
}

// CheckDeniedNames is [adminapi.CheckDeniedNames] at the broker that gets the requests.
func (a *Admin) CheckDeniedNames(ctx context.Context, q facts.NameQuestion) map[string]facts.NameFinding {
	return adminapi.CheckDeniedNames(ctx, a.target, q)
}
