package zkstore

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

// watches tracks the watches of a session, and sorts the paths of those that fire by who reads them again.
type watches struct {
	cluster      *changeQueue // brokers, the controller, topics and settings; for Store.watchLoop
	security     *changeQueue // security znodes, and notificationDirs; for securityFollower.follow
	securityDirs *changeQueue // znodes below which security data may have been created, or allSecurityZnodes; for securityFollower.resync

	mu sync.Mutex
	// The set armed has the watches that are set and have not fired. The client library allocates for each request with a
	// watch until the watch fires, so a znode that is read often and never changes must not be watched again.
	armed map[watchKey]struct{}
}

type watchKey struct {
	path string
	kind watchKind
}

type watchKind int8

const (
	dataWatch watchKind = iota
	childWatch
)

// allSecurityZnodes stands in watches.securityDirs for every security znode, whether it is cached or not.
const allSecurityZnodes = "/"

func newWatches() *watches {
	return &watches{cluster: newChangeQueue(), security: newChangeQueue(), securityDirs: newChangeQueue(), armed: map[watchKey]struct{}{}}
}

// arm records a watch, and reports whether the caller has to set it.
func (w *watches) arm(key watchKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, isArmed := w.armed[key]
	w.armed[key] = struct{}{}
	return !isArmed
}

func (w *watches) disarm(key watchKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.armed, key)
}

func (w *watches) isArmed(key watchKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, isArmed := w.armed[key]
	return isArmed
}

// fire records that a znode has changed. The client library calls it in the order of the server's messages, so it must not
// block.
func (w *watches) fire(event zk.EventType, path string) {
	data, children := event != zk.EventNodeChildrenChanged, event != zk.EventNodeDataChanged
	if data {
		w.disarm(watchKey{path, dataWatch})
	}
	if children {
		w.disarm(watchKey{path, childWatch})
	}
	isZnode, isDir := isSecurityZnode(path), isSecurityDir(path) // the znode of a user is both
	switch {
	case slices.Contains(notificationDirs, path):
		w.security.add(path)
	case !isZnode && !isDir:
		w.cluster.add(path)
	}
	if isZnode && data {
		w.security.add(path)
	}
	if isDir && children {
		w.securityDirs.add(path)
	}
}

// noteEverything has all security data and settings read again, because a change may have been missed.
func (w *watches) noteEverything() {
	w.security.add(notificationDirs...)
	w.securityDirs.add(allSecurityZnodes)
	w.cluster.add(configPath)
}

// changeQueue is a set of paths that must be read again. It has at most one entry for each znode.
type changeQueue struct {
	mu    sync.Mutex
	paths map[string]struct{}
	wake  chan struct{} // holds one token while there may be paths
}

func newChangeQueue() *changeQueue {
	return &changeQueue{paths: map[string]struct{}{}, wake: make(chan struct{}, 1)}
}

func (q *changeQueue) add(paths ...string) {
	q.mu.Lock()
	for _, path := range paths {
		q.paths[path] = struct{}{}
	}
	q.mu.Unlock()
	q.wakeUp()
}

// take returns the paths that were added since the last call.
func (q *changeQueue) take() map[string]struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	paths := q.paths
	q.paths = map[string]struct{}{}
	return paths
}

// peek is like take, but leaves the paths in the queue.
func (q *changeQueue) peek() map[string]struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return maps.Clone(q.paths)
}

// requeue puts back paths that could not be handled, and triggers a retry after the given pause.
func (q *changeQueue) requeue(paths map[string]struct{}, pause time.Duration) {
	q.mu.Lock()
	maps.Copy(q.paths, paths)
	q.mu.Unlock()
	time.AfterFunc(pause, q.wakeUp)
}

func (q *changeQueue) wakeUp() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}
