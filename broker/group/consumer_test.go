package group

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// fixedTopics are topics with partition counts.
type fixedTopics struct {
	version int64
	counts  map[string]int32
}

func (f fixedTopics) Version() int64  { return f.version }
func (f fixedTopics) Names() []string { return slices.Collect(maps.Keys(f.counts)) }
func (f fixedTopics) Fresh() Topics   { return f }
func (f fixedTopics) Name(id protocol.UUID) string {
	return string(bytes.TrimRight(id[:], "\x00"))
}
func (f fixedTopics) RackOfHost(string) string { return "" }

func (f fixedTopics) AppendRacks(dst []string, _ protocol.UUID, _ int32) []string { return dst }
func (f fixedTopics) Topic(name string) (id protocol.UUID, partitions int32) {
	copy(id[:], name)
	return id, f.counts[name]
}

// consumers drives a core as members of one group do, and keeps what it writes.
type consumers struct {
	t      *testing.T
	core   *core
	topics fixedTopics
	nowMs  int64
	log    map[string]record
	times  map[string]int64 // when they were written
	order  []string

	fails    bool // all writes
	maxBytes int  // larger writes fail; 0 is no bound
}

func newConsumers(t *testing.T, counts map[string]int32) *consumers {
	cfg := Config{}.withDefaults()
	s := &consumers{t: t, core: newCore(&cfg, protocol.NewUUID, &Stats{}), topics: fixedTopics{1, counts},
		nowMs: 1, log: map[string]record{}, times: map[string]int64{}}
	cfg.Topics = func() Topics { return s.topics }
	return s
}

func (s *consumers) step(event any) {
	out := s.core.step(eventTime{s.nowMs, s.nowMs}, event)
	if err := checkCharges(s.core); err != nil {
		s.t.Fatalf("after %T: %v", event, err)
	}
	for _, f := range out.replies {
		f()
	}
	s.save(out.writes, s.step)
}

// save writes records and reports the outcome to the core.
func (s *consumers) save(writes []*write, step func(any)) {
	for _, w := range writes {
		if s.fails {
			step(writeResultEvent{write: w, code: protocol.ErrNotEnoughReplicas})
			continue
		}
		if s.maxBytes > 0 && w.sizeBytes > s.maxBytes {
			step(writeResultEvent{write: w, code: protocol.ErrMessageTooLarge})
			continue
		}
		for _, r := range w.records {
			s.order = slices.DeleteFunc(s.order, func(k string) bool { return k == string(r.key) })
			delete(s.log, string(r.key))
			if r.value != nil {
				s.log[string(r.key)], s.times[string(r.key)] = r, w.timestampMs
				s.order = append(s.order, string(r.key))
			}
		}
		step(writeResultEvent{write: w})
	}
}

// client is a member that follows the coordinator's assignments.
type client struct {
	id           string
	instanceID   *string
	rack         *string
	epoch        int32
	names        []string
	pattern      *string
	owned        map[topicPartition]struct{}
	reportsOwned bool
	revealsNames bool // with each heartbeat
}

func (s *consumers) beat(m *client) *kmsg.ConsumerGroupHeartbeatResponse {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.InstanceID = 1, "g", m.id, m.epoch, m.instanceID
	if m.epoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.SubscribedTopicRegex = 60_000, m.names, m.pattern
		req.Topics, req.RackID = []kmsg.ConsumerGroupHeartbeatRequestTopic{}, m.rack
		clear(m.owned)
	} else if m.reportsOwned {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for p := range m.owned {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: p.topic, Partitions: []int32{p.partition}})
		}
		m.reportsOwned = false
	}
	if m.revealsNames {
		req.SubscribedTopicNames = m.names
	}
	var resp *kmsg.ConsumerGroupHeartbeatResponse
	s.step(consumerHeartbeatEvent{req: req, topics: s.topics, done: func(r *kmsg.ConsumerGroupHeartbeatResponse) { resp = r }})
	if resp == nil {
		s.t.Fatal("a heartbeat has no response")
	}
	if resp.ErrorCode != 0 {
		return resp
	}
	m.epoch = resp.MemberEpoch
	if resp.Assignment != nil {
		m.owned = map[topicPartition]struct{}{}
		for _, t := range resp.Assignment.Topics {
			for _, n := range t.Partitions {
				m.owned[topicPartition{t.TopicID, n}] = struct{}{}
			}
		}
		m.reportsOwned = true
	}
	return resp
}

