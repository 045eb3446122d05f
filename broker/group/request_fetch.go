package group

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/protocol"
)

// OffsetFetch serves OffsetFetch v0-v10. The filter groups is called for every group in the request.
//
// The lookup function topics is called for every topic that the request names. If the result's Err is
// TOPIC_AUTHORIZATION_FAILED or UNKNOWN_TOPIC_ID, all partitions of the topic get that error; UNKNOWN_TOPIC_OR_PARTITION is
// returned in v0 and ignored in later versions. If the request asks for all topics, the function is called for every topic
// with a committed offset. The response then omits topics with TOPIC_AUTHORIZATION_FAILED and, in v10, topics without an id.
func (c *Coordinator) OffsetFetch(rc RequestContext, req *kmsg.OffsetFetchRequest,
	groups GroupFilter, topics TopicLookup, done func(*kmsg.OffsetFetchResponse)) {
	resp := kmsg.NewPtrOffsetFetchResponse()
	resp.Version = req.Version
	var again repeatedEntryTracker
	if req.Version >= 8 {
		resp.Groups = make([]kmsg.OffsetFetchResponseGroup, len(req.Groups))
		for i := range req.Groups {
			c.fetchGroupOffsets(rc.Conn, req, &req.Groups[i], groups, topics, &again, &resp.Groups[i])
		}
	} else {
		c.fetchSingleGroupOffsets(rc.Conn, req, groups, topics, &again, resp)
	}
	done(resp)
}

// fetchSingleGroupOffsets serves the versions that request a single group, by converting to and from the multi-group format.
func (c *Coordinator) fetchSingleGroupOffsets(visitor *reading.Conn, req *kmsg.OffsetFetchRequest, groups GroupFilter,
	topics TopicLookup, again *repeatedEntryTracker, resp *kmsg.OffsetFetchResponse) {
	asked := singleGroupOf(req)
	var out kmsg.OffsetFetchResponseGroup
	c.fetchGroupOffsets(visitor, req, &asked, groups, topics, again, &out)
	if isErrorOfEachPartition(req.Version, protocol.ErrorCode(out.ErrorCode)) {
		for i := range asked.Topics {
			t := kmsg.OffsetFetchResponseGroupTopic{Topic: asked.Topics[i].Topic}
			for _, p := range asked.Topics[i].Partitions {
				t.Partitions = append(t.Partitions, fetchedPartition(p, fetchedOffset{offset: -1, leaderEpoch: -1, code: protocol.ErrorCode(out.ErrorCode)}))
			}
			out.Topics = append(out.Topics, t)
		}
	}
	if req.Version >= 2 {
		resp.ErrorCode = out.ErrorCode
	}
	resp.Topics = make([]kmsg.OffsetFetchResponseTopic, len(out.Topics))
	for i := range out.Topics {
		from, to := &out.Topics[i], &resp.Topics[i]
		to.Topic = from.Topic
		to.Partitions = make([]kmsg.OffsetFetchResponseTopicPartition, len(from.Partitions))
		for j, p := range from.Partitions {
			to.Partitions[j] = kmsg.OffsetFetchResponseTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata, ErrorCode: p.ErrorCode,
			}
		}
	}
}

// singleGroupOf converts a request of v0 to v7 to the format of later versions.
func singleGroupOf(req *kmsg.OffsetFetchRequest) kmsg.OffsetFetchRequestGroup {
	asked := kmsg.OffsetFetchRequestGroup{Group: req.Group}
	if req.Topics != nil || req.Version < 2 { // a null list means all topics, but only since v2
		asked.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
		for i := range req.Topics {
			asked.Topics[i].Topic, asked.Topics[i].Partitions = req.Topics[i].Topic, req.Topics[i].Partitions
		}
	}
	return asked
}

// isErrorOfEachPartition reports whether the error of a group is set on its partitions. v0 and v1 have no other place for it.
//
// Unlike Apache Kafka, v2 and v3 also repeat that the coordinator moves. aiokafka 0.15.0 reads only the partitions, and would reset its
// position. Our coordinators move in more situations, such as a demotion.
func isErrorOfEachPartition(version int16, code protocol.ErrorCode) bool {
	isMoving := code == protocol.ErrNotCoordinator || code == protocol.ErrCoordinatorLoadInProgress
	return (version < 2 && code != protocol.None) || (version < 4 && isMoving)
}

func (c *Coordinator) fetchGroupOffsets(visitor *reading.Conn, req *kmsg.OffsetFetchRequest, asked *kmsg.OffsetFetchRequestGroup, groups GroupFilter,
	topics TopicLookup, again *repeatedEntryTracker, out *kmsg.OffsetFetchResponseGroup) {
	out.Group = asked.Group
	code := groups.check(asked.Group)
	if code == protocol.None && asked.MemberID != nil {
		if readCode := c.withLockedCore(asked.Group, func(core *core) {
			if g := core.groups[asked.Group]; g != nil && g.modernState() != nil {
				code = g.modernState().checkMember(*asked.MemberID, asked.MemberEpoch)
			}
		}); readCode != protocol.None {
			code = readCode
		}
	}
	if code == protocol.None {
		_, code = c.Partition(asked.Group)
	}
	switch {
	case code != protocol.None:
	case asked.Topics == nil:
		code = c.fetchAllOffsets(req, asked.Group, topics, again, out)
	default:
		code = c.fetchRequestedOffsets(visitor, req, asked, topics, again, out)
	}
	if code != protocol.None {
		out.ErrorCode, out.Topics = int16(code), nil
	}
}

