//go:build peers

package conformance

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/wire"
)

// consumerMember makes the heartbeats of a member that speaks the consumer protocol (KIP-848).
type consumerMember struct {
	t        *T
	group    string
	id       string
	epoch    int32
	assigned []kmsg.ConsumerGroupHeartbeatRequestTopic
}

func (t *T) consumerMember(group, id string) *consumerMember {
	return &consumerMember{t: t, group: t.name(group), id: id}
}

// heartbeat is one that changes nothing.
func (m *consumerMember) heartbeat(change ...func(*kmsg.ConsumerGroupHeartbeatRequest)) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = m.group, m.id, m.epoch
	for _, fn := range change {
		fn(req)
	}
	return req
}

// join is the first heartbeat of a member.
func (m *consumerMember) join(topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	return m.heartbeat(func(r *kmsg.ConsumerGroupHeartbeatRequest) {
		r.MemberEpoch, r.RebalanceTimeoutMillis, r.SubscribedTopicNames = 0, 30_000, append([]string{}, topics...)
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	})
}

func asInstance(id string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.InstanceID = &id }
}

// do sends a heartbeat and keeps the member's state from the response.
func (m *consumerMember) do(req *kmsg.ConsumerGroupHeartbeatRequest) *Response {
	a := m.t.do(req)
	if a.int("ErrorCode") != 0 {
		return a
	}
	if id := a.str("MemberId"); id != "" {
		m.id = id
	}
	m.epoch = int32(a.int("MemberEpoch"))
	if topics, ok := wire.At(asAny(a.Tree), "Assignment.TopicPartitions").(wire.List); ok {
		m.assigned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, x := range topics {
			topic := kmsg.NewConsumerGroupHeartbeatRequestTopic()
			topic.TopicID = x.(*wire.Struct).Get("TopicId").(wire.UUID)
			for _, p := range x.(*wire.Struct).Get("Partitions").(wire.List) {
				topic.Partitions = append(topic.Partitions, int32(p.(int64)))
			}
			m.assigned = append(m.assigned, topic)
		}
	}
	return a
}

// confirm reports which partitions the member has: those of its last assignment.
func (m *consumerMember) confirm() *kmsg.ConsumerGroupHeartbeatRequest {
	return m.heartbeat(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Topics = slices.Clone(m.assigned) })
}

// balance lets members send heartbeats until the group is stable, as a preparation.
func (t *T) balance(members ...*consumerMember) {
	t.quiet(func() {
		t.must(testkit.Poll(context.Background(), "a stable group", func() bool {
			for _, m := range members {
				m.do(m.confirm())
			}
			return t.do(at(0, describeConsumerGroups(members[0].group))).str("Groups[0].GroupState") == "Stable"
		}, testkit.Every(10*time.Millisecond)))
	})
}

// awaitTopics lets a member send heartbeats until it has so many topics, as a preparation: patterns are
// resolved in the background.
func (m *consumerMember) awaitTopics(count int) {
	m.t.quiet(func() {
		m.t.must(testkit.Poll(context.Background(), "the member's partitions", func() bool {
			m.do(m.confirm())
			return len(m.assigned) == count
		}, testkit.Every(10*time.Millisecond)))
		m.do(m.confirm())
	})
}

func describeConsumerGroups(names ...string) *kmsg.ConsumerGroupDescribeRequest {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = names
	return req
}

