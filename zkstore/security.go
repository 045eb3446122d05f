package zkstore

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
)

// securityCache guards the security data in the image: ACLs, users, quotas and delegation tokens. Any broker or tool may change their
// znodes.
//
// Invariant: each cached znode is watched, or is about to be read again. So the cache follows a change or a deletion even
// without a notification. Watches on securityDirs do the same for a creation.
//
// A znode that cannot be read or parsed grants nothing: its resource is denied to all but super users, and its credentials or
// its token are not accepted. Quotas stay as they were.
type securityCache struct {
	// The controller decides commands on security data. These use none of its state, so they need no lock.
	controller *controller.Controller
	// growing is held by a command that needs room in the budget, from its decision until it is published. Concurrent commands
	// would otherwise each take the same room. A revocation does not wait for it.
	growing semaphore
	// unreadable has the reason for each cached znode that cannot be used. It is replaced with mu held.
	unreadable atomic.Pointer[map[string]error]

	// mu is held from the read of a znode until its content is published, so that an older read never follows a newer one.
	// Long work takes it for one batch at a time.
	mu sync.Mutex
	// znodes has each znode that existed when it was last read or written, with the ACLs that the image has of it.
	znodes map[string][]metadata.ACL
}

// securityBatchSize is how many znodes long work reads or writes before it releases securityCache.mu.
const securityBatchSize = maxOperations / 2

// securityZnode is the result of reading one security znode.
type securityZnode struct {
	data       []byte
	stat       *zk.Stat          // nil if the znode does not exist or may not be read
	acls       []metadata.ACL    // the ACLs in force for it
	records    []metadata.Record // they bring the image up to date
	unreadable error
}

// readSecurityZnode reads and watches a znode. known has the ACLs that the image has of it.
func readSecurityZnode(s *session, image *metadata.Image, path string, known []metadata.ACL) (z securityZnode, err error) {
	z.data, z.stat, err = s.get(path)
	var unreadable error
	if errors.Is(err, zk.ErrNoAuth) {
		unreadable = &unusableZnodeError{path, err}
	} else if err != nil {
		return z, err
	}
	if resource, ok := aclResourceOf(path); ok {
		if len(z.data) > 0 {
			z.acls, unreadable = aclsOf(resource, z.data)
		}
		if unreadable != nil {
			z.acls = []metadata.ACL{denyAll(resource)}
		}
		z.records, z.unreadable = aclChanges(known, z.acls), unreadable
		return z, nil
	}
	if entity, ok := entityOf(path); ok {
		z.records, z.unreadable = entityChanges(image, entity, path, z.data, unreadable)
		return z, nil
	}
	z.records, err = tokenChanges(image, path, z.data)
	z.unreadable = errors.Join(unreadable, err)
	return z, nil
}

// denyAll returns the ACL that stands for an unreadable znode. The znode may have had a Deny, and without any ACL
// allow.everyone.if.no.acl.found would open the resource.
func denyAll(r aclResource) metadata.ACL {
	a := metadata.ACL{ResourceType: r.resourceType, ResourceName: r.name, PatternType: r.patternType, Principal: "User:*", Host: "*",
		Operation: acl.All, Permission: acl.Deny}
	a.ID = aclID(&a)
	return a
}

// aclChanges returns the records that turn one list of ACLs into another.
func aclChanges(before, after []metadata.ACL) (records []metadata.Record) {
	if slices.Equal(before, after) {
		return nil
	}
	had, has := aclIDs(before), aclIDs(after)
	for _, a := range after {
		if !had[a.ID] {
			records = append(records, &metadata.ACLRecord{ACL: a})
		}
	}
	for _, a := range before {
		if !has[a.ID] {
			records = append(records, &metadata.RemoveACLRecord{ID: a.ID})
		}
	}
	return records
}

