package share

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareStateRequests serves one request that another broker sends to the share coordinator. It makes one call for each
// partition, and responds to the request when all calls are done.
type shareStateRequests struct {
	h     *Handlers
	r     *network.Request
	claim network.Claim
	group string
	resp  kmsg.Response
	left  atomic.Int64 // calls without a result, and one for the handler until it has made all calls
}

// beginStateRequests prepares the calls for a request. The handler makes them, and then calls finishOne.
func (h *Handlers) beginStateRequests(r *network.Request, group string, resp kmsg.Response) *shareStateRequests {
	s := &shareStateRequests{h: h, r: r, claim: r.NewClaim(), group: group, resp: resp}
	s.left.Store(1)
	return s
}

// do executes a call. done is called before the response is sent.
func (s *shareStateRequests) do(call shareStateCall, topic protocol.UUID, partition int32, done func(shareStateResult, error)) {
	s.left.Add(1)
	call.key = sharestate.Key{Group: s.group, Topic: topic, Partition: partition}
	call.done = func(a shareStateResult, err error) {
		done(a, err)
		s.finishOne()
	}
	image := s.h.Image()
	t := image.TopicByID(topic)
	if d := image.DeletedTopic(topic); d != nil && call.api != protocol.KeyInitializeShareGroupState && call.api != protocol.KeyReadShareGroupState {
		t = d.Topic // the last acknowledgements count, and the plan of an undelete has the position
	}
	switch {
	case !s.h.Authorize(s.r, acl.ClusterAction, acl.Cluster()):
		call.done(shareStateResult{}, protocol.ErrClusterAuthorizationFailed)
	case partition < 0:
		call.done(shareStateResult{}, protocol.Errorf(protocol.ErrInvalidRequest, "The partition id cannot be a negative number."))
	case t == nil && call.api != protocol.KeyDeleteShareGroupState, t != nil && int(partition) >= len(t.Partitions):
		call.done(shareStateResult{}, protocol.ErrUnknownTopicOrPartition)
	default:
		s.h.serveShareState(&call)
	}
}

// stateErrorMessage is the message that goes with the outcome of a call.
func stateErrorMessage(err error) *string {
	if err == nil {
		return nil
	}
	return messageOrDefault(err)
}

// finishOne responds if no other call is left.
func (s *shareStateRequests) finishOne() {
	if s.left.Add(-1) == 0 && s.claim.Take() {
		s.r.Reply(s.resp)
	}
}

// HandleInitializeShareGroupState serves API key 83, v0 (KIP-932). It initializes a share group's state for partitions.
// Needs ClusterAction.
func (h *Handlers) HandleInitializeShareGroupState(r *network.Request) {
	req, resp := r.Msg.(*kmsg.InitializeShareGroupStateRequest), kmsg.NewPtrInitializeShareGroupStateResponse()
	s := h.beginStateRequests(r, req.GroupID, resp)
	resp.Topics = make([]kmsg.InitializeShareGroupStateResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := make([]kmsg.InitializeShareGroupStateResponseTopicPartition, len(t.Partitions))
		resp.Topics[i].TopicID, resp.Topics[i].Partitions = t.TopicID, out
		for j, p := range t.Partitions {
			out[j].Partition = p.Partition
			call := shareStateCall{api: r.Key, epoch: p.StateEpoch, startOffset: p.StartOffset,
				keepsState: protocol.HasTag(&p.UnknownTags, protocol.TagOncePerEpoch)}
			s.do(call, t.TopicID, p.Partition, func(_ shareStateResult, err error) {
				out[j].ErrorCode, out[j].ErrorMessage = request.ErrorCode(err), stateErrorMessage(err)
			})
		}
	}
	s.finishOne()
}

// HandleReadShareGroupState serves API key 84, v0 (KIP-932). It returns a share group's state for partitions to their
// leader. Needs ClusterAction.
func (h *Handlers) HandleReadShareGroupState(r *network.Request) {
	req, resp := r.Msg.(*kmsg.ReadShareGroupStateRequest), kmsg.NewPtrReadShareGroupStateResponse()
	s := h.beginStateRequests(r, req.GroupID, resp)
	resp.Topics = make([]kmsg.ReadShareGroupStateResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := make([]kmsg.ReadShareGroupStateResponseTopicPartition, len(t.Partitions))
		resp.Topics[i].TopicID, resp.Topics[i].Partitions = t.TopicID, out
		for j, p := range t.Partitions {
			out[j].Partition = p.Partition
			s.do(shareStateCall{api: r.Key, epoch: p.LeaderEpoch}, t.TopicID, p.Partition, func(a shareStateResult, err error) {
				out[j].ErrorCode, out[j].ErrorMessage = request.ErrorCode(err), stateErrorMessage(err)
				if err != nil {
					return
				}
				out[j].StateEpoch, out[j].StartOffset = a.state.Epoch, a.state.StartOffset
				for _, batch := range a.state.Batches {
					out[j].StateBatches = append(out[j].StateBatches, kmsg.ReadShareGroupStateResponseTopicPartitionStateBatch{
						FirstOffset: batch.First, LastOffset: batch.Last, DeliveryState: int8(batch.State), DeliveryCount: batch.Deliveries})
				}
			})
		}
	}
	s.finishOne()
}

