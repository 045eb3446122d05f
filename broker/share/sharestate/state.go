package sharestate

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Key names the state that one share group has for one partition.
type Key struct {
	Group     string
	Topic     protocol.UUID
	Partition int32
}

// String returns the key as group:topicID:partition. The hash of this text selects the key's partition of
// __share_group_state, and thus its coordinator.
func (k Key) String() string {
	return k.Group + ":" + k.Topic.String() + ":" + strconv.Itoa(int(k.Partition))
}

// ParseKey reads what String returns. The group's id may hold colons.
func ParseKey(s string) (Key, bool) {
	partitionAt := strings.LastIndexByte(s, ':')
	topicAt := strings.LastIndexByte(s[:max(partitionAt, 0)], ':')
	if topicAt <= 0 {
		return Key{}, false
	}
	topic, err := protocol.ParseUUID(s[topicAt+1 : partitionAt])
	partition, err2 := strconv.ParseInt(s[partitionAt+1:], 10, 32)
	return Key{Group: s[:topicAt], Topic: topic, Partition: int32(partition)}, err == nil && err2 == nil && partition >= 0
}

// Update is a change to a stored state. StateEpoch and LeaderEpoch are the epochs that the sender knows; the update is
// rejected if either is stale.
type Update struct {
	locks.Write
	StateEpoch, LeaderEpoch int32
}

// Summary is the state of a share partition without its batches.
type Summary struct {
	StateEpoch, LeaderEpoch int32
	StartOffset             int64
	Finished                int32 // the number of acknowledged or archived offsets at or above StartOffset; -1 if unknown
}

// stateTable holds the states in one partition of __share_group_state. Its methods do no I/O: they return the records that the
// caller must write.
type stateTable map[Key]*state

type state struct {
	snapshotEpoch int32
	epoch         int32
	leaderEpoch   int32 // the leader epoch of the partition that the group consumes
	startOffset   int64
	finished      int32
	stamp         coordinator.Stamp // that of the newest record; see lost_records.go
	createdMs     int64
	batches       []locks.Batch // in the order of their offsets, without overlaps
	updates       int           // the number of update records since the newest snapshot
}

// snapshotEvery is how many updates are written between two snapshots. It is Apache Kafka's default.
const snapshotEvery = 500

func (m stateTable) initialize(k Key, epoch int32, startOffset int64, nowMs int64) (*record, error) {
	s := m[k]
	if s != nil && epoch < s.epoch {
		return nil, protocol.ErrFencedStateEpoch
	}
	if s != nil && epoch == s.epoch && startOffset == s.startOffset {
		return nil, nil // a repeated request must not erase what was acknowledged since the first one
	}
	next := &state{epoch: epoch, startOffset: startOffset, finished: -1, createdMs: nowMs}
	if startOffset >= 0 {
		next.finished = 0
	}
	if s != nil {
		next.snapshotEpoch, next.leaderEpoch = s.snapshotEpoch+1, s.leaderEpoch
	}
	m[k] = next
	r := next.snapshotRecord(k, nowMs)
	return &r, nil
}

// readAndFenceLeaders returns the state to the leader of a partition. It also stores the leader's epoch, so that earlier leaders can
// no longer write.
func (m stateTable) readAndFenceLeaders(k Key, leaderEpoch int32, nowMs int64) (locks.State, *record, error) {
	s := m[k]
	switch {
	case leaderEpoch < 0:
		return locks.State{}, nil, protocol.Errorf(protocol.ErrInvalidRequest, "The leader epoch cannot be a negative number.")
	case s == nil:
		return locks.State{}, nil, protocol.Errorf(protocol.ErrInvalidRequest, "Read operation on uninitialized share partition not allowed.")
	case leaderEpoch < s.leaderEpoch:
		return locks.State{}, nil, protocol.ErrFencedLeaderEpoch
	}
	found := locks.State{Epoch: s.epoch, StartOffset: s.startOffset, Batches: slices.Clone(s.batches)}
	if leaderEpoch == s.leaderEpoch {
		return found, nil, nil
	}
	u := Update{LeaderEpoch: leaderEpoch, Write: locks.Write{StartOffset: -1, Finished: -1}}
	r := m.applyAndBuildRecord(k, &u, nowMs)
	return found, &r, nil
}

func (m stateTable) write(k Key, u *Update, nowMs int64) (*record, error) {
	s := m[k]
	switch {
	case u.LeaderEpoch < 0:
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The leader epoch cannot be a negative number.")
	case u.StateEpoch < 0:
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The state epoch cannot be a negative number.")
	case s == nil:
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "Write operation on uninitialized share partition not allowed.")
	case u.LeaderEpoch < s.leaderEpoch:
		return nil, protocol.ErrFencedLeaderEpoch
	case u.StateEpoch < s.epoch:
		return nil, protocol.ErrFencedStateEpoch
	}
	r := m.applyAndBuildRecord(k, u, nowMs)
	return &r, nil
}

// applyAndBuildRecord applies an update to a state, and returns the record to write: a snapshot or an update.
func (m stateTable) applyAndBuildRecord(k Key, u *Update, nowMs int64) record {
	s := m[k]
	s.applyUpdate(u)
	s.updates++
	if s.updates > snapshotEvery {
		s.updates = 0
		s.snapshotEpoch++
		return s.snapshotRecord(k, nowMs)
	}
	return s.updateRecord(k, u)
}

func (s *state) applyUpdate(u *Update) {
	s.leaderEpoch = max(s.leaderEpoch, u.LeaderEpoch)
	// The count of a late write refers to an earlier start offset. At the same start offset a lower count is valid: the log may
	// have lost its end.
	isLate := u.StartOffset >= 0 && u.StartOffset < s.startOffset
	if u.Finished >= 0 && !isLate {
		s.finished = u.Finished
	}
	s.startOffset = max(s.startOffset, u.StartOffset)
	s.batches = locks.Merge(s.batches, u.Batches, s.startOffset)
}

func (m stateTable) remove(k Key) *record {
	if m[k] == nil {
		return nil
	}
	delete(m, k)
	return &record{key: k.append(keySnapshot)}
}