// finishChange has all members send heartbeats until nothing changes any more.
func (s *consumers) finishChange(members ...*client) {
	for range 20 {
		for _, m := range members {
			if m.epoch >= 0 {
				s.beat(m)
			}
			s.checkOwners()
		}
	}
}

// checkOwners fails if two members have the same partition.
func (s *consumers) checkOwners() {
	s.t.Helper()
	g := s.core.groups["g"]
	if g == nil || g.consumer == nil {
		return
	}
	seen := partitionSet{}
	for _, m := range g.consumer.members {
		for _, set := range []partitionSet{m.assigned, m.revoking} {
			for p := range set {
				if _, twice := seen[p]; twice {
					s.t.Fatalf("two members have %v", p)
				}
				seen[p] = struct{}{}
			}
		}
	}
}

func TestConsumerGroupSharesPartitions(t *testing.T) {
	s := newConsumers(t, map[string]int32{"clicks": 6})
	a, b, c := &client{id: "a", names: []string{"clicks"}}, &client{id: "b", names: []string{"clicks"}}, &client{id: "c", names: []string{"clicks"}}
	if resp := s.beat(a); resp.MemberEpoch != 2 || len(a.owned) != 6 {
		t.Fatalf("the first member has epoch %d and %d partitions, want 2 and 6", resp.MemberEpoch, len(a.owned))
	}
	s.beat(b)
	if len(b.owned) != 0 {
		t.Errorf("the second member has %d partitions before the first has given them up", len(b.owned))
	}
	s.finishChange(a, b)
	if len(a.owned) != 3 || len(b.owned) != 3 || a.epoch != 3 || b.epoch != 3 {
		t.Errorf("%d and %d partitions in epochs %d and %d", len(a.owned), len(b.owned), a.epoch, b.epoch)
	}
	s.finishChange(a, b, c)
	if len(a.owned) != 2 || len(b.owned) != 2 || len(c.owned) != 2 {
		t.Errorf("%d, %d and %d partitions", len(a.owned), len(b.owned), len(c.owned))
	}
	a.epoch = epochLeave
	s.beat(a)
	for range 2 { // c is silent
		s.nowMs += 30_000
		s.beat(b)
	}
	s.step(tickEvent{groupID: "g", atMs: s.core.groups["g"].armedMs})
	s.finishChange(b)
	if len(b.owned) != 6 {
		t.Errorf("the last member has %d partitions", len(b.owned))
	}
	if resp := s.beat(c); resp.ErrorCode != int16(protocol.ErrUnknownMemberID) {
		t.Errorf("a member whose session is over gets %d", resp.ErrorCode)
	}
}

func TestConsumerGroupRejections(t *testing.T) {
	s := newConsumers(t, map[string]int32{"clicks": 2})
	name := "instance"
	a := &client{id: "a", names: []string{"clicks"}, instanceID: &name}
	if resp := s.beat(&client{id: "x", epoch: 5}); resp.ErrorCode != int16(protocol.ErrGroupIDNotFound) {
		t.Errorf("unknown group: %d", resp.ErrorCode)
	}
	s.beat(a)
	for _, tt := range []struct {
		what string
		m    client
		want protocol.ErrorCode
	}{
		{"unknown member", client{id: "x", epoch: 2}, protocol.ErrUnknownMemberID},
		{"epoch ahead", client{id: "a", epoch: 9}, protocol.ErrFencedMemberEpoch},
		{"epoch behind", client{id: "a", epoch: 1}, protocol.ErrFencedMemberEpoch},
		{"epoch -3", client{id: "a", epoch: -3}, protocol.ErrInvalidRequest},
		{"-2 without instance id", client{id: "a", epoch: -2}, protocol.ErrInvalidRequest},
		{"instance id in use", client{id: "b", names: []string{"clicks"}, instanceID: &name}, protocol.ErrUnreleasedInstanceID},
		{"no subscription", client{id: "b"}, protocol.ErrInvalidRequest},
		{"bad pattern", client{id: "b", pattern: ptr("(")}, protocol.ErrInvalidRegularExpression},
	} {
		if resp := s.beat(&tt.m); resp.ErrorCode != int16(tt.want) || resp.ErrorMessage == nil {
			t.Errorf("%s: %d, want %d", tt.what, resp.ErrorCode, tt.want)
		}
	}
	// The static member restarts: it says that it will be back, and comes with another id.
	left := *a
	left.epoch = epochStaticLeave
	s.beat(&left)
	again := &client{id: "b", names: []string{"clicks"}, instanceID: &name}
	if resp := s.beat(again); resp.ErrorCode != 0 || len(again.owned) != 2 || again.epoch != a.epoch {
		t.Errorf("a returning static member has code %d, %d partitions, epoch %d after %d", resp.ErrorCode, len(again.owned), again.epoch, a.epoch)
	}
	s.reload()
}

