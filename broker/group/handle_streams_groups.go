package group

import (
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HandleStreamsGroupHeartbeat serves API key 88, v0-v1 (KIP-1071). Needs Read on the group and Describe on each topic of the
// topology. It also creates the application's missing internal topics, if the principal may create them.
func (h *Handlers) HandleStreamsGroupHeartbeat(r *network.Request) {
	req := r.Msg.(*kmsg.StreamsGroupHeartbeatRequest)
	reject := func(code protocol.ErrorCode, message string) {
		resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
		resp.ErrorCode, resp.Status = int16(code), []kmsg.StreamsGroupHeartbeatResponseStatus{}
		if message != "" {
			resp.ErrorMessage = &message
		}
		r.Reply(resp)
	}
	if !h.mayRead(r, req.Group) {
		reject(protocol.ErrGroupAuthorizationFailed, "")
		return
	}
	if req.Topology != nil {
		names := TopologyTopics(req.Topology.Subtopologies)
		for _, name := range names {
			if metadata.IsInternal(name) {
				reject(protocol.ErrStreamsInvalidTopology, "Use of Kafka internal topics "+name+" in a Kafka Streams topology is prohibited.")
				return
			}
			if metadata.InvalidTopicName(name) != "" {
				reject(protocol.ErrStreamsInvalidTopology, "Topic names "+name+" are not valid topic names.")
				return
			}
		}
		for _, name := range names {
			if !h.Authorize(r, acl.Describe, acl.Topic(name)) {
				reject(protocol.ErrTopicAuthorizationFailed, "")
				return
			}
		}
	}
	h.groups.StreamsGroupHeartbeat(ContextOf(r), req, AllTopics(h.Context), func(resp *kmsg.StreamsGroupHeartbeatResponse, o StreamsObstacles) {
		if o.mistake != nil {
			r.ExplainStatus(request.CodeOf(o.mistake), network.Names{Group: req.Group, Topic: o.topic}, o.mistake)
		}
		if len(o.missing) == 0 {
			r.Reply(resp)
			return
		}
		r.Park(network.ForStore, network.OwnDeadline, nil)
		h.wg.Go(func() { // use a goroutine, because callbacks of the coordinator must not block
			h.makeInternalTopics(r, resp, o.missing)
			r.Reply(resp)
		})
	})
}

// makeInternalTopics creates the topics that a Streams application needs, and adds any failures to the response.
func (h *Handlers) makeInternalTopics(r *network.Request, resp *kmsg.StreamsGroupHeartbeatResponse, missing []InternalTopic) {
	var faults []string
	var c metadata.CreateTopics
	onCluster := !h.Decide(r, acl.Create, acl.Cluster()).Denied()
	for _, t := range missing {
		if (!onCluster || h.IsProtected(t.Name)) && !h.Authorize(r, acl.Create, acl.Topic(t.Name)) {
			r.ExplainStatus(protocol.ErrTopicAuthorizationFailed, network.Names{Topic: t.Name}, nil)
			faults = append(faults, "Unauthorized to CREATE on topic "+t.Name+".")
			continue
		}
		n := metadata.NewTopic{Name: t.Name, Partitions: t.Partitions, ReplicationFactor: t.ReplicationFactor}
		if n.ReplicationFactor == 0 {
			n.ReplicationFactor = -1
		}
		for _, key := range slices.Sorted(maps.Keys(t.Configs)) {
			value := t.Configs[key]
			n.Configs = append(n.Configs, metadata.ConfigEntry{Name: key, Value: &value})
		}
		c.Topics = append(c.Topics, n)
	}
	if len(faults) == 0 {
		failed := h.opts.CreateTopics(r, c)
		for _, name := range slices.Sorted(maps.Keys(failed)) {
			r.ExplainStatus(request.CodeOf(failed[name]), network.Names{Topic: name}, failed[name])
			faults = append(faults, "Topic "+name+" cannot be created: "+failed[name].Error())
		}
	}
	for i := range resp.Status {
		if s := &resp.Status[i]; s.StatusCode == StreamsMissingInternalTopics && len(faults) > 0 {
			s.StatusDetail += "; " + strings.Join(faults, " ")
		}
	}
}

// HandleStreamsGroupDescribe serves API key 89, v0-v1 (KIP-1071). Needs Describe on each group and on each topic of its
// topology.
func (h *Handlers) HandleStreamsGroupDescribe(r *network.Request) {
	req := r.Msg.(*kmsg.StreamsGroupDescribeRequest)
	operations := func(id string) int32 { return h.Operations(r, acl.Group(id)) }
	h.groups.StreamsGroupDescribe(req, h.Filter(r, acl.Describe), operations, func(resp *kmsg.StreamsGroupDescribeResponse) {
		for i := range resp.Groups {
			h.redactUnauthorizedStreamsGroup(r, &resp.Groups[i])
		}
		r.Reply(resp)
	})
}

// redactUnauthorizedStreamsGroup replaces a group's description with an error if its topology has a topic that the client may not
// describe.
func (h *Handlers) redactUnauthorizedStreamsGroup(r *network.Request, g *kmsg.StreamsGroupDescribeResponseGroup) {
	if g.Topology == nil {
		return
	}
	for i := range g.Topology.Subtopologies {
		s := &g.Topology.Subtopologies[i]
		names := slices.Concat(s.SourceTopics, s.RepartitionSinkTopics)
		for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			names = append(names, t.Topic)
		}
		for _, name := range names {
			if !h.mayDescribeTopicOfGroup(r, name) {
				rejected := kmsg.NewStreamsGroupDescribeResponseGroup()
				message := "The described group uses topics that the client is not authorized to describe."
				rejected.Group, rejected.ErrorCode, rejected.ErrorMessage = g.Group, int16(protocol.ErrTopicAuthorizationFailed), &message
				*g = rejected
				return
			}
		}
	}
}

// HandleStreamsGroupTopologyDescriptionUpdate serves API key 93, v0 (KIP-1071). Needs Read on the group. Clients send it if
// a heartbeat's response asks for it.
func (h *Handlers) HandleStreamsGroupTopologyDescriptionUpdate(r *network.Request) {
	req := r.Msg.(*kmsg.StreamsGroupTopologyDescriptionUpdateRequest)
	resp := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateResponse()
	if !h.mayRead(r, req.Group) {
		resp.ErrorCode = int16(protocol.ErrGroupAuthorizationFailed)
		r.Reply(resp)
		return
	}
	h.groups.StreamsGroupTopologyDescriptionUpdate(ContextOf(r), req, func(err error) {
		resp.ErrorCode, resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
		r.Reply(resp)
	})
}
