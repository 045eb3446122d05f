package zkstore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// securityChange is what one command changes in one znode. The records are applied to the content that the znode has when it is
// written, so commands on different brokers do not undo each other, and a second try has no second effect.
type securityChange struct {
	path    string
	records []metadata.Record
	// If mustExist is true, the change is rejected if the znode has gone. A renewal must not bring back a removed token.
	mustExist bool
	decidedOn *metadata.Image

	isDone    bool
	rejection error // why the change is done without an effect
}

// securityRejections has the reason for each znode of a command that cannot be changed.
type securityRejections map[string]error

// changeSecurity executes a command on ACLs, users, quotas or tokens. It needs neither the controller nor Store.mu. Each znode
// changes in one transaction with its notification, and many znodes in several transactions.
//
// It returns when ctx ends. The function decide may then still be running. It can be called twice, and its last
// decision counts.
func (s *Store) changeSecurity(ctx context.Context, decide func(*controller.Controller, *metadata.Image) []metadata.Record) (securityRejections, error) {
	type outcome struct {
		rejections securityRejections
		err        error
	}
	if ctx.Err() != nil {
		return nil, protocol.ErrRequestTimedOut
	}
	done := make(chan outcome, 1)
	go func() {
		rejections, err := s.decideAndWriteSecurity(ctx, decide)
		done <- outcome{rejections, err}
	}()
	select {
	case o := <-done:
		return o.rejections, o.err
	case <-ctx.Done():
		return nil, protocol.ErrRequestTimedOut
	}
}

func (s *Store) decideAndWriteSecurity(ctx context.Context,
	decide func(*controller.Controller, *metadata.Image) []metadata.Record) (securityRejections, error) {
	isObsolete := s.newObsoleteCheck(ctx)
	// A revocation that is decided on a stale image would miss what another broker has just granted, and report success.
	session, err := s.awaitCurrentSecurity(ctx, isObsolete)
	if err != nil {
		return nil, err
	}
	image := s.Image()
	records := decide(s.security.controller, image)
	if s.opts.Controller.Budget > 0 && needsRoom(image, records) {
		if err := s.security.growing.acquire(ctx); err != nil {
			return nil, err
		}
		defer s.security.growing.release()
		session, err = s.awaitCurrentSecurity(ctx, isObsolete)
		if err != nil {
			return nil, err
		}
		image = s.Image()
		records = decide(s.security.controller, image)
	}
	changes := groupByZnode(image, records)
	for batch := range slices.Chunk(changes, securityBatchSize) {
		if err := s.writeSecurity(session, batch, isObsolete); err != nil {
			s.logger.Warn("cannot write ACLs, users or quotas to ZooKeeper", "err", err)
			return nil, protocol.ErrRequestTimedOut
		}
	}
	rejections := securityRejections{}
	for _, c := range changes {
		if c.rejection != nil {
			rejections[c.path] = c.rejection
		}
	}
	return rejections, nil
}

// needsRoom reports whether the records of a decision on the image add an Allow ACL, a user, a quota or a token.
func needsRoom(image *metadata.Image, records []metadata.Record) bool {
	return slices.ContainsFunc(records, func(record metadata.Record) bool {
		switch r := record.(type) {
		case *metadata.ACLRecord:
			return r.Permission == acl.Allow
		case *metadata.ScramCredentialRecord:
			return !image.HasScramUser(r.User)
		case *metadata.QuotaRecord:
			return !r.Remove
		case *metadata.DelegationTokenRecord:
			return image.DelegationToken(r.ID) == nil
		}
		return false
	})
}

// awaitCurrentSecurity waits until the image has the security data that ZooKeeper has, and returns the session that follows it.
func (s *Store) awaitCurrentSecurity(ctx context.Context, isObsolete func() bool) (*session, error) {
	for {
		select {
		case <-s.closing:
			return nil, metadata.ErrClosed
		default:
		}
		f := s.follower.Load()
		// Without a connection, catchUp would ignore ctx and block until the outage ends.
		isCurrent := f.session.connected.Load() && f.catchUp() == nil
		if ctx.Err() != nil || isObsolete() {
			return nil, protocol.ErrRequestTimedOut
		}
		if isCurrent {
			return f.session, nil
		}
		time.Sleep(retryPause(1))
	}
}

