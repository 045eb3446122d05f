package controller

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Kafka's limits on SCRAM iterations.
const (
	minScramIterations = 4096
	maxScramIterations = 16384
)

// AlterUserScramCredentials changes credentials; see metadata.Store. A user that is named twice is rejected, whatever the
// mechanisms. If there are several errors for a user, the first one is returned. A user that loses its last credential
// also loses its delegation tokens, with which it could otherwise go on logging in.
func (c *Controller) AlterUserScramCredentials(m *metadata.Image, deletions []metadata.ScramDeletion,
	upsertions []metadata.ScramUpsertion) ([]metadata.Record, []metadata.UserResult) {
	var users []string
	records, errs := map[string]metadata.Record{}, map[string]error{}
	alter := func(user string, change func() (metadata.Record, error)) {
		switch {
		case errs[user] != nil:
		case records[user] != nil:
			errs[user] = protocol.Errorf(protocol.ErrDuplicateResource, "A user credential cannot be altered twice in the same request")
		default:
			users = append(users, user)
			records[user], errs[user] = change()
		}
	}
	for _, d := range deletions {
		alter(d.User, func() (metadata.Record, error) { return deleteScram(m, d) })
	}
	for _, u := range upsertions {
		alter(u.User, func() (metadata.Record, error) { return upsertScram(u) })
	}
	for _, u := range upsertions { // Apache Kafka finds this error last, when it computes the hash
		if errs[u.User] == nil && len(u.SaltedPassword) == 0 {
			errs[u.User] = protocol.Errorf(protocol.ErrUnacceptableCredential, "Empty salted password")
		}
	}
	var out []metadata.Record
	var deletedUsers []string
	results := make([]metadata.UserResult, len(users))
	budget := c.newBudget(m, nil)
	for i, user := range users {
		if r, ok := records[user].(*metadata.ScramCredentialRecord); ok && errs[user] == nil {
			errs[user] = budget.admitCredential(&r.ScramCredential)
		}
		results[i] = metadata.UserResult{User: user, Err: errs[user]}
		if errs[user] != nil {
			continue
		}
		out = append(out, records[user])
		_, isDeletion := records[user].(*metadata.RemoveScramCredentialRecord)
		hasBoth := m.ScramCredential(user, metadata.ScramSHA256) != nil && m.ScramCredential(user, metadata.ScramSHA512) != nil
		if isDeletion && !hasBoth {
			deletedUsers = append(deletedUsers, user)
		}
	}
	for _, t := range m.TokensOfUsers(deletedUsers...) {
		out = append(out, &metadata.RemoveDelegationTokenRecord{ID: t.ID})
	}
	return out, results
}

// WithPasswordTimes adds the present time to the records of AlterUserScramCredentials, for a store that can keep it.
func (c *Controller) WithPasswordTimes(records []metadata.Record) []metadata.Record {
	for _, r := range records {
		if credential, ok := r.(*metadata.ScramCredentialRecord); ok {
			credential.SetTimeMs = c.opts.Now().UnixMilli()
		}
	}
	return records
}

func checkScram(user string, mechanism metadata.ScramMechanism) error {
	if user == "" {
		return protocol.Errorf(protocol.ErrUnacceptableCredential, "Username must not be empty")
	}
	if mechanism != metadata.ScramSHA256 && mechanism != metadata.ScramSHA512 {
		return protocol.Errorf(protocol.ErrUnsupportedSASLMechanism, "Unknown SCRAM mechanism")
	}
	return nil
}

func deleteScram(m *metadata.Image, d metadata.ScramDeletion) (metadata.Record, error) {
	if err := checkScram(d.User, d.Mechanism); err != nil {
		return nil, err
	}
	if m.ScramCredential(d.User, d.Mechanism) == nil {
		return nil, protocol.Errorf(protocol.ErrResourceNotFound, "Attempt to delete a user credential that does not exist")
	}
	return &metadata.RemoveScramCredentialRecord{ScramDeletion: d}, nil
}

func upsertScram(u metadata.ScramUpsertion) (metadata.Record, error) {
	if err := checkScram(u.User, u.Mechanism); err != nil {
		return nil, err
	}
	if err := checkNameLengths("a credential", u.User); err != nil {
		return nil, err
	}
	switch {
	case u.Iterations < minScramIterations:
		return nil, protocol.Errorf(protocol.ErrUnacceptableCredential, "Too few iterations")
	case u.Iterations > maxScramIterations:
		return nil, protocol.Errorf(protocol.ErrUnacceptableCredential, "Too many iterations")
	}
	if err := cmp.Or(fips.CheckSalt(u.Salt), fips.CheckKey("a salted password", len(u.SaltedPassword))); err != nil {
		return nil, protocol.Errorf(protocol.ErrUnacceptableCredential, "%v", err)
	}
	digest := sha256.New
	if u.Mechanism == metadata.ScramSHA512 {
		digest = sha512.New
	}
	stored := digest()
	stored.Write(hmacSum(digest, u.SaltedPassword, "Client Key"))
	return &metadata.ScramCredentialRecord{ScramCredential: metadata.ScramCredential{User: u.User, Mechanism: u.Mechanism,
		Salt: slices.Clone(u.Salt), StoredKey: stored.Sum(nil), ServerKey: hmacSum(digest, u.SaltedPassword, "Server Key"),
		Iterations: u.Iterations}}, nil
}

