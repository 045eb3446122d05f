package replication

import (
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A mirror topic gets its records from a topic in another cluster, called the source. The leader of a read-only mirror partition
// leads its followers as usual, but its log behaves like a follower's log: it takes the source's batches unchanged, rejects the
// appends of clients, and has only the source's leader epochs.

// beginLogEpoch gives the log its role for a new leader epoch: leader, leader of a mirror, or follower. It returns the log end
// offset.
func beginLogEpoch(l *log.Log, role *Role, leads bool) (int64, error) {
	if leads {
		if err := l.EndPartialCopy(); err != nil {
			return l.LogEndOffset(), err
		}
	}
	if leads && !role.Mirror.IsReadOnly() {
		return l.BecomeLeader(role.LeaderEpoch)
	}
	become, start := l.BecomeFollower, l.LocalStartOffset
	if leads {
		become, start = l.BecomeMirrorLeader, l.LogStartOffset
	}
	err := become(role.LeaderEpoch)
	if err == nil && role.Mirror.IsReadOnly() && start() < l.LogEndOffset() {
		// If the topic was writable before it became a mirror, the log's last leader epoch may be an epoch of this cluster in which
		// nothing was written. That entry would make followers truncate at a wrong offset. A truncation beyond the log end offset
		// removes the entry, and no record.
		_, err = l.TruncateTo(math.MaxInt64, role.LeaderEpoch)
	}
	return l.LogEndOffset(), err
}

// checkWritable rejects the appends that the state of a mirror does not allow.
func (r *Role) checkWritable(origin log.AppendOrigin) error {
	switch {
	case r.Mirror.IsReadOnly():
		return metadata.ErrMirrorTopic
	case r.Mirror.State == metadata.MirrorDraining && origin == log.OriginClient:
		return metadata.ErrMirrorTopic // only clients are rejected: coordinators must still end the open transactions
	case r.Mirror.State == metadata.MirrorSwitching && origin == log.OriginClient:
		return protocol.Errorf(protocol.ErrNotEnoughReplicas, "The topic is a mirror that is being made writable.") // producers retry
	}
	return nil
}

func (r *Role) mirroredRange() log.MirroredRange {
	return log.MirroredRange{End: r.Mirror.End, Lossy: r.Mirror.End > 0 && !r.Mirror.Planned}
}

// withMirrorLog calls change with the log, if this broker leads a mirror partition in leaderEpoch.
func (p *Partition) withMirrorLog(leaderEpoch int32, change func(*log.Log) error) error {
	p.gate.RLock()
	defer p.gate.RUnlock()
	l, role, err := p.Leader(leaderEpoch)
	if err != nil {
		return err
	}
	if !role.Mirror.IsReadOnly() || p.appendsStopped.Load() {
		return protocol.ErrNotLeaderOrFollower
	}
	return change(l)
}

// AppendMirrored appends whole batches from the source cluster, unchanged. records is the number of records in them.
func (p *Partition) AppendMirrored(leaderEpoch int32, batches []byte, records int64) error {
	var before, after int64
	err := p.withMirrorLog(leaderEpoch, func(l *log.Log) error {
		before = l.LogEndOffset()
		err := l.AppendMirrored(batches, leaderEpoch)
		after = l.LogEndOffset()
		return err
	})
	if after > before {
		p.onAppended(leaderEpoch, before, int64(len(batches)), records)
		p.syncAppended(false)
	}
	return err
}

// TruncateMirror truncates the log of a mirror so that it ends at offset, even below the high watermark. If empty is true, it
// removes all records, and the log also starts at offset. Followers notice the truncation with their next fetch.
func (p *Partition) TruncateMirror(leaderEpoch int32, offset int64, empty bool) error {
	defer p.Wake()
	return p.withMirrorLog(leaderEpoch, func(l *log.Log) (err error) {
		if empty {
			err = l.TruncateFullyAndStartAt(offset, leaderEpoch)
		} else {
			_, err = l.TruncateTo(offset, leaderEpoch)
		}
		if err == nil {
			err = l.EndPartialCopy()
		}
		p.leaderMu.Lock()
		defer p.leaderMu.Unlock()
		if p.leader != nil && p.Role().LeaderEpoch == leaderEpoch {
			p.leader.restartAt(l.LogEndOffset(), l.HighWatermark(), p.manager.opts.Now())
			p.epochStart.Store(p.leader.epochStart)
			p.isSettled.Store(false)
		}
		return err
	})
}

// FollowersHaveFetched reports whether each follower in the ISR or the proposed ISR has reported all records below offset in
// leaderEpoch. While a mirror is being made writable, followers sync before they report (see durable.go), so the records are then
// on their disks.
func (p *Partition) FollowersHaveFetched(leaderEpoch int32, offset int64) bool {
	p.leaderMu.Lock()
	defer p.leaderMu.Unlock()
	l := p.leader
	return l != nil && p.Role().LeaderEpoch == leaderEpoch && !slices.ContainsFunc(l.followers, func(f follower) bool {
		return f.provenOffset < offset && (slices.Contains(l.isr, f.broker) || slices.Contains(l.proposed, f.broker))
	})
}

// restartAt resets the proven offsets and ends the subscriptions, because the log of a mirror was truncated. The followers may
// now have records that the leader lacks.
func (l *leader) restartAt(logEnd, highWatermark int64, now time.Time) {
	for i := range l.followers {
		f := &l.followers[i]
		if f.provenOffset == l.logEnd {
			f.caughtUpAt = now
		}
		f.provenOffset = -1
		l.setSubscription(f, subscriptionID{})
	}
	l.epochStart, l.logEnd, l.highWatermark = logEnd, logEnd, highWatermark
}
