package group

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// classicClient is a consumer of the classic protocol that follows the coordinator's responses. It computes the assignment if it is the leader.
type classicClient struct {
	id          string
	instanceID  *string
	generation  int32
	names       []string
	cooperative bool // keeps what it has while it joins
	owned       map[partitionKey]struct{}

	joins  bool // has to join
	syncs  bool // has joined
	waits  bool // for a response
	leader bool
	roster []kmsg.JoinGroupResponseMember
}

func (m *classicClient) metadata() []byte {
	s := kmsg.ConsumerMemberMetadata{Version: 3, Topics: m.names, Generation: m.generation}
	byTopic := map[string][]int32{}
	for p := range m.owned {
		byTopic[p.topic] = append(byTopic[p.topic], p.partition)
	}
	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		s.OwnedPartitions = append(s.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: name, Partitions: byTopic[name]})
	}
	return s.AppendTo(nil)
}

func (s *consumers) joinClassic(m *classicClient) (code protocol.ErrorCode) {
	if !m.cooperative {
		clear(m.owned)
	}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID = 9, "g", m.id, m.instanceID
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis, req.ProtocolType = 45_000, 60_000, "consumer"
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: m.metadata()}}
	m.waits = true
	s.step(joinEvent{req: req, topics: s.topics, done: func(r *kmsg.JoinGroupResponse) {
		m.waits = false
		code = protocol.ErrorCode(r.ErrorCode)
		switch code {
		case protocol.None:
			m.id, m.generation, m.joins, m.syncs = r.MemberID, r.Generation, false, true
			m.leader, m.roster = r.LeaderID == r.MemberID, r.Members
		case protocol.ErrMemberIDRequired:
			m.id = r.MemberID
		case protocol.ErrUnknownMemberID:
			m.id = ""
			clear(m.owned)
		}
	}})
	return code
}

func (s *consumers) syncClassic(m *classicClient) (code protocol.ErrorCode) {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.MemberID, req.Generation, req.InstanceID = 5, "g", m.id, m.generation, m.instanceID
	req.ProtocolType, req.Protocol = ptr("consumer"), ptr("range")
	if m.leader {
		req.GroupAssignment = s.assignClassic(m.roster)
	}
	m.waits = true
	s.step(syncEvent{req: req, done: func(r *kmsg.SyncGroupResponse) {
		m.waits = false
		if code = protocol.ErrorCode(r.ErrorCode); code != protocol.None {
			m.joins, m.syncs = true, false
			return
		}
		m.syncs = false
		partitions, _, err := parseAssignment(r.MemberAssignment)
		if err != nil {
			s.t.Fatal(err)
		}
		before := m.owned
		m.owned = map[partitionKey]struct{}{}
		for _, p := range partitions {
			m.owned[p] = struct{}{}
		}
		for p := range before { // a cooperative consumer that gives something up joins again
			if _, has := m.owned[p]; !has {
				m.joins = true
			}
		}
	}})
	return code
}

// assignClassic deals the partitions out, except those that another member has yet to give up.
func (s *consumers) assignClassic(roster []kmsg.JoinGroupResponseMember) []kmsg.SyncGroupRequestGroupAssignment {
	shares, next := make([][]partitionKey, len(roster)), 0
	owners := map[partitionKey]int{}
	for i := range roster {
		sub, _ := parseSubscription(roster[i].ProtocolMetadata)
		for _, p := range sub.owned {
			owners[p] = i
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(s.topics.counts)) {
		for n := range s.topics.counts[topic] {
			for range roster {
				next++
				if sub, err := parseSubscription(roster[next%len(roster)].ProtocolMetadata); err == nil && slices.Contains(sub.topics, topic) {
					if owner, owned := owners[partitionKey{topic, n}]; !owned || owner == next%len(roster) {
						shares[next%len(roster)] = append(shares[next%len(roster)], partitionKey{topic, n})
					}
					break
				}
			}
		}
	}
	var list []kmsg.SyncGroupRequestGroupAssignment
	for i := range roster {
		list = append(list, kmsg.SyncGroupRequestGroupAssignment{MemberID: roster[i].MemberID, MemberAssignment: appendAssignment(nil, 3, shares[i])})
	}
	return list
}

func (s *consumers) heartbeatClassic(m *classicClient) (code protocol.ErrorCode) {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.Generation, req.InstanceID = 4, "g", m.id, m.generation, m.instanceID
	s.step(heartbeatEvent{req: req, done: func(got protocol.ErrorCode) { code = got }})
	switch code {
	case protocol.ErrRebalanceInProgress:
		m.joins = true
	case protocol.ErrIllegalGeneration, protocol.ErrUnknownMemberID, protocol.ErrFencedInstanceID:
		m.joins = true
		clear(m.owned)
		if code != protocol.ErrIllegalGeneration {
			m.id = ""
		}
	}
	return code
}

// turn has a classic member do the next thing.
func (s *consumers) turn(m *classicClient) {
	switch {
	case m.waits:
	case m.joins:
		if s.joinClassic(m) == protocol.ErrMemberIDRequired {
			s.joinClassic(m)
		}
	case m.syncs:
		s.syncClassic(m)
	default:
		s.heartbeatClassic(m)
	}
}

func (s *consumers) leaveClassic(m *classicClient) (code protocol.ErrorCode) {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Version, req.Group, req.Members = 5, "g", []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.instanceID}}
	s.step(leaveEvent{req: req, done: func(r *kmsg.LeaveGroupResponse) { code = protocol.ErrorCode(r.Members[0].ErrorCode) }})
	return code
}