func TestMemberInWrongEpochMustRejoin(t *testing.T) {
	for epoch, than := range map[int32]string{1: "smaller", 9: "greater"} {
		want := fmt.Sprintf("The streams group member has a %s member epoch (%d) than the one known by the group coordinator (5). "+
			"The member must abandon all its partitions and rejoin.", than, epoch)
		if err := fencedMemberEpochError("streams", epoch, 5); !strings.HasSuffix(err.Error(), want) {
			t.Errorf("epoch %d of 5 gets %q, want %q", epoch, err, want)
		}
	}
}

func ptr(s string) *string { return &s }

func TestConsumerGroupFollowsTopics(t *testing.T) {
	s := newConsumers(t, map[string]int32{"clicks": 1})
	a := &client{id: "a", pattern: ptr("clicks.*")}
	s.beat(a)
	s.topics = fixedTopics{2, map[string]int32{"clicks": 3, "clicks-2": 2, "other": 7}}
	s.finishChange(a)
	if len(a.owned) != 5 {
		t.Errorf("%d partitions, want 5", len(a.owned))
	}
}

// Members come, go, vanish and change what they want; topics grow. No partition ever has two owners,
// in the end each has one, and a coordinator that loads the records goes on where the last one was.
func TestConsumerGroupSimulation(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for round := range 30 {
		s := newConsumers(t, map[string]int32{"a": 5, "b": 3})
		if round%2 == 1 {
			s.setAssignmentInterval()
		}
		var members []*client
		for step := range 200 {
			s.nowMs += int64(r.IntN(2000))
			switch n := r.IntN(20); {
			case n == 0 || len(members) == 0:
				wants := [][]string{{"a"}, {"b"}, {"a", "b"}}[r.IntN(3)]
				members = append(members, &client{id: fmt.Sprintf("m%d-%d", round, step), names: wants})
			case n == 1:
				i := r.IntN(len(members))
				members[i].epoch = epochLeave
				s.beat(members[i])
				members = slices.Delete(members, i, i+1)
			case n == 2:
				i := r.IntN(len(members))
				members = slices.Delete(members, i, i+1) // vanishes
			case n == 3:
				s.topics = fixedTopics{s.topics.version + 1, map[string]int32{"a": s.topics.counts["a"] + 1, "b": 3}}
			case n == 4:
				s.reload()
			}
			if g := s.core.groups["g"]; g != nil && g.armedMs != 0 && g.armedMs <= s.nowMs {
				s.step(tickEvent{groupID: "g", atMs: g.armedMs})
			}
			if len(members) > 0 {
				m := members[r.IntN(len(members))]
				if resp := s.beat(m); resp.ErrorCode != 0 {
					m.epoch = epochJoin
				}
			}
			s.checkOwners()
		}
		members = append(members, &client{id: "last", names: []string{"a", "b"}})
		for range 60 { // those that vanished run out of their session
			s.nowMs += 1000
			for _, m := range members {
				if resp := s.beat(m); resp.ErrorCode != 0 {
					m.epoch = epochJoin
				}
			}
			if g := s.core.groups["g"]; g.armedMs != 0 && g.armedMs <= s.nowMs {
				s.step(tickEvent{groupID: "g", atMs: g.armedMs})
			}
		}
		have := 0
		for _, m := range members {
			have += len(m.owned)
		}
		if want := int(s.topics.counts["a"] + 3); have != want || s.core.groups["g"].consumer.stateName() != "Stable" {
			t.Fatalf("round %d: the members have %d of %d partitions, the group is %s", round, have, want, s.core.groups["g"].consumer.stateName())
		}
	}
}

