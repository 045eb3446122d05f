package group

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

const testIntervalMs = 1000

func (s *consumers) setAssignmentInterval() {
	settings, interval := s.core.cfg.settings("g"), testIntervalMs*time.Millisecond
	settings.ConsumerAssignmentInterval, settings.ShareAssignmentInterval, settings.StreamsAssignmentInterval = interval, interval, interval
	s.core.cfg.Settings = func(string) GroupSettings { return settings }
}

func wantOwned(t *testing.T, members []*client, counts ...int) {
	t.Helper()
	var got []int
	for _, m := range members {
		got = append(got, len(m.owned))
	}
	if !slices.Equal(got, counts) {
		t.Fatalf("the members have %v partitions, want %v", got, counts)
	}
}

func TestQuickChangesOfConsumersShareOneAssignment(t *testing.T) {
	s, members := newConsumers(t, map[string]int32{"in": 6}), newReaders(4)
	s.setAssignmentInterval()
	s.finishChange(members...)
	members[3].epoch = epochLeave
	s.beat(members[3])
	s.nowMs += testIntervalMs - 1
	s.finishChange(members[:3]...)
	wantOwned(t, members[:3], 6, 0, 0)
	cg, first := s.core.groups["g"].consumer, members[0].epoch
	if cg.stateName() != "Assigning" || cg.groupEpoch() != first+1 {
		t.Errorf("the group is %s in epoch %d, want Assigning in %d", cg.stateName(), cg.groupEpoch(), first+1)
	}

	s.nowMs++
	s.finishChange(members[:3]...)
	wantOwned(t, members[:3], 2, 2, 2)
	if cg.stateName() != "Stable" || cg.groupEpoch() != first+1 {
		t.Errorf("the group is %s in epoch %d, want Stable in %d", cg.stateName(), cg.groupEpoch(), first+1)
	}

	// The first member of a group that has become empty does not wait.
	for _, m := range members[:3] {
		m.epoch = epochLeave
		s.beat(m)
	}
	next := newReaders(1)
	s.beat(next[0])
	wantOwned(t, next, 6)
}

// The member with the partitions leaves. A coordinator that does not know of it must still give them to the other one.
func TestDeferredAssignmentIsMadeAfterALoad(t *testing.T) {
	s, members := newConsumers(t, map[string]int32{"in": 6}), newReaders(2)
	s.setAssignmentInterval()
	s.finishChange(members...)
	members[0].epoch = epochLeave
	s.beat(members[0])
	s.reload()
	if !s.core.groups["g"].consumer.staleTargets {
		t.Error("the records do not say that the targets are stale")
	}
	s.beat(members[1])
	wantOwned(t, members[1:], 6)
}

func TestStaticMemberGetsNoOtherTopicsDuringTheInterval(t *testing.T) {
	s, members := newConsumers(t, map[string]int32{"in": 6, "other": 1}), newReaders(2)
	s.setAssignmentInterval()
	members[0].instanceID, members[1].instanceID, members[1].names = ptr("pod"), ptr("pod"), []string{"other"}
	s.beat(members[0])
	members[0].epoch = epochStaticLeave
	s.beat(members[0])
	s.beat(members[1])
	wantOwned(t, members[1:], 0)
	s.nowMs += testIntervalMs
	s.beat(members[1])
	wantOwned(t, members[1:], 1)
}

// The heartbeats of classic members compute no assignment, so a deferred one might never be made.
func TestGroupWithClassicMembersDefersNoAssignment(t *testing.T) {
	s, members := newConsumers(t, map[string]int32{"in": 6}), newReaders(2)
	s.setAssignmentInterval()
	s.finishChange(members...)
	req := &kmsg.JoinGroupRequest{Version: 3, Group: "g", ProtocolType: consumerProtocolType, SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000}
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription("in")}}
	s.step(joinEvent{req: req, topics: s.topics, done: func(resp *kmsg.JoinGroupResponse) {
		wantCode(t, "the join", protocol.ErrorCode(resp.ErrorCode), protocol.None)
	}})
	s.finishChange(members...)
	wantOwned(t, members, 2, 2)
}

func TestQuickChangesOfSharersShareOneAssignment(t *testing.T) {
	s, members := newSharers(t, map[string]int32{"in": 6}), newReaders(4)
	s.setAssignmentInterval()
	for _, m := range members {
		s.beat(m)
	}
	members[3].epoch = epochLeave
	s.beat(members[3])
	s.nowMs += 200
	if resp := s.beat(members[1]); resp.HeartbeatIntervalMillis != testIntervalMs-200 {
		t.Errorf("a member without partitions returns after %d ms, want at the end of the interval", resp.HeartbeatIntervalMillis)
	}
	wantOwned(t, members[:3], 6, 0, 0)
	first := members[0].epoch
	s.nowMs += testIntervalMs - 200
	for _, m := range members[:3] {
		s.beat(m)
	}
	wantOwned(t, members[:3], 2, 2, 2)
	if members[0].epoch != first+1 {
		t.Errorf("the epoch is %d, want %d", members[0].epoch, first+1)
	}
}

