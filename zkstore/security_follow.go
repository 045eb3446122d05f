package zkstore

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// resyncPause is the least time between two listings of the security znodes. A creation has a notification, which is faster, so the
	// listing is needed only if that is lost.
	resyncPause = time.Second
	// unreadableInterval is the time between two reads of the unreadable znodes. One that may not be read cannot be watched.
	unreadableInterval = 5 * time.Second
	purgeInterval      = time.Minute
)

// securityFollower keeps the security data in the image equal to that in ZooKeeper, for as long as one session lasts.
type securityFollower struct {
	store   *Store
	session *session

	// mu is held from taking changes until they are published.
	mu      sync.Mutex
	cursors map[string]notificationCursor // by notificationDirs
}

// beginFollowingSecurity reads all security data, and starts the goroutines that follow it until the session ends.
func (s *Store) beginFollowingSecurity(session *session) error {
	// This server may be behind the one of the last session, and still have a permission that was revoked.
	if err := session.barrier(); err != nil {
		return err
	}
	f := &securityFollower{store: s, session: session, cursors: map[string]notificationCursor{}}
	// Skip the existing notifications before reading everything. A change made during the read gets a newer notification, so
	// it is not missed.
	for _, dir := range notificationDirs {
		_, stat, err := session.childrenOrWatch(dir)
		if err != nil {
			return err
		}
		f.cursors[dir] = cursorAtEnd(stat)
	}
	paths, err := f.listAll()
	if err != nil {
		return err
	}
	if err := s.refreshSecurity(session, paths); err != nil {
		return err
	}
	s.follower.Store(f)
	s.wg.Go(f.follow)
	s.wg.Go(f.resync)
	return nil
}

// listAll returns the security znodes that are in ZooKeeper or in the cache.
func (f *securityFollower) listAll() ([]string, error) {
	paths, err := listSecurityZnodes(f.session, securityDirs, true)
	if err != nil {
		return nil, err
	}
	cache := &f.store.security
	cache.mu.Lock()
	defer cache.mu.Unlock()
	for path := range cache.znodes {
		paths[path] = struct{}{}
	}
	return slices.Collect(maps.Keys(paths)), nil
}

// follow applies the changes that watches and notifications announce.
func (f *securityFollower) follow() {
	for failures := 0; ; {
		select {
		case <-f.session.ended:
			return
		case <-f.session.watches.security.wake:
		}
		err := f.applyChanges(retryPause(failures + 1))
		failures = f.countFailure(failures, err)
	}
}

// countFailure returns the number of failures in a row after an attempt, and logs some of them.
func (f *securityFollower) countFailure(failures int, err error) int {
	if err == nil || errors.Is(err, errSessionEnded) {
		return 0
	}
	failures++
	if failures&(failures-1) == 0 {
		f.store.logger.Error("cannot read ACLs, users or quotas from ZooKeeper, will try again", "failures", failures, "err", err)
	}
	return failures
}

// catchUp returns when the image has the changes of security data that ZooKeeper had announced at the time of the call.
func (f *securityFollower) catchUp() error {
	if err := f.session.barrier(); err != nil {
		return err
	}
	if err := f.applyChanges(retryPause(1)); err != nil {
		return err
	}
	// The goroutine that follows may have taken the changes, and lost them with the session.
	if f.session.dead.Load() {
		return errSessionEnded
	}
	return nil
}

// applyChanges reads the znodes whose watches have fired or that new notifications name. After an error, they are read again
// when the pause has passed.
func (f *securityFollower) applyChanges(pause time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	queue := f.session.watches.security
	changed := queue.take()
	for _, dir := range notificationDirs {
		if _, ok := changed[dir]; !ok {
			continue
		}
		delete(changed, dir)
		paths, err := f.readNotifications(dir)
		if errors.Is(err, errSessionEnded) { // a grant may be missing, so no command may be decided on this image
			return err
		}
		if err != nil { // the watches still work, so the other changes go on
			f.store.logger.Debug("cannot read the change notifications in ZooKeeper", "znode", dir, "err", err)
			f.session.watches.securityDirs.add(dir)
		}
		for _, path := range paths {
			if isSecurityZnode(path) {
				changed[path] = struct{}{}
			} else {
				f.session.noteChange(path)
			}
		}
	}
	err := f.store.refreshSecurity(f.session, slices.Collect(maps.Keys(changed)))
	if err != nil {
		queue.requeue(changed, pause)
	}
	return err
}

// resync finds the changes for which no notification has come, and removes old notifications. That can take long, so it has a
// goroutine of its own.
func (f *securityFollower) resync() {
	unreadable, purge := time.NewTicker(unreadableInterval), time.NewTicker(purgeInterval)
	defer unreadable.Stop()
	defer purge.Stop()
	queue := f.session.watches.securityDirs
	for failures := 0; ; {
		select {
		case <-f.session.ended:
			return
		case <-unreadable.C:
			if paths := f.store.security.unreadableZnodes(); len(paths) > 0 {
				f.session.watches.security.add(slices.Collect(maps.Keys(paths))...)
			}
		case <-purge.C:
			f.store.purgeNotifications(f.session, time.Now().Add(-notificationAge))
		case <-queue.wake:
			dirs := queue.take()
			err := f.readMissed(dirs)
			failures = f.countFailure(failures, err)
			if err != nil {
				queue.requeue(dirs, retryPause(max(failures, 1)))
			}
			select {
			case <-f.session.ended:
			case <-time.After(resyncPause):
			}
		}
	}
}

// readMissed reads the znodes below dirs that are not cached yet, or all znodes if dirs has allSecurityZnodes. One of notificationDirs
// among them could not be read, and is tried again.
func (f *securityFollower) readMissed(dirs map[string]struct{}) error {
	var listed []string
	for dir := range dirs {
		if slices.Contains(notificationDirs, dir) {
			f.session.watches.security.add(dir)
		} else {
			listed = append(listed, dir)
		}
	}
	var paths []string
	var err error
	if slices.Contains(listed, allSecurityZnodes) {
		paths, err = f.listAll()
	} else {
		paths, err = f.listUncached(listed)
	}
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(paths, securityBatchSize) {
		if err := f.store.refreshSecurity(f.session, batch); err != nil {
			return err
		}
	}
	return nil
}

func (f *securityFollower) listUncached(dirs []string) (paths []string, err error) {
	found, err := listSecurityZnodes(f.session, dirs, false)
	if err != nil {
		return nil, err
	}
	cache := &f.store.security
	cache.mu.Lock()
	defer cache.mu.Unlock()
	for path := range found {
		if _, ok := cache.znodes[path]; !ok {
			paths = append(paths, path)
		}
	}
	return paths, nil
}
