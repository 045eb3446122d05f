package share

import (
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Position is how far a share group is in a partition. Offset is the start offset plus the number of finished records above it, so
// its distance from the high watermark is the lag (KIP-1226).
type Position struct {
	group.CommittedOffset
	StartOffset int64 // as it is stored
}

// Positions returns the positions of the share groups that this broker coordinates. Offset is [locks.NoOffset] if the share
// coordinator has not reported it within the timeout. Partitions without a start offset are left out.
func (h *Handlers) Positions(timeout time.Duration) []Position {
	return h.PositionsIn(h.Image().TopicByID, timeout)
}

// PositionsIn is [Handlers.Positions] for the topics that topicByID finds. They may be deleted.
func (h *Handlers) PositionsIn(topicByID func(protocol.UUID) *metadata.Topic, timeout time.Duration) (all []Position) {
	var keys []sharestate.Key
	for id, partitions := range h.groups.AllSharedPartitions() {
		for _, p := range partitions {
			if topic := topicByID(p.TopicID); topic != nil {
				keys = append(keys, sharestate.Key{Group: id, Topic: p.TopicID, Partition: p.Partition})
				all = append(all, Position{CommittedOffset: group.CommittedOffset{Group: id, Topic: topic.Name, Partition: p.Partition, Offset: locks.NoOffset}})
			}
		}
	}
	type position struct {
		index         int
		offset, start int64
	}
	found := make(chan position, len(keys))
	for i, key := range keys {
		h.lookUpPosition(key, func(offset, start int64) { found <- position{i, offset, start} })
	}
	late := time.NewTimer(timeout)
	defer late.Stop()
collecting:
	for range keys {
		select {
		case p := <-found:
			all[p.index].Offset, all[p.index].StartOffset = p.offset, p.start
		case <-late.C:
			break collecting
		}
	}
	return slices.DeleteFunc(all, func(o Position) bool { return o.Offset == notStarted })
}

// Observe returns the first offset that a group has not finished, and what its workers do, if this broker has the state in memory
// as the leader.
func (h *Handlers) Observe(groupID string, topic protocol.UUID, partition, leaderEpoch int32) (b adminapi.Backlog, ok bool) {
	h.shared.mu.Lock()
	p := h.shared.partitions[sharestate.Key{Group: groupID, Topic: topic, Partition: partition}]
	h.shared.mu.Unlock()
	if p == nil || p.leaderEpoch > leaderEpoch || !p.hosted.LeadsSince(p.leaderEpoch) {
		return b, false
	}
	settings := h.GroupSettings(groupID)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil || p.core == nil {
		return b, false
	}
	b.Offset, b.RenewedMs, b.Skip = p.core.StartOffset(), p.core.RenewedMs(), p.skip
	b.Jobs.Acquired, b.Jobs.Delayed, b.Jobs.IsFull = p.core.Window(shareLimits(&settings))
	return b, true
}

// notStarted is the position of a group that has no start offset in a partition.
const notStarted = locks.NoOffset - 1

// lookUpPosition calls done once, with an offset as in [Handlers.Positions] or with notStarted, and with the start offset.
func (h *Handlers) lookUpPosition(key sharestate.Key, done func(offset, start int64)) {
	if !h.lookups.tryAdd(key) {
		done(locks.NoOffset, 0)
		return
	}
	h.callShareCoordinator(shareStateCall{api: protocol.KeyReadShareGroupStateSummary, key: key, once: true, isForLag: true,
		done: func(a shareStateResult, err error) {
			h.lookups.remove(key)
			switch {
			case err != nil:
				done(locks.NoOffset, 0)
			case !a.found || a.summary.StartOffset < 0:
				done(notStarted, 0)
			case a.summary.Finished < 0:
				done(locks.NoOffset, 0)
			default:
				done(a.summary.StartOffset+int64(a.summary.Finished), a.summary.StartOffset)
			}
		}})
}

// maxLookups limits the open calls for one state, which would pile up behind a coordinator that never responds. It allows for
// four scrapes, the console's history and the watch for incidents.
const maxLookups = 6

// pendingLookups counts the open calls of lookUpPosition. The zero value is ready for use.
type pendingLookups struct {
	mu     sync.Mutex
	counts map[sharestate.Key]int
}

func (l *pendingLookups) tryAdd(key sharestate.Key) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts[key] >= maxLookups {
		return false
	}
	if l.counts == nil {
		l.counts = map[sharestate.Key]int{}
	}
	l.counts[key]++
	return true
}

func (l *pendingLookups) remove(key sharestate.Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[key]--
	if l.counts[key] == 0 {
		delete(l.counts, key)
	}
}
