//go:build peers

package conformance

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// shareMember makes the requests of a member of a share group (KIP-932).
type shareMember struct {
	t         *T
	group, id string
	epoch     int32
}

func (t *T) shareMember(group, id string) *shareMember {
	return &shareMember{t: t, group: t.name(group), id: id}
}

func (m *shareMember) heartbeat(topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	req := kmsg.NewPtrShareGroupHeartbeatRequest()
	req.GroupID, req.MemberID, req.MemberEpoch, req.SubscribedTopicNames = m.group, m.id, m.epoch, topics
	return req
}

func (m *shareMember) do(req *kmsg.ShareGroupHeartbeatRequest) {
	if a := m.t.do(req); a.int("ErrorCode") == 0 {
		m.epoch = int32(a.int("MemberEpoch"))
	}
}

// join waits until the member has partitions, as a preparation.
func (m *shareMember) join(topic string) {
	m.t.quiet(func() {
		m.do(m.heartbeat(topic))
		m.t.must(testkit.Poll(context.Background(), "the member's partitions", func() bool {
			if a := m.t.do(at(1, describeShareGroups(m.group))); a.str("Groups[0].Members[0].Assignment.TopicPartitions[0].TopicName") == topic {
				return true
			}
			m.do(m.heartbeat())
			return false
		}, testkit.Every(10*time.Millisecond)))
	})
}

func describeShareGroups(names ...string) *kmsg.ShareGroupDescribeRequest {
	req := kmsg.NewPtrShareGroupDescribeRequest()
	req.GroupIDs = names
	return req
}

func shareFetch(m *shareMember, epoch int32, topic [16]byte) *kmsg.ShareFetchRequest {
	req := kmsg.NewPtrShareFetchRequest()
	req.GroupID, req.MemberID, req.ShareSessionEpoch = &m.group, &m.id, epoch
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.MaxRecords, req.BatchSize = 1000, 1, 1<<20, 100, 100
	if epoch == 0 {
		req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}
	}
	return req
}

func shareAcknowledge(m *shareMember, epoch int32, topic [16]byte, first, last int64, kind int8) *kmsg.ShareAcknowledgeRequest {
	req := kmsg.NewPtrShareAcknowledgeRequest()
	req.GroupID, req.MemberID, req.ShareSessionEpoch = &m.group, &m.id, epoch
	req.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
		AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: first,
			LastOffset: last, AcknowledgeTypes: []int8{kind}}},
	}}}}
	return req
}

// shareGroupScripts are about groups whose members share partitions.
var shareGroupScripts = []script{
	{"share groups: heartbeats", 76, 1, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		t.settle()
		none, m := t.shareMember("none", "AAAAAAAAAAAAAAAAAAAAAQ"), t.shareMember("g", "AAAAAAAAAAAAAAAAAAAAAg")
		none.epoch = 1
		t.do(none.heartbeat())
		none.epoch = -1
		t.do(none.heartbeat())
		m.join(topic)
		t.do(m.heartbeat())
		for _, change := range []func(*kmsg.ShareGroupHeartbeatRequest){
			func(r *kmsg.ShareGroupHeartbeatRequest) { r.GroupID = "" },
			func(r *kmsg.ShareGroupHeartbeatRequest) { r.MemberID = "" },
			func(r *kmsg.ShareGroupHeartbeatRequest) { r.MemberID = "other" },
			func(r *kmsg.ShareGroupHeartbeatRequest) { r.MemberEpoch += 5 },
			func(r *kmsg.ShareGroupHeartbeatRequest) { r.MemberEpoch = -2 },
			func(r *kmsg.ShareGroupHeartbeatRequest) { r.RackID = ptr("") },
			func(r *kmsg.ShareGroupHeartbeatRequest) { r.MemberEpoch = 0 },
		} {
			req := m.heartbeat()
			change(req)
			t.do(req)
		}
		m.epoch = -1
		t.do(m.heartbeat())
	}},
	{"share groups: described", 77, 1, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		t.settle()
		m := t.shareMember("g", "AAAAAAAAAAAAAAAAAAAAAQ")
		m.join(topic)
		t.do(describeShareGroups(m.group))
		t.do(describeShareGroups(t.name("none"), ""))
		t.do(describeShareGroups())
	}},
	{"share groups: records are acquired and acknowledged", 78, 1, 0, func(t *T) {
		t.offsetsTopic()
		topic, id := t.topic("t", 1)
		t.settle()
		m := t.shareMember("g", "AAAAAAAAAAAAAAAAAAAAAQ")
		t.do(shareFetch(m, 1, id))
		m.join(topic)
		t.quiet(func() { t.do(at(1, shareFetch(m, 0, id))) }) // from here on the group has a position
		t.fill(topic, 0, records("one", "two"), records("three"))
		t.do(shareFetch(m, 1, id))
		t.do(shareFetch(m, 1, id)) // the epoch before
		t.do(shareFetch(m, 7, id))
		for _, a := range []*kmsg.ShareAcknowledgeRequest{
			shareAcknowledge(m, 2, id, 0, 0, 1), shareAcknowledge(m, 3, id, 1, 1, 2), shareAcknowledge(m, 4, id, 0, 0, 1),
			shareAcknowledge(m, 5, id, 9, 9, 1), shareAcknowledge(m, 6, id, 2, 1, 1), shareAcknowledge(m, 7, id, 2, 2, 9),
		} {
			t.do(at(1, a))
		}
		t.do(shareFetch(m, 8, id)) // what was released comes again
		t.do(shareFetch(m, -1, id))
	}},
	{"share groups: acknowledgements without a session", 79, 1, 0, func(t *T) {
		t.offsetsTopic()
		_, id := t.topic("t", 1)
		t.settle()
		m := t.shareMember("g", "AAAAAAAAAAAAAAAAAAAAAQ")
		t.do(shareAcknowledge(m, 0, id, 0, 0, 1))
		t.do(shareAcknowledge(m, 1, id, 0, 0, 1))
		t.do(shareAcknowledge(m, -1, id, 0, 0, 1))
	}}, {"share groups: offsets", 90, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		t.settle()
		m := t.shareMember("g", "AAAAAAAAAAAAAAAAAAAAAQ")
		m.join(topic)
		t.do(at(0, alterShareOffsets(m.group, topic, 0, 0)))
		t.do(at(0, deleteShareOffsets(m.group, topic)))
		m.epoch = -1
		t.quiet(func() { m.do(m.heartbeat()) })
		t.do(at(0, alterShareOffsets(m.group, topic, 0, 0)))
		t.do(at(0, deleteShareOffsets(m.group, topic)))
		t.do(at(0, deleteShareOffsets(m.group, topic)))
	}},
	{"share groups: offsets that cannot be set", 91, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		t.settle()
		t.do(alterShareOffsets("", topic, 0, 0))
		t.do(alterShareOffsets(t.name("g"), topic, 7, 0))
		t.do(alterShareOffsets(t.name("g"), t.name("none"), 0, 0))
	}},
	{"share groups: offsets that cannot be deleted", 92, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		t.settle()
		t.do(deleteShareOffsets("", topic))
		t.do(deleteShareOffsets(t.name("none"), topic))
	}},
	{"share groups: the life of a state", 83, 0, 0, func(t *T) {
		t.offsetsTopic()
		topic, id := t.topic("t", 1)
		t.settle()
		t.shareMember("warm", "AAAAAAAAAAAAAAAAAAAAAQ").join(topic) // from here on there is a coordinator
		group := t.name("g")
		t.do(at(0, readShareState(group, id, 0, 0)))
		t.do(at(0, writeShareState(group, id, 0, 0)))
		t.do(initializeShareState(group, id, 0, 3))
		t.do(initializeShareState(group, id, 7, 3))
		t.do(initializeShareState(group, id, -1, 3))
		t.do(at(0, readShareState(group, id, 0, 2)))
		t.do(at(0, readShareState(group, id, 0, 1))) // an earlier leader
		t.do(at(0, writeShareState(group, id, 3, 2)))
		t.do(at(0, writeShareState(group, id, 3, 1)))
		t.do(at(0, writeShareState(group, id, 2, 2)))
		t.do(at(0, readShareState(group, id, 0, 2)))
		t.do(at(0, summarizeShareState(group, id, 0)))
		t.do(at(0, deleteShareState(group, id, 0)))
		t.do(at(0, deleteShareState(group, id, 0)))
	}},
}

