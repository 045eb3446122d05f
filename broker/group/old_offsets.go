package group

import (
	"context"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
)

// v0OffsetStore is implemented by a metadata store that keeps the offsets of OffsetCommit v0 itself, as the ZooKeeper store
// does. With other stores, the group coordinator keeps these offsets.
type v0OffsetStore interface {
	// ConsumerOffsets returns offsets of a group, and an error for each partition.
	ConsumerOffsets(ctx context.Context, group string, partitions []protocol.TopicPartition) ([]int64, []error)
	// SetConsumerOffsets stores offsets of a group and returns an error for each partition.
	SetConsumerOffsets(ctx context.Context, group string, partitions []protocol.TopicPartition, offsets []int64) []error
}

// oldOffsetsTimeout is how long a request waits while the store of these offsets is unavailable.
const oldOffsetsTimeout = 30 * time.Second

// commitV0Offsets handles OffsetCommit v0 for a client that may read the group.
func (h *Handlers) commitV0Offsets(r *network.Request, req *kmsg.OffsetCommitRequest, store v0OffsetStore) {
	resp := kmsg.NewPtrOffsetCommitResponse()
	resp.Topics = make([]kmsg.OffsetCommitResponseTopic, len(req.Topics))
	lookUp, metadataMaxChars := h.Lookup(r, acl.Read), h.Config().Broker().Group.OffsetMetadataMaxBytes
	var partitions []protocol.TopicPartition
	var offsets []int64
	var codes []*int16
	for i, t := range req.Topics {
		topic := lookUp(t.Topic, protocol.UUID{})
		out := &resp.Topics[i]
		out.Topic, out.Partitions = t.Topic, make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			code := &out.Partitions[j].ErrorCode
			out.Partitions[j].Partition = p.Partition
			switch {
			case topic.Err != protocol.None:
				*code = int16(topic.Err)
			case p.Partition < 0 || p.Partition >= topic.Partitions:
				*code = int16(protocol.ErrUnknownTopicOrPartition)
			case p.Metadata != nil && len(utf16.Encode([]rune(*p.Metadata))) > metadataMaxChars:
				*code = int16(protocol.ErrOffsetMetadataTooLarge)
			default:
				partitions = append(partitions, protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition})
				offsets, codes = append(offsets, p.Offset), append(codes, code)
			}
		}
	}
	var errs []error
	r.Wait(network.ForStore, time.Now().Add(oldOffsetsTimeout), func(ctx context.Context) {
		errs = store.SetConsumerOffsets(ctx, req.Group, partitions, offsets)
	})
	for i, err := range errs {
		*codes[i] = request.ErrorCode(err)
	}
	mergeCommitResponseTopics(resp)
	r.Reply(resp)
}

// fetchV0Offsets handles OffsetFetch v0.
func (h *Handlers) fetchV0Offsets(r *network.Request, req *kmsg.OffsetFetchRequest, store v0OffsetStore) {
	resp := kmsg.NewPtrOffsetFetchResponse()
	resp.Topics = make([]kmsg.OffsetFetchResponseTopic, len(req.Topics))
	groupCode, lookUp := h.Filter(r, acl.Describe)(req.Group), h.Lookup(r, acl.Describe)
	var partitions []protocol.TopicPartition
	var responses []*kmsg.OffsetFetchResponseTopicPartition
	for i, t := range req.Topics {
		code, count := groupCode, int32(0)
		if code == protocol.None {
			topic := lookUp(t.Topic, protocol.UUID{})
			code, count = topic.Err, topic.Partitions
		}
		out := &resp.Topics[i]
		out.Topic, out.Partitions = t.Topic, make([]kmsg.OffsetFetchResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			response := &out.Partitions[j]
			response.Partition = p
			response.Offset = -1
			response.Metadata = new(string)
			response.ErrorCode = int16(code)
			switch {
			case code != protocol.None:
			case p < 0 || p >= count:
				response.ErrorCode = int16(protocol.ErrUnknownTopicOrPartition)
			default:
				partitions, responses = append(partitions, protocol.TopicPartition{Topic: t.Topic, Partition: p}), append(responses, response)
			}
		}
	}
	var offsets []int64
	var errs []error
	r.Wait(network.ForStore, time.Now().Add(oldOffsetsTimeout), func(ctx context.Context) {
		offsets, errs = store.ConsumerOffsets(ctx, req.Group, partitions)
	})
	for i, response := range responses {
		response.Offset, response.ErrorCode = offsets[i], request.ErrorCode(errs[i])
	}
	r.Reply(resp)
}

// FormerOffsets returns the offsets that a group had in ZooKeeper when the cluster left it. It must not block.
type FormerOffsets func(group string) (offsets map[protocol.TopicPartition]int64, isLoaded bool)

// FormerOffsetMetadata is the metadata of an offset that only the former ZooKeeper has.
const FormerOffsetMetadata = "zookeeper"

// addFormerOffsets fills in the offsets that the coordinator lacks in a response to OffsetFetch v0. A partition that the client may
// not see has another error code.
func (h *Handlers) addFormerOffsets(group string, resp *kmsg.OffsetFetchResponse) {
	offsets, isLoaded := h.opts.FormerOffsets(group)
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			tp := protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if p.ErrorCode != int16(protocol.ErrUnknownTopicOrPartition) || h.Image().Partition(tp) == nil {
				continue
			}
			if offset, ok := offsets[tp]; ok {
				p.Offset, p.Metadata, p.ErrorCode = offset, new(FormerOffsetMetadata), 0
			} else if !isLoaded {
				p.ErrorCode = int16(protocol.ErrCoordinatorLoadInProgress)
			}
		}
	}
}
