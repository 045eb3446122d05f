package group

import (
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// visibleTopics is the [Topics] of a request: the topics that its sender may describe. The snapshot is taken when it is
// first used, not when the request arrives. Requests of one group wait for each other, so a snapshot taken on arrival could
// be used after a newer one, and a newly created topic would then be revoked from the members again.
type visibleTopics struct {
	image  func() *metadata.Image
	newest func() *metadata.Image
	config func() *config.Config
	may    func(name string) bool
}

// describableTopics returns the topics that the sender of a request may describe.
func (h *Handlers) describableTopics(r *network.Request) visibleTopics {
	return visibleTopics{image: sync.OnceValue(h.Metadata.Image), newest: h.Metadata.Image, config: h.Config,
		may: func(name string) bool { return h.Decide(r, acl.Describe, acl.Topic(name)).Allowed }}
}

// AllTopics returns a [Topics] in which any topic can be looked up by name or id, without authorization. Its Names method
// returns no names.
func AllTopics(c *request.Context) Topics {
	return visibleTopics{image: sync.OnceValue(c.Image), newest: c.Image, config: c.Config, may: func(string) bool { return false }}
}

func (v visibleTopics) Fresh() Topics {
	return visibleTopics{image: sync.OnceValue(v.newest), newest: v.newest, config: v.config, may: v.may}
}

func (v visibleTopics) Version() int64 { return v.image().Version() }

func (v visibleTopics) Topic(name string) (id protocol.UUID, partitions int32) {
	if t := v.image().Topic(name); t != nil {
		return t.ID, int32(len(t.Partitions))
	}
	return protocol.UUID{}, 0
}

func (v visibleTopics) Name(id protocol.UUID) string {
	if t := v.image().TopicByID(id); t != nil {
		return t.Name
	}
	return ""
}

func (v visibleTopics) AppendRacks(dst []string, id protocol.UUID, partition int32) []string {
	image := v.image()
	t := image.TopicByID(id)
	if t == nil || int(partition) >= len(t.Partitions) {
		return dst
	}
	for _, replica := range t.Partitions[partition].Replicas {
		if b := image.Broker(replica); b != nil && b.Rack != "" {
			dst = append(dst, b.Rack)
		}
	}
	return dst
}

func (v visibleTopics) RackOfHost(host string) string {
	address, _ := netip.ParseAddr(strings.TrimPrefix(host, "/")) // no network has the zero address
	return v.config().Broker().ClientRacks.Of(address)
}

func (v visibleTopics) Names() []string {
	var names []string
	for t := range v.image().Topics() {
		if v.may(t.Name) {
			names = append(names, t.Name)
		}
	}
	return names
}

// HandleConsumerGroupHeartbeat serves API key 68, v0-v1 (KIP-848). Needs Read on the group and Describe on each topic that
// is named. A pattern matches only topics that the client may describe.
func (h *Handlers) HandleConsumerGroupHeartbeat(r *network.Request) {
	req := r.Msg.(*kmsg.ConsumerGroupHeartbeatRequest)
	reject := func(code protocol.ErrorCode) {
		resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
		resp.ErrorCode = int16(code)
		r.Reply(resp)
	}
	if !h.mayRead(r, req.Group) {
		reject(protocol.ErrGroupAuthorizationFailed)
		return
	}
	for _, name := range req.SubscribedTopicNames {
		if !h.Authorize(r, acl.Describe, acl.Topic(name)) {
			reject(protocol.ErrTopicAuthorizationFailed)
			return
		}
	}
	h.groups.ConsumerGroupHeartbeat(ContextOf(r), req, h.describableTopics(r), func(resp *kmsg.ConsumerGroupHeartbeatResponse) { r.Reply(resp) })
}

// HandleConsumerGroupDescribe serves API key 69, v0-v1 (KIP-848). Needs Describe on each group and on the topics that are
// assigned.
func (h *Handlers) HandleConsumerGroupDescribe(r *network.Request) {
	req := r.Msg.(*kmsg.ConsumerGroupDescribeRequest)
	image := h.Image()
	nameOf := func(id protocol.UUID) string {
		if t := image.TopicByID(id); t != nil {
			return t.Name
		}
		return ""
	}
	operations := func(id string) int32 { return h.Operations(r, acl.Group(id)) }
	h.groups.ConsumerGroupDescribe(req, h.Filter(r, acl.Describe), nameOf, operations, func(resp *kmsg.ConsumerGroupDescribeResponse) {
		for i := range resp.Groups {
			h.redactUnauthorizedConsumerGroup(r, &resp.Groups[i])
		}
		r.Reply(resp)
	})
}

// redactUnauthorizedConsumerGroup replaces a group's description with an error if the group reads a topic that the client may not
// describe.
func (h *Handlers) redactUnauthorizedConsumerGroup(r *network.Request, g *kmsg.ConsumerGroupDescribeResponseGroup) {
	for _, m := range g.Members {
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			if !h.mayDescribeTopicOfGroup(r, t.Topic) {
				rejected := kmsg.NewConsumerGroupDescribeResponseGroup()
				message := "The group has described topic(s) that the client is not authorized to describe."
				rejected.Group, rejected.ErrorCode, rejected.ErrorMessage = g.Group, int16(protocol.ErrTopicAuthorizationFailed), &message
				*g = rejected
				return
			}
		}
	}
}
