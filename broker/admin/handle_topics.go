package admin

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commandTimeout is the timeout of a metadata command whose request has none.
const commandTimeout = 30 * time.Second

// waitForCommand lets a request wait for the metadata commands that it asks for, with the timeout that the client has set.
func (h *Handlers) waitForCommand(r *network.Request, timeoutMs int32, run func(context.Context)) {
	deadline := time.Now().Add(time.Duration(timeoutMs) * time.Millisecond)
	r.Wait(network.ForStore, deadline, func(ctx context.Context) { run(h.commandContext(ctx, r)) })
}

// waitForStore is waitForCommand for a request without a timeout.
func (h *Handlers) waitForStore(r *network.Request, run func(context.Context)) {
	h.waitForOwnCommand(r, func(ctx context.Context) { run(h.commandContext(ctx, r)) })
}

// waitForOwnCommand is waitForStore for a command that the broker sends in its own name. During an outage of ZooKeeper, Apache Kafka
// holds a request until ZooKeeper is back, and its clients do not retry after a timeout. So there the wait goes on while the client
// is connected.
func (h *Handlers) waitForOwnCommand(r *network.Request, run func(context.Context)) {
	reason := network.ForStore
	if _, onZooKeeper := h.servingStore().(metadata.ZooKeeperStore); onZooKeeper {
		reason = network.ForZooKeeper
	}
	r.Wait(reason, time.Now().Add(commandTimeout), run)
}

func (h *Handlers) commandContext(ctx context.Context, r *network.Request) context.Context {
	client := metadata.WaitingClient{HasLeft: r.Conn.IsAbandoned, IsAtFencedBroker: h.opts.IsFenced}
	return metadata.WithWaitingClient(request.OnBehalfOf(ctx, r), client)
}

// runCommand is waitForCommand for a single command.
func runCommand[In, Out any](h *Handlers, r *network.Request, timeoutMs int32, command func(context.Context, In) (Out, error), in In) (out Out, err error) {
	h.waitForCommand(r, timeoutMs, func(ctx context.Context) { out, err = command(ctx, in) })
	return out, err
}

// callStore is waitForStore for a single command.
func callStore[In, Out any](h *Handlers, r *network.Request, command func(context.Context, In) (Out, error), in In) (out Out, err error) {
	h.waitForStore(r, func(ctx context.Context) { out, err = command(ctx, in) })
	return out, err
}

// HandleCreateTopics serves API key 19, v0-v7 (KIP-4, KIP-464, KIP-525). Needs Create on the cluster or on each topic, and
// DescribeConfigs on a topic for its settings to be shown.
func (h *Handlers) HandleCreateTopics(r *network.Request) {
	req := r.Msg.(*kmsg.CreateTopicsRequest)
	resp := kmsg.NewPtrCreateTopicsResponse()
	onCluster := !h.Decide(r, acl.Create, acl.Cluster()).Denied()
	c := metadata.CreateTopics{ValidateOnly: req.ValidateOnly}
	names := map[string]int{}
	for _, t := range req.Topics {
		names[t.Topic]++
	}
	var rejected []kmsg.CreateTopicsResponseTopic
	spent := map[string]int{} // partitions charged to the quota, by topic
	for _, t := range req.Topics {
		reject := func(code protocol.ErrorCode, message string) {
			out := newCreateTopicEntry(t.Topic)
			out.ErrorCode, out.ErrorMessage = int16(code), &message
			rejected = append(rejected, out)
		}
		switch {
		case t.Topic == "__cluster_metadata":
			names[t.Topic]--
			if names[t.Topic] > 0 {
				continue // a repeated name gets only one entry in the response
			}
			reject(protocol.ErrInvalidRequest, "Creation of internal topic __cluster_metadata is prohibited.")
		case names[t.Topic] > 1:
			c.Topics = append(c.Topics, topicSpecFromRequest(t)) // the store returns one error for all duplicates
		case (!onCluster || h.IsProtected(t.Topic)) && !h.Authorize(r, acl.Create, acl.Topic(t.Topic)):
			reject(protocol.ErrTopicAuthorizationFailed, "Authorization failed.")
		default:
			n := h.Config().WithTieringDefault(topicSpecFromRequest(t))
			if h.Image().Topic(t.Topic) == nil { // only a topic that does not exist yet counts against the quota
				if err := h.chargeMutationQuota(r, request.StrictCreateTopics, req.ValidateOnly, h.PartitionsOf(&n)); err != nil {
					reject(request.CodeOf(err), *request.MessageOf(err))
					continue
				}
				spent[t.Topic] = h.PartitionsOf(&n)
			}
			c.Topics = append(c.Topics, n)
		}
	}
	results, err := runCommand(h, r, req.TimeoutMillis, h.Metadata.CreateTopics, c)
	if err != nil {
		results, spent = nil, nil // the store may still create the topics, so do not refund the quota
		for _, t := range c.Topics {
			results = append(results, metadata.CreateTopicResult{Name: t.Name, Err: err})
		}
	}
	unmade := 0
	for i := range results {
		resp.Topics = append(resp.Topics, h.createTopicResponseEntry(r, &results[i]))
		if results[i].Err != nil {
			unmade += spent[results[i].Name]
		} else if !req.ValidateOnly {
			h.NoteCreator(r, results[i].Name)
		}
	}
	if !req.ValidateOnly {
		request.RefundMutations(r, unmade)
	}
	resp.Topics = append(resp.Topics, rejected...)
	r.Reply(resp)
}

