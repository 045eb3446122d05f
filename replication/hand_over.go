package replication

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// AcknowledgeUnreplicated reports whether appended records may be acknowledged before the followers have them. If so, a hand-over
// waits for them, and a truncation saves them. Otherwise the writer must wait for replication.
func (p *Partition) AcknowledgeUnreplicated(a Acknowledgement) bool {
	if p.isHandedOver(a.LeaderEpoch) {
		return false
	}
	// A hand-over or a new role that the second check misses finds the new offset.
	raise(&p.acknowledgedEnd, a.Offset)
	return !p.isHandedOver(a.LeaderEpoch) && p.LeadsIn(a.LeaderEpoch)
}

// releaseLeaderAcks acknowledges the writes with acks=1 that wait for a hand-over which the controller has given up.
func (p *Partition) releaseLeaderAcks() {
	epoch := p.Role().LeaderEpoch
	if p.WaitingWriters() == 0 || !p.MayAcknowledgeAlone(epoch) {
		return
	}
	released := p.committed.take(epoch, func(w commitWaiter) bool {
		return w.isForLeaderAck && p.AcknowledgeUnreplicated(Acknowledgement{LeaderEpoch: epoch, Offset: w.offset})
	})
	for _, w := range released {
		w.done(nil)
	}
}

// HasSoleCopy reports whether this broker leads, and has acknowledged records that none of its followers is known to have. It is false
// while the partition's lock is taken, because the holder may wait for a disk.
func (p *Partition) HasSoleCopy() bool {
	if !p.leaderMu.TryLock() {
		return false
	}
	defer p.leaderMu.Unlock()
	l := p.leader
	if l == nil || len(l.followers) == 0 {
		return false
	}
	end := min(p.acknowledgedEnd.Load(), l.logEnd)
	isCommitted := len(l.isr) > 1 && l.highWatermark >= end
	return !isCommitted && !slices.ContainsFunc(l.followers, func(f follower) bool { return max(f.provenOffset, 0) >= end })
}

func (p *Partition) isHandedOver(leaderEpoch int32) bool {
	return int64(leaderEpoch) < p.handedOverBelow.Load()
}

// raise sets a value to at least to.
func raise(value *atomic.Int64, to int64) {
	for {
		if old := value.Load(); old >= to || value.CompareAndSwap(old, to) {
			return
		}
	}
}

// BeginHandOvers makes the promise of a [metadata.HandOver] for each leadership. Appends go on, so a hand-over that no controller
// completes stops no writer.
func (m *Manager) BeginHandOvers(leaderships []metadata.HandOverID) {
	for _, l := range leaderships {
		if p := m.GetByID(l.TopicID, l.Partition); p != nil {
			raise(&p.handedOverBelow, int64(l.LeaderEpoch)+1)
		}
	}
}

// HandOvers returns the hand-overs that have begun. With isStopping, it includes those of [Manager.PrepareHandOver]. It leaves out
// a partition whose lock is taken, because the holder may wait for a disk.
func (m *Manager) HandOvers(isStopping bool) (all []metadata.HandOver) {
	for id, t := range m.byID.All() {
		for _, p := range t.partitions {
			if p == nil {
				continue
			}
			epoch := p.Role().LeaderEpoch
			hasBegun := p.isHandedOver(epoch) || (isStopping && p.handsOver.Load())
			if !hasBegun || !p.leaderMu.TryLock() {
				continue
			}
			if p.leader != nil && p.LeadsIn(epoch) {
				l := metadata.HandOverID{PartitionID: metadata.PartitionID{TopicID: id, Partition: p.Partition}, LeaderEpoch: epoch}
				end := max(p.acknowledgedEnd.Load(), p.epochStart.Load()) // an earlier leader may have acknowledged what this one began with
				all = append(all, metadata.HandOver{HandOverID: l, Behind: p.leader.followersBehind(end)})
			}
			p.leaderMu.Unlock()
		}
	}
	return all
}

// followersBehind returns the followers that lack uncommitted records below an offset.
func (l *leader) followersBehind(acknowledgedEnd int64) (behind []metadata.FollowerLag) {
	goal := min(acknowledgedEnd, l.logEnd)
	for i := range l.followers {
		f := &l.followers[i]
		if lag := goal - max(f.provenOffset, l.highWatermark); lag > 0 {
			behind = append(behind, metadata.FollowerLag{Broker: f.broker, Offsets: lag})
		}
	}
	return behind
}

// PrepareHandOver prepares for a clean shutdown that loses no records, not even those acknowledged with acks=1. The
// partitions that this broker leads stop accepting records for the rest of their leader epoch. PrepareHandOver returns
// when their in-sync followers have caught up. If ctx ends first, it returns the partitions whose followers are still
// behind.
func (m *Manager) PrepareHandOver(ctx context.Context) (behind []protocol.TopicPartition) {
	type result struct {
		p   *Partition
		err error
	}
	waiting := map[*Partition]struct{}{}
	var led []*Partition
	for p := range m.All() {
		if role := p.Role(); role.Leader == m.opts.BrokerID && len(role.ISR) > 1 {
			led = append(led, p)
			waiting[p] = struct{}{}
		}
	}
	results := make(chan result, len(led))
	for _, p := range led {
		p.stopAppends(func(err error) { results <- result{p, err} })
	}
	for len(waiting) > 0 {
		select {
		case r := <-results:
			delete(waiting, r.p) // an error means that this broker no longer leads, so the wait is over too
		case <-ctx.Done():
			for p := range waiting {
				behind = append(behind, p.TopicPartition)
			}
			return behind
		}
	}
	return nil
}

// CancelHandOver lets the partitions accept records again that are still in the leader epoch of [Manager.PrepareHandOver].
func (m *Manager) CancelHandOver() {
	for p := range m.All() {
		p.handsOver.Store(false)
	}
}

// stopAppends rejects appends until the next leader epoch begins. It calls done when every in-sync replica has the whole
// log. It does not block: an append that is under way may wait for a hanging disk.
func (p *Partition) stopAppends(done func(error)) {
	p.handsOver.Store(true)
	awaitFollowers := func() {
		p.gate.Unlock() // no append that has missed the flag is under way any more
		l, role, err := p.Leader(-1)
		if err != nil {
			done(err)
			return
		}
		p.whenReplicated(Acknowledgement{LeaderEpoch: role.LeaderEpoch, Offset: l.LogEndOffset()}, done)
	}
	if p.gate.TryLock() {
		awaitFollowers()
		return
	}
	go func() {
		p.gate.Lock()
		awaitFollowers()
	}()
}