// checkClients fails if two clients have a partition.
func (s *consumers) checkClients(old []*classicClient, recent []*client) (have int) {
	s.t.Helper()
	seen := map[partitionKey]string{}
	note := func(p partitionKey, id string) {
		if other, twice := seen[p]; twice {
			s.t.Fatalf("%s and %s both have %v", other, id, p)
		}
		seen[p] = id
	}
	for _, m := range old {
		for p := range m.owned {
			note(p, m.id)
		}
	}
	for _, m := range recent {
		for p := range m.owned {
			note(partitionKey{s.topics.Name(p.topic), p.partition}, m.id)
		}
	}
	return len(seen)
}

func (s *consumers) rounds(n int, old []*classicClient, recent []*client) (have int) {
	s.t.Helper()
	for range n {
		for _, m := range old {
			s.turn(m)
			s.checkClients(old, recent)
		}
		for _, m := range recent {
			if resp := s.beat(m); resp.ErrorCode != 0 {
				s.t.Fatalf("%s gets %d", m.id, resp.ErrorCode)
			}
			s.checkClients(old, recent)
		}
		if g := s.core.groups["g"]; g != nil && g.armedMs != 0 && g.armedMs <= s.nowMs {
			s.step(tickEvent{groupID: "g", atMs: g.armedMs})
		}
		s.nowMs += 1000
	}
	return s.checkClients(old, recent)
}

// A group of classic members is rolled to the consumer protocol and back, one client after the other. Every
// partition has one owner at most, and one when the group has settled; a load in the middle changes nothing.
func TestGroupIsRolledToTheConsumerProtocolAndBack(t *testing.T) {
	for _, cooperative := range []bool{false, true} {
		s := newConsumers(t, map[string]int32{"clicks": 7})
		var old []*classicClient
		var recent []*client
		for range 3 {
			old = append(old, &classicClient{names: []string{"clicks"}, cooperative: cooperative, joins: true})
		}
		settled := func(what string) {
			t.Helper()
			if have := s.rounds(12, old, recent); have != 7 {
				t.Fatalf("%s: the clients have %d of 7 partitions", what, have)
			}
		}
		settled("classic")
		for i := range 3 {
			recent = append(recent, &client{id: string(rune('a' + i)), names: []string{"clicks"}})
			settled("a new one has come")
			if s.core.groups["g"].consumer == nil {
				t.Fatal("the group is still a classic one")
			}
			s.reload()
			if code := s.leaveClassic(old[0]); code != protocol.None {
				t.Fatal(code)
			}
			old = old[1:]
			settled("an old one has gone")
		}
		for range 3 {
			old = append(old, &classicClient{names: []string{"clicks"}, cooperative: cooperative, joins: true})
			settled("an old one is back")
			s.reload()
			recent[0].epoch = epochLeave
			s.beat(recent[0])
			recent = recent[1:]
			if len(recent) == 0 {
				s.reload() // before the rebalance that follows
			}
			settled("a new one has gone")
		}
		if s.core.groups["g"].consumer != nil {
			t.Error("the group is still a consumer group")
		}
	}
}