func hmacSum(digest func() hash.Hash, key []byte, text string) []byte {
	mac := hmac.New(digest, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// CreateACLs adds ACLs; see metadata.Store.
func (c *Controller) CreateACLs(m *metadata.Image, acls []metadata.ACL) ([]metadata.Record, []error) {
	existing := aclsWithoutIDs(m)
	return c.CreateMissingACLs(m, acls, func(a metadata.ACL) bool { return existing[a] })
}

// CreateMissingACLs is CreateACLs for a store that has a faster way to find an ACL without its id. A Deny needs no room in the
// budget.
func (c *Controller) CreateMissingACLs(m *metadata.Image, acls []metadata.ACL, exists func(metadata.ACL) bool) ([]metadata.Record, []error) {
	budget, added := c.newBudget(m, nil), map[metadata.ACL]bool{}
	var records []metadata.Record
	errs := make([]error, len(acls))
	for i, a := range acls {
		a.ID = protocol.UUID{}
		binding := a.Binding()
		if errs[i] = binding.Validate(); errs[i] != nil || added[a] || exists(a) {
			continue
		}
		if errs[i] = checkNameLengths("an ACL", a.ResourceName, a.Principal, a.Host); errs[i] != nil {
			continue
		}
		if a.Permission != acl.Deny {
			errs[i] = budget.admit(metadata.AccessShare, a.Bytes())
		}
		if errs[i] != nil {
			continue
		}
		added[a] = true
		for a.ID.IsZero() || m.ACL(a.ID) != nil {
			a.ID = c.opts.NewUUID()
		}
		records = append(records, &metadata.ACLRecord{ACL: a})
	}
	return records, errs
}

func aclsWithoutIDs(m *metadata.Image) map[metadata.ACL]bool {
	existing := map[metadata.ACL]bool{}
	for a := range m.ACLs() {
		plain := *a
		plain.ID = protocol.UUID{}
		existing[plain] = true
	}
	return existing
}

// DeleteACLs removes what filters match; see metadata.Store.
func (c *Controller) DeleteACLs(m *metadata.Image, filters []acl.Filter) ([]metadata.Record, []metadata.ACLDeletion) {
	var records []metadata.Record
	results := make([]metadata.ACLDeletion, len(filters))
	removed := map[protocol.UUID]bool{}
	finder := aclFinder{image: m, isIndexed: len(filters) > maxUnindexedFilters}
	for i, f := range filters {
		if results[i].Err = f.Validate(); results[i].Err != nil {
			continue
		}
		for a := range finder.candidates(&f) {
			if binding := a.Binding(); !f.Matches(&binding) {
				continue
			}
			results[i].Deleted = append(results[i].Deleted, *a)
			if !removed[a.ID] {
				removed[a.ID] = true
				records = append(records, &metadata.RemoveACLRecord{ID: a.ID})
			}
		}
		slices.SortFunc(results[i].Deleted, func(a, b metadata.ACL) int { return compareUUIDs(a.ID, b.ID) })
	}
	slices.SortFunc(records, func(a, b metadata.Record) int {
		return compareUUIDs(a.(*metadata.RemoveACLRecord).ID, b.(*metadata.RemoveACLRecord).ID)
	})
	return records, results
}

// CreateDelegationToken makes a token; see metadata.Store.
func (c *Controller) CreateDelegationToken(m *metadata.Image, t metadata.DelegationToken) ([]metadata.Record, error) {
	if m.DelegationToken(t.ID) != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "There is a delegation token %s already.", t.ID)
	}
	if err := c.newBudget(m, nil).checkToken(&t); err != nil {
		return nil, err
	}
	t.Renewers = slices.Clone(t.Renewers)
	return []metadata.Record{&metadata.DelegationTokenRecord{DelegationToken: t}}, nil
}

// SetDelegationTokenExpiry changes the expiry time of a token; see metadata.Store.
func (c *Controller) SetDelegationTokenExpiry(m *metadata.Image, id string, expiryTimestampMs int64) ([]metadata.Record, error) {
	known := m.DelegationToken(id)
	if known == nil {
		return nil, protocol.ErrDelegationTokenNotFound
	}
	t := *known
	t.ExpiryTimestampMs = min(expiryTimestampMs, t.MaxTimestampMs)
	return []metadata.Record{&metadata.DelegationTokenRecord{DelegationToken: t}}, nil
}

// RemoveDelegationToken removes a token; see metadata.Store.
func (c *Controller) RemoveDelegationToken(m *metadata.Image, id string) []metadata.Record {
	if m.DelegationToken(id) == nil {
		return nil
	}
	return []metadata.Record{&metadata.RemoveDelegationTokenRecord{ID: id}}
}