// reload begins anew with what has been written.
func (s *consumers) reload() {
	next := newCore(s.core.cfg, protocol.NewUUID, &Stats{})
	l := &loader{core: next}
	for _, k := range s.order {
		l.timestampMs = s.times[k]
		if err := l.loadRecord(s.log[k].key, s.log[k].value, -1); err != nil {
			s.t.Fatal(err)
		}
	}
	l.activateGroups(eventTime{s.nowMs, s.nowMs})
	before, after := s.core.groups["g"], next.groups["g"]
	if before != nil && before.consumer != nil {
		if after == nil || after.consumer == nil || after.consumer.epoch != before.consumer.groupEpoch() ||
			len(after.consumer.members) != len(before.consumer.members) {
			s.t.Fatalf("after a load the group is %+v, was %+v", after, before.consumer)
		}
		for id, m := range before.consumer.members {
			n := after.consumer.members[id]
			if n == nil || n.epoch != m.epoch || n.state != m.state || !maps.Equal(n.assigned, m.assigned) ||
				!maps.Equal(n.revoking, m.revoking) || !maps.Equal(n.target, m.target) {
				s.t.Fatalf("after a load member %s is %+v, was %+v", id, n, m)
			}
		}
	}
	s.core = next
}

// A new topic that the patterns of several members match is shared by them, although each finds it with a heartbeat of its own.
func TestTopicThatPatternsMatchIsShared(t *testing.T) {
	s := newConsumers(t, map[string]int32{"orders-1": 2})
	pattern := "orders-.*"
	a, b := &client{id: "a", pattern: &pattern}, &client{id: "b", pattern: &pattern}
	beatAll := func() {
		for range 6 {
			s.beat(a)
			s.beat(b)
		}
	}
	beatAll()
	s.topics = fixedTopics{2, map[string]int32{"orders-1": 2, "orders-2": 8}}
	beatAll()
	if len(a.owned) != 5 || len(b.owned) != 5 {
		t.Errorf("the members have %d and %d of 10 partitions", len(a.owned), len(b.owned))
	}
}

// After the group is loaded, a member keeps its partitions although another member sends its heartbeat first, or
// leaves first.
func TestLoadedConsumerGroupKeepsItsAssignment(t *testing.T) {
	for _, leaves := range []bool{false, true} {
		s := newConsumers(t, map[string]int32{"orders-1": 6})
		pattern := "orders-.*"
		members := []*client{{id: "a", pattern: &pattern}, {id: "b", names: []string{"orders-1"}}, {id: "c", pattern: &pattern}}
		s.finishChange(members...)
		epoch := s.core.groups["g"].consumer.epoch
		s.reload()
		if leaves {
			members[0].epoch = -1
			s.beat(members[0])
			members = members[1:]
		}
		before := map[string]partitionSet{}
		for _, m := range members {
			before[m.id] = maps.Clone(m.owned)
		}
		for range 3 {
			for _, m := range members {
				s.beat(m)
				for p := range before[m.id] {
					if _, ok := m.owned[p]; !ok {
						t.Errorf("member %s has lost %v", m.id, p.partition)
					}
				}
			}
		}
		if now := s.core.groups["g"].consumer.epoch; !leaves && now != epoch {
			t.Errorf("epoch %d, was %d", now, epoch)
		}
	}
}

// An administrator sets offsets of a group that has long been empty: they are not thrown away with the old ones.
func TestOffsetsSetInAnEmptyConsumerGroupHaveTheirRetention(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2})
	commit := func(m *client, partition int32) {
		offsets := []partitionOffset{{partition: partitionKey{"a", partition},
			offset: offsetAndMetadata{offset: 5, commitTimestampMs: s.nowMs, expireTimestampMs: -1}}}
		s.step(commitEvent{groupID: "g", memberID: m.id, generation: m.epoch, version: 9, offsets: offsets, done: func() {}})
		if offsets[0].code != protocol.None {
			t.Fatal(offsets[0].code)
		}
	}
	m := &client{id: "m", names: []string{"a"}}
	s.finishChange(m)
	commit(m, 0)
	m.epoch = epochLeave
	s.beat(m)
	retention := s.core.cfg.OffsetsRetention.Milliseconds()
	s.nowMs += retention - 1
	commit(&client{epoch: -1}, 1)
	s.nowMs += 2
	s.step(expireOffsetsEvent{})
	if left := s.core.groups["g"].committedPartitions(); len(left) != 1 || left[0].partition != 1 {
		t.Errorf("left are %v, want what was committed last", left)
	}
	s.nowMs += retention
	s.step(expireOffsetsEvent{})
	if g := s.core.groups["g"]; g != nil {
		t.Errorf("left is %v", g.offsets)
	}
}

