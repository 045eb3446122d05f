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