// Clients of both kinds come, go and vanish; topics grow, and the coordinator changes.
func TestMixedGroupSimulation(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 12 {
		s := newConsumers(t, map[string]int32{"a": 5, "b": 3})
		var old []*classicClient
		var recent []*client
		turn := func(i int) {
			if i < len(old) {
				s.turn(old[i])
				return
			}
			m := recent[i-len(old)]
			if resp := s.beat(m); resp.ErrorCode != 0 {
				m.epoch = epochJoin
			}
		}
		tick := func() {
			if g := s.core.groups["g"]; g != nil && g.armedMs != 0 && g.armedMs <= s.nowMs {
				s.step(tickEvent{groupID: "g", atMs: g.armedMs})
			}
		}
		count := 0
		for range 300 {
			s.nowMs += int64(r.IntN(2000))
			wants := [][]string{{"a"}, {"b"}, {"a", "b"}}[r.IntN(3)]
			switch n := r.IntN(30); {
			case n == 0:
				count++
				recent = append(recent, &client{id: "m" + string(rune('a'+count)), names: wants})
			case n == 1:
				old = append(old, &classicClient{names: wants, cooperative: r.IntN(2) == 0, joins: true})
			case n <= 3 && len(recent) > 0:
				recent[0].epoch = epochLeave
				if n == 2 {
					s.beat(recent[0])
				}
				recent = recent[1:]
			case n <= 5 && len(old) > 0:
				if n == 4 && !old[0].waits {
					s.leaveClassic(old[0])
				}
				old = old[1:]
			case n == 6:
				s.topics = fixedTopics{s.topics.version + 1, map[string]int32{"a": s.topics.counts["a"] + 1, "b": 3}}
			}
			tick()
			if all := len(old) + len(recent); all > 0 {
				turn(r.IntN(all))
			}
			s.checkOwners()
		}
		recent = append(recent, &client{id: "last", names: []string{"a", "b"}})
		for range 150 {
			s.nowMs += 1000
			for i := range len(old) + len(recent) {
				turn(i)
			}
			tick()
		}
		if have, want := s.checkClients(old, recent), int(s.topics.counts["a"]+3); have != want {
			t.Fatalf("the clients have %d of %d partitions; %d are classic, %d not; %+v", have, want, len(old), len(recent), s.core.groups["g"].consumer)
		}
	}
}

// The records of another member must not be written over by one whose id begins with its id and is too long for a key.
func TestClassicMemberIDsFitIntoKeys(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2})
	m := &client{id: "m", names: []string{"a"}}
	s.finishChange(m)
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.ProtocolType = 9, "g", "m"+strings.Repeat("x", 1<<16), consumerProtocolType
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10_000, 60_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription("a")}}
	var resp *kmsg.JoinGroupResponse
	s.step(joinEvent{req: req, topics: s.topics, done: func(r *kmsg.JoinGroupResponse) { resp = r }})
	if resp.ErrorCode == 0 {
		t.Error("the id is taken")
	}
	s.reload()
}

// someTopics are topics of which a client may not describe all.
type someTopics struct {
	fixedTopics
	visible []string
}

func (s someTopics) Names() []string { return s.visible }

// Patterns of other members are matched again when a classic member joins after topics have changed, but not with topics
// that no member may know of.
func TestClassicMemberBringsNoHiddenTopics(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a1": 2})
	m := &client{id: "m", pattern: ptr("a.*")}
	s.finishChange(m)
	s.topics = fixedTopics{2, map[string]int32{"a1": 2, "a2": 2, "a-hidden": 2}}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 3, "g", consumerProtocolType, 45_000, 60_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription("b")}}
	s.step(joinEvent{req: req, topics: someTopics{s.topics, []string{"a1", "a2"}}, done: func(r *kmsg.JoinGroupResponse) {
		if r.ErrorCode != 0 {
			t.Error("join:", r.ErrorCode)
		}
	}})
	if got, want := s.core.groups["g"].consumer.members["m"].matched, []string{"a1", "a2"}; !slices.Equal(got, want) {
		t.Errorf("the pattern matches %q, want %q", got, want)
	}
}

// A classic client that restarts as a static member in the place of one of the consumer protocol gets partitions of the topics
// that it names itself, not of those that the pattern of the other one matched.
func TestClassicMemberTakesOverNoPattern(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2, "b": 2})
	other := &client{id: "other", names: []string{"a"}}
	s.finishChange(&client{id: "m", instanceID: ptr("i"), names: []string{"a"}, pattern: ptr("b")}, other)
	old := &classicClient{instanceID: ptr("i"), names: []string{"a"}, joins: true}
	if have := s.rounds(10, []*classicClient{old}, []*client{other}); have != 2 {
		t.Errorf("the clients have %d partitions, want 2", have)
	}
	for p := range old.owned {
		if p.topic != "a" {
			t.Errorf("the member has %v", p)
		}
	}
}

