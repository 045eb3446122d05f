package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CreateACLs creates ACLs. The failure of one ACL does not prevent the creation of the others.
func (a *Admin) CreateACLs(ctx context.Context, bindings []acl.Binding) error {
	req := kmsg.NewPtrCreateACLsRequest()
	for i := range bindings {
		b := &bindings[i]
		c := kmsg.NewCreateACLsRequestCreation()
		c.ResourceType, c.ResourceName = kmsg.ACLResourceType(b.ResourceType), b.ResourceName
		c.ResourcePatternType = kmsg.ACLResourcePatternType(b.PatternType)
		c.Principal, c.Host = b.Principal, b.Host
		c.Operation, c.PermissionType = kmsg.ACLOperation(b.Operation), kmsg.ACLPermissionType(b.Permission)
		req.Creations = append(req.Creations, c)
	}
	resp, err := Request[*kmsg.CreateACLsResponse](ctx, a, req)
	if err != nil {
		return wrapError(err, "cannot create ACLs")
	}
	var errs []error
	for i, r := range resp.Results {
		if i < len(bindings) {
			errs = append(errs, ResponseError(r.ErrorCode, r.ErrorMessage, "cannot create the ACL %s", FormatACL(&bindings[i])))
		}
	}
	return errors.Join(errs...)
}

// DescribeACLs returns the ACLs that match the filter, sorted.
func (a *Admin) DescribeACLs(ctx context.Context, f *acl.Filter) ([]acl.Binding, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourceName, req.ResourcePatternType = kmsg.ACLResourceType(f.ResourceType), f.ResourceName, kmsg.ACLResourcePatternType(f.PatternType)
	req.Principal, req.Host = f.Principal, f.Host
	req.Operation, req.PermissionType = kmsg.ACLOperation(f.Operation), kmsg.ACLPermissionType(f.Permission)
	resp, err := Request[*kmsg.DescribeACLsResponse](ctx, a, req)
	if err != nil {
		return nil, wrapError(err, "cannot list ACLs")
	}
	if err := ResponseError(resp.ErrorCode, resp.ErrorMessage, "cannot list ACLs"); err != nil {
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

// DeleteACLs deletes the ACLs that match the filters and returns them.
func (a *Admin) DeleteACLs(ctx context.Context, filters []acl.Filter) ([]acl.Binding, error) {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, f := range filters {
		r := kmsg.NewDeleteACLsRequestFilter()
		r.ResourceType, r.ResourceName, r.ResourcePatternType = kmsg.ACLResourceType(f.ResourceType), f.ResourceName, kmsg.ACLResourcePatternType(f.PatternType)
		r.Principal, r.Host = f.Principal, f.Host
		r.Operation, r.PermissionType = kmsg.ACLOperation(f.Operation), kmsg.ACLPermissionType(f.Permission)
		req.Filters = append(req.Filters, r)
	}
	resp, err := Request[*kmsg.DeleteACLsResponse](ctx, a, req)
	if err != nil {
		return nil, wrapError(err, "cannot delete ACLs")
	}
	var gone []acl.Binding
	var errs []error
	for _, r := range resp.Results {
		errs = append(errs, ResponseError(r.ErrorCode, r.ErrorMessage, "cannot delete ACLs"))
		for _, m := range r.MatchingACLs {
			b := acl.Binding{ResourceType: acl.ResourceType(m.ResourceType), ResourceName: m.ResourceName,
				PatternType: acl.PatternType(m.ResourcePatternType), Principal: m.Principal, Host: m.Host,
				Operation: acl.Operation(m.Operation), Permission: acl.Permission(m.PermissionType)}
			if err := ResponseError(m.ErrorCode, m.ErrorMessage, "cannot delete the ACL %s", FormatACL(&b)); err != nil {
				errs = append(errs, err)
				continue
			}
			gone = append(gone, b)
		}
	}
	return gone, errors.Join(errs...)
}

// SelectACLs returns the ACLs that match any of the filters, without duplicates.
func (a *Admin) SelectACLs(ctx context.Context, filters []acl.Filter) ([]acl.Binding, error) {
	seen := map[acl.Binding]bool{}
	var all []acl.Binding
	for i := range filters {
		list, err := a.DescribeACLs(ctx, &filters[i])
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
// permission, and have no dry run. It returns false if the cluster does not report it, as brokers before 2.8 do not.
func LacksAlterOnCluster(ctx context.Context, to kmsg.Requestor) bool {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, to)
	if err != nil || resp.ErrorCode != 0 || resp.ClusterAuthorizedOperations < 0 {
		return false
	}
	return resp.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationAlter) == 0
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