// groupByZnode returns one change for each znode that the records of a decision on the image concern. A change of a znode
// that cannot have its name is rejected already.
func groupByZnode(image *metadata.Image, records []metadata.Record) (changes []*securityChange) {
	byPath := map[string]*securityChange{}
	for _, record := range records {
		var path string
		var rejection error
		mustExist := false
		switch r := record.(type) {
		case *metadata.ACLRecord:
			r.ID = aclID(&r.ACL)
			path = resourceOf(&r.ACL).path()
			if err := checkZnodeName(r.ResourceName); err != nil {
				rejection = protocol.Errorf(err.Code, "ACL binding contains invalid resource name. %s", err.Message)
			}
		case *metadata.RemoveACLRecord:
			path = resourceOf(image.ACL(r.ID)).path()
		case *metadata.QuotaRecord:
			path = entityPath(r.Entity)
		case *metadata.ScramCredentialRecord:
			path = userPath(r.User)
		case *metadata.RemoveScramCredentialRecord:
			path = userPath(r.User)
		case *metadata.DelegationTokenRecord:
			path = tokenPath(r.ID)
			mustExist = image.DelegationToken(r.ID) != nil
		case *metadata.RemoveDelegationTokenRecord:
			path = tokenPath(r.ID)
		}
		if rejection == nil {
			rejection = checkSecurityPath(path)
		}
		c := byPath[path]
		if c == nil {
			c = &securityChange{path: path, mustExist: mustExist, decidedOn: image, isDone: rejection != nil, rejection: rejection}
			byPath[path] = c
			changes = append(changes, c)
		}
		c.records = append(c.records, record)
	}
	return changes
}

// checkSecurityPath returns an error unless security data can be stored at path and found there again.
func checkSecurityPath(path string) error {
	if err := checkZnodePath(path); err != nil {
		return err
	}
	if !isSecurityZnode(path) {
		return protocol.Errorf(protocol.ErrInvalidRequest, "A name in ZooKeeper cannot have a slash: %q", path)
	}
	return nil
}

func entityPath(e metadata.QuotaEntity) string { return configPath + "/" + quotaPath(e) }
func userPath(user string) string              { return usersPath + "/" + escapeName(user) }
func tokenPath(id string) string               { return tokensPath + "/" + id }

// writeSecurity executes a batch of changes. If it returns nil, all are done.
func (s *Store) writeSecurity(session *session, batch []*securityChange, isObsolete func() bool) (err error) {
	for range maxAttempts {
		batch = slices.DeleteFunc(slices.Clone(batch), func(c *securityChange) bool { return c.isDone })
		err = s.tryWriteSecurity(session, batch, isObsolete)
		switch {
		case errors.Is(err, zk.ErrNoNode):
			err = errors.Join(err, s.createParents(session, batch))
		case errors.Is(err, errUnknown): // the next read must see the write if it was executed
			err = errors.Join(err, session.barrier())
		case !isConflict(err):
			return err
		}
	}
	return err
}

// createParents creates the missing parents of the znodes and notifications of a batch. It rejects the changes for which
// ZooKeeper does not permit that.
func (s *Store) createParents(session *session, batch []*securityChange) error {
	needs := map[string][]*securityChange{}
	var dirs []string
	for _, c := range batch {
		if c.isDone {
			continue
		}
		for _, dir := range []string{parent(c.path), parent(s.notification(c.path).Path)} {
			if needs[dir] == nil {
				dirs = append(dirs, dir)
			}
			needs[dir] = append(needs[dir], c)
		}
	}
	if err := session.ensurePaths(s.aclFor, dirs...); !errors.Is(err, zk.ErrNoAuth) {
		return err
	}
	for _, dir := range dirs {
		if err := session.ensurePaths(s.aclFor, dir); errors.Is(err, zk.ErrNoAuth) {
			for _, c := range needs[dir] {
				c.reject(errNotPermitted(dir, err))
			}
		}
	}
	return nil
}

func (c *securityChange) reject(reason error) {
	c.isDone = true
	c.rejection = reason
}

// tryWriteSecurity reads the znodes of a batch, writes their new content, and publishes what ZooKeeper has taken.
func (s *Store) tryWriteSecurity(session *session, batch []*securityChange, isObsolete func() bool) error {
	s.security.mu.Lock()
	defer s.security.mu.Unlock()
	var paths []string
	var records []metadata.Record
	for _, c := range batch {
		paths = append(paths, c.path)
		records = append(records, c.records...)
	}
	znodes, err := s.refreshSecurityLocked(session, paths)
	if err != nil {
		return err
	}
	after := applySecurityRecords(s.Image(), records).After
	var writes []securityWrite
	var steps []step
	for i, c := range batch {
		w, step := s.planWrite(c, &znodes[i], after, session.chroot)
		if !c.isDone {
			writes = append(writes, w)
			steps = append(steps, step)
		}
	}
	for len(steps) > 0 {
		if isObsolete() {
			return errObsolete
		}
		count := batchLength(steps, session.chroot)
		failed, err := session.commit(nil, steps[:count])
		var rejected *rejectedError
		if errors.As(err, &rejected) {
			writes[failed].change.reject(rejected.reason)
			writes = slices.Delete(writes, failed, failed+1)
			steps = slices.Delete(steps, failed, failed+1)
			continue
		}
		if err != nil {
			return err
		}
		s.noteWritten(session, writes[:count])
		writes, steps = writes[count:], steps[count:]
	}
	return nil
}

