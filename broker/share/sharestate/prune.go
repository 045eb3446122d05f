package sharestate

import (
	"encoding/binary"
	"time"
)

// snapshotOffsets has the offset of the newest snapshot of each state. Records before the oldest of these are not
// needed to load the states.
type snapshotOffsets map[Key]int64

// observe updates the offsets with a record that was read or written.
func (m snapshotOffsets) observe(key, value []byte, offset int64) {
	if len(key) < 2 || int16(binary.BigEndian.Uint16(key)) != keySnapshot {
		return
	}
	k, _, err := parseKey(key)
	switch {
	case err != nil:
	case value == nil:
		delete(m, k)
	default:
		m[k] = offset
	}
}

// oldest returns the offset of the oldest snapshot that is still needed. If there is none, it returns the parameter next.
func (m snapshotOffsets) oldest(next int64) int64 {
	for _, offset := range m {
		next = min(next, offset)
	}
	return next
}

// removeOrphans removes the states of topics that were deleted while the partition had no coordinator. Otherwise deleteObsoleteRecords
// would keep writing new snapshots of these states forever. The metadata may be slightly older than the states, so a topic
// counts as deleted only when it is missing from the metadata in two consecutive calls.
func (s *shard) removeOrphans() actions {
	missing, gone := topicsDeleted{}, topicsDeleted{}
	for k := range s.states {
		missing[k.Topic] = struct{}{}
	}
	for id := range missing {
		if s.coordinator.opts.HasTopic(id) {
			delete(missing, id)
		} else if _, before := s.missing[id]; before {
			gone[id] = struct{}{}
		}
	}
	s.missing = missing
	return s.removeTopics(gone)
}

// deleteObsoleteRecords deletes the records before the oldest snapshot that is still needed. A state that has not changed for a long
// time has an old snapshot, which prevents the deletion of all later records. So deleteObsoleteRecords writes a new snapshot of such a
// state, and the next run can delete more.
func (s *shard) deleteObsoleteRecords() actions {
	var renewed []pendingWrite
	nowMs, old := time.Now().UnixMilli(), s.next-snapshotEvery-2*int64(len(s.states))
	for k, offset := range s.snapshots {
		if state := s.states[k]; state != nil && offset < old {
			before := s.states.save(k)
			state.updates = 0
			state.snapshotEpoch++
			renewed = append(renewed, pendingWrite{state.snapshotRecord(k, nowMs), func(error) {}, before})
		}
	}
	a := s.write(renewed...)
	if oldest := s.snapshots.oldest(s.next); oldest > 0 {
		a.Effects = append(a.Effects, func() {
			if err := s.coordinator.opts.Storage.DeleteBefore(s.partition.ID(), oldest); err != nil {
				s.coordinator.opts.Logger.Warn("cannot delete old states of share groups", "topic", Topic, "partition", s.partition.ID(), "err", err)
			}
		})
	}
	return a
}
