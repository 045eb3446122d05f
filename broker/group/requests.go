package group

import (
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// JoinGroup serves JoinGroup v0-v9. topics are the topics that the member may see.
func (c *Coordinator) JoinGroup(rc RequestContext, req *kmsg.JoinGroupRequest, topics Topics, done func(*kmsg.JoinGroupResponse)) {
	code := protocol.ErrInvalidGroupID
	if req.Group != "" {
		code = c.Do(req.Group, joinEvent{rc: rc, req: req, topics: c.matchTopics(req.Group, nil, topics), done: done})
	}
	if code != protocol.None {
		r := joinFailed(req.MemberID, code)
		done(r.response(req.Version))
	}
}

// SyncGroup serves SyncGroup v0-v5. Since v5 the request must include the protocol type and name. To match Apache Kafka, the
// caller should check [SyncGroupLacksProtocol] before it authorizes the request.
func (c *Coordinator) SyncGroup(rc RequestContext, req *kmsg.SyncGroupRequest, done func(*kmsg.SyncGroupResponse)) {
	code := protocol.ErrInvalidGroupID
	switch {
	case SyncGroupLacksProtocol(req):
		code = protocol.ErrInconsistentGroupProtocol
	case req.Group != "":
		code = c.Do(req.Group, syncEvent{owner: rc.Owner, req: req, done: done})
		if code == protocol.ErrCoordinatorLoadInProgress {
			// Old clients do not expect COORDINATOR_LOAD_IN_PROGRESS here. REBALANCE_IN_PROGRESS makes them rejoin.
			code = protocol.ErrRebalanceInProgress
		}
	}
	if code != protocol.None {
		r := syncResult{code: code}
		done(r.response(req.Version))
	}
}

// SyncGroupLacksProtocol reports whether a request lacks the fields that are required since v5. Apache Kafka rejects
// such a request with INCONSISTENT_GROUP_PROTOCOL even before it authorizes.
func SyncGroupLacksProtocol(req *kmsg.SyncGroupRequest) bool {
	return req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil)
}

// Heartbeat serves Heartbeat v0-v4.
func (c *Coordinator) Heartbeat(rc RequestContext, req *kmsg.HeartbeatRequest, done func(*kmsg.HeartbeatResponse)) {
	respond := func(code protocol.ErrorCode) {
		resp := kmsg.NewPtrHeartbeatResponse()
		resp.Version = req.Version
		resp.ErrorCode = int16(code)
		done(resp)
	}
	code := protocol.ErrInvalidGroupID
	if req.Group != "" {
		code = c.Do(req.Group, heartbeatEvent{conn: rc.Conn, req: req, done: respond})
		if code == protocol.ErrCoordinatorLoadInProgress {
			respond(protocol.None) // the group is still loading; assume that the member is valid
			return
		}
	}
	if code != protocol.None {
		respond(code)
	}
}

// LeaveGroup serves LeaveGroup v0-v5.
func (c *Coordinator) LeaveGroup(rc RequestContext, req *kmsg.LeaveGroupRequest, done func(*kmsg.LeaveGroupResponse)) {
	rc.Conn.SetMembership(reading.Left) // some clients join on another connection
	code := protocol.ErrInvalidGroupID
	if req.Group != "" {
		code = c.Do(req.Group, leaveEvent{req: req, done: done})
	}
	if code != protocol.None {
		resp := kmsg.NewPtrLeaveGroupResponse()
		resp.Version = req.Version
		resp.ErrorCode = int16(code)
		done(resp)
	}
}

// offsetSlots collects the offsets of a request. codes[i] points to the error code in the response that receives the outcome
// of offsets[i].
type offsetSlots struct {
	offsets []partitionOffset
	codes   []*int16
}

// add appends an offset to the list. If the topic has an error or lacks the partition, it sets *code instead.
func (s *offsetSlots) add(topic *Topic, partition int32, code *int16, o offsetAndMetadata) {
	if rejected := topic.partitionCode(partition); rejected != protocol.None {
		*code = int16(rejected)
		return
	}
	s.offsets = append(s.offsets, partitionOffset{partition: partitionKey{topic: topic.Name, partition: partition}, topicID: topic.ID, offset: o})
	s.codes = append(s.codes, code)
}

