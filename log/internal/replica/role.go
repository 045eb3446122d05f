package replica

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/protocol"
)

// ErrStaleLeaderEpoch says that the leader epoch or the role for which the caller acts is not the log's current one. A
// client gets NOT_LEADER_OR_FOLLOWER.
var ErrStaleLeaderEpoch = fmt.Errorf("%w: the replica's role has changed", protocol.ErrNotLeaderOrFollower)

// NoLeaderEpoch is the leader epoch of a log without a role: a log that has just been opened, or a copy that is being made in
// another data directory. Such a log accepts the same calls as a follower's log, if the caller passes this epoch.
const NoLeaderEpoch int32 = -1

// BecomeLeader gives the log the role of the leader in leaderEpoch. The epoch begins at the log end offset, which is
// returned. From now on [Log.Append] with that epoch is the only way to change the log's end. When BecomeLeader
// returns, no append of an earlier role is still running. An epoch below the current one is rejected with
// [ErrStaleLeaderEpoch].
func (l *Log) BecomeLeader(leaderEpoch int32) (startOffset int64, err error) {
	if err := l.continueRemote(leaderEpoch); err != nil {
		return l.LogEndOffset(), err
	}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	end := l.LogEndOffset()
	if leaderEpoch < 0 || leaderEpoch < l.leaderEpoch.Load() {
		return end, ErrStaleLeaderEpoch
	}
	if l.leading.Load() && leaderEpoch == l.leaderEpoch.Load() {
		return end, nil
	}
	if err := l.files.AssignEpochLocked(leaderEpoch, end); err != nil {
		return end, err
	}
	l.leaderEpoch.Store(leaderEpoch)
	l.leading.Store(true)
	l.leadingMirror.Store(false)
	return end, nil
}

// BecomeFollower gives the log the role of a follower in leaderEpoch. From now on it accepts [Log.AppendAsFollower],
// [Log.TruncateTo] and [Log.TruncateFullyAndStartAt] with that epoch, and no appends of clients. When BecomeFollower
// returns, no append of an earlier role is still running. An epoch below the current one is rejected with
// [ErrStaleLeaderEpoch].
func (l *Log) BecomeFollower(leaderEpoch int32) error { return l.becomeFollower(leaderEpoch, false) }

// BecomeMirrorLeader is [Log.BecomeFollower] for the leader of a mirror partition. Such a leader copies its batches from another
// cluster as a follower would, and accepts no appends of clients. For tiered storage it still counts as the leader.
func (l *Log) BecomeMirrorLeader(leaderEpoch int32) error {
	if err := l.continueRemote(leaderEpoch); err != nil {
		return err
	}
	return l.becomeFollower(leaderEpoch, true)
}

func (l *Log) becomeFollower(leaderEpoch int32, leadsMirror bool) error {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if leaderEpoch < l.leaderEpoch.Load() {
		return ErrStaleLeaderEpoch
	}
	l.leaderEpoch.Store(leaderEpoch)
	l.leadingMirror.Store(leadsMirror)
	l.leading.Store(false)
	return nil
}

// LeaderEpoch returns the leader epoch of the log's current role, or -1 if it has no role yet. For the newest epoch in the
// epoch cache, see [Log.LatestEpoch].
func (l *Log) LeaderEpoch() int32 { return l.leaderEpoch.Load() }

// isLeader reports whether this replica leads its partition, which may be a mirror.
func (l *Log) isLeader() bool { return l.leading.Load() || l.leadingMirror.Load() }

// LeadsIn reports whether this replica leads its partition in leaderEpoch. The partition may be a mirror.
func (l *Log) LeadsIn(leaderEpoch int32) bool {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	return l.isLeader() && l.leaderEpoch.Load() == leaderEpoch
}

// checkRoleLocked returns an error unless the log has the role (leader or follower) and the leader epoch that the caller expects.
// It also returns an error while the log is out of service, or while another log is replacing it.
func (l *Log) checkRoleLocked(leading bool, leaderEpoch int32) error {
	if err := l.Err(); err != nil {
		return err
	}
	if l.disk.Successor != nil || l.leading.Load() != leading || l.leaderEpoch.Load() != leaderEpoch {
		return ErrStaleLeaderEpoch
	}
	return nil
}

