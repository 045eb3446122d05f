package replication

import (
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A write that waits for its followers when the leader changes has often reached the successor. An error would make a producer that is
// not idempotent store it twice. So the former leader, which follows now, waits for the fate of the records.
//
// Invariant: a leader epoch and an offset name one record, and a follower raises its high watermark only over records of its leader.

// successorWait limits that wait. The former leader may not reach its successor.
const successorWait = 3 * time.Second

// successorChecks are the pauses between two looks at the log. They add up to successorWait after a dozen.
var successorChecks = pace.Backoff{First: 10 * time.Millisecond, Max: 400 * time.Millisecond}

// WhenKept is for a writer to which [Partition.When] has reported the end of the leadership. It calls done with nil if a later leader
// commits the records soon, and else with NOT_LEADER_OR_FOLLOWER. It does not block.
func (p *Partition) WhenKept(a Acknowledgement, done func(error)) {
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

// fateOf reports whether the log still has the records, and whether they are committed. A record that needs a sync counts as gone,
// because this broker does not learn of its successor's syncs.
func (p *Partition) fateOf(a Acknowledgement) (isKept, isCommitted bool) {
	l, role, err := p.Replica(-1)
	if err != nil || role.Mirror.IsReadOnly() || p.manager.ctx.Err() != nil || p.mustSyncBeforeAck(l, a) {
		return false, false
	}
	isCommitted = l.HighWatermark() >= a.Offset // first: the record at a committed offset no longer changes
	isKept = l.LogEndOffset() >= a.Offset && l.EpochForOffset(a.Offset-1) == a.LeaderEpoch
	return isKept, isKept && isCommitted
}