// OffsetCommit serves OffsetCommit v0-v10. The lookup function topics is called for every topic. If the result has an Err,
// all partitions of the topic get that error; a partition that does not exist gets UNKNOWN_TOPIC_OR_PARTITION. v0 commits to
// a separate set of offsets, which Apache Kafka kept in ZooKeeper and which no other version reads.
func (c *Coordinator) OffsetCommit(rc RequestContext, req *kmsg.OffsetCommitRequest, topics TopicLookup, done func(*kmsg.OffsetCommitResponse)) {
	resp := kmsg.NewPtrOffsetCommitResponse()
	resp.Version = req.Version
	resp.Topics = make([]kmsg.OffsetCommitResponseTopic, len(req.Topics))
	now, expireMs := c.clock.Now().UnixMilli(), int64(-1)
	if req.Version >= 2 && req.Version <= 4 && req.RetentionTimeMillis >= 0 {
		expireMs = addSaturating(now, req.RetentionTimeMillis)
	}
	var list offsetSlots
	for t := range req.Topics {
		asked, out := &req.Topics[t], &resp.Topics[t]
		out.Topic, out.TopicID = asked.Topic, asked.TopicID
		out.Partitions = make([]kmsg.OffsetCommitResponseTopicPartition, len(asked.Partitions))
		topic := lookUpTopicByIDOrName(topics, req.Version >= 10, asked.Topic, asked.TopicID)
		for i := range asked.Partitions {
			p := &asked.Partitions[i]
			o := offsetAndMetadata{offset: p.Offset, leaderEpoch: -1, metadata: stringOrEmpty(p.Metadata), commitTimestampMs: now, expireTimestampMs: expireMs}
			if req.Version >= 6 {
				o.leaderEpoch = p.LeaderEpoch
			}
			if req.Version == 1 && p.Timestamp != -1 {
				o.commitTimestampMs = p.Timestamp
			}
			out.Partitions[i].Partition = p.Partition
			list.add(&topic, p.Partition, &out.Partitions[i].ErrorCode, o)
		}
	}
	groupID, isVisit := req.Group, req.Generation < 0 && rc.Conn.CountCommit()
	finish := func() {
		for i := range list.offsets {
			*list.codes[i] = int16(list.offsets[i].code)
			if isVisit && list.offsets[i].code == protocol.None {
				c.noteVisit(rc.Conn, groupID, list.offsets[i].partition, -1)
			}
		}
		done(resp)
	}
	if len(list.offsets) == 0 {
		finish()
		return
	}
	var event any = commitEvent{
		groupID: req.Group, owner: rc.Owner, generation: req.Generation, memberID: req.MemberID, instanceID: req.InstanceID,
		offsets: list.offsets, producerID: -1, version: req.Version, done: finish,
	}
	if req.Version == 0 {
		event = zooKeeperCommitEvent{groupID: req.Group, owner: rc.Owner, offsets: list.offsets, done: finish}
	} else {
		c.stampOffsets(list.offsets, req.Generation >= 0)
	}
	if code := c.Do(req.Group, event); code != protocol.None {
		setOffsetErrorCodes(list.offsets, code)
		finish()
	}
}

