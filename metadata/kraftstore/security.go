package kraftstore

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterUserScramCredentials implements metadata.Store.
func (s *Store) AlterUserScramCredentials(ctx context.Context, deletions []metadata.ScramDeletion,
	upsertions []metadata.ScramUpsertion) ([]metadata.UserResult, error) {
	r := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	var users []string
	mentioned, deleted := map[string]bool{}, map[string]metadata.ScramDeletion{}
	mention := func(user string) {
		if !mentioned[user] {
			mentioned[user] = true
			users = append(users, user)
		}
	}
	for _, d := range deletions {
		r.Deletions = append(r.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: d.User, Mechanism: int8(d.Mechanism)})
		mention(d.User)
		deleted[d.User] = d
	}
	for _, u := range upsertions {
		r.Upsertions = append(r.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: u.User, Mechanism: int8(u.Mechanism),
			Iterations: u.Iterations, Salt: u.Salt, SaltedPassword: u.SaltedPassword})
		mention(u.User)
	}
	before := s.Image()
	resp, mayRepeat, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	errs := map[string]error{}
	for _, u := range resp.(*kmsg.AlterUserSCRAMCredentialsResponse).Results {
		errs[u.User] = errorOf(u.ErrorCode, u.ErrorMessage)
		if d, isDeletion := deleted[u.User]; mayRepeat && isDeletion && protocol.ErrorCode(u.ErrorCode) == protocol.ErrResourceNotFound &&
			before.ScramCredential(d.User, d.Mechanism) != nil {
			errs[u.User] = nil // an earlier attempt deleted it
		}
	}
	results := make([]metadata.UserResult, len(users))
	for i, user := range users {
		err, found := errs[user]
		if !found {
			err = protocol.ErrUnknownServerError
		}
		results[i] = metadata.UserResult{User: user, Err: err}
	}
	return results, nil
}

// CreateACLs implements metadata.Store.
func (s *Store) CreateACLs(ctx context.Context, acls []metadata.ACL) ([]error, error) {
	r := kmsg.NewPtrCreateACLsRequest()
	r.Version = r.MaxVersion()
	for _, a := range acls {
		r.Creations = append(r.Creations, kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceType(a.ResourceType), ResourceName: a.ResourceName,
			ResourcePatternType: kmsg.ACLResourcePatternType(a.PatternType), Principal: a.Principal, Host: a.Host,
			Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission)})
	}
	resp, _, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	created := resp.(*kmsg.CreateACLsResponse).Results
	if len(created) != len(acls) {
		return nil, errBadResponse
	}
	errs := make([]error, len(acls))
	for i := range created {
		errs[i] = errorOf(created[i].ErrorCode, created[i].ErrorMessage)
	}
	return errs, nil
}

// DeleteACLs implements metadata.Store.
func (s *Store) DeleteACLs(ctx context.Context, filters []acl.Filter) ([]metadata.ACLDeletion, error) {
	r := kmsg.NewPtrDeleteACLsRequest()
	r.Version = r.MaxVersion()
	for _, f := range filters {
		r.Filters = append(r.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: kmsg.ACLResourceType(f.ResourceType), ResourceName: f.ResourceName,
			ResourcePatternType: kmsg.ACLResourcePatternType(f.PatternType), Principal: f.Principal, Host: f.Host,
			Operation: kmsg.ACLOperation(f.Operation), PermissionType: kmsg.ACLPermissionType(f.Permission)})
	}
	before := s.Image()
	resp, mayRepeat, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	filterResults := resp.(*kmsg.DeleteACLsResponse).Results
	if len(filterResults) != len(filters) {
		return nil, errBadResponse
	}
	ids := map[metadata.ACL]protocol.UUID{} // the response does not include ACL ids
	for a := range before.ACLs() {
		withoutID := *a
		withoutID.ID = protocol.UUID{}
		ids[withoutID] = a.ID
	}
	now := s.Image()
	results := make([]metadata.ACLDeletion, len(filters))
	for i := range filterResults {
		out := &results[i]
		out.Err = errorOf(filterResults[i].ErrorCode, filterResults[i].ErrorMessage)
		for _, m := range filterResults[i].MatchingACLs {
			if m.ErrorCode != 0 {
				out.Err = errorOf(m.ErrorCode, m.ErrorMessage)
				continue
			}
			a := metadata.ACL{ResourceType: acl.ResourceType(m.ResourceType), ResourceName: m.ResourceName,
				PatternType: acl.PatternType(m.ResourcePatternType), Principal: m.Principal,
				Host: m.Host, Operation: acl.Operation(m.Operation), Permission: acl.Permission(m.PermissionType)}
			a.ID = ids[a]
			out.Deleted = append(out.Deleted, a)
		}
		if mayRepeat && out.Err == nil && len(out.Deleted) == 0 { // an earlier attempt may have deleted them
			for a := range before.ACLs() {
				if binding := a.Binding(); filters[i].Matches(&binding) && now.ACL(a.ID) == nil {
					out.Deleted = append(out.Deleted, *a)
				}
			}
		}
	}
	return results, nil
}

// errTokens is returned for every change to a delegation token. Apache Kafka's controllers choose a token's id and
// timestamps themselves, on behalf of the requesting client, whereas metadata.Store lets the caller choose them. Clients'
// requests take [Store.Forward] instead.
var errTokens = protocol.Errorf(protocol.ErrUnsupportedVersion, "The controllers of Apache Kafka change delegation tokens only at a client's request.")

// CreateDelegationToken implements metadata.Store. It is not supported.
func (s *Store) CreateDelegationToken(context.Context, metadata.DelegationToken) error {
	return errTokens
}

// SetDelegationTokenExpiry implements metadata.Store. It is not supported.
func (s *Store) SetDelegationTokenExpiry(context.Context, string, int64) error { return errTokens }

// RemoveDelegationToken implements metadata.Store. The controllers remove expired tokens on their own. A token that has not
// expired cannot be removed.
func (s *Store) RemoveDelegationToken(_ context.Context, id string) error {
	t := s.Image().DelegationToken(id)
	if now := time.Now().UnixMilli(); t == nil || min(t.ExpiryTimestampMs, t.MaxTimestampMs) < now {
		return nil
	}
	return errTokens
}
