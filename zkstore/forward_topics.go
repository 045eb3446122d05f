package zkstore

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// maxForwardedBytes limits a forwarded command. Its client gets NOT_CONTROLLER for a larger one, and asks the controller itself.
const maxForwardedBytes = 1 << 20

// forwardedResult is a result whose error has been taken out, because JSON cannot decode an interface.
type forwardedResult struct {
	Topic   metadata.CreateTopicResult
	Code    int16
	Message string
}

// createTopicsOnController has the controller of a closed cluster create topics, and waits if there is none. Streams groups and
// dead letter queues need topics on any broker, and the limits of tenants hold only if one broker counts all topics.
func (s *Store) createTopicsOnController(ctx context.Context, in metadata.CreateTopics) ([]metadata.CreateTopicResult, error) {
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	command := encode(&in)
	changesInJSON := func(t metadata.NewTopic) bool { return !utf8.ValidString(t.Name) }
	if len(command) > maxForwardedBytes || slices.ContainsFunc(in.Topics, changesInJSON) {
		return nil, protocol.ErrNotController
	}
	for !s.isController.Load() {
		results, err := s.forwardCreation(ctx, command)
		if !errors.Is(err, protocol.ErrNotController) {
			for _, r := range results {
				if r.Err == nil && !in.ValidateOnly {
					_ = s.waitForLeaders(ctx, r.Name, 1) // the topic exists, even if this broker learns of it late
				}
			}
			return results, err
		}
		if pace.Sleep(ctx, updateRetryPause) != nil {
			return nil, protocol.ErrRequestTimedOut
		}
	}
	return s.createTopicsAsController(ctx, in)
}

func (s *Store) forwardCreation(ctx context.Context, command []byte) ([]metadata.CreateTopicResult, error) {
	select {
	case <-s.closing:
		return nil, metadata.ErrClosed
	default:
	}
	request := kmsg.NewPtrAlterPartitionRequest()
	request.Version = 3
	request.BrokerID, request.BrokerEpoch = s.opts.NodeID, s.epochOfBroker()
	request.UnknownTags.Set(protocol.TagCreateTopics, command)
	reply, err := s.askControllerOver(ctx, s.topicLink, request)
	if err != nil {
		return nil, err
	}
	response := reply.(*kmsg.AlterPartitionResponse)
	if response.ErrorCode != 0 {
		return nil, protocol.ErrorCode(response.ErrorCode)
	}
	text, _ := taggedField(&response.UnknownTags, protocol.TagCreateTopics)
	var forwarded []forwardedResult
	if err := json.Unmarshal([]byte(text), &forwarded); err != nil {
		return nil, protocol.Errorf(protocol.ErrUnknownServerError, "The controller's response cannot be read: %v.", err)
	}
	results := make([]metadata.CreateTopicResult, len(forwarded))
	for i, f := range forwarded {
		results[i] = f.Topic
		if f.Code != 0 {
			results[i].Err = &protocol.Error{Code: protocol.ErrorCode(f.Code), Message: f.Message}
		}
	}
	return results, nil
}

// handleForwardedCreation creates topics for another broker, which has authorized and audited the client's request.
func (s *Store) handleForwardedCreation(ctx context.Context, r *kmsg.AlterPartitionRequest, command string) kmsg.Response {
	resp := r.ResponseKind().(*kmsg.AlterPartitionResponse)
	var in metadata.CreateTopics
	isAccepted := isClosedCluster(s.Image()) && len(command) <= maxForwardedBytes
	if !isAccepted || json.Unmarshal([]byte(command), &in) != nil {
		resp.ErrorCode = int16(protocol.ErrInvalidRequest)
		return resp
	}
	results, err := s.createTopicsAsController(ctx, in)
	forwarded := make([]forwardedResult, len(results))
	for i, result := range results {
		forwarded[i] = forwardedResult{Topic: result, Code: codeOf(result.Err)}
		forwarded[i].Topic.Err = nil
		if detailed, ok := errors.AsType[*protocol.Error](result.Err); ok {
			forwarded[i].Message = detailed.Message
		}
	}
	resp.ErrorCode = codeOf(err)
	resp.UnknownTags.Set(protocol.TagCreateTopics, encode(forwarded))
	return resp
}
