package share

import (
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareStateCall is a request to the share coordinator, which may be at another broker.
type shareStateCall struct {
	api         int16 // the API key, from KeyInitializeShareGroupState to KeyReadShareGroupStateSummary
	key         sharestate.Key
	epoch       int32 // the state epoch for Initialize, the leader epoch for Read
	startOffset int64 // for Initialize
	keepsState  bool  // for Initialize; see protocol.TagOncePerEpoch
	update      sharestate.Update
	done        func(shareStateResult, error)

	once     bool      // do not retry if the coordinator is unavailable
	isForLag bool      // no client waits for it
	until    time.Time // the deadline for retries
}

// shareStateResult is the result of a call that reads a state or its summary.
type shareStateResult struct {
	state   locks.State
	summary sharestate.Summary
	found   bool // the state exists, so the field summary is valid
}

// shareRetryPause is the pause before a coordinator is asked again.
const shareRetryPause = 50 * time.Millisecond

// callShareCoordinator sends a call to the broker that coordinates the key. If the coordinator is unavailable or moving, it
// retries for a limited time.
func (h *Handlers) callShareCoordinator(call shareStateCall) {
	if call.until.IsZero() {
		call.until = time.Now().Add(shareStateTimeout / 2)
	}
	done := call.done
	outcome := call
	outcome.done = func(result shareStateResult, err error) {
		if isRetriableCoordinatorError(err) && !call.once && time.Now().Before(call.until) && h.Ctx.Err() == nil {
			time.AfterFunc(shareRetryPause, func() { h.callShareCoordinator(call) })
			return
		}
		done(result, err)
	}
	partition, ok := h.states.PartitionFor(call.key)
	tp := protocol.TopicPartition{Topic: sharestate.Topic, Partition: partition}
	p := h.Image().Partition(tp)
	switch {
	case !ok || p == nil:
		outcome.done(shareStateResult{}, protocol.ErrCoordinatorNotAvailable)
	case p.Leader == h.NodeID:
		h.serveShareState(&outcome)
	case p.Leader < 0 || !h.opts.Peers.IsClustered():
		outcome.done(shareStateResult{}, protocol.ErrCoordinatorNotAvailable)
	case call.isForLag:
		h.summaries.AddForLeader(p.Leader, tp, outcome)
	default:
		h.calls.AddForLeader(p.Leader, tp, outcome)
	}
}

func isRetriableCoordinatorError(err error) bool {
	for _, code := range []protocol.ErrorCode{protocol.ErrCoordinatorLoadInProgress, protocol.ErrCoordinatorNotAvailable, protocol.ErrNotCoordinator,
		protocol.ErrNetworkException, protocol.ErrNotLeaderOrFollower} {
		if errors.Is(err, code) {
			return true
		}
	}
	return false
}

// shareStateError translates an error of the share coordinator for members of share groups.
func shareStateError(err error) error {
	switch {
	case err == nil || errors.Is(err, protocol.ErrUnknownTopicOrPartition):
		return err
	case errors.Is(err, protocol.ErrFencedLeaderEpoch), errors.Is(err, protocol.ErrFencedStateEpoch):
		return protocol.ErrNotLeaderOrFollower
	case isRetriableCoordinatorError(err):
		return protocol.ErrCoordinatorNotAvailable
	}
	return protocol.ErrUnknownServerError
}

// serveShareState executes a call on this broker's own coordinator.
func (h *Handlers) serveShareState(call *shareStateCall) {
	done := func(err error) { call.done(shareStateResult{}, err) }
	switch call.api {
	case protocol.KeyInitializeShareGroupState:
		initialize := h.states.Initialize
		if call.keepsState {
			initialize = h.states.InitializeOnce
		}
		initialize(call.key, call.epoch, call.startOffset, func(err error) {
			h.shared.invalidate(call.key)
			done(err)
		})
	case protocol.KeyReadShareGroupState:
		h.states.Read(call.key, call.epoch, func(s locks.State, err error) { call.done(shareStateResult{state: s}, err) })
	case protocol.KeyWriteShareGroupState:
		h.states.Write(call.key, call.update, done)
	case protocol.KeyDeleteShareGroupState:
		h.states.Delete(call.key, done)
	case protocol.KeyReadShareGroupStateSummary:
		h.summarize(call.key, call.done)
	}
}

// summarize reads the summary of a share state, once it is proven that no other broker coordinates it.
func (h *Handlers) summarize(key sharestate.Key, done func(shareStateResult, error)) {
	n, _ := h.states.PartitionFor(key)
	replica := h.Replicas.Get(sharestate.Topic, n)
	h.Replicas.BeginConfirmation(replica).Then(h.Ctx, func(c *replication.Confirmation) {
		unproven := c.Check(replica, h.states.LeaderEpochOf(n))
		if errors.Is(unproven, protocol.ErrNotLeaderOrFollower) {
			unproven = protocol.ErrNotCoordinator
		}
		h.states.Summarize(key, func(s sharestate.Summary, ok bool, err error) {
			if err == nil {
				err = unproven
			}
			done(shareStateResult{summary: s, found: ok}, err)
		})
	})
}

// readShareState reads a group's stored state for a partition that this broker leads.
func (h *Handlers) readShareState(key sharestate.Key, leaderEpoch int32, done func(locks.State, error)) {
	h.callShareCoordinator(shareStateCall{api: protocol.KeyReadShareGroupState, key: key, epoch: leaderEpoch,
		done: func(a shareStateResult, err error) { done(a.state, shareStateError(err)) }})
}

// writeShareState stores a change to a group's state for a partition that this broker leads.
func (h *Handlers) writeShareState(key sharestate.Key, u sharestate.Update, done func(error)) {
	h.callShareCoordinator(shareStateCall{api: protocol.KeyWriteShareGroupState, key: key, update: u,
		done: func(_ shareStateResult, err error) { done(shareStateError(err)) }})
}

// shareStateRequest builds one request from calls that have the same API and group. Each call gets its own topic entry.
func shareStateRequest(calls []shareStateCall) kmsg.Request {
	group := calls[0].key.Group
	switch calls[0].api {
	case protocol.KeyInitializeShareGroupState:
		req := kmsg.NewPtrInitializeShareGroupStateRequest()
		req.GroupID = group
		for _, c := range calls {
			p := kmsg.InitializeShareGroupStateRequestTopicPartition{Partition: c.key.Partition, StateEpoch: c.epoch, StartOffset: c.startOffset}
			if c.keepsState {
				p.UnknownTags.Set(protocol.TagOncePerEpoch, nil)
			}
			req.Topics = append(req.Topics, kmsg.InitializeShareGroupStateRequestTopic{TopicID: c.key.Topic,
				Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{p}})
		}
		return req
	case protocol.KeyReadShareGroupState:
		req := kmsg.NewPtrReadShareGroupStateRequest()
		req.GroupID = group
		for _, c := range calls {
			req.Topics = append(req.Topics, kmsg.ReadShareGroupStateRequestTopic{TopicID: c.key.Topic,
				Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{Partition: c.key.Partition, LeaderEpoch: c.epoch}}})
		}
		return req
	case protocol.KeyWriteShareGroupState:
		req := kmsg.NewPtrWriteShareGroupStateRequest()
		req.Version, req.GroupID = 1, group
		for _, c := range calls {
			p := kmsg.WriteShareGroupStateRequestTopicPartition{Partition: c.key.Partition, StateEpoch: c.update.StateEpoch, LeaderEpoch: c.update.LeaderEpoch,
				StartOffset: c.update.StartOffset, DeliveryCompleteCount: c.update.Finished}
			for _, b := range c.update.Batches {
				p.StateBatches = append(p.StateBatches, kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch{
					FirstOffset: b.First, LastOffset: b.Last, DeliveryState: int8(b.State), DeliveryCount: b.Deliveries})
			}
			req.Topics = append(req.Topics, kmsg.WriteShareGroupStateRequestTopic{TopicID: c.key.Topic, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{p}})
		}
		return req
	case protocol.KeyDeleteShareGroupState:
		req := kmsg.NewPtrDeleteShareGroupStateRequest()
		req.GroupID = group
		for _, c := range calls {
			req.Topics = append(req.Topics, kmsg.DeleteShareGroupStateRequestTopic{TopicID: c.key.Topic,
				Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{Partition: c.key.Partition}}})
		}
		return req
	}
	req := kmsg.NewPtrReadShareGroupStateSummaryRequest()
	req.Version, req.GroupID = 1, group
	for _, c := range calls {
		req.Topics = append(req.Topics, kmsg.ReadShareGroupStateSummaryRequestTopic{TopicID: c.key.Topic,
			Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{Partition: c.key.Partition}}})
	}
	return req
}

