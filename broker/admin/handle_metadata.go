package admin

import (
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HandleMetadata serves API key 3, v0-v13 (KIP-4, KIP-430, KIP-516). It returns brokers and topics. It creates missing
// topics if auto.create.topics.enable allows it. Needs Describe on each topic, and Create on the cluster or the topic to
// create one.
//
// The response to the request that creates a topic already names the leader, which Apache Kafka cannot do. Some clients from
// 2015 give up if that first response has no leader. There is one exception: if a topic of the same name was deleted
// earlier, the first response (v1 and later) says that the topic does not exist. If the creation takes longer than
// topicWait, the response has no leader, and the creation goes on.
func (h *Handlers) HandleMetadata(r *network.Request) {
	req := r.Msg.(*kmsg.MetadataRequest)
	resp := kmsg.NewPtrMetadataResponse()
	for _, t := range req.Topics {
		noName := t.Topic == nil
		if r.Version < 12 && (noName || (r.Version >= 10 && t.TopicID != [16]byte{})) {
			h.replyMetadataError(r, protocol.ErrInvalidRequest, req)
			return
		}
		if r.Version >= 12 && noName && t.TopicID == [16]byte{} && !anyTopicID(req.Topics) {
			h.replyMetadataError(r, protocol.ErrUnknownServerError, req)
			return
		}
	}
	image := h.RoutingImage()
	all := req.Topics == nil || (r.Version == 0 && len(req.Topics) == 0)
	switch {
	case all:
		for t := range image.Topics() {
			if h.Decide(r, acl.Describe, acl.Topic(t.Name)).Allowed {
				resp.Topics = append(resp.Topics, h.metadataTopic(r, image, t))
			}
		}
	case r.Version >= 12 && anyTopicID(req.Topics):
		seen := make(map[protocol.UUID]bool, len(req.Topics))
		for _, asked := range req.Topics {
			if asked.TopicID != [16]byte{} && !seen[asked.TopicID] { // if there is an id, the name is ignored
				seen[asked.TopicID] = true
				resp.Topics = append(resp.Topics, h.addTopicMetadataByID(r, image, asked.TopicID))
			}
		}
	default:
		image = h.addTopicMetadataByName(r, image, req, resp)
	}
	h.addLiveBrokers(r, image, resp)
	cluster := image.ClusterID()
	resp.ClusterID, resp.ControllerID = &cluster, h.controllerID(image)
	resp.AuthorizedOperations = request.OperationsNotAsked
	if r.Version >= 8 && r.Version <= 10 && req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = 0
		if h.Authorize(r, acl.Describe, acl.Cluster()) {
			resp.AuthorizedOperations = h.Operations(r, acl.Cluster())
		}
	}
	if r.Version >= 8 && req.IncludeTopicAuthorizedOperations {
		for i := range resp.Topics {
			t := &resp.Topics[i]
			if t.Topic != nil && t.ErrorCode != int16(protocol.ErrTopicAuthorizationFailed) {
				t.AuthorizedOperations = h.Operations(r, acl.Topic(*t.Topic))
			}
		}
	}
	r.Reply(resp)
}

func anyTopicID(topics []kmsg.MetadataRequestTopic) bool {
	for _, t := range topics {
		if t.TopicID != [16]byte{} {
			return true
		}
	}
	return false
}

// replyMetadataError responds with an error for the whole request. As on Apache, the response has no brokers.
func (h *Handlers) replyMetadataError(r *network.Request, code protocol.ErrorCode, req *kmsg.MetadataRequest) {
	resp := kmsg.NewPtrMetadataResponse()
	resp.AuthorizedOperations = request.OperationsNotAsked
	resp.ControllerID = -1
	resp.ErrorCode = int16(code) // only v13 has this field
	for _, asked := range req.Topics {
		t := newMetadataTopic()
		t.Topic, t.TopicID, t.ErrorCode = asked.Topic, asked.TopicID, int16(code)
		if t.Topic == nil {
			empty := ""
			t.Topic = &empty
		}
		resp.Topics = append(resp.Topics, t)
	}
	r.Reply(resp)
}

func newMetadataTopic() kmsg.MetadataResponseTopic {
	t := kmsg.NewMetadataResponseTopic()
	t.AuthorizedOperations = request.OperationsNotAsked
	return t
}

func (h *Handlers) addTopicMetadataByID(r *network.Request, image *metadata.Image, id protocol.UUID) kmsg.MetadataResponseTopic {
	topic := image.TopicByID(id)
	if topic == nil {
		t := newMetadataTopic()
		t.TopicID, t.ErrorCode = id, int16(protocol.ErrUnknownTopicID)
		return t
	}
	if !h.Authorize(r, acl.Describe, acl.Topic(topic.Name)) {
		t := newMetadataTopic()
		t.TopicID, t.ErrorCode = id, int16(protocol.ErrTopicAuthorizationFailed)
		return t
	}
	return h.metadataTopic(r, image, topic)
}

