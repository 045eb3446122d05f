package replication

import (
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// This file enforces barnabas.durable. A sync is due at three points:
//
//  1. The leader syncs before it acknowledges records: always with "on", and with "auto" while it is alone in the ISR. The sync begins with
//     the append, whatever the writer's acks are, so it overlaps with those of the followers. The high watermark waits for it too.
//     Otherwise a consumer could read a record that a power cut takes back, and would then skip the next record at that offset.
//  2. A follower syncs before it reports its records to the leader: always with "on", and with "auto" if the fetch
//     may let it join the ISR. The ISR change that adds it can complete a reassignment, which removes all other replicas and
//     deletes their logs. A sync after that change would race with the deletions.
//  3. A new role or new settings can make a sync necessary, for example if the ISR shrinks to one replica with "auto". The
//     replica then starts a sync at once, because its earlier records were acknowledged without a sync. A power cut during
//     this sync can still lose them.
//
// Two further syncs do not depend on barnabas.durable:
//
//   - While a mirror topic (see mirror.go) is being made writable, its followers sync before they report their records, because the
//     source cluster may be shut down afterwards.
//   - When the ISR falls below min.insync.replicas, the replicas in the ISR start a sync. Nothing more is committed then, so this one
//     sync puts all committed records on the disk.

// mustSyncBeforeAck reports whether the leader's log l must be synced up to a.Offset before the writer gets its response.
func (p *Partition) mustSyncBeforeAck(l *log.Log, a Acknowledgement) bool {
	c := l.Config()
	if a.Synced || c.FlushMessages <= 1 {
		return true
	}
	durable := max(c.Durable, a.MinDurability)
	return durable == log.DurableOn || (durable == log.DurableAuto && len(p.role.Load().ISR) < 2)
}

// mustSyncToCommit reports whether the high watermark of the leader's log l waits for the sync of that log.
func (p *Partition) mustSyncToCommit(l *log.Log) bool {
	return p.mustSyncBeforeAck(l, Acknowledgement{})
}

// mustSyncBeforeFetch reports whether the follower must sync its log l before the next fetch reports the log end offset to the leader.
func (p *followedPartition) mustSyncBeforeFetch(l *log.Log) bool {
	return p.mustSyncBeforeReport(l, p.lacksCommitted)
}

// mustSyncBeforeReport reports whether the follower must sync its log l before it reports its log end offset to the leader, in a
// fetch or on a stream. lacksCommitted is true if the follower still lacks committed records, so that the report cannot let it
// join the ISR.
//
// Apache Kafka's controller on ZooKeeper does not notify a follower that it has joined the ISR. With "auto", such a follower
// goes on syncing until its next command.
func (p *Partition) mustSyncBeforeReport(l *log.Log, lacksCommitted bool) bool {
	if l.DurableOffset() >= l.LogEndOffset() {
		return false
	}
	switch durable := l.Config().Durable; {
	case durable == log.DurableOn, p.Role().Mirror.State == metadata.MirrorSwitching:
		return true
	case durable == log.DurableAuto:
		return !lacksCommitted && !slices.Contains(p.Role().ISR, p.brokerID)
	}
	return false
}

// syncEarlierRecords is called after each change of the role or the settings, because the log may have records that were acknowledged
// without a sync. If this replica is in the ISR, it starts a sync in two cases: new records would now need a sync before they are
// acknowledged, or the ISR is below min.insync.replicas.
func (p *Partition) syncEarlierRecords() {
	l, err := p.Log()
	role := p.Role()
	if err != nil || !slices.Contains(role.ISR, p.brokerID) {
		return
	}
	if len(role.ISR) < role.MinISR || p.mustSyncToCommit(l) {
		p.startSync(l)
	}
}

// startSync requests a sync of all records of a log, and does not wait for it.
func (p *Partition) startSync(l *log.Log) { l.WaitDurable(l.LogEndOffset(), p.onSynced) }

// syncAppended requests the sync that the commit of new records needs, if any. For isDeferred, see [log.AppendOptions.DefersSync].
func (p *Partition) syncAppended(isDeferred bool) {
	switch l := p.log.Load(); {
	case l == nil, !p.mustSyncToCommit(l):
	case isDeferred:
		l.QueueSync(l.LogEndOffset(), p.onSynced)
	default:
		p.startSync(l)
	}
}

// onSynced is called when a sync of the log has ended. On a leader, it raises the high watermark if that has waited for the sync.
func (p *Partition) onSynced(err error) {
	l := p.log.Load()
	if l == nil || errors.Is(err, log.ErrTruncated) || errors.Is(err, log.ErrClosed) {
		return // a truncation can call this with leaderMu held
	}
	leaderEpoch := p.Role().LeaderEpoch
	if err != nil {
		// The log is offline, so the high watermark will not reach the waiting writers. They must not wait for their timeouts.
		for _, w := range p.waitingWriters.take(leaderEpoch, func(commitWaiter) bool { return l.Err() != nil }) {
			w.done(err)
		}
		return
	}
	if p.durableEnd.Load() != l.DurableOffset() { // one sync ends the waits of many appends
		p.stepLeader(leaderEpoch, event{kind: synced}, 0)
	}
}

// AwaitsOnlyOwnSync reports whether this broker still leads, and nothing but the sync of its own log keeps it from acknowledging.
func (p *Partition) AwaitsOnlyOwnSync(a Acknowledgement) bool {
	return p.LeadsSince(a.LeaderEpoch) && (!a.Replicated || p.replicatedEnd.Load() >= a.Offset)
}
