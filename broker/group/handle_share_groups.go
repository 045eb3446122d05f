package group

import (
	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HandleShareGroupHeartbeat serves API key 76, v1 (KIP-932). Needs Read on the group and Describe on each topic.
func (h *Handlers) HandleShareGroupHeartbeat(r *network.Request) {
	req := r.Msg.(*kmsg.ShareGroupHeartbeatRequest)
	reject := func(code protocol.ErrorCode) {
		resp := kmsg.NewPtrShareGroupHeartbeatResponse()
		resp.ErrorCode = int16(code)
		r.Reply(resp)
	}
	if !h.mayRead(r, req.GroupID) {
		reject(protocol.ErrGroupAuthorizationFailed)
		return
	}
	for _, name := range req.SubscribedTopicNames {
		if !h.Authorize(r, acl.Describe, acl.Topic(name)) {
			reject(protocol.ErrTopicAuthorizationFailed)
			return
		}
	}
	h.groups.ShareGroupHeartbeat(ContextOf(r), req, AllTopics(h.Context), func(resp *kmsg.ShareGroupHeartbeatResponse) { r.Reply(resp) })
}

// HandleShareGroupDescribe serves API key 77, v1 (KIP-932). Needs Describe on each group and on the topics that are
// assigned.
func (h *Handlers) HandleShareGroupDescribe(r *network.Request) {
	req := r.Msg.(*kmsg.ShareGroupDescribeRequest)
	image := h.Image()
	nameOf := func(id protocol.UUID) string {
		if t := image.TopicByID(id); t != nil {
			return t.Name
		}
		return ""
	}
	operations := func(id string) int32 { return h.Operations(r, acl.Group(id)) }
	h.groups.ShareGroupDescribe(req, h.Filter(r, acl.Describe), nameOf, operations, func(resp *kmsg.ShareGroupDescribeResponse) {
		for i := range resp.Groups {
			h.redactUnauthorizedShareGroup(r, &resp.Groups[i])
		}
		r.Reply(resp)
	})
}

// redactUnauthorizedShareGroup replaces a group's members with an error if the group reads a topic that the client may not describe.
func (h *Handlers) redactUnauthorizedShareGroup(r *network.Request, g *kmsg.ShareGroupDescribeResponseGroup) {
	for _, m := range g.Members {
		for _, t := range m.Assignment.TopicPartitions {
			if !h.mayDescribeTopicOfGroup(r, t.Topic) {
				message := "The group has described topic(s) that the client is not authorized to describe."
				g.ErrorCode, g.ErrorMessage, g.Members = int16(protocol.ErrTopicAuthorizationFailed), &message, nil
				return
			}
		}
	}
}
