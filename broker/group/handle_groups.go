package group

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// ContextOf returns the client id, host and owner of a request, in the form that the coordinator needs.
func ContextOf(r *network.Request) RequestContext {
	return RequestContext{ClientID: r.ClientID, ClientHost: "/" + r.Session.Host.String(), Connection: r.Conn.ID(),
		Owner: coordinator.OwnerOf(r.Session.Principal.String()), Conn: request.ReadingOf(r)}
}

// Lookup returns a function that finds topics for a group's request, authorized for op.
func (h *Handlers) Lookup(r *network.Request, op acl.Operation) TopicLookup {
	return h.lookupIf(r, func(t Topic) bool { return h.Authorize(r, op, acl.Topic(t.Name)) })
}

// mayDescribeTopicOfGroup authorizes a topic in the description of a group. The console describes each group of its list, although
// the person has named neither the group nor its topics. So a denial is not reported for the console, because the report would
// suggest a grant that no user has asked for. A client cannot pose as the console: only a node or a super user can open a session for
// another principal.
func (h *Handlers) mayDescribeTopicOfGroup(r *network.Request, topic string) bool {
	if r.Session.IsRepresented() && r.Session.Listener.Name() == config.ConsoleListener {
		return h.Decide(r, acl.Describe, acl.Topic(topic)).Allowed
	}
	return h.Authorize(r, acl.Describe, acl.Topic(topic))
}

// offsetFetchLookup is the lookup of OffsetFetch. If a request asks for all offsets of a group, the response leaves out the topics that
// the client may not describe. That is not reported as a denial, because the report would suggest a grant for a topic that the client
// has never asked for.
func (h *Handlers) offsetFetchLookup(r *network.Request, req *kmsg.OffsetFetchRequest) TopicLookup {
	groups := req.Groups
	if req.Version < 8 {
		groups = []kmsg.OffsetFetchRequestGroup{singleGroupOf(req)}
	}
	if !slices.ContainsFunc(groups, func(g kmsg.OffsetFetchRequestGroup) bool { return g.Topics == nil }) {
		return h.Lookup(r, acl.Describe)
	}
	named := map[Topic]bool{} // a request has either names or ids
	for _, g := range groups {
		for _, t := range g.Topics {
			named[Topic{Name: t.Topic, ID: t.TopicID}] = true
		}
	}
	return h.lookupIf(r, func(t Topic) bool {
		if named[Topic{Name: t.Name}] || named[Topic{ID: t.ID}] {
			return h.Authorize(r, acl.Describe, acl.Topic(t.Name))
		}
		return h.Decide(r, acl.Describe, acl.Topic(t.Name)).Allowed
	})
}

func (h *Handlers) lookupIf(r *network.Request, isAllowed func(Topic) bool) TopicLookup {
	image := h.Image()
	return func(name string, id protocol.UUID) Topic {
		t := Topic{Name: name, ID: id}
		var topic *metadata.Topic
		if name == "" && (!id.IsZero() || r.Version >= 10) {
			if topic = image.TopicByID(id); topic == nil {
				t.Err = protocol.ErrUnknownTopicID
				return t
			}
		} else {
			topic = image.Topic(name)
		}
		if topic != nil {
			t.Name, t.ID, t.Partitions = topic.Name, topic.ID, int32(len(topic.Partitions))
		}
		switch {
		case !isAllowed(t):
			t.Err = protocol.ErrTopicAuthorizationFailed
		case topic == nil:
			t.Err = protocol.ErrUnknownTopicOrPartition
		}
		return t
	}
}

// Filter returns a function that authorizes op on groups.
func (h *Handlers) Filter(r *network.Request, op acl.Operation) GroupFilter {
	return func(id string) protocol.ErrorCode {
		if h.Authorize(r, op, acl.Group(id)) {
			return protocol.None
		}
		return protocol.ErrGroupAuthorizationFailed
	}
}

func (h *Handlers) mayRead(r *network.Request, id string) bool {
	return h.Authorize(r, acl.Read, acl.Group(id))
}