// LatestEpoch is the newest leader epoch known to the log, -1 if none is.
func (l *Log) LatestEpoch() int32 {
	if c, err := l.files.EpochCache(); err == nil {
		return c.LatestEpoch()
	}
	return -1
}

// EpochForOffset is the leader epoch in which the record at offset was written, -1 if unknown.
func (l *Log) EpochForOffset(offset int64) int32 { return l.files.EpochForOffset(offset) }

// EndOffsetForEpoch serves OffsetForLeaderEpoch. It returns the largest known epoch that is not above the requested one,
// and that epoch's end offset. Both are -1 if there is none.
func (l *Log) EndOffsetForEpoch(epoch int32) (foundEpoch int32, endOffset int64) {
	c, err := l.files.EpochCache()
	if err != nil {
		return -1, -1
	}
	// The local epoch cache may not reach back to the requested epoch. A leader then also uses the epochs of the remote segments.
	if known := c.Entries(); l.isLeader() && (len(known) == 0 || epoch < known[0].Epoch) {
		c = l.epochsWithRemote()
	}
	if latest := c.LatestEpoch(); epoch > latest && epoch <= l.LeaderEpoch() && l.Config().Mirror {
		// The batches of a mirror keep the leader epochs of the source cluster, so the cache lacks the epoch of the mirror's own leader.
		// Respond as if that epoch began at the log end offset.
		if latest < 0 {
			return epoch, l.LocalStartOffset()
		}
		epoch = latest
	}
	return c.EndOffsetFor(epoch, l.LogEndOffset())
}

// DivergingOffset returns the offset to which a follower must truncate its log. The arguments are the leader's response to the follower's
// last leader epoch: epoch is the leader's newest epoch that is not above the follower's, and endOffset is where that epoch ends in the
// leader's log. They come from a Fetch response (KIP-595), or from OffsetForLeaderEpoch (KIP-101, KIP-279).
//
// If the follower's log does not have that epoch, the result is the end of an earlier epoch, and the follower asks again after the
// truncation. A leader without leader epochs sends a negative endOffset. The result is then the high watermark, because the two logs are
// known to agree only up to there.
func (l *Log) DivergingOffset(epoch int32, endOffset int64) int64 {
	if endOffset < 0 {
		return l.HighWatermark()
	}
	end := l.LogEndOffset()
	if epoch < 0 {
		return min(endOffset, end)
	}
	switch found, own := l.EndOffsetForEpoch(epoch); {
	case own < 0:
		return min(endOffset, end)
	case found != epoch:
		return min(own, end)
	default:
		return min(own, endOffset, end)
	}
}

// RaiseHighWatermark moves the high watermark up to offset, but not above the log end offset. It reports whether the high watermark
// moved.
//
// leaderEpoch is the epoch in which the caller learned how far the log is replicated. If the log's role has changed since, the high
// watermark stays, because a truncation may have replaced the records below offset. It also stays while the log is out of service,
// because a leader must not acknowledge records that may be missing from its disk.
func (l *Log) RaiseHighWatermark(offset int64, leaderEpoch int32) bool {
	if offset <= l.HighWatermark() {
		return false
	}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	offset = min(offset, l.LogEndOffset())
	if offset <= l.HighWatermark() || leaderEpoch != l.leaderEpoch.Load() || l.Err() != nil {
		return false
	}
	l.producers.SetHighWatermarkLocked(offset)
	return true
}

// HasLeaderAcks reports whether records above the high watermark may have been acknowledged, also by an earlier process.
//
// A leader that acknowledges records before its followers have them (acks=1) may hold their only copy. If it is replaced, it saves them
// before it truncates its log. It must know that also after a restart, and its disk may hang by the time that it is replaced. So the
// log is marked from the first such acknowledgement on, by an entry in the high watermark checkpoint.
func (l *Log) HasLeaderAcks() bool { return l.disk.HasLeaderAcks.Load() }

// SetLeaderAcks sets or removes the mark for [Log.HasLeaderAcks]. It does not wait for the disk: the next checkpoint stores it.
func (l *Log) SetLeaderAcks(has bool) {
	if l.disk.HasLeaderAcks.Load() != has {
		l.disk.HasLeaderAcks.Store(has)
		l.files.DataDir.HighWatermarks.MarkStale()
	}
}