// TxnOffsetCommit serves TxnOffsetCommit v0-v6. The offsets stay pending until [Coordinator.TransactionCompleted] is called.
// It uses topics as [Coordinator.OffsetCommit] does.
func (c *Coordinator) TxnOffsetCommit(rc RequestContext, req *kmsg.TxnOffsetCommitRequest, topics TopicLookup, done func(*kmsg.TxnOffsetCommitResponse)) {
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	resp.Version = req.Version
	resp.Topics = make([]kmsg.TxnOffsetCommitResponseTopic, len(req.Topics))
	now := c.clock.Now().UnixMilli()
	var list offsetSlots
	for t := range req.Topics {
		asked, out := &req.Topics[t], &resp.Topics[t]
		out.Topic, out.TopicID = asked.Topic, asked.TopicID
		out.Partitions = make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(asked.Partitions))
		topic := lookUpTopicByIDOrName(topics, req.Version >= 6, asked.Topic, asked.TopicID)
		for i := range asked.Partitions {
			p := &asked.Partitions[i]
			o := offsetAndMetadata{offset: p.Offset, leaderEpoch: -1, metadata: stringOrEmpty(p.Metadata), commitTimestampMs: now, expireTimestampMs: -1}
			if req.Version >= 2 {
				o.leaderEpoch = p.LeaderEpoch
			}
			out.Partitions[i].Partition = p.Partition
			list.add(&topic, p.Partition, &out.Partitions[i].ErrorCode, o)
		}
	}
	finish := func() {
		for i := range list.offsets {
			*list.codes[i] = int16(compatibleTxnCommitCode(list.offsets[i].code, req.Version))
		}
		done(resp)
	}
	if len(list.offsets) == 0 {
		finish()
		return
	}
	event := commitEvent{
		groupID: req.Group, owner: rc.Owner, generation: -1, offsets: list.offsets, version: req.Version,
		transactional: true, verification: rc.Verification,
		producerID: req.ProducerID, producerEpoch: req.ProducerEpoch, done: finish,
	}
	if req.Version >= 3 {
		event.generation, event.memberID, event.instanceID = req.Generation, req.MemberID, req.InstanceID
	}
	c.stampOffsets(list.offsets, event.generation >= 0)
	code := protocol.ErrInvalidGroupID
	if req.Group != "" {
		code = c.Do(req.Group, event)
	}
	if code != protocol.None {
		setOffsetErrorCodes(list.offsets, code)
		finish()
	}
}

// VerificationCode returns the error code of a TxnOffsetCommit response if the transaction could not be verified.
func VerificationCode(code protocol.ErrorCode, version int16) protocol.ErrorCode {
	return compatibleTxnCommitCode(commitWriteCode(code), version)
}

// compatibleTxnCommitCode replaces error codes that producers of this TxnOffsetCommit version do not know with codes that they know.
func compatibleTxnCommitCode(code protocol.ErrorCode, version int16) protocol.ErrorCode {
	if code == protocol.ErrConcurrentTransactions && version < 5 {
		code = protocol.ErrCoordinatorLoadInProgress // old producers retry after this code too
	}
	switch {
	case code == protocol.ErrCoordinatorLoadInProgress && version < 2:
		return protocol.ErrCoordinatorNotAvailable
	case code == protocol.ErrTransactionAbortable && version < 4:
		return protocol.ErrInvalidTxnState
	}
	return code
}

// lookUpTopicByIDOrName looks up a topic by id or by name, depending on which of them the request version uses.
func lookUpTopicByIDOrName(topics TopicLookup, byID bool, name string, id protocol.UUID) Topic {
	if byID {
		return topics("", id)
	}
	return topics(name, protocol.UUID{})
}

func (t *Topic) partitionCode(partition int32) protocol.ErrorCode {
	if t.Err != protocol.None {
		return t.Err
	}
	if partition < 0 || partition >= t.Partitions {
		return protocol.ErrUnknownTopicOrPartition
	}
	return protocol.None
}

func stringOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// OffsetDelete serves OffsetDelete v0. The lookup function topics is called for every topic. If the result has an Err, all
// partitions of the topic get that error; a partition that does not exist gets UNKNOWN_TOPIC_OR_PARTITION.
func (c *Coordinator) OffsetDelete(rc RequestContext, req *kmsg.OffsetDeleteRequest, topics TopicLookup, done func(*kmsg.OffsetDeleteResponse)) {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	resp.Version = req.Version
	resp.Topics = make([]kmsg.OffsetDeleteResponseTopic, len(req.Topics))
	var list offsetSlots
	for t := range req.Topics {
		asked, out := &req.Topics[t], &resp.Topics[t]
		out.Topic = asked.Topic
		out.Partitions = make([]kmsg.OffsetDeleteResponseTopicPartition, len(asked.Partitions))
		topic := lookUpTopicByIDOrName(topics, false, asked.Topic, protocol.UUID{})
		for i := range asked.Partitions {
			out.Partitions[i].Partition = asked.Partitions[i].Partition
			list.add(&topic, asked.Partitions[i].Partition, &out.Partitions[i].ErrorCode, offsetAndMetadata{})
		}
	}
	finish := func(code protocol.ErrorCode) {
		if code != protocol.None {
			resp.ErrorCode, resp.Topics = int16(code), nil
		}
		for i := range list.offsets {
			*list.codes[i] = int16(list.offsets[i].code)
		}
		done(resp)
	}
	code := protocol.ErrInvalidGroupID
	if req.Group != "" {
		code = c.Do(req.Group, deleteOffsetsEvent{groupID: req.Group, offsets: list.offsets, done: finish})
	}
	if code != protocol.None {
		finish(code)
	}
}

