package replication

import (
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// If the leader changes while a write waits for replication, the records have often reached the new leader already. An error
// would make the producer retry, and a producer that is not idempotent would then store the records twice. So the former leader,
// which is now a follower, waits to see whether the new leader commits the records.
//
// Invariant: a leader epoch and an offset identify one record, and a follower raises its high watermark only over records that
// its leader has. So the former leader's own log shows whether the records were committed.

// successorWait limits the wait in WhenCommittedBySuccessor, because the former leader may be unable to reach the new leader.
const successorWait = 3 * time.Second

// successorChecks sets the pauses between two checks of the log. About a dozen pauses add up to successorWait.
var successorChecks = pace.Backoff{First: 10 * time.Millisecond, Max: 400 * time.Millisecond}

// WhenCommittedBySuccessor is called for a writer after [Partition.When] has reported that the leadership has ended. It calls done with nil if a
// later leader commits the records within successorWait, and otherwise with NOT_LEADER_OR_FOLLOWER. It does not block.
func (p *Partition) WhenCommittedBySuccessor(a Acknowledgement, done func(error)) {
	deadline, checks := time.Now().Add(successorWait), 0
	var check func()
	check = func() {
		switch isKept, isCommitted := p.fateOf(a); {
		case !isKept || time.Now().After(deadline):
			done(protocol.ErrNotLeaderOrFollower)
		case isCommitted:
			done(nil)
		default:
			checks++
			time.AfterFunc(successorChecks.After(checks), check)
		}
	}
	go check()
}

// fateOf reports whether the log still has the writer's records, and whether they are committed.
//
// If the records need a sync, all that this broker learns from the new leader is its high watermark. With barnabas.durable=on, that
// rises only over records that all in-sync replicas have synced. With another value it says nothing about disks, so such records are
// reported as not kept.
func (p *Partition) fateOf(a Acknowledgement) (isKept, isCommitted bool) {
	l, role, err := p.Replica(-1)
	if err != nil || role.Mirror.IsReadOnly() || p.manager.ctx.Err() != nil {
		return false, false
	}
	needsSync := p.mustSyncBeforeAck(l, a)
	if needsSync && l.Config().Durable != log.DurableOn {
		return false, false
	}
	// The other brokers may have another value in their files. So the records must be on this disk too, as for a leader.
	isSynced := !needsSync || l.DurableOffset() >= a.Offset
	// Read the high watermark first, because a record below it no longer changes. In the opposite order, the records could be
	// truncated and replaced between the two reads, and we would report the commit of other records.
	isCommitted = l.HighWatermark() >= a.Offset
	isKept = l.LogEndOffset() >= a.Offset && l.EpochForOffset(a.Offset-1) == a.LeaderEpoch
	return isKept, isKept && isCommitted && isSynced
}