// completeShareStateCalls gives each call its part of the response. Apache Kafka does not respond in request order, and responds
// only once for a partition that several calls name. It is then unknown which call the result is for, so those calls are
// retried.
func completeShareStateCalls(calls []shareStateCall, response kmsg.Response, err error) {
	if err != nil {
		for i := range calls {
			calls[i].done(shareStateResult{}, protocol.ErrNetworkException)
		}
		return
	}
	outcomes, waiting := shareStateOutcomes(calls[0].key.Group, response), map[sharestate.Key]int{}
	for i := range calls {
		waiting[calls[i].key]++
	}
	for _, call := range calls {
		switch list := outcomes[call.key]; {
		case len(list) == 0:
			call.done(shareStateResult{}, protocol.ErrUnknownServerError)
		// All summary calls for a key are identical, so one result serves them all.
		case call.api == protocol.KeyReadShareGroupStateSummary:
			call.done(list[0].result, list[0].err)
		case len(list) != waiting[call.key]:
			call.done(shareStateResult{}, protocol.ErrCoordinatorNotAvailable)
		default:
			outcomes[call.key] = list[1:]
			waiting[call.key]--
			call.done(list[0].result, list[0].err)
		}
	}
}

// shareStateOutcome is the result for one partition in a response.
type shareStateOutcome struct {
	result shareStateResult
	err    error
}

