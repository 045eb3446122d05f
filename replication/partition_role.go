package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// applyRole applies the role in a command. It ignores a command with an older partition epoch in the same leader epoch: the
// response to an ISR proposal may have delivered a newer state first. The caller has rejected commands with an older leader
// epoch.
func (p *Partition) applyRole(c *Command, settings *TopicSettings) error {
	role := &Role{
		Leader: c.Leader, LeaderEpoch: c.LeaderEpoch, PartitionEpoch: c.PartitionEpoch, Mirror: c.Mirror, DeletionMarkers: c.DeletionMarkers,
		Replicas: c.Replicas, Adding: c.Adding, ISR: c.ISR,
		minInSyncReplicas: settings.MinInSyncReplicas, hasForeignEligible: settings.HasForeignEligible,
		isHeld:     c.Eligible.HoldsCommits() && !settings.HasForeignEligible,
		isBypassed: c.Eligible.IsBypassed(p.brokerID) && !slices.Contains(c.ISR, p.brokerID),
	}
	role.MinISR = role.requiredInSync()
	if c.Action == BecomeLeader {
		role.Leader = p.brokerID
	}
	p.manager.unsynced.beforeConfig(p, settings.Log)
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := p.role.Load(); now.LeaderEpoch == role.LeaderEpoch && now.PartitionEpoch > role.PartitionEpoch {
		return nil
	}
	return p.setRole(role)
}

func (p *Partition) setMinInSyncReplicas(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	role := *p.role.Load()
	role.minInSyncReplicas = n
	role.MinISR = role.requiredInSync()
	p.role.Store(&role)
	p.stepLeader(role.LeaderEpoch, event{kind: minInSyncChanged, minInSync: role.MinISR}, 0)
}

// requiredInSync returns the value for MinISR.
//
// Apache Kafka's controllers count the replicas that a reassignment adds from the start. If one of them joins the ISR and leaves it
// again, they may keep it as an eligible leader, because they believe that nothing is committed without it. So under those controllers
// we count such replicas too. A move of a single replica is the exception: it is complete as soon as the new one joins.
func (r *Role) requiredInSync() int {
	if r.hasForeignEligible && len(r.Replicas) > 2 {
		return min(r.minInSyncReplicas, len(r.Replicas))
	}
	return metadata.RequiredInSync(r.minInSyncReplicas, r.Replicas, r.Adding, r.ISR)
}

// setRole applies a new role, with p.mu held.
func (p *Partition) setRole(role *Role) error {
	before := p.role.Load()
	defer p.syncEarlierRecords()
	if before == nil || before.Leader != role.Leader || before.LeaderEpoch != role.LeaderEpoch {
		return p.beginEpoch(role)
	}
	p.role.Store(role)
	p.stepLeader(role.LeaderEpoch, role.event(p.manager.opts.Now()), 0)
	if role.MinISR != before.MinISR { // the leader ignores the event above if a response has already brought its partition epoch
		p.stepLeader(role.LeaderEpoch, event{kind: minInSyncChanged, minInSync: role.MinISR}, 0)
	}
	if role.isHeld && p.Err() == nil { // writers must not wait for the next regular tick
		p.stepLeader(role.LeaderEpoch, event{kind: ticked}, 0)
	}
	if !slices.Contains(role.ISR, p.brokerID) {
		// Consumers that wait at a follower outside the ISR may have to return to the leader. The next tick would wake them too,
		// but a broker that is shutting down may not reach that tick.
		p.Wake()
	}
	return nil
}

// event converts the role into an event for the [leader] state machine.
func (r *Role) event(now time.Time) event {
	return event{kind: controllerDecided, partitionEpoch: r.PartitionEpoch, isr: r.ISR, replicas: r.Replicas, minInSync: r.MinISR, isHeld: r.isHeld, now: now}
}

// continuesLeadershipLocked reports whether the next role continues this broker's leadership, so that waiting writers can keep waiting.
// This broker must lead in both roles, and the epochs must be consecutive, because then no other broker can have led in between. The
// caller holds leaderMu.
//
// Three kinds of partitions begin a new leadership in each epoch: partitions of internal topics, which belong to coordinators; mirrors;
// and partitions that have stopped appends for a hand-over.
func (p *Partition) continuesLeadershipLocked(next *Role) bool {
	if p.leader == nil || next.Leader != p.brokerID {
		return false
	}
	now := p.role.Load()
	isMirror := now.Mirror.IsReadOnly() || now.Mirror.State != next.Mirror.State
	beginsAnew := isMirror || metadata.IsInternal(p.Topic) || p.appendsStopped.Load()
	return next.LeaderEpoch == now.LeaderEpoch+1 && !beginsAnew
}

