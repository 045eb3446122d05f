package replication

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Acknowledgement describes what must be true before a writer is notified that its records are stored. See [Partition.When].
type Acknowledgement struct {
	LeaderEpoch int32 // the leader epoch in which the records were appended
	Offset      int64 // one past the last record
	Replicated  bool  // the records must be on every in-sync replica, that is, below the high watermark
	Synced      bool  // the records must be synced to this broker's disk, even if the topic's settings do not require it
	// IsForLeaderAck is true for a writer with acks=1. Such a writer waits for replication only while the leadership is being handed over
	// (see hand_over.go), or while the broker has no lease (see [Manager.HasLease]). That wait can end early: if the broker stays the
	// leader in a new leader epoch, releaseLeaderAcks may acknowledge the records although the followers still lack them.
	IsForLeaderAck bool
	// MinDurability overrides the topic's barnabas.durable if it is stricter. It affects only the leader's sync.
	MinDurability log.Durability
	// GaveUp is optional. A writer that stops waiting sets it to true and then calls [Partition.NoteGaveUp]. The partition is then free to
	// forget the writer. So the writer must handle both cases: its done callback is still called, or it is never called.
	GaveUp *atomic.Bool
}

// When calls the function done once the conditions of the acknowledgement are met, or with an error if the leadership ends
// first. done may be called before When returns and must not block.
func (p *Partition) When(a Acknowledgement, done func(error)) {
	l, err := p.Log()
	if err != nil {
		done(err)
		return
	}
	if !a.Replicated {
		p.whenSynced(l, a, done)
		return
	}
	p.whenReplicated(a, func(err error) {
		if err != nil {
			done(err)
			return
		}
		p.whenSynced(l, a, done) // whether to sync depends on the ISR, which may have shrunk since the append
	})
}

// NoteGaveUp must be called after a writer has set GaveUp in its Acknowledgement, so that the partition can forget the writer.
func (p *Partition) NoteGaveUp() { p.waitingWriters.noteGaveUp() }

// WaitingWriters returns how many writers wait for the high watermark.
func (p *Partition) WaitingWriters() int { return int(p.waitingWriters.count.Load()) }

func (p *Partition) whenSynced(l *log.Log, a Acknowledgement, done func(error)) {
	if !p.mustSyncBeforeAck(l, a) {
		done(nil)
		return
	}
	l.WaitDurable(a.Offset, func(err error) {
		// A writer with acks=1 must find its records below the high watermark if there is no follower. The callback that the append has
		// registered raises it too, but may still be on its way in another goroutine.
		p.onSynced(err)
		done(err)
	})
}

// CanAcknowledge reports whether When would call done at once and without an error.
func (p *Partition) CanAcknowledge(a Acknowledgement) bool {
	l, err := p.Log()
	if err != nil || (l.DurableOffset() < a.Offset && p.mustSyncBeforeAck(l, a)) {
		return false
	}
	if p.durableEnd.Load() < a.Offset && p.mustSyncToCommit(l) {
		return false // the sync has ended, but the high watermark does not reflect that yet
	}
	return !a.Replicated || (l.HighWatermark() >= a.Offset && p.LeadsIn(a.LeaderEpoch))
}

// LeadsIn reports whether this broker leads the partition in a leader epoch. If it does, values that the caller has just
// read from the log, such as the high watermark, belong to that epoch.
func (p *Partition) LeadsIn(leaderEpoch int32) bool {
	role := p.role.Load()
	return role.Leader == p.brokerID && role.LeaderEpoch == leaderEpoch
}

// whenReplicated calls done when the high watermark reaches a.Offset, or with an error if the leadership ends first.
func (p *Partition) whenReplicated(a Acknowledgement, done func(error)) {
	if !p.waitingWriters.add(&a, done) {
		done(protocol.ErrNotLeaderOrFollower)
		return
	}
	// If a new leader epoch has begun since the append, a writer with acks=1 may no longer need to wait. The role change calls
	// releaseLeaderAcks for such writers, but that call may have run before we added this writer. So we call it again.
	if a.IsForLeaderAck && !p.LeadsIn(a.LeaderEpoch) {
		p.releaseLeaderAcks()
	}
	// The high watermark may have reached the offset before the writer was added. Load the log again, because it may have
	// been replaced since the append.
	if l := p.log.Load(); l != nil && l.HighWatermark() >= a.Offset {
		p.waitingWriters.completeUpTo(a.LeaderEpoch, l.HighWatermark())
	}
}