// addTopicMetadataByName adds the topics that the request names to the response, and creates missing ones if the client may do so.
// It returns the image that has the new topics.
func (h *Handlers) addTopicMetadataByName(r *network.Request, image *metadata.Image, req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) *metadata.Image {
	mayCreate := (r.Version < 4 || req.AllowAutoTopicCreation) && h.Config().Broker().Topics.AutoCreateEnable
	failed := map[string]protocol.ErrorCode{}
	var missing []string
	for _, asked := range req.Topics {
		name := *asked.Topic
		switch {
		case !h.Authorize(r, acl.Describe, acl.Topic(name)):
			failed[name] = protocol.ErrTopicAuthorizationFailed
		case image.Topic(name) != nil:
		case metadata.InvalidTopicName(name) != "":
			failed[name] = protocol.ErrInvalidTopicException
		case !mayCreate:
			failed[name] = protocol.ErrUnknownTopicOrPartition
		case (h.Decide(r, acl.Create, acl.Cluster()).Denied() || h.IsProtected(name)) && !h.Authorize(r, acl.Create, acl.Topic(name)):
			failed[name] = protocol.ErrTopicAuthorizationFailed
		default:
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		if r.Version > 0 {
			for _, name := range missing {
				if h.Deleted.Has(name) {
					failed[name] = protocol.ErrUnknownTopicOrPartition
				}
			}
		}
		for name, err := range h.CreateInBackground(r, h.autoCreation(missing...)) {
			failed[name] = metadataCodeOf(err)
		}
		image = h.RoutingImage()
	}
	// Existing topics come first, as in Apache's responses.
	slices.SortStableFunc(req.Topics, func(a, c kmsg.MetadataRequestTopic) int {
		known := func(name string) bool { return image.Topic(name) != nil && failed[name] == protocol.None }
		return boolToInt(known(*c.Topic)) - boolToInt(known(*a.Topic))
	})
	seen := map[string]bool{}
	for _, asked := range req.Topics {
		name := *asked.Topic
		if seen[name] {
			continue
		}
		seen[name] = true
		if topic := image.Topic(name); topic != nil && failed[name] == protocol.None {
			resp.Topics = append(resp.Topics, h.metadataTopic(r, image, topic))
			continue
		}
		t := newMetadataTopic()
		t.Topic, t.ErrorCode, t.IsInternal = &name, int16(failed[name]), metadata.IsInternal(name)
		if t.ErrorCode == 0 {
			t.ErrorCode = int16(protocol.ErrLeaderNotAvailable)
		}
		resp.Topics = append(resp.Topics, t)
	}
	return image
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// metadataTopic describes a topic for a client of the listener on which the request arrived.
func (h *Handlers) metadataTopic(r *network.Request, image *metadata.Image, topic *metadata.Topic) kmsg.MetadataResponseTopic {
	t := newMetadataTopic()
	t.Topic, t.TopicID, t.IsInternal = &topic.Name, topic.GivenID(), metadata.IsInternal(topic.Name)
	t.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(topic.Partitions))
	for n := range topic.Partitions {
		p := h.RoutingState(topic, int32(n))
		out := kmsg.NewMetadataResponseTopicPartition()
		out.Partition, out.Leader, out.LeaderEpoch = int32(n), p.Leader, p.LeaderEpoch
		out.Replicas, out.ISR = p.Replicas, p.ISR
		for _, id := range p.Replicas {
			if replica := image.Broker(id); replica == nil || replica.Fenced || !replica.HasDirectory(p.Directory(id)) {
				out.OfflineReplicas = append(out.OfflineReplicas, id)
			}
		}
		out.ErrorCode = int16(h.leaderError(r, image, p))
		if out.ErrorCode != 0 {
			out.Leader = -1
		}
		if r.Version == 0 {
			if alive := liveBrokerIDs(image, p.Replicas); len(alive) < len(p.Replicas) {
				out.Replicas = alive
				if out.ErrorCode == 0 {
					out.ErrorCode = int16(protocol.ErrReplicaNotAvailable)
				}
			}
			out.ISR = liveBrokerIDs(image, p.ISR)
		}
		t.Partitions[n] = out
	}
	return t
}

// leaderError returns the error code if a client cannot use the leader of a partition.
func (h *Handlers) leaderError(r *network.Request, image *metadata.Image, p *metadata.Partition) protocol.ErrorCode {
	if p.Leader == metadata.NoLeader || !image.IsAlive(p.Leader) {
		return protocol.ErrLeaderNotAvailable
	}
	if _, ok := image.Broker(p.Leader).Endpoint(r.Session.Listener.Endpoints()); !ok {
		if r.Key == protocol.KeyMetadata && r.Version < 6 {
			return protocol.ErrLeaderNotAvailable
		}
		return protocol.ErrListenerNotFound
	}
	return protocol.None
}

func liveBrokerIDs(image *metadata.Image, ids []int32) []int32 {
	alive := make([]int32, 0, len(ids))
	for _, id := range ids {
		if image.IsAlive(id) {
			alive = append(alive, id)
		}
	}
	return alive
}

// addLiveBrokers adds the live brokers that have an endpoint for the listener on which the request arrived.
func (h *Handlers) addLiveBrokers(r *network.Request, image *metadata.Image, resp *kmsg.MetadataResponse) {
	for _, broker := range image.Brokers() {
		e, ok := broker.Endpoint(r.Session.Listener.Endpoints())
		if !ok || broker.Fenced {
			continue
		}
		out := kmsg.NewMetadataResponseBroker()
		out.NodeID = broker.ID
		out.Host = e.Host
		out.Port = e.Port
		out.Rack = rackOf(broker)
		resp.Brokers = append(resp.Brokers, out)
	}
}

func rackOf(broker *metadata.Broker) *string {
	if broker.Rack == "" {
		return nil
	}
	return &broker.Rack
}