func (c *Coordinator) fetchRequestedOffsets(visitor *reading.Conn, req *kmsg.OffsetFetchRequest, asked *kmsg.OffsetFetchRequestGroup,
	topics TopicLookup, again *repeatedEntryTracker, out *kmsg.OffsetFetchResponseGroup) protocol.ErrorCode {
	found := make([]Topic, len(asked.Topics)) // filled without the lock, because the lookup function is the caller's code
	for i := range asked.Topics {
		found[i] = lookUpTopicByIDOrName(topics, req.Version >= 10, asked.Topics[i].Topic, asked.Topics[i].TopicID)
	}
	out.Topics = make([]kmsg.OffsetFetchResponseGroupTopic, len(asked.Topics))
	code := c.withLockedCore(asked.Group, func(core *core) {
		g := core.groups[asked.Group]
		for i := range asked.Topics {
			a, t, o := &asked.Topics[i], &found[i], &out.Topics[i]
			o.Topic, o.TopicID = a.Topic, a.TopicID
			o.Partitions = make([]kmsg.OffsetFetchResponseGroupTopicPartition, len(a.Partitions))
			name := a.Topic
			if req.Version >= 10 {
				name = t.Name
			}
			for j, partition := range a.Partitions {
				var f fetchedOffset
				p := partitionKey{topic: name, partition: partition}
				switch {
				case t.Err != protocol.None && (t.Err != protocol.ErrUnknownTopicOrPartition || req.Version == 0):
					f = fetchedOffset{offset: -1, leaderEpoch: -1, code: t.Err}
				case req.Version == 0:
					f = core.fetchZooKeeperOffset(asked.Group, p, t.ID)
				default:
					f = core.fetchCommittedOffset(g, p, t.ID, req.RequireStable)
					if f == notCommitted {
						f = core.fetchKeptOffset(asked.Group, t.ID, partition)
					}
				}
				if f.metadata != "" {
					if again.rejectsPartition(asked.Group, p) {
						f = fetchedOffset{offset: -1, leaderEpoch: -1, code: protocol.ErrInvalidRequest}
					}
					again.Spend(len(f.metadata))
				}
				o.Partitions[j] = fetchedPartition(partition, f)
			}
		}
	})
	for i := range out.Topics {
		for _, p := range out.Topics[i].Partitions {
			if found[i].partitionCode(p.Partition) == protocol.None {
				c.noteVisit(visitor, asked.Group, partitionKey{found[i].Name, p.Partition}, p.Offset)
			}
		}
	}
	return code
}

// fetchAllOffsets returns the offset of every partition that the group has committed.
func (c *Coordinator) fetchAllOffsets(req *kmsg.OffsetFetchRequest, groupID string, topics TopicLookup,
	again *repeatedEntryTracker, out *kmsg.OffsetFetchResponseGroup) protocol.ErrorCode {
	if again.rejectsGroup(groupID) {
		return protocol.ErrInvalidRequest
	}
	var partitions []partitionKey
	var offsets []fetchedOffset
	var ids []protocol.UUID // the topic id stored with each offset
	code := c.withLockedCore(groupID, func(core *core) {
		g := core.groups[groupID]
		for _, p := range g.committedPartitions() {
			if o, ok := core.replicatedOffset(g, p); ok {
				partitions, ids = append(partitions, p), append(ids, o.topicID)
				offsets = append(offsets, core.fetchCommittedOffset(g, p, protocol.UUID{}, req.RequireStable))
			}
		}
	})
	out.Topics = []kmsg.OffsetFetchResponseGroupTopic{}
	var topic Topic
	for i, p := range partitions {
		if i == 0 || partitions[i-1].topic != p.topic {
			topic = topics(p.topic, protocol.UUID{})
		}
		if !topic.isListed(req.Version) || !(&offsetAndMetadata{topicID: ids[i]}).belongsToTopicID(topic.ID) {
			continue
		}
		if n := len(out.Topics); n == 0 || out.Topics[n-1].Topic != p.topic {
			out.Topics = append(out.Topics, kmsg.OffsetFetchResponseGroupTopic{Topic: p.topic, TopicID: topic.ID})
		}
		o := &out.Topics[len(out.Topics)-1]
		o.Partitions = append(o.Partitions, fetchedPartition(p.partition, offsets[i]))
		again.Spend(fetchedOverhead + len(offsets[i].metadata))
	}
	return code
}

// isListed reports whether the response to a request for all topics includes this topic.
func (t *Topic) isListed(version int16) bool {
	return t.Err != protocol.ErrTopicAuthorizationFailed && (version < 10 || !t.ID.IsZero())
}

// fetchedOverhead is the approximate size of a partition in the response, excluding its metadata.
const fetchedOverhead = 64

func fetchedPartition(partition int32, f fetchedOffset) kmsg.OffsetFetchResponseGroupTopicPartition {
	return kmsg.OffsetFetchResponseGroupTopicPartition{
		Partition: partition, Offset: f.offset, LeaderEpoch: f.leaderEpoch, Metadata: &f.metadata, ErrorCode: int16(f.code),
	}
}