// A member that subscribes by a pattern is alive, and nothing was committed in a quiet partition for eight days. A coordinator that takes over
// must not remove its offset before it knows what the pattern matches, nor let an administrator do so.
func TestOffsetsOfPatternSurviveTakeover(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	s := newConsumers(t, map[string]int32{"clicks": 1})
	m := &client{id: "a", pattern: ptr("click.*")}
	s.beat(m)
	p := partitionKey{"clicks", 0}
	offsets := []partitionOffset{{partition: p, offset: offsetAndMetadata{offset: 1000, leaderEpoch: -1, commitTimestampMs: s.nowMs, expireTimestampMs: -1}}}
	s.step(commitEvent{groupID: "g", memberID: "a", generation: m.epoch, version: 9, offsets: offsets, producerID: -1, done: func() {}})
	if offsets[0].code != protocol.None {
		t.Fatal(offsets[0].code)
	}
	for s.nowMs < 8*day { // the member sends its heartbeats
		s.nowMs += 40_000
		s.beat(m)
	}
	s.reload()
	s.step(expireOffsetsEvent{})
	remove := []partitionOffset{{partition: p}}
	s.step(deleteOffsetsEvent{groupID: "g", offsets: remove, done: func(protocol.ErrorCode) {}})
	if remove[0].code != protocol.ErrGroupSubscribedToTopic {
		t.Errorf("the removal of the offset gets %v", remove[0].code)
	}
	if resp := s.beat(m); resp.ErrorCode != 0 {
		t.Fatal(resp.ErrorCode)
	}
	if o, ok := s.core.groups["g"].offsets[p]; !ok || o.offset != 1000 {
		t.Errorf("the offset of a live member is %+v, %v", o, ok)
	}
	s.step(expireOffsetsEvent{})
	if _, ok := s.core.groups["g"].offsets[p]; !ok {
		t.Error("the offset is gone after the heartbeat")
	}
}

// The members of a group do not come back after a takeover, and their sessions end. The offsets expire from then on, also on the
// coordinator after that one, when the log is compacted.
func TestOffsetsExpireFromEndOfSessionsAfterTakeover(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	for _, streams := range []bool{false, true} {
		s := newConsumers(t, map[string]int32{"clicks": 1})
		topic := "clicks"
		if streams {
			s, topic = newStreamsApp(t, 0, map[string]int32{"words": 1}), "words"
			s.nowMs += 10_000
			s.settleStreams(newInstance("a", "p"))
		} else {
			s.beat(&client{id: "a", names: []string{"clicks"}})
		}
		g := s.core.groups["g"]
		p := partitionKey{topic, 0}
		s.core.setOffset(g, p, committedOffset{offsetAndMetadata: offsetAndMetadata{offset: 7, leaderEpoch: -1, expireTimestampMs: -1, commitTimestampMs: s.nowMs}})
		value := g.offsets[p].offsetAndMetadata
		s.save([]*write{{timestampMs: s.nowMs, finish: func(*core, protocol.ErrorCode) {},
			records: []record{{key: appendOffsetKey(nil, keyOffsetCommit, "g", p), value: appendOffsetValue(nil, &value)}}}}, s.step)
		s.nowMs += 6 * day // the members send heartbeats
		s.reload()
		s.nowMs += 100_000
		s.step(tickEvent{groupID: "g", atMs: s.core.groups["g"].armedMs})
		if state := s.core.groups["g"].state; state != stateEmpty {
			t.Fatalf("streams %v: the group is %v", streams, state)
		}
		s.reload()
		s.nowMs += 2 * day
		s.step(expireOffsetsEvent{})
		if g := s.core.groups["g"]; g == nil || len(g.offsets) != 1 {
			t.Errorf("streams %v: the offset expires two days after the last member has gone", streams)
		}
		s.nowMs += 6 * day
		s.step(expireOffsetsEvent{})
		if g := s.core.groups["g"]; g != nil {
			t.Errorf("streams %v: %v is left", streams, g.offsets)
		}
	}
}

