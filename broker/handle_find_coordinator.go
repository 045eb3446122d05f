package broker

import (
	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kinds of coordinators in FindCoordinator.
const (
	coordinatorOfGroup       = 0
	coordinatorOfTransaction = 1
	coordinatorOfShare       = 2
)

// handleFindCoordinator serves API key 10, v0-v6 (KIP-98, KIP-699, KIP-932). It returns the broker that coordinates a group
// or a transactional id. Needs Describe on each. It creates the coordinator's topic if that does not exist.
func (h *handlers) handleFindCoordinator(r *network.Request) {
	req := r.Msg.(*kmsg.FindCoordinatorRequest)
	resp := kmsg.NewPtrFindCoordinatorResponse()
	kind := int8(coordinatorOfGroup)
	if r.Version >= 1 {
		kind = req.CoordinatorType
	}
	if r.Version < 4 {
		c := h.findCoordinator(r, kind, req.CoordinatorKey)
		resp.ErrorCode = c.ErrorCode
		resp.ErrorMessage = c.ErrorMessage
		resp.NodeID = c.NodeID
		resp.Host = c.Host
		resp.Port = c.Port
		if resp.ErrorCode == 0 {
			none := "NONE"
			resp.ErrorMessage = &none
		}
		r.Reply(resp)
		return
	}
	resp.Coordinators = make([]kmsg.FindCoordinatorResponseCoordinator, 0, len(req.CoordinatorKeys))
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, h.findCoordinator(r, kind, key))
	}
	r.Reply(resp)
}

func (h *handlers) findCoordinator(r *network.Request, kind int8, key string) kmsg.FindCoordinatorResponseCoordinator {
	out := kmsg.NewFindCoordinatorResponseCoordinator()
	out.Key, out.NodeID, out.Port = key, -1, -1
	out.ErrorMessage = new(string)
	fail := func(code protocol.ErrorCode, message string) kmsg.FindCoordinatorResponseCoordinator {
		out.ErrorCode = int16(code)
		if message != "" {
			out.ErrorMessage = &message
		}
		return out
	}
	name := group.OffsetsTopic
	switch kind {
	case coordinatorOfGroup:
		if !h.Authorize(r, acl.Describe, acl.Group(key)) {
			return fail(protocol.ErrGroupAuthorizationFailed, *request.DefaultMessage(protocol.ErrGroupAuthorizationFailed))
		}
	case coordinatorOfTransaction:
		if !h.Authorize(r, acl.Describe, acl.TransactionalID(key)) {
			return fail(protocol.ErrTransactionalIDAuthorizationFailed, *request.DefaultMessage(protocol.ErrTransactionalIDAuthorizationFailed))
		}
		name = txn.StateTopic
	case coordinatorOfShare:
		if r.Version >= 4 && r.Version < 6 {
			return fail(protocol.ErrInvalidRequest, "")
		}
		if r.Version < 4 {
			return fail(protocol.ErrInvalidRequest, *request.DefaultMessage(protocol.ErrInvalidRequest))
		}
		if !h.Authorize(r, acl.ClusterAction, acl.Cluster()) {
			return fail(protocol.ErrClusterAuthorizationFailed, *request.DefaultMessage(protocol.ErrClusterAuthorizationFailed))
		}
		if _, ok := sharestate.ParseKey(key); !ok {
			return fail(protocol.ErrInvalidRequest, "")
		}
		name = sharestate.Topic
	default:
		return fail(protocol.ErrInvalidRequest, *request.DefaultMessage(protocol.ErrInvalidRequest))
	}
	h.admin.WaitForTopic(r, name)
	image := h.RoutingImage()
	topic := image.Topic(name)
	if topic == nil || len(topic.Partitions) == 0 {
		return fail(protocol.ErrCoordinatorNotAvailable, "")
	}
	partition := coordinator.PartitionOf(key, int32(len(topic.Partitions)))
	p := h.RoutingState(topic, partition)
	broker, replica := image.Broker(p.Leader), h.Replicas.Get(name, partition)
	if broker == nil || broker.Fenced || (replica != nil && replica.Err() != nil && p.Leader == h.NodeID) {
		return fail(protocol.ErrCoordinatorNotAvailable, "")
	}
	e, ok := broker.Endpoint(r.Session.Listener.Endpoints())
	if !ok {
		return fail(protocol.ErrCoordinatorNotAvailable, "")
	}
	out.NodeID, out.Host, out.Port = broker.ID, e.Host, e.Port
	return out
}
