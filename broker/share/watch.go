package share

import (
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/replication"
)

// sessionWatch knows which partitions of a share session are active. A fetch visits only those, so its cost follows the changes
// and not the size of the session.
//
// Invariant: a fetch would get neither records nor an error from a partition that is not active. A partition becomes active when
// the feed reports it: its log has grown, its role has changed, or its [sharedPartition] has records again or has become unusable.
// All become active when the view changes.
type sessionWatch struct {
	feed *replication.Feed

	mu     sync.Mutex       // held by the fetch that uses the watch, also while it waits
	keys   []sharestate.Key // the session's list for which byKey was made
	byKey  map[sharestate.Key]*watchedPartition
	active []*watchedPartition
	order  request.ReadOrder
	view   fetchView
	taken  []*replication.FeedEntry // memory for Feed.Take
}

type watchedPartition struct {
	key      sharestate.Key
	rank     request.Rank     // in sessionWatch.order
	shared   *sharedPartition // the state for which entry was made; nil until the first fetch
	entry    *replication.FeedEntry
	isActive bool // Invariant: true while the partition is in sessionWatch.active
}

// fetchView is all that the outcome of a fetch depends on, apart from the partition.
type fetchView struct {
	access      request.AccessView
	limits      locks.Limits
	upTo        log.UpTo
	logFailures int64
}

func newSessionWatch(group string) *sessionWatch {
	return &sessionWatch{feed: &replication.Feed{Follower: -1, ShareGroup: group}}
}

// selectActive returns the active partitions among keys, in the order in which they are read. The caller clears isActive of
// those that have nothing, and moves those that return records to the end of w.order.
func (w *sessionWatch) selectActive(keys []sharestate.Key, view fetchView) []*watchedPartition {
	w.active = slices.DeleteFunc(w.active, func(p *watchedPartition) bool { return !p.isActive })
	if len(keys) != len(w.keys) || (len(keys) > 0 && &keys[0] != &w.keys[0]) {
		w.setKeys(keys)
	}
	w.taken = w.feed.Take(w.taken[:0])
	for _, entry := range w.taken {
		w.activate(entry.Owner.(*watchedPartition))
	}
	clear(w.taken)
	if view != w.view {
		w.view = view
		for _, p := range w.byKey {
			w.activate(p)
		}
	}
	slices.SortFunc(w.active, func(a, b *watchedPartition) int { return a.rank.Compare(b.rank) })
	return w.active
}

func (w *sessionWatch) activate(p *watchedPartition) {
	if !p.isActive {
		p.isActive = true
		w.active = append(w.active, p)
	}
}

// setKeys follows a change of the session's partitions. The new ones are active.
func (w *sessionWatch) setKeys(keys []sharestate.Key) {
	gone := w.byKey
	w.keys, w.byKey = keys, make(map[sharestate.Key]*watchedPartition, len(keys))
	for _, key := range keys {
		p := gone[key]
		if p == nil {
			p = &watchedPartition{key: key}
			w.order.MoveToEnd(&p.rank)
			w.activate(p)
		}
		delete(gone, key)
		w.byKey[key] = p
	}
	for _, p := range gone {
		if p.entry != nil {
			p.entry.Remove()
		}
	}
	w.active = slices.DeleteFunc(w.active, func(p *watchedPartition) bool { return gone[p.key] != nil })
}

// watch makes the feed report the changes of a partition's state and log. It comes before the partition is read.
func (w *sessionWatch) watch(p *watchedPartition, shared *sharedPartition) {
	if p.shared == shared {
		return
	}
	if p.entry != nil {
		p.entry.Remove()
	}
	p.shared, p.entry = shared, w.feed.Add(shared.hosted, p)
}

// notifyWatchersLocked makes the partition active in all its sessions, and wakes their fetches.
func (p *sharedPartition) notifyWatchersLocked() {
	p.hosted.WakeShareGroup(p.key.Group)
}

// WakeSessions makes the waiting fetches of all sessions look at their partitions again. It is called after a change of the ACLs.
func (h *Handlers) WakeSessions() {
	h.shared.mu.Lock()
	defer h.shared.mu.Unlock()
	for _, session := range h.shared.sessions {
		session.watch.feed.Interrupt()
	}
}