// A classic client that is about to get its assignment when the group changes to the consumer protocol must rejoin. An
// error about the protocol, which an earlier response has already accepted, would be fatal for it.
func TestSyncThatMeetsTheUpgradeIsRepeated(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2})
	generations := map[string]int32{}
	join := func(name string, protocols ...string) {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.InstanceID, req.ProtocolType = 9, "g", &name, consumerProtocolType
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 45_000, 60_000
		for _, p := range protocols {
			req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: p, Metadata: subscription("a")})
		}
		s.step(joinEvent{req: req, topics: s.topics, done: func(r *kmsg.JoinGroupResponse) {
			if r.ErrorCode == 0 && *r.Protocol == "cooperative-sticky" {
				generations[r.MemberID] = r.Generation
			}
		}})
	}
	join("one", "cooperative-sticky")
	join("two", "range", "cooperative-sticky")
	join("one", "cooperative-sticky")
	if len(generations) < 2 {
		t.Fatalf("joined have %v", generations)
	}
	s.beat(&client{id: "new", names: []string{"a"}})
	for _, m := range s.core.groups["g"].consumer.members {
		if m.classic == nil {
			continue
		}
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version, req.Group, req.MemberID, req.Generation, req.InstanceID = 5, "g", m.id, generations[m.id], &m.instanceID
		req.ProtocolType, req.Protocol = ptr(consumerProtocolType), ptr("cooperative-sticky")
		s.step(syncEvent{req: req, done: func(r *kmsg.SyncGroupResponse) {
			if code := protocol.ErrorCode(r.ErrorCode); code != protocol.ErrRebalanceInProgress {
				t.Errorf("member %s gets %v", m.instanceID, code)
			}
		}})
	}
}

// The assignor cooperative-sticky of librdkafka copies each member's former partitions into the user data of its assignment.
func TestUserDataPreventsOnlyTheUpgradeOfACustomAssignor(t *testing.T) {
	for assignor, want := range map[string]bool{"cooperative-sticky": true, "custom": false} {
		s := newConsumers(t, map[string]int32{"a": 2})
		join := kmsg.NewPtrJoinGroupRequest()
		join.Version, join.Group, join.InstanceID, join.ProtocolType = 9, "g", ptr("old"), consumerProtocolType
		join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 45_000, 60_000
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: assignor, Metadata: subscription("a")}}
		var joined kmsg.JoinGroupResponse
		s.step(joinEvent{req: join, topics: s.topics, done: func(r *kmsg.JoinGroupResponse) { joined = *r }})
		assignment := kmsg.ConsumerMemberAssignment{UserData: []byte("former partitions"),
			Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{0, 1}}}}
		sync := &kmsg.SyncGroupRequest{Version: 3, Group: "g", MemberID: joined.MemberID, Generation: joined.Generation, InstanceID: join.InstanceID,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)}}}
		s.step(syncEvent{req: sync, done: func(*kmsg.SyncGroupResponse) {}})

		s.beat(&client{id: "new", names: []string{"a"}})
		upgraded := s.core.groups["g"].consumer
		if (upgraded != nil) != want {
			t.Errorf("%s: the group is upgraded: %t", assignor, upgraded != nil)
		} else if want && len(upgraded.members[joined.MemberID].assigned) != 2 {
			t.Errorf("%s: the classic member has lost partitions that it still reads", assignor)
		}
	}
}

// commitClassic commits an offset as a classic member does.
func (s *consumers) commitClassic(m *classicClient) protocol.ErrorCode {
	offsets := []partitionOffset{{partition: partitionKey{"a", 0}, offset: offsetAndMetadata{offset: 5, expireTimestampMs: -1}}}
	s.step(commitEvent{groupID: "g", memberID: m.id, instanceID: m.instanceID, generation: m.generation, version: 8, offsets: offsets, done: func() {}})
	return offsets[0].code
}