// consumerGroupScripts are about groups whose partitions the broker assigns.
var consumerGroupScripts = []script{
	{"consumer groups: one member", 68, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 3)
		t.settle()
		m := t.consumerMember("g", "member")
		m.do(m.join(topic))
		m.do(m.confirm())
		m.do(m.heartbeat())
		m.do(m.confirm())
		t.do(at(0, describeConsumerGroups(m.group)))
		m.do(m.heartbeat(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.SubscribedTopicNames = []string{topic, t.name("none")} }))
		m.do(m.heartbeat(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.SubscribedTopicNames = []string{} }))
		m.do(m.confirm())
		m.do(m.join(topic)) // once more, with the same id
		m.epoch = -1
		m.do(m.heartbeat())
		m.do(m.heartbeat())
		t.do(at(0, describeConsumerGroups(m.group)))
		deletion := kmsg.NewPtrDeleteGroupsRequest()
		deletion.Groups = []string{m.group}
		t.do(at(2, deletion))
		t.do(at(0, describeConsumerGroups(m.group)))
	}},
	{"consumer groups: a member without an id", 68, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		t.settle()
		m := t.consumerMember("g", "")
		m.do(m.join(topic))
		m.do(m.confirm())
	}},
	{"consumer groups: heartbeats that are rejected", 68, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, id := t.topic("t", 2)
		t.settle()
		none := t.consumerMember("none", "member")
		m := t.consumerMember("g", "member")
		m.do(m.join(topic))
		for _, change := range []func(*kmsg.ConsumerGroupHeartbeatRequest){
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Group = "" },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Group = none.group },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Group, r.MemberEpoch = none.group, -1 },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberID = "" },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberID = "other" },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch++ },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch-- },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch -= 2 },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -2 },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -3 },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.RackID = ptr("") },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.ServerAssignor = ptr("bogus") },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.ServerAssignor = ptr("") },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.RebalanceTimeoutMillis = 0 },
			asInstance(""), asInstance("unknown"),
		} {
			t.do(m.heartbeat(change))
		}
		for i, change := range []func(*kmsg.ConsumerGroupHeartbeatRequest){
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberID = "" },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.RebalanceTimeoutMillis = -1 },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.RebalanceTimeoutMillis = -2 },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.SubscribedTopicNames = nil },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Topics = nil },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) {
				r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: id, Partitions: []int32{0}}}
			},
			func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.ServerAssignor = ptr("bogus") },
			func(r *kmsg.ConsumerGroupHeartbeatRequest) {
				r.SubscribedTopicNames = []string{"", "a b", topic, topic}
			},
		} {
			other := t.consumerMember(sprintf("h%d", i), "member")
			req := other.join(topic)
			change(req)
			t.do(req)
		}
	}},
	{"consumer groups: members come and go", 68, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 4)
		t.settle()
		a, b, c := t.consumerMember("g", "a"), t.consumerMember("g", "b"), t.consumerMember("g", "c")
		a.do(a.join(topic))
		a.do(a.confirm())
		b.do(b.join(topic))
		t.do(at(0, describeConsumerGroups(a.group)))
		held := slices.Clone(a.assigned)
		a.do(a.heartbeat())
		a.do(a.heartbeat(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Topics = held })) // has given up nothing yet
		b.do(b.heartbeat())
		a.do(a.confirm())
		b.do(b.heartbeat())
		b.do(b.confirm())
		t.do(at(0, describeConsumerGroups(a.group)))
		c.do(c.join(topic))
		t.balance(a, b, c)
		t.do(at(0, describeConsumerGroups(a.group)))
		b.epoch = -1
		b.do(b.heartbeat())
		t.balance(a, c)
		t.do(at(0, describeConsumerGroups(a.group)))
	}},
	{"consumer groups: assignors", 68, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 3)
		other, _ := t.topic("u", 3)
		t.settle()
		by := func(name string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
			return func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.ServerAssignor = &name }
		}
		a, b := t.consumerMember("g", "a"), t.consumerMember("g", "b")
		for _, m := range []*consumerMember{a, b} {
			req := m.join(topic, other)
			by("range")(req)
			m.do(req)
		}
		t.balance(a, b)
		t.do(at(0, describeConsumerGroups(a.group)))
		a.do(a.heartbeat(by("uniform")))
		b.do(b.heartbeat(by("uniform")))
		t.balance(a, b)
		t.do(at(0, describeConsumerGroups(a.group)))
	}},
	{"consumer groups: static members", 68, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 2)
		t.settle()
		join := func(m *consumerMember) {
			req := m.join(topic)
			asInstance("one")(req)
			m.do(req)
		}
		a, b := t.consumerMember("g", "a"), t.consumerMember("g", "b")
		join(a)
		a.do(a.confirm())
		join(b) // while the first one is there
		a.do(a.heartbeat(asInstance("one")))
		a.do(a.heartbeat(asInstance("two")))
		t.do(a.heartbeat(asInstance("one"), func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -2 }))
		t.do(at(0, describeConsumerGroups(a.group)))
		join(b)
		t.do(a.heartbeat(asInstance("one")))
		b.do(b.confirm())
		t.do(at(0, describeConsumerGroups(a.group)))
		t.do(b.heartbeat(asInstance("one"), func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 }))
		t.do(at(0, describeConsumerGroups(a.group)))
	}},
	{"consumer groups: regular expressions", 68, 1, 0, func(t *T) {
		t.offsetsTopic()
		t.topic("t-a", 1)
		t.topic("t-b", 1)
		t.topic("u", 1)
		t.settle()
		m := t.consumerMember("g", "member")
		matching := func(pattern string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
			return func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.SubscribedTopicRegex = &pattern }
		}
		req := m.join()
		req.SubscribedTopicNames = nil
		matching("(")(req)
		m.do(req)
		matching(t.name("t-.*"))(req)
		t.quiet(func() { m.do(req) })
		m.awaitTopics(2)
		t.do(at(1, describeConsumerGroups(m.group)))
		m.do(m.heartbeat(matching("[")))
		t.quiet(func() {
			m.do(m.heartbeat(matching(""), func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.SubscribedTopicNames = []string{t.name("u")} }))
		})
		m.awaitTopics(1)
		t.do(at(1, describeConsumerGroups(m.group)))
	}},
	{"consumer groups: offsets of a member", 8, 2, 0, func(t *T) {
		t.offsetsTopic()
		topic, id := t.topic("t", 2)
		t.settle()
		m := t.consumerMember("g", "member")
		t.quiet(func() { m.do(m.join(topic)) })
		for _, epoch := range []int32{m.epoch, m.epoch + 1, m.epoch - 1, 0, -1} {
			t.do(offsetCommit(m.group, m.id, epoch, topic, id, 0, 3))
		}
		t.do(offsetCommit(m.group, "other", m.epoch, topic, id, 0, 3))
		t.do(offsetCommit(m.group, "", -1, topic, id, 0, 3))
		t.quiet(func() { m.do(m.heartbeat(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 })) })
		t.do(offsetCommit(m.group, m.id, m.epoch, topic, id, 0, 4))
		t.do(offsetCommit(m.group, "", -1, topic, id, 0, 5))
	}},
	{"consumer groups: offsets asked by a member", 9, 9, 0, func(t *T) {
		t.offsetsTopic()
		topic, id := t.topic("t", 2)
		t.settle()
		m := t.consumerMember("g", "member")
		t.quiet(func() { m.do(m.join(topic)) })
		for _, as := range []struct {
			member *string
			epoch  int32
		}{{&m.id, m.epoch}, {&m.id, m.epoch + 1}, {&m.id, m.epoch - 1}, {ptr("other"), m.epoch}, {nil, m.epoch}, {nil, -1}, {&m.id, -1}} {
			req := offsetFetch(m.group, topic, id, 0)
			req.Groups[0].MemberID, req.Groups[0].MemberEpoch = as.member, as.epoch
			t.do(req)
		}
	}},
	{"consumer groups: what classic requests see of them", 15, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		t.settle()
		m := t.consumerMember("g", "member")
		t.quiet(func() { m.do(m.join(topic)) })
		t.do(describeGroups(m.group))
		t.do(heartbeat(m.group, m.id, m.epoch))
		t.do(syncGroup(m.group, m.id, m.epoch))
		t.do(leaveGroup(m.group, "other"))
		for _, types := range [][]string{nil, {"consumer"}, {"classic"}, {"Consumer"}} {
			req := kmsg.NewPtrListGroupsRequest()
			req.TypesFilter = types
			req.SetVersion(5)
			t.onlyOurs(at(5, req), "Groups", "GroupId")
		}
	}},
	{"consumer groups: described", 69, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		t.settle()
		m := t.consumerMember("g", "member")
		t.quiet(func() {
			m.do(m.join(topic))
			t.do(at(8, offsetCommit(t.name("classic"), "", -1, topic, [16]byte{}, 0, 1)))
		})
		t.do(describeConsumerGroups(m.group))
		t.do(describeConsumerGroups(m.group, t.name("none"), "", t.name("classic")))
		t.do(describeConsumerGroups())
		req := describeConsumerGroups(m.group, t.name("none"))
		req.IncludeAuthorizedOperations = true
		t.do(req)
	}},
	{"consumer groups: classic members", 68, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, id := t.topic("t", 4)
		t.settle()
		group := t.name("g")
		join := func(member string) *kmsg.JoinGroupRequest { return joinGroupFor(group, member, topic) }
		stable := func(member string, generation *int32) {
			t.quiet(func() {
				t.must(testkit.Poll(context.Background(), "a stable classic member", func() bool {
					if code := t.do(heartbeat(group, member, *generation)).int("ErrorCode"); code == 0 {
						return true
					}
					*generation = int32(t.do(join(member)).int("GenerationId"))
					t.do(syncGroup(group, member, *generation))
					return false
				}, testkit.Every(10*time.Millisecond)))
			})
		}
		old := t.on("a").join(join(""))
		member, generation := old.str("MemberId"), int32(old.int("GenerationId"))
		assignment := kmsg.NewConsumerMemberAssignment()
		assignment.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0, 1, 2, 3}}}
		t.do(syncGroup(group, member, generation, member, string(assignment.AppendTo(nil))))
		m := t.consumerMember("g", "member")
		m.do(m.join(topic))
		t.do(at(0, describeConsumerGroups(group)))
		t.do(heartbeat(group, member, generation))
		t.do(heartbeat(group, member, generation+1))
		t.do(heartbeat(group, "other", generation))
		t.do(heartbeat(group, m.id, m.epoch))
		t.do(syncGroup(group, member, generation))
		t.do(join(member))
		t.do(syncGroup(group, member, generation))
		t.do(syncGroup(group, member, generation+7))
		wrong := syncGroup(group, member, generation)
		wrong.Protocol = ptr("sticky")
		t.do(wrong)
		t.do(heartbeat(group, member, generation))
		joined := t.do(join(member))
		generation = int32(joined.int("GenerationId"))
		t.do(syncGroup(group, member, generation))
		t.do(heartbeat(group, member, generation))
		t.balance(m)
		t.do(at(0, describeConsumerGroups(group)))
		for _, version := range []int16{8, 9} {
			t.do(at(version, offsetCommit(group, member, generation, topic, id, 0, 3)))
			t.do(at(version, offsetCommit(group, member, generation-1, topic, id, 0, 3)))
			t.do(at(version, offsetCommit(group, m.id, m.epoch, topic, id, 0, 3)))
			for partition := range int32(4) { // in the epoch before: only what it has had since
				t.do(at(version, offsetCommit(group, m.id, m.epoch-1, topic, id, partition, 3)))
				t.do(at(version, offsetCommit(group, member, generation-1, topic, id, partition, 3)))
			}
		}
		// Requests to join that cannot be served.
		other := join("")
		other.ProtocolType = "connect"
		t.do(other)
		other = join("")
		other.Protocols[0].Name = "unheard-of"
		t.do(other)
		other = join("")
		other.Protocols = nil
		t.do(other)
		other = join("unknown")
		other.InstanceID = ptr("one")
		t.do(other)
		t.do(at(5, leaveGroup(group, m.id, "other")))
		t.do(at(2, leaveGroup(group, "other")))
		t.do(at(5, describeGroups(group)))
		// The last one that speaks the consumer protocol leaves.
		stable(member, &generation)
		m.epoch = -1
		m.do(m.heartbeat())
		t.do(heartbeat(group, member, generation))
		t.do(at(0, describeConsumerGroups(group)))
		last := t.do(join(member))
		t.do(syncGroup(group, member, int32(last.int("GenerationId")), member, string(assignment.AppendTo(nil))))
		t.do(at(5, describeGroups(group)))
		t.do(at(5, leaveGroup(group, member)))
	}},
	{"consumer groups: classic groups that cannot be converted", 68, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 2)
		t.settle()
		for _, kind := range []string{"connect", "user data", "malformed", "garbage"} {
			group := t.name(kind)
			req := joinGroupFor(group, "", topic)
			assignment := kmsg.NewConsumerMemberAssignment()
			assignment.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0, 1}}}
			switch kind {
			case "connect":
				req.ProtocolType = kind
			case "user data":
				assignment.UserData = []byte(kind)
			case "malformed":
				req.Protocols[0].Metadata = []byte{0}
			}
			bytes := string(assignment.AppendTo(nil))
			if kind == "garbage" {
				bytes = kind
			}
			t.quiet(func() {
				old := t.on("a").join(req)
				member := old.str("MemberId")
				sync := syncGroup(group, member, int32(old.int("GenerationId")), member, bytes)
				sync.ProtocolType = &req.ProtocolType
				t.do(sync)
			})
			m := t.consumerMember(kind, "member")
			m.do(m.join(topic))
		}
	}},
}

// joinGroupFor is joinGroup of a consumer that is subscribed to a topic and has nothing yet.
func joinGroupFor(group, member, topic string) *kmsg.JoinGroupRequest {
	req := joinGroup(group, member)
	metadata := kmsg.NewConsumerMemberMetadata()
	metadata.Version, metadata.Topics = 3, []string{topic}
	req.Protocols[0].Metadata = metadata.AppendTo(nil)
	return req
}