// HandleJoinGroup serves API key 11, v0-v9 (KIP-394, KIP-345, KIP-559, KIP-800). Needs Read on the group. In a consumer
// group, the patterns of other members are matched against the topics that this client may describe.
func (h *Handlers) HandleJoinGroup(r *network.Request) {
	req := r.Msg.(*kmsg.JoinGroupRequest)
	if !h.mayRead(r, req.Group) {
		resp := kmsg.NewPtrJoinGroupResponse()
		resp.ErrorCode, resp.MemberID = int16(protocol.ErrGroupAuthorizationFailed), req.MemberID
		resp.Generation = -1
		if r.Version < 7 { // the protocol is nullable only from v7
			resp.Protocol = new(string)
		}
		r.Reply(resp)
		return
	}
	r.Park(network.ForMembers, network.OwnDeadline, nil)
	h.groups.JoinGroup(ContextOf(r), req, h.describableTopics(r), func(resp *kmsg.JoinGroupResponse) { r.Reply(resp) })
}

// HandleSyncGroup serves API key 14, v0-v5 (KIP-345, KIP-559). Needs Read on the group.
func (h *Handlers) HandleSyncGroup(r *network.Request) {
	req := r.Msg.(*kmsg.SyncGroupRequest)
	resp := kmsg.NewPtrSyncGroupResponse()
	switch {
	case r.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil):
		// Apache checks this before it authorizes.
		resp.ErrorCode = int16(protocol.ErrInconsistentGroupProtocol)
		r.Reply(resp)
	case !h.mayRead(r, req.Group):
		resp.ErrorCode = int16(protocol.ErrGroupAuthorizationFailed)
		r.Reply(resp)
	default:
		r.Park(network.ForMembers, network.OwnDeadline, nil)
		h.groups.SyncGroup(ContextOf(r), req, func(resp *kmsg.SyncGroupResponse) { r.Reply(resp) })
	}
}

// HandleHeartbeat serves API key 12, v0-v4. Needs Read on the group.
func (h *Handlers) HandleHeartbeat(r *network.Request) {
	req := r.Msg.(*kmsg.HeartbeatRequest)
	if !h.mayRead(r, req.Group) {
		resp := kmsg.NewPtrHeartbeatResponse()
		resp.ErrorCode = int16(protocol.ErrGroupAuthorizationFailed)
		r.Reply(resp)
		return
	}
	h.groups.Heartbeat(ContextOf(r), req, func(resp *kmsg.HeartbeatResponse) { r.Reply(resp) })
}

// HandleLeaveGroup serves API key 13, v0-v5 (KIP-345, KIP-800). Needs Read on the group.
func (h *Handlers) HandleLeaveGroup(r *network.Request) {
	req := r.Msg.(*kmsg.LeaveGroupRequest)
	if !h.mayRead(r, req.Group) {
		resp := kmsg.NewPtrLeaveGroupResponse()
		resp.ErrorCode = int16(protocol.ErrGroupAuthorizationFailed)
		r.Reply(resp)
		return
	}
	h.groups.LeaveGroup(ContextOf(r), req, func(resp *kmsg.LeaveGroupResponse) { r.Reply(resp) })
}

// HandleOffsetCommit serves API key 8, v0-v10 (KIP-211, KIP-320, KIP-848). Needs Read on the group and on each topic.
func (h *Handlers) HandleOffsetCommit(r *network.Request) {
	req := r.Msg.(*kmsg.OffsetCommitRequest)
	if !h.mayRead(r, req.Group) {
		resp := kmsg.NewPtrOffsetCommitResponse()
		for _, t := range req.Topics {
			topic := kmsg.NewOffsetCommitResponseTopic()
			topic.Topic, topic.TopicID = t.Topic, t.TopicID
			for _, p := range t.Partitions {
				out := kmsg.NewOffsetCommitResponseTopicPartition()
				out.Partition, out.ErrorCode = p.Partition, int16(protocol.ErrGroupAuthorizationFailed)
				topic.Partitions = append(topic.Partitions, out)
			}
			resp.Topics = append(resp.Topics, topic)
		}
		r.Reply(resp)
		return
	}
	image := h.Image()
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.OffsetCommitRequestTopic) bool {
		topic := image.Topic(t.Topic)
		if r.Version >= 10 {
			topic = image.TopicByID(t.TopicID)
		}
		return len(t.Partitions) == 0 && h.omitsPartitionlessTopic(r, topic)
	})
	if store, ok := metadata.Serving(h.Metadata).(v0OffsetStore); ok && r.Version == 0 {
		h.commitV0Offsets(r, req, store)
		return
	}
	h.opts.WaitForTopic(r, OffsetsTopic) // if this fails, the group has no coordinator and the response says so
	h.groups.OffsetCommit(ContextOf(r), req, h.Lookup(r, acl.Read), func(resp *kmsg.OffsetCommitResponse) {
		mergeCommitResponseTopics(resp)
		r.Reply(resp)
	})
}