// A member that goes while nothing can be written does not come back with the next load.
func TestMemberThatLeftUnwrittenStaysRemoved(t *testing.T) {
	leave := func(s *consumers, event any) {
		for _, w := range s.core.step(eventTime{s.nowMs, s.nowMs}, event).writes {
			s.step(writeResultEvent{write: w, code: protocol.ErrNotEnoughReplicas})
		}
	}
	t.Run("consumer", func(t *testing.T) {
		s := newConsumers(t, map[string]int32{"a": 4})
		m, other := &client{id: "m", names: []string{"a"}}, &client{id: "other", names: []string{"a"}}
		s.finishChange(m, other)
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "m", epochLeave
		event := consumerHeartbeatEvent{req: req, topics: s.topics, done: func(*kmsg.ConsumerGroupHeartbeatResponse) {}}
		leave(s, event)
		s.finishChange(other)
		s.reload()
		req.MemberID = "other"
		leave(s, event)
		s.step(deleteGroupEvent{groupID: "g", done: func(protocol.ErrorCode) {}})
		s.reload()
		if s.core.groups["g"] != nil {
			t.Error("the group is back after its deletion")
		}
	})
	t.Run("streams", func(t *testing.T) {
		s := newStreamsApp(t, 0, map[string]int32{"words": 2})
		m, other := newInstance("m", "one"), newInstance("other", "two")
		s.settleStreams(m, other)
		req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "m", epochLeave
		leave(s, streamsHeartbeatEvent{req: req, topics: s.topics, done: func(*kmsg.StreamsGroupHeartbeatResponse, StreamsObstacles) {}})
		s.settleStreams(other)
		s.reloadStreams()
	})
}

// Each time that a member is to give up partitions it has its whole rebalance timeout for that.
func TestDescribedMemberOwnsWhatItIsToGiveUp(t *testing.T) {
	s := newConsumers(t, map[string]int32{"clicks": 6})
	a, b := &client{id: "a", names: []string{"clicks"}}, &client{id: "b", names: []string{"clicks"}}
	s.beat(a)
	s.beat(b)
	s.beat(a) // learns that it is to give up three
	described := describeConsumerMember(s.core.groups["g"].consumer.members["a"], func(protocol.UUID) string { return "clicks" })
	count := func(a kmsg.Assignment) (n int) {
		for _, topic := range a.TopicPartitions {
			n += len(topic.Partitions)
		}
		return n
	}
	if owned, target := count(described.Assignment), count(described.TargetAssignment); owned != 6 || target != 3 {
		t.Errorf("the member is said to have %d partitions and to get %d, want 6 and 3", owned, target)
	}
}

func TestEachRevocationHasItsTimeout(t *testing.T) {
	s := newConsumers(t, map[string]int32{"clicks": 6})
	members := []*client{{id: "a", names: []string{"clicks"}}, {id: "b", names: []string{"clicks"}}, {id: "c", names: []string{"clicks"}}}
	a := members[0]
	pass := func(ms int64) { // all members send heartbeats, but a does not give up any partition
		for range ms / 1000 {
			s.nowMs += 1000
			for _, m := range members {
				if m.epoch > 0 {
					m.reportsOwned = m != a && m.reportsOwned
					if resp := s.beat(m); resp.ErrorCode != 0 {
						t.Fatalf("member %s is rejected with %d after %d ms", m.id, resp.ErrorCode, s.nowMs)
					}
				}
			}
			if g := s.core.groups["g"]; g.armedMs != 0 && g.armedMs <= s.nowMs {
				s.step(tickEvent{groupID: "g", atMs: g.armedMs})
			}
		}
	}
	s.finishChange(a)
	s.beat(members[1])
	s.beat(a)
	pass(40_000)
	s.beat(members[2])
	a.reportsOwned = true
	s.beat(a) // has given up the first, and must give up more
	pass(40_000)
}