func topicSpecFromRequest(t kmsg.CreateTopicsRequestTopic) metadata.NewTopic {
	n := metadata.NewTopic{Name: t.Topic, Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
	for _, a := range t.ReplicaAssignment {
		n.Assignments = append(n.Assignments, metadata.ReplicaAssignment{Partition: a.Partition, Brokers: a.Replicas})
	}
	for _, c := range t.Configs {
		n.Configs = append(n.Configs, metadata.ConfigEntry{Name: c.Name, Value: c.Value})
	}
	return n
}

func newCreateTopicEntry(name string) kmsg.CreateTopicsResponseTopic {
	out := kmsg.NewCreateTopicsResponseTopic()
	out.Topic, out.NumPartitions, out.ReplicationFactor = name, -1, -1
	out.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	return out
}

// topicConfigMemory is about how many bytes a topic setting takes in a response, as a struct and encoded.
const topicConfigMemory = 160

func (h *Handlers) createTopicResponseEntry(r *network.Request, res *metadata.CreateTopicResult) kmsg.CreateTopicsResponseTopic {
	out := newCreateTopicEntry(res.Name)
	if res.Err != nil {
		out.ErrorCode, out.ErrorMessage = request.ErrorCode(res.Err), request.MessageOf(res.Err)
		return out
	}
	out.TopicID = res.ID
	if !h.Authorize(r, acl.DescribeConfigs, acl.Topic(res.Name)) {
		out.ConfigErrorCode = int16(protocol.ErrTopicAuthorizationFailed)
		return out
	}
	out.NumPartitions, out.ReplicationFactor = res.Partitions, res.ReplicationFactor
	if !r.Charge(0) {
		out.ConfigErrorCode = request.ErrorCode(network.ErrResponseTooLarge) // the topic has been created nevertheless
		return out
	}
	for _, e := range h.withDefaultMinISR(h.describeTopic(h.Image(), nil, res.Configs, nil), res.HasDefaultMinISR) {
		c := kmsg.NewCreateTopicsResponseTopicConfig()
		c.Name = e.Name
		c.Value = e.Value
		c.ReadOnly = e.ReadOnly
		c.Source = int8(e.Source)
		c.IsSensitive = e.IsSensitive
		out.Configs = append(out.Configs, c)
		r.Charge(topicConfigMemory)
	}
	return out
}

// HandleDeleteTopics serves API key 20, v0-v6 (KIP-4, KIP-516). Needs Delete on the cluster, or Describe and Delete on each
// topic. A topic with barnabas.audit.access also needs Alter on the cluster.
func (h *Handlers) HandleDeleteTopics(r *network.Request) {
	req := r.Msg.(*kmsg.DeleteTopicsRequest)
	resp := kmsg.NewPtrDeleteTopicsResponse()
	if !h.Config().Broker().Topics.DeleteEnable {
		h.replyTopicDeletionDisabled(r, req, resp)
		return
	}
	image := h.Image()
	all := !h.Decide(r, acl.Delete, acl.Cluster()).Denied()
	needsACL := func(topic string) bool { return !all || h.IsProtected(topic) }
	add := func(name *string, id protocol.UUID, err error) {
		out := kmsg.NewDeleteTopicsResponseTopic()
		out.Topic, out.TopicID, out.ErrorCode = name, id, request.ErrorCode(err)
		out.ErrorMessage = request.MessageOf(err)
		if code := request.CodeOf(err); out.ErrorMessage == nil && code != protocol.None && code != protocol.ErrRequestTimedOut && r.Version >= 5 {
			out.ErrorMessage = request.DefaultMessage(code)
		}
		resp.Topics = append(resp.Topics, out)
	}
	var refs []metadata.TopicRef
	asked := topicsToDelete(req)
	named := map[metadata.TopicRef]int{}
	for _, t := range asked {
		if (t.Topic == nil) != (t.TopicID == [16]byte{}) {
			named[topicNameOrID(&t)]++
		}
	}
	for _, t := range asked {
		// A topic that is named more than once gets one error and is not deleted.
		if n := named[topicNameOrID(&t)]; n < 0 {
			continue
		} else if n > 1 {
			named[topicNameOrID(&t)] = -1
			add(t.Topic, t.TopicID, duplicateTopicError(&t))
			continue
		}
		switch {
		case t.Topic != nil && t.TopicID != [16]byte{}:
			add(t.Topic, t.TopicID, protocol.Errorf(protocol.ErrInvalidRequest, "You may not specify both topic name and topic id."))
		case t.Topic == nil && t.TopicID == [16]byte{}:
			add(nil, t.TopicID, protocol.Errorf(protocol.ErrInvalidRequest, "Neither topic name nor id were specified."))
		case t.Topic == nil:
			topic := image.TopicByID(t.TopicID)
			switch {
			case topic == nil:
				add(nil, t.TopicID, protocol.ErrUnknownTopicID)
			case !all && !h.Authorize(r, acl.Describe, acl.Topic(topic.Name)):
				add(nil, t.TopicID, protocol.ErrTopicAuthorizationFailed)
			case needsACL(topic.Name) && !h.Authorize(r, acl.Delete, acl.Topic(topic.Name)):
				add(&topic.Name, t.TopicID, protocol.ErrTopicAuthorizationFailed)
			case !h.mayEndAuditByDeletion(r, topic.Name):
				add(&topic.Name, t.TopicID, errDeletesAuditedTopic)
			default:
				if err := request.ChargeMutations(r, request.StrictDeleteTopics, len(topic.Partitions)); err != nil {
					add(&topic.Name, t.TopicID, err)
					continue
				}
				refs = append(refs, metadata.TopicRef{ID: t.TopicID})
			}
		default:
			name := *t.Topic
			switch {
			case !all && !h.Authorize(r, acl.Describe, acl.Topic(name)):
				add(t.Topic, t.TopicID, protocol.ErrTopicAuthorizationFailed)
			case name == "":
				add(t.Topic, t.TopicID, protocol.ErrUnknownTopicOrPartition)
			case image.Topic(name) == nil && needsACL(name) && !h.Decide(r, acl.Delete, acl.Topic(name)).Allowed:
				// The topic does not exist, and the client would not be allowed to delete it. Do not pass it to the store:
				// if another client has just created the topic, the store would delete it without authorization.
				add(t.Topic, t.TopicID, protocol.ErrUnknownTopicOrPartition)
			case image.Topic(name) == nil:
				refs = append(refs, metadata.TopicRef{Name: name})
			case needsACL(name) && !h.Authorize(r, acl.Delete, acl.Topic(name)):
				add(t.Topic, protocol.UUID{}, protocol.ErrTopicAuthorizationFailed)
			case !h.mayEndAuditByDeletion(r, name):
				add(t.Topic, protocol.UUID{}, errDeletesAuditedTopic)
			default:
				if err := request.ChargeMutations(r, request.StrictDeleteTopics, len(image.Topic(name).Partitions)); err != nil {
					add(t.Topic, image.Topic(name).GivenID(), err)
					continue
				}
				refs = append(refs, metadata.TopicRef{Name: name})
			}
		}
	}
	results, err := runCommand(h, r, req.TimeoutMillis, h.Metadata.DeleteTopics, refs)
	if err != nil {
		for _, ref := range refs {
			add(nilIfEmpty(ref.Name), ref.ID, err)
		}
	}
	for _, res := range results {
		add(nilIfEmpty(res.Name), res.ID, res.Err)
	}
	r.Reply(resp)
}

// duplicateTopicError returns the error for a topic that a request names more than once.
func duplicateTopicError(t *kmsg.DeleteTopicsRequestTopic) error {
	what := "id"
	if t.Topic != nil {
		what = "name"
	}
	return protocol.Errorf(protocol.ErrInvalidRequest, "Duplicate topic %s.", what)
}

func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// topicNameOrID returns the name or the id by which a request names a topic.
func topicNameOrID(t *kmsg.DeleteTopicsRequestTopic) metadata.TopicRef {
	if t.Topic != nil {
		return metadata.TopicRef{Name: *t.Topic}
	}
	return metadata.TopicRef{ID: t.TopicID}
}

// topicsToDelete returns the topics of the request in the format of v6. Earlier versions carry only names.
func topicsToDelete(req *kmsg.DeleteTopicsRequest) []kmsg.DeleteTopicsRequestTopic {
	if req.Version >= 6 {
		return req.Topics
	}
	topics := make([]kmsg.DeleteTopicsRequestTopic, len(req.TopicNames))
	for i := range req.TopicNames {
		topics[i].Topic = &req.TopicNames[i]
	}
	return topics
}

func (h *Handlers) replyTopicDeletionDisabled(r *network.Request, req *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) {
	code := protocol.ErrTopicDeletionDisabled
	if r.Version < 3 {
		code = protocol.ErrInvalidRequest
	}
	for _, t := range topicsToDelete(req) {
		out := kmsg.NewDeleteTopicsResponseTopic()
		out.Topic, out.TopicID, out.ErrorCode = t.Topic, t.TopicID, int16(code)
		out.ErrorMessage = request.DefaultMessage(code)
		resp.Topics = append(resp.Topics, out)
	}
	r.Reply(resp)
}

// errGrowsInternalTopic rejects what Apache Kafka accepts. The check is here and not in the controller, so that it also holds
// under Apache Kafka's controllers.
var errGrowsInternalTopic = protocol.Errorf(protocol.ErrInvalidPartitions, "The number of partitions of an internal topic cannot "+
	"be changed: coordinators would no longer find the committed offsets, groups and transactions that it stores.")

// HandleCreatePartitions serves API key 37, v0-v3 (KIP-195, KIP-599). Needs Alter on each topic.
func (h *Handlers) HandleCreatePartitions(r *network.Request) {
	req := r.Msg.(*kmsg.CreatePartitionsRequest)
	resp := kmsg.NewPtrCreatePartitionsResponse()
	c := metadata.CreatePartitions{ValidateOnly: req.ValidateOnly}
	spent := map[string]int{} // partitions charged to the quota, by topic
	add := func(topic string, err error) {
		out := kmsg.NewCreatePartitionsResponseTopic()
		out.Topic, out.ErrorCode, out.ErrorMessage = topic, request.ErrorCode(err), request.MessageOf(err)
		resp.Topics = append(resp.Topics, out)
	}
	for _, t := range req.Topics {
		if !h.Authorize(r, acl.Alter, acl.Topic(t.Topic)) {
			add(t.Topic, protocol.ErrTopicAuthorizationFailed)
			continue
		}
		n := metadata.NewPartitions{Topic: t.Topic, Count: t.Count}
		if t.Assignment != nil {
			n.Assignments = [][]int32{} // an empty list is different from null
		}
		for _, a := range t.Assignment {
			n.Assignments = append(n.Assignments, a.Replicas)
		}
		if topic := h.Image().Topic(t.Topic); topic != nil {
			more := max(0, int(t.Count)-len(topic.Partitions))
			if more > 0 && metadata.IsInternal(t.Topic) {
				add(t.Topic, errGrowsInternalTopic)
				continue
			}
			if err := h.chargeMutationQuota(r, request.StrictCreatePartitions, req.ValidateOnly, more); err != nil {
				add(t.Topic, err)
				continue
			}
			spent[t.Topic] += more
		}
		c.Topics = append(c.Topics, n)
	}
	results, err := runCommand(h, r, req.TimeoutMillis, h.Metadata.CreatePartitions, c)
	if err != nil {
		for _, t := range c.Topics {
			add(t.Topic, err)
		}
	}
	unmade := 0
	for _, res := range results {
		add(res.Topic, res.Err)
		if res.Err != nil {
			unmade += spent[res.Topic]
		}
	}
	if !req.ValidateOnly {
		request.RefundMutations(r, unmade)
	}
	r.Reply(resp)
}