// beginEpoch applies a role with a new leader epoch. From then on the log rejects appends from the previous epoch, and the
// writers still waiting in that epoch get an error, unless the leadership continues.
//
// The role, the log's epoch, the state machine and the list of writers change together under leaderMu, so stepLeader never
// applies an event of one epoch to the next. Callbacks run after the lock is released, because they may call the partition.
func (p *Partition) beginEpoch(role *Role) error {
	leads := role.Leader == p.brokerID
	writesMarkers := leads && len(role.DeletionMarkers) > 0 && !role.Mirror.IsReadOnly()
	// After an undelete, the markers of ended transactions must precede any new record (see writeDeletionMarkers). So block
	// appends before the new role becomes visible.
	if writesMarkers {
		p.gate.Lock()
	}
	p.leaderMu.Lock()
	continues, earlierStart := p.continuesLeadershipLocked(role), p.epochStart.Load()
	// IsCaughtUp takes no lock. Store a provisional start before the role, so that a reader of the new role does not use the
	// start of an earlier leadership. The final value is stored below.
	if l := p.log.Load(); l != nil && leads {
		p.epochStart.Store(l.LogEndOffset())
	}
	if !continues {
		p.firstEpoch.Store(role.LeaderEpoch)
	}
	p.role.Store(role)
	p.leader = nil
	p.isSettled.Store(false)
	p.appendsStopped.Store(false)
	l, err := p.Log()
	switch {
	case err != nil:
		err = nil // the log's own failure has been reported
	case leads:
		var start int64
		logStart := l.LocalStartOffset()
		start, err = beginLogEpoch(l, role, true)
		// beginLogEpoch empties a tiered log that does not match its remote segments, and restarts the log where those segments end.
		// The local start offset then moves. The waiting writers must get an error, because their offsets no longer identify their
		// records.
		if l.LocalStartOffset() != logStart {
			continues = false
			p.firstEpoch.Store(role.LeaderEpoch)
		}
		if err == nil && writesMarkers {
			err = writeDeletionMarkers(l, p.Partition, role, p.manager.opts.Now())
			if err != nil {
				// Without the markers, the log must accept no record from clients. So give it the follower's role, which rejects their
				// appends. BecomeFollower fails only for an older epoch, and this is the log's current epoch.
				_ = l.BecomeFollower(role.LeaderEpoch)
			}
		}
		if err == nil {
			p.epochStart.Store(start)
			p.leader = newLeader(p.brokerID, role.event(p.manager.opts.Now()), start, l.HighWatermark(), p.manager.opts.ReplicaLagMax, p.isEligible)
		}
	default:
		_, err = beginLogEpoch(l, role, false)
	}
	var waiting []commitWaiter
	if continues && p.leader != nil {
		p.epochStart.Store(earlierStart)
		p.waitingWriters.continueIn(role.LeaderEpoch)
	} else {
		waiting = p.waitingWriters.beginEpoch(role.LeaderEpoch)
	}
	p.leaderMu.Unlock()
	if writesMarkers {
		p.gate.Unlock()
	}
	for _, w := range waiting {
		w.done(protocol.ErrNotLeaderOrFollower)
	}
	p.lowWatermark.wake()
	p.Wake()
	if err != nil {
		return fmt.Errorf("begin leader epoch %d of %v: %w", role.LeaderEpoch, p.TopicPartition, err)
	}
	if leads {
		p.stepLeader(role.LeaderEpoch, event{kind: ticked}, 0) // advances the high watermark if this is the only in-sync replica
		p.releaseLeaderAcks()
	}
	return nil
}

// isEligible reports whether a broker with the given broker epoch may be in the partition's ISR. A demoted broker (see
// Options.IsDemoted) is eligible only if it is already in the ISR, or if the ISR is below min.insync.replicas.
func (p *Partition) isEligible(broker int32, epoch int64) bool {
	opts := &p.manager.opts
	if !opts.IsEligible(broker, epoch) {
		return false
	}
	if opts.IsDemoted == nil || !opts.IsDemoted(broker) {
		return true
	}
	role := p.Role()
	return len(role.ISR) < role.MinISR || slices.Contains(role.ISR, broker)
}

// attachLog gives the partition its log and applies the present role to it.
func (p *Partition) attachLog(l *log.Log) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log.Store(l)
	defer p.syncEarlierRecords()
	return p.beginEpoch(p.role.Load())
}

// close stops serving the partition, because it was deleted or moved to another broker.
func (p *Partition) close(reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leaderMu.Lock()
	p.role.Store(&Role{Leader: noLeader, LeaderEpoch: p.role.Load().LeaderEpoch})
	p.leader = nil
	p.openErr.Store(&reason)
	p.log.Store(nil)
	waiting := p.waitingWriters.beginEpoch(-1)
	p.leaderMu.Unlock()
	p.manager.unsynced.remove(p)
	for _, w := range waiting {
		w.done(reason)
	}
	p.lowWatermark.wake()
	p.Wake()
}

// Replace replaces the partition's log, for a move to another data directory or for a recopy (see recopy.go). It blocks role changes
// and appends, and calls swap. swap installs a new log by calling its argument with that log. If swap does not call its argument, the
// old log stays, and replaced is false.
func (p *Partition) Replace(swap func(taken func(*log.Log)) error) (replaced bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gate.Lock()
	defer p.gate.Unlock()
	err = swap(func(l *log.Log) {
		p.leaderMu.Lock()
		defer p.leaderMu.Unlock()
		if before := p.log.Swap(l); before != nil {
			// The gate does not block the fetches of followers. Such a fetch may have raised the old log's high watermark after
			// the new log was prepared.
			l.RaiseHighWatermark(before.HighWatermark(), l.LeaderEpoch())
		}
		replaced = true
	})
	if replaced {
		p.onSynced(nil) // all records of the new log are synced
	}
	return replaced, err
}
