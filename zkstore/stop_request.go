package zkstore

import (
	"context"
	"errors"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// askToStop asks the controller on another broker whether this broker may stop. The result has no decision if the
// controller is Apache Kafka's, or is of a version that does not know the question.
func (s *Store) askToStop(ctx context.Context) (metadata.BrokerHeartbeatResult, error) {
	result := metadata.BrokerHeartbeatResult{IsCaughtUp: true}
	if isOurs, err := s.isControllerOurs(ctx); err != nil || !isOurs {
		return result, err
	}
	request := kmsg.NewPtrAlterPartitionRequest()
	request.Version = 3
	request.BrokerID, request.BrokerEpoch = s.opts.NodeID, s.epochOfBroker()
	request.UnknownTags.Set(protocol.TagStopRequest, nil)
	reply, err := s.askController(ctx, request)
	if err != nil {
		return result, err
	}
	response := reply.(*kmsg.AlterPartitionResponse)
	if response.ErrorCode != 0 {
		return result, protocol.ErrorCode(response.ErrorCode)
	}
	if reason, decided := taggedField(&response.UnknownTags, protocol.TagStopRequest); decided {
		result.MayStop, result.WaitReason = reason == "", reason
	}
	return result, nil
}

// isControllerOurs reports whether the controller runs Barnabas. The error is ErrNotController while there is no controller.
func (s *Store) isControllerOurs(ctx context.Context) (isOurs bool, err error) {
	id := s.Image().ControllerID()
	if id == metadata.NoLeader {
		return false, protocol.ErrNotController
	}
	path := brokerPath(id)
	err = s.retryOnConnectionLoss(ctx, func(session *session) error {
		data, err := session.peekOnce(path)
		if err == nil {
			_, isOurs, err = brokerOf(path, id, data)
		}
		return err
	})
	if errors.Is(err, zk.ErrNoNode) && s.Image().Broker(id) == nil {
		return false, nil // the controller is no broker, as during Apache Kafka's migration to KRaft
	}
	return isOurs, err
}

// handleStopRequest decides, as the controller, whether another broker may stop.
func (s *Store) handleStopRequest(ctx context.Context, r *kmsg.AlterPartitionRequest) kmsg.Response {
	resp := r.ResponseKind().(*kmsg.AlterPartitionResponse)
	reason, err := runDecision(ctx, s.runAsController, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, string, error) {
		return c.RequestStop(m, r.BrokerID, r.BrokerEpoch)
	})
	resp.ErrorCode = codeOf(err)
	resp.UnknownTags.Set(protocol.TagStopRequest, []byte(reason))
	return resp
}

// taggedField returns the value of a tagged field, and whether it is present.
func taggedField(tags *kmsg.Tags, wanted uint32) (value string, ok bool) {
	tags.Each(func(tag uint32, data []byte) {
		if tag == wanted {
			value, ok = string(data), true
		}
	})
	return value, ok
}