// A static member that is too slow for the rebalance after the group went back to the classic protocol keeps its place. What it
// had may be others' now: it must neither commit for that nor believe that it is up to date.
func TestSlowStaticMemberIsFencedAfterTheDowngrade(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 6})
	slow, quick := &classicClient{names: []string{"a"}, instanceID: ptr("i"), joins: true}, &classicClient{names: []string{"a"}, joins: true}
	recent := &client{id: "new", names: []string{"a"}}
	s.rounds(20, []*classicClient{slow, quick}, []*client{recent})
	recent.epoch = epochLeave
	s.beat(recent)
	if code := s.commitClassic(slow); code != protocol.None {
		t.Errorf("before the rebalance a commit gets %v", code)
	}
	member := *slow
	for range 65 {
		s.nowMs += 1000
		s.turn(quick)
		s.heartbeatClassic(slow)
		if g := s.core.groups["g"]; g.armedMs <= s.nowMs {
			s.step(tickEvent{groupID: "g", atMs: g.armedMs})
		}
	}
	if s.core.groups["g"].state != stateStable {
		t.Fatal("the group is", s.core.groups["g"].state)
	}
	if code := s.commitClassic(&member); code != protocol.ErrIllegalGeneration {
		t.Errorf("after the rebalance a commit gets %v", code)
	}
	if code := s.heartbeatClassic(&member); code != protocol.ErrIllegalGeneration {
		t.Errorf("after the rebalance a heartbeat gets %v", code)
	}
}

// The same with a group that goes back to the classic protocol between JoinGroup and SyncGroup.
func TestSyncThatMeetsTheDowngradeIsRepeated(t *testing.T) {
	s := newConsumers(t, map[string]int32{"a": 2})
	recent := &client{id: "new", names: []string{"a"}}
	s.beat(recent)
	generation, id := int32(0), ""
	for _, protocols := range [][]string{{"cooperative-sticky"}, {"range", "cooperative-sticky"}} {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.InstanceID, req.ProtocolType = 9, "g", ptr(protocols[0]), consumerProtocolType
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 45_000, 60_000
		for _, p := range protocols {
			req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: p, Metadata: subscription("a")})
		}
		s.step(joinEvent{req: req, topics: s.topics, done: func(r *kmsg.JoinGroupResponse) { generation, id = r.Generation, r.MemberID }})
	}
	recent.epoch = epochLeave
	s.beat(recent)
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.MemberID, req.Generation, req.InstanceID = 5, "g", id, generation, ptr("range")
	req.ProtocolType, req.Protocol = ptr(consumerProtocolType), ptr("range")
	s.step(syncEvent{req: req, done: func(r *kmsg.SyncGroupResponse) {
		if code := protocol.ErrorCode(r.ErrorCode); code != protocol.ErrRebalanceInProgress {
			t.Errorf("the member gets %v", code)
		}
	}})
}

// With group.consumer.migration.policy=disabled a consumer group is kept to its protocol, as by Apache Kafka 4.3 and later. The other
// policies let classic members in.
func TestClassicMemberIsRejectedWithoutMigration(t *testing.T) {
	for policy, want := range map[MigrationPolicy]protocol.ErrorCode{MigrateNever: protocol.ErrInconsistentGroupProtocol,
		MigrateUpgrade: protocol.None, MigrateDowngrade: protocol.None} {
		s := newConsumers(t, map[string]int32{"orders": 2})
		s.core.cfg.ConsumerMigration = policy
		s.beat(&client{id: "new", names: []string{"orders"}})
		old := &classicClient{names: []string{"orders"}, joins: true}
		code := s.joinClassic(old)
		if code == protocol.ErrMemberIDRequired {
			code = s.joinClassic(old)
		}
		if code != want {
			t.Errorf("%s: %v, want %v", policy, code, want)
		}
	}
}

// A member may ask for its id before it says what it subscribes to.
func TestClassicMemberGetsItsIDWithoutASubscription(t *testing.T) {
	s := newConsumers(t, map[string]int32{"orders": 2})
	s.beat(&client{id: "new", names: []string{"orders"}})
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.SessionTimeoutMillis, req.ProtocolType, req.Protocols = 9,
		"g", 45_000, "consumer", []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
	for _, want := range []protocol.ErrorCode{protocol.ErrMemberIDRequired, protocol.ErrInconsistentGroupProtocol} {
		s.step(joinEvent{req: req, topics: s.topics, done: func(r *kmsg.JoinGroupResponse) {
			if got := protocol.ErrorCode(r.ErrorCode); got != want {
				t.Errorf("a join of member %q gets %v, want %v", req.MemberID, got, want)
			}
			req.MemberID = r.MemberID
		}})
	}
}