// DeleteGroups serves DeleteGroups v0-v2. A group that is listed twice is deleted once and appears once in the response.
func (c *Coordinator) DeleteGroups(rc RequestContext, req *kmsg.DeleteGroupsRequest, groups GroupFilter, done func(*kmsg.DeleteGroupsResponse)) {
	resp := kmsg.NewPtrDeleteGroupsResponse()
	resp.Version = req.Version
	seen := make(map[string]struct{}, len(req.Groups))
	for _, id := range req.Groups {
		if contains(seen, id) {
			continue
		}
		seen[id] = struct{}{}
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: id})
	}
	var left atomic.Int64
	left.Store(int64(len(resp.Groups)) + 1)
	finish := func() {
		if left.Add(-1) == 0 {
			done(resp)
		}
	}
	for i := range resp.Groups {
		out := &resp.Groups[i]
		respond := func(code protocol.ErrorCode) {
			out.ErrorCode = int16(code)
			finish()
		}
		code := groups.check(out.Group)
		if code == protocol.None {
			code = c.Do(out.Group, deleteGroupEvent{groupID: out.Group, done: respond})
		}
		if code != protocol.None {
			respond(code)
		}
	}
	finish()
}

func (f GroupFilter) check(groupID string) protocol.ErrorCode {
	if f == nil {
		return protocol.None
	}
	return f(groupID)
}

// DescribeGroups serves DescribeGroups v0-v6. If the request asks for authorized operations, the function operations is
// called for each group that has no error. If operations is nil, the field stays unset.
func (c *Coordinator) DescribeGroups(rc RequestContext, req *kmsg.DescribeGroupsRequest, groups GroupFilter,
	operations func(groupID string) int32, done func(*kmsg.DescribeGroupsResponse)) {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	resp.Version = req.Version
	resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, len(req.Groups))
	var again repeatedEntryTracker
	for i, id := range req.Groups {
		out := &resp.Groups[i]
		*out = kmsg.NewDescribeGroupsResponseGroup()
		out.Group = id
		code := groups.check(id)
		if code == protocol.None && again.rejectsGroup(id) {
			code = protocol.ErrInvalidRequest
		}
		if code == protocol.None {
			code = c.withLockedCore(id, func(core *core) {
				if core.describe(id, out) {
					again.Spend(describedBytes(out))
					return
				}
				out.State = stateDead.String()
				if req.Version >= 6 {
					out.ErrorCode = int16(protocol.ErrGroupIDNotFound)
					message := "Group " + id + " not found."
					out.ErrorMessage = &message
				}
			})
		}
		if code != protocol.None {
			out.ErrorCode = int16(code)
		} else if req.IncludeAuthorizedOperations && operations != nil && out.ErrorCode == 0 {
			out.AuthorizedOperations = operations(id)
		}
	}
	done(resp)
}

// ListGroups serves ListGroups v0-v5. Groups that the GroupFilter rejects are left out. The state and type filters of the
// request are case-insensitive.
func (c *Coordinator) ListGroups(rc RequestContext, req *kmsg.ListGroupsRequest, groups GroupFilter, done func(*kmsg.ListGroupsResponse)) {
	resp := kmsg.NewPtrListGroupsResponse()
	resp.Version = req.Version
	var list []kmsg.ListGroupsResponseGroup
	for _, p := range c.Partitions() {
		code := p.Do(readOnlyEvent{every: true, look: func(core *core) {
			list = core.list(list, req.StatesFilter, req.TypesFilter)
		}})
		if code == protocol.ErrCoordinatorLoadInProgress {
			resp.ErrorCode = int16(code)
		}
	}
	list = slices.DeleteFunc(list, func(g kmsg.ListGroupsResponseGroup) bool { return groups.check(g.Group) != protocol.None })
	slices.SortFunc(list, func(a, b kmsg.ListGroupsResponseGroup) int {
		switch {
		case a.Group < b.Group:
			return -1
		case a.Group > b.Group:
			return 1
		}
		return 0
	})
	resp.Groups = list
	done(resp)
}
