//go:build peers

package conformance

import "github.com/twmb/franz-go/pkg/kmsg"

// streamsJoin is the first heartbeat of an instance of a Streams application (KIP-1071) that reads a topic.
func streamsJoin(group, member, topic string) *kmsg.StreamsGroupHeartbeatRequest {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.ProcessID, req.RebalanceTimeoutMillis = group, member, ptr("process"), 30_000
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: []string{topic}},
	}}
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	return req
}

func describeStreamsGroups(names ...string) *kmsg.StreamsGroupDescribeRequest {
	req := kmsg.NewPtrStreamsGroupDescribeRequest()
	req.Groups = names
	return req
}

// streamsGroupScripts are about groups of Kafka Streams applications.
var streamsGroupScripts = []script{
	{"streams groups: heartbeats that are rejected", 88, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 2)
		t.settle()
		group := t.name("g")
		t.quiet(func() { t.do(streamsJoin(group, "member", topic)) })
		for _, change := range []func(*kmsg.StreamsGroupHeartbeatRequest){
			func(r *kmsg.StreamsGroupHeartbeatRequest) { r.Group = "" },
			func(r *kmsg.StreamsGroupHeartbeatRequest) { r.MemberID = "" },
			func(r *kmsg.StreamsGroupHeartbeatRequest) { r.MemberEpoch = -3 },
			func(r *kmsg.StreamsGroupHeartbeatRequest) { r.Topology = nil },
			func(r *kmsg.StreamsGroupHeartbeatRequest) { r.ProcessID = nil },
			func(r *kmsg.StreamsGroupHeartbeatRequest) { r.RebalanceTimeoutMillis = -1 },
			func(r *kmsg.StreamsGroupHeartbeatRequest) { r.Topology.Subtopologies[0].SourceTopics[0] = "a b" },
			func(r *kmsg.StreamsGroupHeartbeatRequest) {
				r.Topology.Subtopologies[0].SourceTopics[0] = "__consumer_offsets"
			},
			func(r *kmsg.StreamsGroupHeartbeatRequest) { r.Topology.Epoch, r.MemberID = 1, "other" },
			func(r *kmsg.StreamsGroupHeartbeatRequest) {
				r.Topology.Subtopologies[0].SourceTopicRegex = []string{"t.*"}
			},
		} {
			req := streamsJoin(group, "member", topic)
			change(req)
			t.do(req)
		}
		for _, id := range []string{"other", "member"} {
			req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
			req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = group, id, 90, -1
			t.do(req)
			req.Topology = streamsJoin(group, id, topic).Topology
			t.do(req)
		}
		m := t.consumerMember("g", "consumer")
		m.do(m.join(topic))
		t.do(joinGroupFor(group, "", topic))
	}},
	{"streams groups: described", 89, 0, 0, func(t *T) {
		t.offsetsTopic()
		t.do(describeStreamsGroups("", t.name("none"))) // Apache's order is that of a hash table, but for those without a name
		t.do(describeStreamsGroups())
	}},
	{"streams groups: descriptions of topologies, without a plugin", 93, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 2)
		t.settle()
		group := t.name("g")
		t.quiet(func() { t.do(streamsJoin(group, "member", topic)) })
		for _, name := range []string{group, t.name("none"), ""} {
			req := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
			req.Group, req.MemberID = name, "member"
			t.do(req)
		}
		describe := describeStreamsGroups(group)
		describe.IncludeTopologyDescription = true
		status := int64(0)
		t.quiet(func() { status = t.do(at(1, describe)).int("Groups[0].TopologyDescriptionStatus") })
		t.note("status", status)
	}},
}