// HandleWriteShareGroupState serves API key 85, v0-v1 (KIP-932, KIP-1226). It stores what a share group has processed. Needs
// ClusterAction.
func (h *Handlers) HandleWriteShareGroupState(r *network.Request) {
	req, resp := r.Msg.(*kmsg.WriteShareGroupStateRequest), kmsg.NewPtrWriteShareGroupStateResponse()
	s := h.beginStateRequests(r, req.GroupID, resp)
	resp.Topics = make([]kmsg.WriteShareGroupStateResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := make([]kmsg.WriteShareGroupStateResponseTopicPartition, len(t.Partitions))
		resp.Topics[i].TopicID, resp.Topics[i].Partitions = t.TopicID, out
		for j, p := range t.Partitions {
			out[j].Partition = p.Partition
			u := sharestate.Update{StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, Write: locks.Write{StartOffset: p.StartOffset, Finished: -1}}
			if r.Version >= 1 {
				u.Finished = p.DeliveryCompleteCount
			}
			for _, x := range p.StateBatches {
				u.Batches = append(u.Batches,
					locks.Batch{First: x.FirstOffset, Last: x.LastOffset, State: locks.DeliveryState(x.DeliveryState), Deliveries: x.DeliveryCount})
			}
			s.do(shareStateCall{api: r.Key, update: u}, t.TopicID, p.Partition,
				func(_ shareStateResult, err error) {
					out[j].ErrorCode, out[j].ErrorMessage = request.ErrorCode(err), stateErrorMessage(err)
				})
		}
	}
	s.finishOne()
}

// HandleDeleteShareGroupState serves API key 86, v0 (KIP-932). It forgets what a share group has processed. Needs
// ClusterAction.
func (h *Handlers) HandleDeleteShareGroupState(r *network.Request) {
	req, resp := r.Msg.(*kmsg.DeleteShareGroupStateRequest), kmsg.NewPtrDeleteShareGroupStateResponse()
	s := h.beginStateRequests(r, req.GroupID, resp)
	resp.Topics = make([]kmsg.DeleteShareGroupStateResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := make([]kmsg.DeleteShareGroupStateResponseTopicPartition, len(t.Partitions))
		resp.Topics[i].TopicID, resp.Topics[i].Partitions = t.TopicID, out
		for j, p := range t.Partitions {
			out[j].Partition = p.Partition
			s.do(shareStateCall{api: r.Key}, t.TopicID, p.Partition,
				func(_ shareStateResult, err error) {
					out[j].ErrorCode, out[j].ErrorMessage = request.ErrorCode(err), stateErrorMessage(err)
				})
		}
	}
	s.finishOne()
}

// HandleReadShareGroupStateSummary serves API key 87, v0-v1 (KIP-932, KIP-1226). It returns a summary of a share group's
// progress. Needs ClusterAction.
func (h *Handlers) HandleReadShareGroupStateSummary(r *network.Request) {
	req, resp := r.Msg.(*kmsg.ReadShareGroupStateSummaryRequest), kmsg.NewPtrReadShareGroupStateSummaryResponse()
	s := h.beginStateRequests(r, req.GroupID, resp)
	resp.Topics = make([]kmsg.ReadShareGroupStateSummaryResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := make([]kmsg.ReadShareGroupStateSummaryResponseTopicPartition, len(t.Partitions))
		resp.Topics[i].TopicID, resp.Topics[i].Partitions = t.TopicID, out
		for j, p := range t.Partitions {
			out[j] = kmsg.NewReadShareGroupStateSummaryResponseTopicPartition()
			out[j].Partition = p.Partition
			s.do(shareStateCall{api: r.Key}, t.TopicID, p.Partition, func(a shareStateResult, err error) {
				out[j].ErrorCode, out[j].ErrorMessage = request.ErrorCode(err), stateErrorMessage(err)
				switch {
				case err != nil:
				case a.found:
					out[j].StateEpoch = a.summary.StateEpoch
					out[j].LeaderEpoch = a.summary.LeaderEpoch
					out[j].StartOffset = a.summary.StartOffset
					out[j].DeliveryCompleteCount = a.summary.Finished
				default:
					out[j].StartOffset = locks.NoOffset
				}
			})
		}
	}
	s.finishOne()
}