// A static member that restarts while it is to give up partitions does not read them any more.
func TestStaticMemberThatLeftGivesUpPartitions(t *testing.T) {
	s := newConsumers(t, map[string]int32{"clicks": 4})
	a, b := &client{id: "a", names: []string{"clicks"}, instanceID: ptr("i")}, &client{id: "b", names: []string{"clicks"}}
	s.finishChange(a)
	s.beat(b)
	s.beat(a) // must give up two
	left := *a
	left.epoch = epochStaticLeave
	s.beat(&left)
	s.finishChange(b)
	if len(b.owned) != 2 {
		t.Errorf("the other member has %d partitions, want 2", len(b.owned))
	}
	s.reload()
}

// A member that begins anew under its old id, but with an instance id, does not keep partitions from itself.
func TestMemberBecomesStatic(t *testing.T) {
	s := newConsumers(t, map[string]int32{"clicks": 4})
	s.finishChange(&client{id: "a", names: []string{"clicks"}})
	a := &client{id: "a", names: []string{"clicks"}, instanceID: ptr("i")}
	s.finishChange(a)
	if len(a.owned) != 4 {
		t.Errorf("the member has %d of 4 partitions", len(a.owned))
	}
}

// A write that is not replicated in time must not end a client: it tries again after COORDINATOR_NOT_AVAILABLE.
func TestHeartbeatWhoseWriteTimesOutIsRetriable(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2})
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.RebalanceTimeoutMillis = 1, "g", "m", 60_000
	req.SubscribedTopicNames, req.Topics = []string{"a"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	code := protocol.None
	out := s.core.step(eventTime{1, 1}, consumerHeartbeatEvent{req: req, topics: s.topics, done: func(r *kmsg.ConsumerGroupHeartbeatResponse) {
		code = protocol.ErrorCode(r.ErrorCode)
	}})
	for _, w := range out.writes {
		for _, f := range s.core.step(eventTime{5001, 5001}, writeResultEvent{write: w, code: protocol.ErrRequestTimedOut}).replies {
			f()
		}
	}
	if code != protocol.ErrCoordinatorNotAvailable {
		t.Errorf("the member gets %v", code)
	}
}

// librdkafka waits for the response to a heartbeat for at most the interval that it last received.
func TestHeartbeatIntervalLeavesTimeForTheResponse(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2})
	s.beat(&client{id: "m", names: []string{"a"}})
	for i, want := range []int32{500, 4000, 5000} {
		s.core.step(eventTime{s.nowMs, s.nowMs},
			writeResultEvent{write: &write{records: make([]record, 1), timestampMs: s.nowMs - 800*int64(i), finish: func(*core, protocol.ErrorCode) {}}})
		if resp := s.beat(&client{id: fmt.Sprint("m", i), names: []string{"a"}}); resp.HeartbeatIntervalMillis != want {
			t.Errorf("after a write of %d ms a member is to come after %d ms, want %d", 800*i, resp.HeartbeatIntervalMillis, want)
		}
	}
}

// Members that ask for no assignor get the first of group.consumer.assignors, and may ask for none that is not there.
func TestFirstAssignorIsTheDefault(t *testing.T) {
	for _, tt := range []struct{ assignors, asked, want string }{
		{"uniform,range", "", "uniform"}, {"range,uniform", "", "range"}, {"range", "", "range"}, {"range,uniform", "uniform", "uniform"}, {"range", "uniform", ""},
	} {
		s := newConsumers(t, map[string]int32{"a": 2})
		s.core.cfg.ConsumerAssignors = strings.Split(tt.assignors, ",")
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.RebalanceTimeoutMillis = 1, "g", "m", 60_000
		req.SubscribedTopicNames, req.Topics = []string{"a"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if tt.asked != "" {
			req.ServerAssignor = &tt.asked
		}
		code := protocol.None
		s.step(consumerHeartbeatEvent{req: req, topics: s.topics, done: func(r *kmsg.ConsumerGroupHeartbeatResponse) { code = protocol.ErrorCode(r.ErrorCode) }})
		switch g := s.core.groups["g"]; {
		case tt.want == "":
			if code != protocol.ErrUnsupportedAssignor {
				t.Errorf("%+v: the member gets %v", tt, code)
			}
		case code != protocol.None || g.consumer.chooseAssignor() != tt.want:
			t.Errorf("%+v: the member gets %v, and the group's assignor is %s", tt, code, g.consumer.chooseAssignor())
		}
	}
}

// What a member subscribes to is compiled and matched while all groups of the partition wait.
func TestPatternsThatAreTooLargeAreRejected(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2})
	large := strings.Repeat("[a-z]{500}", 30)
	if resp := s.beat(&client{id: "m", pattern: &large}); resp.ErrorCode != int16(protocol.ErrInvalidRegularExpression) {
		t.Errorf("the member gets %v", protocol.ErrorCode(resp.ErrorCode))
	}
}