// omitsPartitionlessTopic reports whether a response about offsets omits a topic that the request names without partitions. Apache
// Kafka omits such a topic if it exists. A topic that the client may not read is treated like one that does not
// exist, so that the response does not reveal it.
func (h *Handlers) omitsPartitionlessTopic(r *network.Request, topic *metadata.Topic) bool {
	return topic != nil && h.Decide(r, acl.Read, acl.Topic(topic.Name)).Allowed
}

// mergeCommitResponseTopics merges the response entries of a topic that the request names more than once.
func mergeCommitResponseTopics(resp *kmsg.OffsetCommitResponse) {
	type topic struct {
		name string
		id   [16]byte
	}
	at := make(map[topic]int, len(resp.Topics))
	merged := resp.Topics[:0]
	for _, t := range resp.Topics {
		key := topic{t.Topic, t.TopicID}
		if i, again := at[key]; again {
			merged[i].Partitions = append(merged[i].Partitions, t.Partitions...)
			continue
		}
		at[key] = len(merged)
		merged = append(merged, t)
	}
	resp.Topics = merged
}

// mayBeStartingConsumer tells the request of a consumer from that of a monitor, as far as that is possible.
func (h *Handlers) mayBeStartingConsumer(r *network.Request, req *kmsg.OffsetFetchRequest) bool {
	id := req.Group
	if len(req.Groups) > 0 {
		id = req.Groups[0].Group
	}
	isEarly := request.ReadingOf(r).CountOffsetFetch()
	// The response does not depend on this permission, so the table of APIs does not list it.
	return isEarly && len(req.Groups) <= 1 && h.Access.Authorize(r.Session.Principal, r.Session.Host, acl.Read, acl.Group(id)).Allowed
}

// HandleOffsetFetch serves API key 9, v0-v10 (KIP-447, KIP-709, KIP-848). Needs Describe on each group and on each topic.
func (h *Handlers) HandleOffsetFetch(r *network.Request) {
	req := r.Msg.(*kmsg.OffsetFetchRequest)
	if store, ok := metadata.Serving(h.Metadata).(v0OffsetStore); ok && r.Version == 0 {
		h.fetchV0Offsets(r, req, store)
		return
	}
	if r.Version == 0 && h.Decide(r, acl.Describe, acl.Group(req.Group)).Allowed {
		// __consumer_offsets is normally created by FindCoordinator, but clients that use v0 do not send that request
		// first.
		h.opts.WaitForTopic(r, OffsetsTopic)
	}
	if r.Version >= 10 {
		// Topics with unknown ids come last.
		image := h.Image()
		for _, g := range req.Groups {
			slices.SortStableFunc(g.Topics, func(x, y kmsg.OffsetFetchRequestGroupTopic) int {
				return cmp.Compare(unknownTopicError(image, x.TopicID), unknownTopicError(image, y.TopicID))
			})
		}
	}
	rc := ContextOf(r)
	if !h.mayBeStartingConsumer(r, req) {
		rc.Conn = nil
	}
	client := request.ClientOf(r)
	usesLibrdkafka := isLibrdkafka(client.SoftwareName, client.SoftwareVersion)
	awaitChecks := h.beginStampChecks(r, req)
	proof := h.confirmCoordinator(r, req)
	unchecked := awaitChecks()
	h.groups.OffsetFetch(rc, req, unchecked.after(proof.filter), h.offsetFetchLookup(r, req),
		func(resp *kmsg.OffsetFetchResponse) {
			if proof.isMissing {
				r.HangUp(replication.ErrUnproven)
				return
			}
			if r.Version == 0 && h.opts.FormerOffsets != nil {
				h.addFormerOffsets(req.Group, resp)
			}
			if usesLibrdkafka {
				makeLibrdkafkaRetry(resp)
			}
			r.Reply(resp)
		})
}

