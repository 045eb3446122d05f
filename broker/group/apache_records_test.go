package group

import (
	"encoding/binary"
	"maps"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Apache Kafka writes records of a consumer group that we do not use. Compaction keeps them if the group is deleted without them.
// Apache Kafka then loads them as a consumer group, and rejects the records of a later share or streams group with that id.
func TestDeletedConsumerGroupLeavesNoRecordsOfApache(t *testing.T) {
	s := newConsumers(t, map[string]int32{"orders": 1})
	s.save([]*write{{records: []record{
		{key: memberKey(keyConsumerTopics, "g", ""), value: []byte{0, 0, 1, 0}},
		{key: protocol.AppendString(memberKey(keyConsumerRegexp, "g", ""), false, "ord.*"), value: append([]byte{0, 0, 1}, make([]byte, 17)...)},
	}}}, func(any) {})
	m := &client{id: "a", names: []string{"orders"}}
	s.beat(m)
	m.epoch = epochLeave
	s.beat(m)
	s.reload()
	s.step(deleteGroupEvent{groupID: "g", done: func(code protocol.ErrorCode) { wantCode(t, "deletion", code, protocol.None) }})
	for _, key := range s.order {
		t.Errorf("the record with the key %q is left", key)
	}
}

// storedEpoch returns the epoch in the group's record with a key of this version.
func (s *consumers) storedEpoch(version int16) int32 {
	return int32(binary.BigEndian.Uint32(s.log[string(memberKey(version, "g", ""))].value[2:]))
}

// Apache Kafka raises the group's epoch first and computes the targets later. A member that entered that epoch without new
// targets would count as up to date for the next coordinator of Apache Kafka, whatever targets it computes.
func TestTargetsOfAnEarlierEpochAreComputedAgain(t *testing.T) {
	t.Run("consumer", func(t *testing.T) {
		s := newConsumers(t, map[string]int32{"orders": 2})
		m := &client{id: "a", names: []string{"orders"}}
		s.finishChange(m)
		g := s.core.groups["g"]
		g.consumer.epoch++
		s.save([]*write{{records: g.consumerGroupRecords()[:1]}}, func(any) {})
		s.reload()
		s.finishChange(m)
		if stored := s.storedEpoch(keyConsumerTargetEpoch); m.epoch != stored {
			t.Errorf("the member is in epoch %d, and the targets are of epoch %d", m.epoch, stored)
		}
	})
	t.Run("streams", func(t *testing.T) {
		s := newStreamsApp(t, 0, map[string]int32{"words": 2})
		m := newInstance("a", "p")
		s.settleStreams(m)
		g := s.core.groups["g"]
		g.streams.epoch++
		s.save([]*write{{records: g.streamsGroupRecords()[:1]}}, func(any) {})
		s.reloadStreams()
		s.settleStreams(m)
		if stored := s.storedEpoch(keyStreamsTargetEpoch); m.epoch != stored {
			t.Errorf("the member is in epoch %d, and the targets are of epoch %d", m.epoch, stored)
		}
	})
}

// A member leaves just after a load, and the next heartbeat goes to a coordinator of Apache Kafka. The records must make it
// assign what the member had.
func TestLeaveAfterLoadAsksForNewTargets(t *testing.T) {
	t.Run("consumer", func(t *testing.T) {
		s := newConsumers(t, map[string]int32{"orders": 2})
		a, b := &client{id: "a", names: []string{"orders"}}, &client{id: "b", names: []string{"orders"}}
		s.finishChange(a, b)
		s.reload()
		b.epoch = epochLeave
		s.beat(b)
		if group, targets := s.storedEpoch(keyConsumerGroup), s.storedEpoch(keyConsumerTargetEpoch); group <= targets {
			t.Errorf("the group is in epoch %d, and the targets are of epoch %d", group, targets)
		}
		s.finishChange(a)
		if len(a.owned) != 2 {
			t.Errorf("the other member has %v", a.owned)
		}
	})
	t.Run("streams", func(t *testing.T) {
		s := newStreamsApp(t, 0, map[string]int32{"words": 2})
		a, b := newInstance("a", "p"), newInstance("b", "q")
		s.settleStreams(a, b)
		const hashAt = 6
		key := string(memberKey(keyStreamsGroup, "g", ""))
		s.log[string(key)].value[hashAt] = 1 // only Apache Kafka writes a hash of the topics
		s.reloadStreams()
		b.epoch = epochLeave
		s.beatStreams(b)
		if s.log[string(key)].value[hashAt] != 0 {
			t.Error("the group's record is unchanged")
		}
	})
}

func TestRecordOfUnusedPatternIsDeleted(t *testing.T) {
	s := newConsumers(t, map[string]int32{"orders": 1})
	keyOf := func(pattern string) []byte {
		return protocol.AppendString(memberKey(keyConsumerRegexp, "g", ""), false, pattern)
	}
	a, b := &client{id: "a", pattern: ptr("ord.*")}, &client{id: "b", pattern: ptr("o.*")}
	s.finishChange(a, b)
	value := append([]byte{0, 0, 1}, make([]byte, 17)...)
	s.save([]*write{{records: []record{{key: keyOf("ord.*"), value: value}, {key: keyOf("o.*"), value: value}}}}, func(any) {})
	s.reload()
	b.epoch = epochLeave
	s.beat(b)
	s.finishChange(a)
	_, used := s.log[string(keyOf("ord.*"))]
	_, unused := s.log[string(keyOf("o.*"))]
	if !used || unused {
		t.Errorf("the record of the pattern in use is kept: %v; that of the other one: %v", used, unused)
	}
}

// A member may commit with the epoch in which it got a task, also at the next coordinator.
func TestEpochsOfTasksAreKept(t *testing.T) {
	s := newStreamsApp(t, 0, map[string]int32{"words": 2})
	a, b := newInstance("a", "p"), newInstance("b", "q")
	s.settleStreams(a)
	s.settleStreams(a, b)
	before := s.core.groups["g"].streams.members["a"].since
	s.reloadStreams()
	if after := s.core.groups["g"].streams.members["a"].since; len(after) == 0 || !maps.Equal(before, after) {
		t.Errorf("the epochs are %v, and were %v", after, before)
	}
}