// securityWrite is a change with the state in which it leaves its znode.
type securityWrite struct {
	change    *securityChange
	acls      []metadata.ACL
	isRemoved bool
}

// planWrite returns the step that executes a change of the znode z. The image after has the change. If nothing is to be
// written, it marks the change as done.
func (s *Store) planWrite(c *securityChange, z *securityZnode, after *metadata.Image, chroot string) (securityWrite, step) {
	w := securityWrite{change: c}
	if z.unreadable != nil { // a write would drop what is not understood
		c.reject(errUnreadable(z.unreadable))
		return w, nil
	}
	if c.mustExist && z.stat == nil {
		c.reject(protocol.ErrDelegationTokenNotFound)
		return w, nil
	}
	if err := c.checkPasswordsUnchanged(s.Image()); err != nil {
		c.reject(err)
		return w, nil
	}
	var data []byte // nil removes the znode
	_, isACL := aclResourceOf(c.path)
	entity, isEntity := entityOf(c.path)
	switch _, id := splitPath(c.path); {
	case isACL:
		w.acls = changedACLs(z.acls, c.records)
		if len(w.acls) > 0 {
			data = encode(aclNodeOf(w.acls))
		}
	case isEntity:
		if config := entityConfig(after, entity); len(config) > 0 {
			data = encode(&configNode{Version: 1, Config: config, Passwords: passwordHistories(after, entity)})
		}
	case after.DelegationToken(id) != nil:
		data = encode(tokenNodeOf(after.DelegationToken(id)))
	}
	hasChildren := z.stat != nil && z.stat.NumChildren > 0 // such as a user with quotas for its clients
	switch {
	case data == nil && hasChildren && isEntity:
		data = configData(nil)
	case data == nil && hasChildren:
		data = []byte{}
	}
	w.isRemoved = data == nil
	if w.isRemoved == (z.stat == nil) && bytes.Equal(data, z.data) {
		c.isDone = true
		return w, nil
	}
	if w.isRemoved {
		return w, step{&zk.DeleteRequest{Path: c.path, Version: z.stat.Version}, s.notification(c.path)}
	}
	write := step{s.put(c.path, data, z.stat), s.notification(c.path)}
	limit := maxStepBytes
	if isACL && needsRoom(after, c.records) {
		limit -= denyReserveBytes
	}
	// A znode above the limit comes from servers with a higher one. A revocation there is worth the try.
	if size := write.size(chroot); size > limit && len(data) > len(z.data) {
		c.reject(errTooLarge(c.path, size, limit))
	}
	return w, write
}

// changedACLs returns the ACLs of a resource after the records of a change.
func changedACLs(before []metadata.ACL, records []metadata.Record) []metadata.ACL {
	after := slices.Clone(before)
	present := aclIDs(before)
	for _, record := range records {
		switch r := record.(type) {
		case *metadata.ACLRecord:
			if !present[r.ID] {
				after = append(after, r.ACL)
			}
			present[r.ID] = true
		case *metadata.RemoveACLRecord:
			present[r.ID] = false
		}
	}
	return slices.DeleteFunc(after, func(a metadata.ACL) bool { return !present[a.ID] })
}

// entityConfig returns the quotas and credentials of an entity as they are stored in its znode.
func entityConfig(image *metadata.Image, e metadata.QuotaEntity) map[string]string {
	config := map[string]string{}
	for key, value := range image.Quotas(e) {
		config[key] = quotaText(key, value)
	}
	for key, mechanism := range scramMechanisms {
		if c := image.ScramCredential(e.User.Name, mechanism); c != nil && isUser(e) {
			config[key] = scramText(c)
		}
	}
	return config
}

// noteWritten publishes changes that ZooKeeper has taken. The caller must hold security.mu.
func (s *Store) noteWritten(session *session, writes []securityWrite) {
	var records []metadata.Record
	for _, w := range writes {
		c := w.change
		c.isDone = true
		if _, isACL := aclResourceOf(c.path); isACL {
			records = append(records, aclChanges(s.security.znodes[c.path], w.acls)...)
		} else {
			records = append(records, c.records...)
		}
		if w.isRemoved {
			delete(s.security.znodes, c.path)
		} else {
			s.security.znodes[c.path] = w.acls
			session.watches.security.add(c.path) // a new znode has no watch yet
		}
	}
	s.publishSecurity(records)
}