// countedTopics counts how often it is asked for all names.
type countedTopics struct {
	fixedTopics
	asked *int
}

func (c countedTopics) Names() []string {
	*c.asked++
	return c.fixedTopics.Names()
}

// All metadata of a cluster has one version. Each change of it must not take the time of all members times all topics.
func TestTopicsAreListedOnceForAllPatterns(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a1": 2, "b1": 2})
	var members []*client
	for i := range 20 {
		members = append(members, &client{id: fmt.Sprint("m", i), pattern: ptr([]string{"a.*", "b.*"}[i%2])})
	}
	s.finishChange(members...)
	asked := 0
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "m0", members[0].epoch
	s.step(consumerHeartbeatEvent{req: req, topics: countedTopics{fixedTopics{2, map[string]int32{"a1": 2, "a2": 1, "b1": 2, "b2": 1}}, &asked},
		done: func(r *kmsg.ConsumerGroupHeartbeatResponse) {}})
	if asked != 1 {
		t.Errorf("the topics were listed %d times", asked)
	}
	for i, want := range [][]string{{"a1", "a2"}, {"b1", "b2"}} {
		if got := s.core.groups["g"].consumer.members[fmt.Sprint("m", i)].matched; !slices.Equal(got, want) {
			t.Errorf("member %d: %q, want %q", i, got, want)
		}
	}
}

// A static member that restarts as another user gets only what the pattern matches for that one.
func TestStaticMemberGetsNoHiddenTopicsWithItsPlace(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2, "hidden": 2})
	m := &client{id: "m", instanceID: ptr("i"), pattern: ptr(".*")}
	s.finishChange(m)
	epoch := s.core.groups["g"].consumer.epoch
	for _, visible := range [][]string{{"a", "hidden"}, {"a"}} {
		m.epoch = epochStaticLeave
		s.beat(m)
		m = &client{id: m.id + "m", instanceID: m.instanceID}
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.InstanceID, req.RebalanceTimeoutMillis = 1, "g", m.id, m.instanceID, 60_000
		req.SubscribedTopicRegex, req.Topics = ptr(".*"), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		s.step(consumerHeartbeatEvent{req: req, topics: someTopics{s.topics, visible}, done: func(r *kmsg.ConsumerGroupHeartbeatResponse) {
			if r.ErrorCode != 0 || len(r.Assignment.Topics) != len(visible) {
				t.Errorf("%v may be described, the response is %+v", visible, r)
			}
			if len(visible) == 2 && r.MemberEpoch != epoch {
				t.Errorf("the restart begins epoch %d", r.MemberEpoch)
			}
		}})
	}
}

// librdkafka 2.15 can leave and go on as a member. INVALID_REQUEST would end it.
func TestMemberThatLeftAndGoesOnIsUnknown(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2})
	m := &client{id: "m", names: []string{"a"}}
	s.finishChange(m, &client{id: "other", names: []string{"a"}})
	m.epoch = epochLeave
	s.beat(m)
	for id, want := range map[string]protocol.ErrorCode{"m": protocol.ErrUnknownMemberID, "new": protocol.ErrInvalidRequest} {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.SubscribedTopicNames, req.RebalanceTimeoutMillis = 1, "g", id, []string{"a"}, -1
		s.step(consumerHeartbeatEvent{req: req, topics: s.topics, done: func(r *kmsg.ConsumerGroupHeartbeatResponse) {
			if code := protocol.ErrorCode(r.ErrorCode); code != want {
				t.Errorf("member %s gets %v, want %v", id, code, want)
			}
		}})
	}
}