func unknownTopicError(image *metadata.Image, id protocol.UUID) int {
	if image.TopicByID(id) == nil {
		return 1
	}
	return 0
}

// HandleOffsetDelete serves API key 47, v0 (KIP-496). Needs Delete on the group and Read on each topic.
func (h *Handlers) HandleOffsetDelete(r *network.Request) {
	req := r.Msg.(*kmsg.OffsetDeleteRequest)
	if !h.Authorize(r, acl.Delete, acl.Group(req.Group)) {
		resp := kmsg.NewPtrOffsetDeleteResponse()
		resp.ErrorCode = int16(protocol.ErrGroupAuthorizationFailed)
		r.Reply(resp)
		return
	}
	image := h.Image()
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.OffsetDeleteRequestTopic) bool {
		return len(t.Partitions) == 0 && h.omitsPartitionlessTopic(r, image.Topic(t.Topic))
	})
	h.groups.OffsetDelete(ContextOf(r), req, h.Lookup(r, acl.Read), func(resp *kmsg.OffsetDeleteResponse) {
		mergeOffsetDeleteResults(resp)
		r.Reply(resp)
	})
}

// mergeOffsetDeleteResults merges the results for each topic. Partitions that were rejected before the group was consulted (unknown or
// not authorized) come first.
func mergeOffsetDeleteResults(resp *kmsg.OffsetDeleteResponse) {
	rejected := func(p kmsg.OffsetDeleteResponseTopicPartition) bool {
		return p.ErrorCode == int16(protocol.ErrUnknownTopicOrPartition) || p.ErrorCode == int16(protocol.ErrTopicAuthorizationFailed)
	}
	at := make(map[string]int, len(resp.Topics))
	var merged []kmsg.OffsetDeleteResponseTopic
	take := func(want bool) {
		for _, t := range resp.Topics {
			first := len(t.Partitions) == 0 && want
			for _, p := range t.Partitions {
				if rejected(p) != want {
					continue
				}
				first = true
				break
			}
			if !first {
				continue
			}
			i, ok := at[t.Topic]
			if !ok {
				i = len(merged)
				at[t.Topic] = i
				merged = append(merged, kmsg.OffsetDeleteResponseTopic{Topic: t.Topic})
			}
			for _, p := range t.Partitions {
				if rejected(p) == want {
					merged[i].Partitions = append(merged[i].Partitions, p)
				}
			}
		}
	}
	take(true)
	take(false)
	resp.Topics = merged
}

// HandleDescribeGroups serves API key 15, v0-v6 (KIP-430, KIP-345, KIP-1043). Needs Describe on each group.
func (h *Handlers) HandleDescribeGroups(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeGroupsRequest)
	var operations func(string) int32
	if req.IncludeAuthorizedOperations {
		operations = func(id string) int32 { return h.Operations(r, acl.Group(id)) }
	}
	h.groups.DescribeGroups(ContextOf(r), req, h.Filter(r, acl.Describe), operations,
		func(resp *kmsg.DescribeGroupsResponse) { r.Reply(resp) })
}

// HandleListGroups serves API key 16, v0-v5 (KIP-518, KIP-848). With Describe on the cluster it lists all groups, otherwise
// only those on which the principal has Describe.
func (h *Handlers) HandleListGroups(r *network.Request) {
	req := r.Msg.(*kmsg.ListGroupsRequest)
	filter := func(id string) protocol.ErrorCode {
		if h.Decide(r, acl.Describe, acl.Group(id)).Allowed {
			return protocol.None
		}
		return protocol.ErrGroupAuthorizationFailed
	}
	if h.Decide(r, acl.Describe, acl.Cluster()).Allowed {
		filter = nil
	}
	h.groups.ListGroups(ContextOf(r), req, filter, func(resp *kmsg.ListGroupsResponse) { r.Reply(resp) })
}

// HandleDeleteGroups serves API key 42, v0-v2 (KIP-229). Needs Delete on each group.
func (h *Handlers) HandleDeleteGroups(r *network.Request) {
	req := r.Msg.(*kmsg.DeleteGroupsRequest)
	h.groups.DeleteGroups(ContextOf(r), req, h.Filter(r, acl.Delete), func(resp *kmsg.DeleteGroupsResponse) { r.Reply(resp) })
}