// entityChanges returns the records that give an entity the quotas and, if it is a user, the SCRAM credentials of its znode.
// The error, which is also the last argument if the znode could not be read, does not void the records.
func entityChanges(image *metadata.Image, e metadata.QuotaEntity, path string, data []byte, unreadable error) ([]metadata.Record, error) {
	if own := entityPath(e); path != own { // no command would change or delete this znode
		if len(data) == 0 {
			return nil, unreadable
		}
		return nil, &unusableZnodeError{path, fmt.Errorf("its name must be escaped as in %s", own)}
	}
	var node configNode
	if len(data) > 0 {
		unreadable = decode(path, data, &node)
	}
	removals, _ := credentialChanges(image, e, configNode{})
	if unreadable != nil {
		return removals, unreadable
	}
	credentials, failed := credentialChanges(image, e, node)
	var records []metadata.Record
	before := image.Quotas(e)
	for key, text := range node.Config {
		if _, ok := scramMechanisms[key]; ok {
			continue
		}
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			failed = fmt.Errorf("its quota %s is not a number", key)
			continue
		}
		if old, ok := before[key]; !ok || old != value {
			records = append(records, &metadata.QuotaRecord{Entity: e, Key: key, Value: value})
		}
	}
	for key := range before {
		if _, ok := node.Config[key]; !ok {
			records = append(records, &metadata.QuotaRecord{Entity: e, Key: key, Remove: true})
		}
	}
	if failed != nil { // commands reject changes of this znode, so a credential in it could not be revoked
		return append(records, removals...), &unusableZnodeError{path, failed}
	}
	return append(records, credentials...), nil
}

// isUser reports whether an entity is one that can have credentials.
func isUser(e metadata.QuotaEntity) bool { return e.User.Name != "" && !e.ClientID.Set }

// credentialChanges returns the records that give a user the valid credentials of its znode, and an error if one is not valid.
func credentialChanges(image *metadata.Image, e metadata.QuotaEntity, node configNode) (records []metadata.Record, failed error) {
	if !isUser(e) {
		return nil, nil
	}
	for key, mechanism := range scramMechanisms {
		known := image.ScramCredential(e.User.Name, mechanism)
		text, isSet := node.Config[key]
		credential, err := parseScram(e.User.Name, mechanism, text)
		node.Passwords[key].addTo(&credential)
		switch {
		case err == nil && !isSameCredential(known, &credential):
			records = append(records, &metadata.ScramCredentialRecord{ScramCredential: credential})
		case err != nil && known != nil:
			records = append(records, &metadata.RemoveScramCredentialRecord{ScramDeletion: metadata.ScramDeletion{User: e.User.Name, Mechanism: mechanism}})
		}
		if err != nil && isSet {
			failed = err
		}
	}
	return records, failed
}

// tokenChanges returns the records that give the image the token of a znode. An error does not void the records.
func tokenChanges(image *metadata.Image, path string, data []byte) ([]metadata.Record, error) {
	_, id := splitPath(path)
	known := image.DelegationToken(id)
	var removal []metadata.Record
	if known != nil {
		removal = []metadata.Record{&metadata.RemoveDelegationTokenRecord{ID: id}}
	}
	if len(data) == 0 {
		return removal, nil
	}
	token, err := tokenOf(path, data)
	switch {
	case err != nil:
		return removal, &unusableZnodeError{path, errors.New("it holds no token")}
	case token.ID != id: // the deletion of the znode would not end that token
		return removal, &unusableZnodeError{path, errors.New("it holds a token with another id")}
	case known != nil && bytes.Equal(encode(tokenNodeOf(known)), encode(tokenNodeOf(&token.DelegationToken))):
		return nil, nil
	}
	return []metadata.Record{token}, nil
}

// refreshSecurity reads security znodes, and publishes in one image what has changed. No path may occur twice.
func (s *Store) refreshSecurity(session *session, paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	s.security.mu.Lock()
	defer s.security.mu.Unlock()
	_, err := s.refreshSecurityLocked(session, paths)
	return err
}

