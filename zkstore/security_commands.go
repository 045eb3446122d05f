package zkstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// AlterClientQuotas implements metadata.Store.
func (s *Store) AlterClientQuotas(ctx context.Context, alterations []metadata.QuotaAlteration, validateOnly bool) ([]metadata.QuotaResult, error) {
	var results []metadata.QuotaResult
	rejections, err := s.changeSecurity(ctx, func(c *controller.Controller, m *metadata.Image) (records []metadata.Record) {
		records, results = c.AlterClientQuotas(m, alterations, validateOnly)
		return records
	})
	if err != nil {
		return nil, err
	}
	for i, r := range results {
		if entity, err := controller.ParseQuotaEntity(r.Entity); err == nil {
			path := entityPath(entity)
			invalid := checkSecurityPath(path) // a validation has no records to reject
			results[i].Err = cmp.Or(r.Err, rejections[path], invalid)
		}
	}
	return results, nil
}

// AlterUserScramCredentials implements metadata.Store. As with Apache Kafka, clients must send it to the controller.
func (s *Store) AlterUserScramCredentials(ctx context.Context, deletions []metadata.ScramDeletion,
	upsertions []metadata.ScramUpsertion) ([]metadata.UserResult, error) {
	var results []metadata.UserResult
	isController := false
	rejections, err := s.changeSecurity(ctx, func(c *controller.Controller, m *metadata.Image) (records []metadata.Record) {
		// The image names the controller before Store.leads is set.
		isController = m.ControllerID() == s.opts.NodeID
		if isController {
			records, results = c.AlterUserScramCredentials(m, deletions, upsertions)
		}
		if isClosedCluster(m) {
			return c.WithPasswordTimes(records)
		}
		return records
	})
	if err != nil {
		return nil, err
	}
	if !isController {
		return nil, protocol.ErrNotController
	}
	for i, r := range results {
		results[i].Err = cmp.Or(r.Err, rejections[userPath(r.User)])
	}
	return results, nil
}

// CreateACLs implements metadata.Store. The ACLs of one resource are stored or rejected together.
func (s *Store) CreateACLs(ctx context.Context, acls []metadata.ACL) ([]error, error) {
	var results []error
	rejections, err := s.changeSecurity(ctx, func(c *controller.Controller, m *metadata.Image) (records []metadata.Record) {
		// The znode decides whether a Deny exists already: the one in the image may stand for an unreadable znode.
		records, results = c.CreateMissingACLs(m, acls, func(a metadata.ACL) bool { return a.Permission == acl.Allow && m.ACL(aclID(&a)) != nil })
		return records
	})
	if err != nil {
		return nil, err
	}
	for i := range acls {
		if results[i] == nil {
			results[i] = rejections[resourceOf(&acls[i]).path()]
		}
	}
	return results, nil
}

// DeleteACLs implements metadata.Store. If ZooKeeper rejects the change of a resource, the filters that match there get the error,
// and their other ACLs are deleted.
func (s *Store) DeleteACLs(ctx context.Context, filters []acl.Filter) ([]metadata.ACLDeletion, error) {
	var results []metadata.ACLDeletion
	rejections, err := s.changeSecurity(ctx, func(c *controller.Controller, m *metadata.Image) (records []metadata.Record) {
		records, results = c.DeleteACLs(m, filters)
		return records
	})
	if err != nil {
		return nil, err
	}
	unreadable := s.security.unreadableZnodes()
	for i := range results {
		r := &results[i]
		r.Deleted = slices.DeleteFunc(r.Deleted, func(a metadata.ACL) bool {
			rejection := rejections[resourceOf(&a).path()]
			r.Err = cmp.Or(r.Err, rejection)
			return rejection != nil
		})
		// An unreadable znode may hold an ACL that the filter is meant to revoke, and that would return with the repair.
		for path, err := range unreadable {
			if resource, ok := aclResourceOf(path); ok && r.Err == nil && coversResource(filters[i], resource) {
				r.Err = errUnreadable(err)
			}
		}
	}
	return results, nil
}

// coversResource reports whether a filter can match an ACL of a resource.
func coversResource(f acl.Filter, resource aclResource) bool {
	f.Principal, f.Host = nil, nil
	f.Operation, f.Permission = acl.AnyOperation, acl.AnyPermission
	a := denyAll(resource)
	binding := a.Binding()
	return f.Matches(&binding)
}

// CreateDelegationToken implements metadata.Store.
func (s *Store) CreateDelegationToken(ctx context.Context, t metadata.DelegationToken) error {
	return s.changeToken(ctx, t.ID, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, error) {
		if err := s.admitTokenChange(t.Owner, false); err != nil {
			return nil, err
		}
		return c.CreateDelegationToken(m, t)
	})
}

// SetDelegationTokenExpiry implements metadata.Store.
func (s *Store) SetDelegationTokenExpiry(ctx context.Context, id string, expiryTimestampMs int64) error {
	return s.changeToken(ctx, id, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, error) {
		endsToken := expiryTimestampMs <= time.Now().UnixMilli()
		if t := m.DelegationToken(id); t != nil && !endsToken {
			if err := s.admitTokenChange(t.Owner, expiryTimestampMs < t.ExpiryTimestampMs); err != nil {
				return nil, err
			}
		}
		return c.SetDelegationTokenExpiry(m, id, expiryTimestampMs)
	})
}

// RemoveDelegationToken implements metadata.Store.
func (s *Store) RemoveDelegationToken(ctx context.Context, id string) error {
	return s.changeToken(ctx, id, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, error) {
		return c.RemoveDelegationToken(m, id), nil
	})
}

func (s *Store) changeToken(ctx context.Context, id string, decide func(*controller.Controller, *metadata.Image) ([]metadata.Record, error)) error {
	var result error
	rejections, err := s.changeSecurity(ctx, func(c *controller.Controller, m *metadata.Image) (records []metadata.Record) {
		records, result = decide(c, m)
		return records
	})
	if err != nil {
		return err
	}
	return cmp.Or(result, rejections[tokenPath(id)])
}