func alterShareOffsets(group, topic string, partition int32, offset int64) *kmsg.AlterShareGroupOffsetsRequest {
	req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	req.GroupID = group
	req.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic,
		Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}}}}
	return req
}

func deleteShareOffsets(group, topic string) *kmsg.DeleteShareGroupOffsetsRequest {
	req := kmsg.NewPtrDeleteShareGroupOffsetsRequest()
	req.GroupID, req.Topics = group, []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}
	return req
}

// The requests of brokers to the share coordinator.

func initializeShareState(group string, topic [16]byte, partition, epoch int32) *kmsg.InitializeShareGroupStateRequest {
	req := kmsg.NewPtrInitializeShareGroupStateRequest()
	req.GroupID = group
	req.Topics = []kmsg.InitializeShareGroupStateRequestTopic{{TopicID: topic,
		Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{Partition: partition, StateEpoch: epoch}}}}
	return req
}

func readShareState(group string, topic [16]byte, partition, leaderEpoch int32) *kmsg.ReadShareGroupStateRequest {
	req := kmsg.NewPtrReadShareGroupStateRequest()
	req.GroupID = group
	req.Topics = []kmsg.ReadShareGroupStateRequestTopic{{TopicID: topic,
		Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{Partition: partition, LeaderEpoch: leaderEpoch}}}}
	return req
}

// writeShareState says that the second and the third record are done with.
func writeShareState(group string, topic [16]byte, stateEpoch, leaderEpoch int32) *kmsg.WriteShareGroupStateRequest {
	req := kmsg.NewPtrWriteShareGroupStateRequest()
	req.GroupID = group
	req.Topics = []kmsg.WriteShareGroupStateRequestTopic{{TopicID: topic, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{
		StateEpoch: stateEpoch, LeaderEpoch: leaderEpoch, DeliveryCompleteCount: 2,
		StateBatches: []kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch{{FirstOffset: 1, LastOffset: 2, DeliveryState: 2, DeliveryCount: 1}},
	}}}}
	return req
}

func summarizeShareState(group string, topic [16]byte, partition int32) *kmsg.ReadShareGroupStateSummaryRequest {
	req := kmsg.NewPtrReadShareGroupStateSummaryRequest()
	req.GroupID = group
	req.Topics = []kmsg.ReadShareGroupStateSummaryRequestTopic{{TopicID: topic,
		Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{Partition: partition}}}}
	return req
}

func deleteShareState(group string, topic [16]byte, partition int32) *kmsg.DeleteShareGroupStateRequest {
	req := kmsg.NewPtrDeleteShareGroupStateRequest()
	req.GroupID = group
	req.Topics = []kmsg.DeleteShareGroupStateRequestTopic{{TopicID: topic, Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{Partition: partition}}}}
	return req
}