// shareStateOutcomes returns the outcomes in a response by key. The outcomes of one key keep their order.
func shareStateOutcomes(group string, response kmsg.Response) map[sharestate.Key][]shareStateOutcome {
	outcomes := map[sharestate.Key][]shareStateOutcome{}
	add := func(topic protocol.UUID, partition int32, code int16, message *string, result shareStateResult) {
		o := shareStateOutcome{result: result}
		switch {
		case code == 0:
		case message != nil:
			o.err = protocol.Errorf(protocol.ErrorCode(code), "%s", *message)
		default:
			o.err = protocol.ErrorCode(code)
		}
		key := sharestate.Key{Group: group, Topic: topic, Partition: partition}
		outcomes[key] = append(outcomes[key], o)
	}
	switch resp := response.(type) {
	case *kmsg.InitializeShareGroupStateResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				add(t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage, shareStateResult{})
			}
		}
	case *kmsg.WriteShareGroupStateResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				add(t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage, shareStateResult{})
			}
		}
	case *kmsg.DeleteShareGroupStateResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				add(t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage, shareStateResult{})
			}
		}
	case *kmsg.ReadShareGroupStateResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				state := locks.State{Epoch: p.StateEpoch, StartOffset: p.StartOffset}
				for _, b := range p.StateBatches {
					state.Batches = append(state.Batches,
						locks.Batch{First: b.FirstOffset, Last: b.LastOffset, State: locks.DeliveryState(b.DeliveryState), Deliveries: b.DeliveryCount})
				}
				add(t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage, shareStateResult{state: state})
			}
		}
	case *kmsg.ReadShareGroupStateSummaryResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				summary := sharestate.Summary{StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, StartOffset: p.StartOffset, Finished: p.DeliveryCompleteCount}
				add(t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage, shareStateResult{summary: summary, found: p.StartOffset >= 0 || p.StateEpoch > 0})
			}
		}
	}
	return outcomes
}
