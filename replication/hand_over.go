package replication

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// AcknowledgeUnreplicated reports whether the leader may acknowledge appended records before the followers have them (acks=1). If
// it returns false, the writer must wait for replication. That happens during a hand-over, in which the controller moves the
// leadership away from a running leader (see [Manager.BeginHandOvers]), and after the leader epoch has ended.
//
// It also records the offset in p.acknowledgedEnd, which has two uses. A later hand-over uses it to find the followers that lack
// acknowledged records. And if this replica must later truncate acknowledged records, truncateFollowerLog first saves them to a file.
func (p *Partition) AcknowledgeUnreplicated(a Acknowledgement) bool {
	if p.isHandedOver(a.LeaderEpoch) {
		return false
	}
	// A hand-over or a new role can begin at any moment, and we hold no lock here. So we publish the offset first, and then check
	// again. If the hand-over began before that check, we see it, and the writer waits for replication. If it begins later, it
	// sees our offset, and reports the followers that lack these records. In the opposite order, both sides could miss each
	// other, and the next leader could lack records that we have acknowledged.
	raise(&p.acknowledgedEnd, a.Offset)
	if l := p.log.Load(); l != nil && len(p.role.Load().Replicas) > 1 {
		l.SetLeaderAcks(true)
	}
	return !p.isHandedOver(a.LeaderEpoch) && p.LeadsIn(a.LeaderEpoch)
}

// releaseLeaderAcks completes the writers with acks=1 that no longer need to wait for replication. It is called after this broker has
// begun a new leader epoch as the leader.
//
// During a hand-over, such writers wait for the followers. The controller can cancel the hand-over by beginning a new leader epoch with the
// same leader. The hand-over applied only to the old epoch, so acks=1 needs no replication any more. But the writers of the old epoch stay
// in the queue of waiting writers, because the leader has not changed. Without this call, they would go on waiting for the followers.
func (p *Partition) releaseLeaderAcks() {
	epoch := p.Role().LeaderEpoch
	if p.WaitingWriters() == 0 || !p.MayAcknowledgeAlone(epoch) {
		return
	}
	released := p.waitingWriters.take(epoch, func(w commitWaiter) bool {
		return w.isForLeaderAck && p.AcknowledgeUnreplicated(Acknowledgement{LeaderEpoch: epoch, Offset: w.offset})
	})
	for _, w := range released {
		w.done(nil)
	}
}

// HasSoleCopy reports whether this broker leads, and has acknowledged records that none of its followers is known to have. It
// returns false without waiting if leaderMu is locked, because the holder of the lock may be waiting for a hanging disk.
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

// isHandedOver reports whether a hand-over has begun for the given leader epoch, or for a later epoch.
func (p *Partition) isHandedOver(leaderEpoch int32) bool {
	return int64(leaderEpoch) < p.handedOverBelow.Load()
}

// raise atomically sets value to the maximum of its current value and the second argument.
func raise(value *atomic.Int64, to int64) {
	for {
		if old := value.Load(); old >= to || value.CompareAndSwap(old, to) {
			return
		}
	}
}

// BeginHandOvers begins the hand-overs that the controller has requested. For the rest of the named leader epoch, each partition
// acknowledges only replicated records, even with acks=1 (see [metadata.HandOver]). A follower can then take over without losing
// acknowledged records. Appends continue, so writers are not stopped if the controller never completes the hand-over.
func (m *Manager) BeginHandOvers(leaderships []metadata.HandOverID) {
	for _, l := range leaderships {
		if p := m.GetByID(l.TopicID, l.Partition); p != nil {
			raise(&p.handedOverBelow, int64(l.LeaderEpoch)+1)
		}
	}
}

// HandOvers returns the hand-overs that have begun, each with the followers that still lack acknowledged records. The broker sends them to
// the controller in its heartbeat.
//
// There are two kinds of hand-over. The controller requests the first kind, in which appends continue; see [Manager.BeginHandOvers]. The
// broker itself begins the second kind before it shuts down, and rejects appends; see [Manager.PrepareHandOver]. The result includes the
// second kind only if isStopping is true, which means that this broker wants to shut down.
//
// A partition is left out while its leaderMu is locked, because the holder of the lock may be waiting for a hanging disk.
func (m *Manager) HandOvers(isStopping bool) (all []metadata.HandOver) {
	for id, t := range m.byID.All() {
		for _, p := range t.partitions {
			if p == nil {
				continue
			}
			epoch := p.Role().LeaderEpoch
			hasBegun := p.isHandedOver(epoch) || (isStopping && p.appendsStopped.Load())
			if !hasBegun || !p.leaderMu.TryLock() {
				continue
			}
			if p.leader != nil && p.LeadsIn(epoch) {
				l := metadata.HandOverID{PartitionID: metadata.PartitionID{TopicID: id, Partition: p.Partition}, LeaderEpoch: epoch}
				// The records from before this leadership count too, because an earlier leader may have acknowledged them.
				end := max(p.acknowledgedEnd.Load(), p.epochStart.Load())
				all = append(all, metadata.HandOver{HandOverID: l, Behind: p.leader.followersBehind(end)})
			}
			p.leaderMu.Unlock()
		}
	}
	return all
}

// followersBehind returns the followers that lack records between the high watermark and acknowledgedEnd.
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

// CancelHandOver undoes [Manager.PrepareHandOver]: the partitions that this broker still leads accept records again.
func (m *Manager) CancelHandOver() {
	for p := range m.All() {
		p.appendsStopped.Store(false)
	}
}

// stopAppends rejects appends until the next leader epoch begins. It calls done when every in-sync replica has the whole log. It
// does not block, because an append that is in progress may be waiting for a hanging disk.
func (p *Partition) stopAppends(done func(error)) {
	p.appendsStopped.Store(true)
	// An append may have checked the flag just before we set it. Locking p.gate for writing waits for all such appends, so the log end
	// offset that awaitFollowers reads is final. awaitFollowers must be called with p.gate locked, and unlocks it.
	awaitFollowers := func() {
		p.gate.Unlock()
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