func TestQuickChangesOfThreadsShareOneAssignment(t *testing.T) {
	s, threads := newStreamsApp(t, 0, map[string]int32{"in": 6}), newThreads(4, 1)
	s.setAssignmentInterval()
	s.beatStreams(threads[0])
	s.nowMs += 3000
	s.beatStreams(threads[0])
	first := threads[0].epoch
	for _, m := range threads[1:] {
		s.beatStreams(m)
	}
	threads[3].epoch = epochLeave
	s.beatStreams(threads[3])
	resp := s.beatStreams(threads[1])
	if !slices.Equal(threads[1].status, []int8{streamsAssignmentDelayed}) || resp.HeartbeatIntervalMillis != testIntervalMs {
		t.Errorf("a waiting thread has the status %v and returns after %d ms", threads[1].status, resp.HeartbeatIntervalMillis)
	}
	s.nowMs += testIntervalMs
	s.settleStreams(threads[:3]...)
	for _, m := range threads[:3] {
		if len(m.tasks.active) != 2 || m.epoch != first+1 {
			t.Errorf("%s has %d tasks in epoch %d, want 2 in %d", m.process, len(m.tasks.active), m.epoch, first+1)
		}
	}
}

func TestChangedNumberOfStandbysDoesNotWait(t *testing.T) {
	s := newStreamsApp(t, 0, map[string]int32{"words": 2})
	s.setAssignmentInterval()
	settings := s.core.cfg.Settings("g")
	s.core.cfg.Settings = func(string) GroupSettings { return settings }
	a, b := newInstance("a", "one"), newInstance("b", "two")
	s.settleStreams(a, b)
	s.core.groups["g"].streams.assignedMs = s.core.now.monotonicMs
	settings.StreamsStandbys = 1
	s.beatStreams(a)
	if len(a.tasks.standby) != 1 {
		t.Errorf("%d standby tasks, want 1", len(a.tasks.standby))
	}
}

// After a failed write all records of the group are written again. They must not say that the new thread has its target.
func TestDeferredTasksAreAssignedAfterALoad(t *testing.T) {
	s, threads := newStreamsApp(t, 0, map[string]int32{"in": 6}), newThreads(2, 1)
	s.setAssignmentInterval()
	s.beatStreams(threads[0])
	s.nowMs += 3000
	s.beatStreams(threads[0])
	s.fails = true
	s.beatStreams(threads[1])
	s.fails = false
	s.beatStreams(threads[1])
	s.reload()
	s.settleStreams(threads...)
	if got := len(threads[1].tasks.active); got != 3 {
		t.Errorf("the new thread has %d tasks, want 3", got)
	}
}

// A coordinator that has just loaded a group does not know its topics yet, so it cannot assign when a member leaves.
func TestMemberLeavesBeforeTheFirstHeartbeatAfterALoad(t *testing.T) {
	for _, kind := range []string{"consumer", "share"} {
		t.Run(kind, func(t *testing.T) {
			s, members := newSharers(t, map[string]int32{"in": 6}), newReaders(3)
			beat, reload := s.protocolOf(kind)
			for range 4 {
				for _, m := range members {
					beat(m)
				}
			}
			s.setAssignmentInterval()
			reload()
			members[2].epoch = epochLeave
			beat(members[2])
			beat(members[0])
			beat(members[1])
			wantOwned(t, members[:2], 3, 3)
		})
	}
}

// protocolOf returns the functions that send a heartbeat to a consumer or share group, and that load it.
func (s *sharers) protocolOf(kind string) (beat func(*client), reload func()) {
	if kind == "share" {
		return func(m *client) { s.beat(m) }, s.reload
	}
	return func(m *client) { s.consumers.beat(m) }, s.consumers.reload
}

func TestThreadLeavesBeforeTheFirstHeartbeatAfterALoad(t *testing.T) {
	s, threads := newStreamsApp(t, 0, map[string]int32{"in": 6}), newThreads(3, 1)
	s.startThreads(threads...)
	s.setAssignmentInterval()
	s.reload()
	threads[2].epoch = epochLeave
	s.beatStreams(threads[2])
	s.beatStreams(threads[0])
	if got := len(threads[0].tasks.active); got != 3 {
		t.Errorf("the thread has %d tasks, want 3", got)
	}
}

// A member gives up a topic at once, but all else that follows from its subscription waits for the interval.
func TestChangesOfASubscriptionShareOneAssignment(t *testing.T) {
	for _, kind := range []string{"consumer", "share"} {
		for _, end := range []string{"interval", "load"} {
			t.Run(kind+" "+end, func(t *testing.T) {
				s, members := newSharers(t, map[string]int32{"in": 6, "other": 1}), newReaders(2)
				beat, reload := s.protocolOf(kind)
				subscribe := func(names ...string) {
					members[0].names, members[0].revealsNames = names, true
					for range 4 {
						beat(members[0])
						beat(members[1])
					}
				}
				subscribe("other") // a share group initializes the partition
				subscribe("in")
				s.setAssignmentInterval()
				epoch := members[1].epoch
				subscribe("in", "missing")
				wantOwned(t, members, 3, 3)
				if members[1].epoch != epoch {
					t.Errorf("a topic that does not exist has raised the epoch from %d to %d", epoch, members[1].epoch)
				}
				for _, name := range []string{"other", "in", "other"} {
					subscribe(name)
					wantOwned(t, members, 0, 3)
				}
				if end == "load" {
					reload()
				} else {
					s.nowMs += testIntervalMs
				}
				subscribe("other")
				wantOwned(t, members, 1, 6)
			})
		}
	}
}
