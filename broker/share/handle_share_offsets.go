package share

import (
	"context"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HandleDescribeShareGroupOffsets serves API key 90, v0-v1 (KIP-932, KIP-1226). It returns the progress of share groups.
// Needs Describe on each group and on each topic. If the request asks for all topics, unauthorized ones are left out.
func (h *Handlers) HandleDescribeShareGroupOffsets(r *network.Request) {
	req, resp := r.Msg.(*kmsg.DescribeShareGroupOffsetsRequest), kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	searches := shareOffsetLookups{found: map[sharestate.Key]*kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{},
		progress: make(chan struct{}, 1)}
	resp.Groups = make([]kmsg.DescribeShareGroupOffsetsResponseGroup, len(req.Groups))
	for i, g := range req.Groups {
		out := &resp.Groups[i]
		out.GroupID = g.GroupID
		if !h.Authorize(r, acl.Describe, acl.Group(g.GroupID)) {
			out.ErrorCode, out.ErrorMessage = int16(protocol.ErrGroupAuthorizationFailed), request.DefaultMessage(protocol.ErrGroupAuthorizationFailed)
			continue
		}
		topics := g.Topics
		if topics == nil {
			if r.Rejects(g.GroupID) {
				err := network.ErrRepeated
				out.ErrorCode, out.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
				continue
			}
			shared, _, code := h.groups.SharedPartitions(g.GroupID)
			if code != protocol.None {
				out.ErrorCode = int16(code)
				continue
			}
			topics = h.readableShareTopics(r, shared)
			r.Charge(len(shared) * sharedPartitionBytes)
		}
		out.Topics = make([]kmsg.DescribeShareGroupOffsetsResponseGroupTopic, len(topics))
		for j, t := range topics {
			h.describeShareTopic(r, g.GroupID, &t, &out.Topics[j], &searches)
		}
	}
	var err error
	r.Wait(network.ForCoordinator, r.Received.Add(network.MaxCoordinatorWait), func(ctx context.Context) { err = searches.wait(ctx) })
	if err != nil { // the lookups may still write to resp
		r.HangUp(err)
		return
	}
	r.Reply(resp)
}

// shareOffsetLookups tracks the lookups of one request. A partition that the request repeats is looked up only once, because its
// state may be on another broker, where each lookup costs a remote call.
type shareOffsetLookups struct {
	ended    atomic.Int64  // how many lookups are done
	progress chan struct{} // gets a value after each of them, if it has room
	// The entries are complete once all lookups are done.
	found map[sharestate.Key]*kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
	again []duplicatePartition
}

// duplicatePartition is a repeated partition in a request. It gets a copy of the result for the first occurrence.
type duplicatePartition struct {
	key sharestate.Key
	out *kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
}

func (s *shareOffsetLookups) noteDone() {
	s.ended.Add(1)
	select {
	case s.progress <- struct{}{}:
	default:
	}
}

func (s *shareOffsetLookups) wait(ctx context.Context) error {
	for s.ended.Load() < int64(len(s.found)) {
		select {
		case <-s.progress:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for _, a := range s.again {
		*a.out = *s.found[a.key]
	}
	return nil
}

// sharedPartitionBytes is the approximate size of a partition in the response.
const sharedPartitionBytes = 64

// readableShareTopics lists the topics that a group reads and that the client may describe, with their partitions.
func (h *Handlers) readableShareTopics(r *network.Request, shared []group.SharedPartition) (topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic) {
	image := h.Image()
	for _, p := range shared {
		t := image.TopicByID(p.TopicID)
		if t == nil || !h.Decide(r, acl.Describe, acl.Topic(t.Name)).Allowed {
			continue
		}
		if n := len(topics); n == 0 || topics[n-1].Topic != t.Name {
			topics = append(topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t.Name})
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, p.Partition)
	}
	return topics
}

func (h *Handlers) describeShareTopic(r *network.Request, groupID string, asked *kmsg.DescribeShareGroupOffsetsRequestGroupTopic,
	out *kmsg.DescribeShareGroupOffsetsResponseGroupTopic, searches *shareOffsetLookups) {
	out.Topic, out.Partitions = asked.Topic, make([]kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition, len(asked.Partitions))
	mayRead := h.Authorize(r, acl.Describe, acl.Topic(asked.Topic))
	var topic *metadata.Topic
	if mayRead {
		if topic = h.Image().Topic(asked.Topic); topic != nil {
			out.TopicID = topic.ID
		}
	}
	for i, n := range asked.Partitions {
		p := &out.Partitions[i]
		p.Partition, p.StartOffset, p.Lag = n, locks.NoOffset, -1
		if !mayRead {
			p.ErrorCode, p.ErrorMessage = int16(protocol.ErrTopicAuthorizationFailed), request.DefaultMessage(protocol.ErrTopicAuthorizationFailed)
			continue
		}
		if topic == nil || n < 0 || int(n) >= len(topic.Partitions) {
			continue
		}
		key := sharestate.Key{Group: groupID, Topic: topic.ID, Partition: n}
		if searches.found[key] != nil {
			searches.again = append(searches.again, duplicatePartition{key, p})
			continue
		}
		searches.found[key] = p
		h.describeSharePartition(key, topic.Name, p, searches.noteDone)
	}
}

// describeSharePartition fills in the group's start offset and lag for a partition.
func (h *Handlers) describeSharePartition(key sharestate.Key, topic string, out *kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition, done func()) {
	h.callShareCoordinator(shareStateCall{api: protocol.KeyReadShareGroupStateSummary, key: key, once: true, done: func(a shareStateResult, err error) {
		if err != nil || !a.found || a.summary.StartOffset < 0 {
			if err != nil && !isRetriableCoordinatorError(err) {
				out.ErrorCode, out.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
			}
			done()
			return
		}
		out.StartOffset, out.LeaderEpoch = a.summary.StartOffset, a.summary.LeaderEpoch
		h.offsets.Search(brokerclient.OffsetSearch{Partition: protocol.TopicPartition{Topic: topic, Partition: key.Partition},
			Timestamp: log.TimestampLatest, IsForLag: true, Done: func(end int64, err error) {
				if err == nil && a.summary.Finished >= 0 {
					out.Lag = max(0, end-a.summary.StartOffset-int64(a.summary.Finished))
				}
				done()
			}})
	}})
}

// HandleAlterShareGroupOffsets serves API key 91, v0 (KIP-932). It sets new start offsets for a share group without members.
// Needs Read on the group and on each topic.
func (h *Handlers) HandleAlterShareGroupOffsets(r *network.Request) {
	req, resp := r.Msg.(*kmsg.AlterShareGroupOffsetsRequest), kmsg.NewPtrAlterShareGroupOffsetsResponse()
	reject := func(err error) {
		resp.ErrorCode, resp.ErrorMessage, resp.Topics = request.ErrorCode(err), messageOrDefault(err), nil
		r.Reply(resp)
	}
	switch {
	case !h.Authorize(r, acl.Read, acl.Group(req.GroupID)):
		reject(protocol.ErrGroupAuthorizationFailed)
		return
	case req.GroupID == "":
		reject(protocol.ErrInvalidGroupID)
		return
	}
	var partitions []group.SharedPartition
	var slots [][]*kmsg.AlterShareGroupOffsetsResponseTopicPartition // slots[i] are the response entries for partitions[i]
	at := map[protocol.TopicPartition]int{}                          // the index in partitions; if a partition is repeated, its last offset wins
	image := h.Image()
	resp.Topics = make([]kmsg.AlterShareGroupOffsetsResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := &resp.Topics[i]
		out.Topic, out.Partitions = t.Topic, make([]kmsg.AlterShareGroupOffsetsResponseTopicPartition, len(t.Partitions))
		mayRead := h.Authorize(r, acl.Read, acl.Topic(t.Topic))
		var topic *metadata.Topic
		if mayRead {
			if topic = image.Topic(t.Topic); topic != nil {
				out.TopicID = topic.ID
			}
		}
		for j, p := range t.Partitions {
			slot := &out.Partitions[j]
			slot.Partition = p.Partition
			switch {
			case !mayRead:
				slot.ErrorCode, slot.ErrorMessage = int16(protocol.ErrTopicAuthorizationFailed), request.DefaultMessage(protocol.ErrTopicAuthorizationFailed)
			case topic == nil || p.Partition < 0 || int(p.Partition) >= len(topic.Partitions):
				slot.ErrorCode, slot.ErrorMessage = int16(protocol.ErrUnknownTopicOrPartition), request.DefaultMessage(protocol.ErrUnknownTopicOrPartition)
			default:
				shared := group.SharedPartition{Topic: topic.Name, TopicID: topic.ID, Partition: p.Partition, StartOffset: max(p.StartOffset, locks.NoOffset)}
				id := protocol.TopicPartition{Topic: topic.Name, Partition: p.Partition}
				if n, again := at[id]; again {
					partitions[n], slots[n] = shared, append(slots[n], slot)
					continue
				}
				at[id] = len(partitions)
				partitions, slots = append(partitions, shared), append(slots, []*kmsg.AlterShareGroupOffsetsResponseTopicPartition{slot})
			}
		}
	}
	if len(partitions) == 0 {
		r.Reply(resp)
		return
	}
	h.groups.SetShareOffsets(group.ContextOf(r), req.GroupID, partitions, func(err error, errs []error) {
		if err != nil {
			reject(err)
			return
		}
		for i, err := range errs {
			for _, slot := range slots[i] {
				if err != nil {
					slot.ErrorCode, slot.ErrorMessage = request.ErrorCode(err), messageOrDefault(err)
				}
			}
		}
		r.Reply(resp)
	})
}

// messageOrDefault is the message of an error, or Kafka's text for its code.
func messageOrDefault(err error) *string {
	if message := request.MessageOf(err); message != nil {
		return message
	}
	return request.DefaultMessage(request.CodeOf(err))
}

// HandleDeleteShareGroupOffsets serves API key 92, v0 (KIP-932). It deletes a share group's progress in the given topics.
// The group must have no members. Needs Delete on the group and Read on each topic.
func (h *Handlers) HandleDeleteShareGroupOffsets(r *network.Request) {
	req, resp := r.Msg.(*kmsg.DeleteShareGroupOffsetsRequest), kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	reject := func(err error) {
		resp.ErrorCode, resp.ErrorMessage, resp.Topics = request.ErrorCode(err), messageOrDefault(err), nil
		r.Reply(resp)
	}
	switch {
	case !h.Authorize(r, acl.Delete, acl.Group(req.GroupID)):
		reject(protocol.ErrGroupAuthorizationFailed)
		return
	case req.GroupID == "":
		reject(protocol.ErrInvalidGroupID)
		return
	}
	shared, ok, code := h.groups.SharedPartitions(req.GroupID)
	switch {
	case code != protocol.None:
		reject(code)
		return
	case !ok:
		reject(protocol.Errorf(protocol.ErrGroupIDNotFound, "Group %s not found.", req.GroupID))
		return
	}
	var partitions []group.SharedPartition
	var owner []int // owner[i] is the index in resp.Topics of the topic of partitions[i]
	at, repeated := map[protocol.UUID]int{}, map[int]int{}
	image := h.Image()
	resp.Topics = make([]kmsg.DeleteShareGroupOffsetsResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := &resp.Topics[i]
		out.Topic = t.Topic
		if !h.Authorize(r, acl.Read, acl.Topic(t.Topic)) {
			out.ErrorCode, out.ErrorMessage = int16(protocol.ErrTopicAuthorizationFailed), request.DefaultMessage(protocol.ErrTopicAuthorizationFailed)
			continue
		}
		topic := image.Topic(t.Topic)
		if topic == nil {
			out.ErrorCode, out.ErrorMessage = int16(protocol.ErrUnknownTopicOrPartition), request.DefaultMessage(protocol.ErrUnknownTopicOrPartition)
			continue
		}
		if first, again := at[topic.ID]; again {
			repeated[i] = first // a repeated topic is deleted only once
			continue
		}
		at[topic.ID] = i
		out.TopicID = topic.ID
		count := len(partitions)
		for _, p := range shared {
			if p.TopicID == topic.ID {
				partitions, owner = append(partitions, p), append(owner, i)
			}
		}
		if len(partitions) == count {
			message := "There is no offset information to delete."
			out.TopicID, out.ErrorCode, out.ErrorMessage = protocol.UUID{}, int16(protocol.ErrUnknownTopicOrPartition), &message // as Apache Kafka
		}
	}
	h.groups.DeleteShareOffsets(req.GroupID, partitions, func(err error, errs []error) {
		if err != nil {
			reject(err)
			return
		}
		for i, err := range errs {
			if out := &resp.Topics[owner[i]]; err != nil && out.ErrorCode == 0 {
				out.ErrorCode, out.ErrorMessage = request.ErrorCode(err), messageOrDefault(err)
			}
		}
		for i, first := range repeated {
			resp.Topics[i] = resp.Topics[first]
		}
		r.Reply(resp)
	})
}