// refreshSecurityLocked is refreshSecurity with security.mu held. It returns the znodes in the order of the paths.
func (s *Store) refreshSecurityLocked(session *session, paths []string) ([]securityZnode, error) {
	image := s.Image()
	znodes := make([]securityZnode, len(paths))
	err := parallel(len(paths), func(i int) (err error) {
		znodes[i], err = readSecurityZnode(session, image, paths[i], s.security.znodes[paths[i]])
		return err
	})
	if err != nil {
		return nil, err
	}
	var records []metadata.Record
	for i, z := range znodes {
		records = append(records, z.records...)
		if z.stat == nil && z.unreadable == nil {
			delete(s.security.znodes, paths[i])
		} else {
			s.security.znodes[paths[i]] = z.acls
		}
	}
	s.publishSecurity(records)
	s.noteUnreadable(paths, znodes)
	return znodes, nil
}

// noteUnreadable records which of the znodes cannot be used, and logs those for which that is new.
func (s *Store) noteUnreadable(paths []string, znodes []securityZnode) {
	now := map[string]error{}
	maps.Copy(now, s.security.unreadableZnodes())
	for i, z := range znodes {
		if z.unreadable == nil {
			delete(now, paths[i])
			continue
		}
		if now[paths[i]] == nil {
			s.logger.Error("a znode in ZooKeeper grants no permissions until it is repaired", "err", z.unreadable)
		}
		now[paths[i]] = z.unreadable
	}
	s.security.unreadable.Store(&now)
}

// unreadableZnodes returns the reason for each znode that cannot be used. The caller must not change the map.
func (c *securityCache) unreadableZnodes() map[string]error {
	if all := c.unreadable.Load(); all != nil {
		return *all
	}
	return nil
}

// publishSecurity publishes security records that ZooKeeper has. The caller must hold security.mu.
func (s *Store) publishSecurity(records []metadata.Record) {
	if len(records) == 0 {
		return
	}
	s.publishing.Lock()
	defer s.publishing.Unlock()
	s.publishLocked(applySecurityRecords(s.Image(), records))
}

// applySecurityRecords applies security records, which fit every image.
func applySecurityRecords(image *metadata.Image, records []metadata.Record) *metadata.Delta {
	draft := metadata.NewDraft(image)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			panic(err)
		}
	}
	_, delta := draft.Finish(image.Version() + 1)
	return delta
}

// listSecurityZnodes returns the security znodes below dirs, and watches for new ones. It skips the dirs further down that are
// watched already, unless isThorough is true.
func listSecurityZnodes(s *session, dirs []string, isThorough bool) (map[string]struct{}, error) {
	found := map[string]struct{}{}
	for len(dirs) > 0 {
		below := make([][]string, len(dirs))
		err := parallel(len(dirs), func(i int) (err error) {
			var names []string
			if slices.Contains(securityDirs, dirs[i]) {
				names, _, err = s.childrenOrWatch(dirs[i])
			} else if names, err = s.children(dirs[i]); errors.Is(err, zk.ErrNoAuth) {
				return nil // only quotas are missed, and the user's own znode is reported as unreadable
			}
			if err != nil {
				return fmt.Errorf("list %s in ZooKeeper: %w", dirs[i], err)
			}
			below[i] = joinPaths(dirs[i], names)
			return nil
		})
		if err != nil {
			return nil, err
		}
		dirs = nil
		for _, path := range slices.Concat(below...) {
			if isSecurityZnode(path) {
				found[path] = struct{}{}
			}
			if isSecurityDir(path) && (isThorough || !s.watches.isArmed(watchKey{path, childWatch})) {
				dirs = append(dirs, path)
			}
		}
	}
	return found, nil
}

// readAllSecurityStrictly returns the records of all security data. It fails if a znode cannot be used.
func readAllSecurityStrictly(s *session) ([]metadata.Record, error) {
	paths, err := listSecurityZnodes(s, securityDirs, true)
	if err != nil {
		return nil, err
	}
	empty := metadata.EmptyImage()
	return readEach(slices.Sorted(maps.Keys(paths)), func(path string) ([]metadata.Record, error) {
		z, err := readSecurityZnode(s, empty, path, nil)
		return z.records, errors.Join(err, z.unreadable)
	})
}
