package admin

import (
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HandleDescribeCluster serves API key 60, v0-v2 (KIP-700, KIP-919, KIP-1073). It returns the brokers. Needs no permission,
// except Describe on the cluster to get the authorized operations.
func (h *Handlers) HandleDescribeCluster(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeClusterRequest)
	resp := newDescribeClusterResponse(r, brokerEndpoints)
	if resp.ErrorCode != 0 {
		r.Reply(resp)
		return
	}
	image := h.RoutingImage()
	resp.ClusterID, resp.ControllerID = image.ClusterID(), h.controllerID(image)
	for _, broker := range image.Brokers() {
		e, ok := broker.Endpoint(r.Session.Listener.Endpoints())
		if !ok || (broker.Fenced && !(r.Version >= 2 && req.IncludeFencedBrokers)) {
			continue
		}
		out := kmsg.NewDescribeClusterResponseBroker()
		out.NodeID = broker.ID
		out.Host = e.Host
		out.Port = e.Port
		out.Rack = rackOf(broker)
		out.IsFenced = broker.Fenced
		resp.Brokers = append(resp.Brokers, out)
	}
	h.replyDescribeCluster(r, resp)
}

// The endpoint types of DescribeCluster.
const (
	brokerEndpoints     = 1
	controllerEndpoints = 2
)

// newDescribeClusterResponse returns an empty response. It has an error if the request asks for another type of endpoint
// than the listener has.
func newDescribeClusterResponse(r *network.Request, served int8) *kmsg.DescribeClusterResponse {
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.ClusterAuthorizedOperations = request.OperationsNotAsked
	asked := r.Msg.(*kmsg.DescribeClusterRequest).EndpointType
	if r.Version == 0 {
		asked = brokerEndpoints
	}
	names := map[int8]string{brokerEndpoints: "BROKER", controllerEndpoints: "CONTROLLER"}
	switch {
	case asked == served:
		resp.EndpointType = served
	case names[asked] == "":
		resp.ErrorCode, resp.ErrorMessage = int16(protocol.ErrUnsupportedEndpointType), new("Unsupported endpoint type "+itoa(int64(asked)))
	default:
		resp.ErrorCode = int16(protocol.ErrMismatchedEndpointType)
		if r.Version == 0 { // it has no such code
			resp.ErrorCode = int16(protocol.ErrInvalidRequest)
		}
		resp.ErrorMessage = new("The request was sent to an endpoint of type " + names[served] + ", but we wanted an endpoint of type " + names[asked])
	}
	return resp
}

// replyDescribeCluster adds the authorized operations if the request asks for them, and sends the response.
func (h *Handlers) replyDescribeCluster(r *network.Request, resp *kmsg.DescribeClusterResponse) {
	if r.Msg.(*kmsg.DescribeClusterRequest).IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = 0
		if h.Authorize(r, acl.Describe, acl.Cluster()) {
			resp.ClusterAuthorizedOperations = h.Operations(r, acl.Cluster())
		}
	}
	r.Reply(resp)
}

// HandleDescribeTopicPartitions serves API key 75, v0 (KIP-966). It returns topics page by page. Needs Describe on each
// topic.
func (h *Handlers) HandleDescribeTopicPartitions(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeTopicPartitionsRequest)
	resp := kmsg.NewPtrDescribeTopicPartitionsResponse()
	image := h.Image()
	var names []string
	all := len(req.Topics) == 0
	if all {
		for t := range image.Topics() {
			names = append(names, t.Name)
		}
	} else {
		for _, t := range req.Topics {
			names = append(names, t.Topic)
		}
		slices.Sort(names)
		names = slices.Compact(names)
	}
	first := int32(0)
	if c := req.Cursor; c != nil {
		i, found := slices.BinarySearch(names, c.Topic)
		if c.Partition < 0 || (!found && !all) {
			rejectInvalidCursor(r, req)
			return
		}
		names = names[i:]
		if len(names) > 0 && names[0] == c.Topic {
			first = c.Partition
		}
	}
	left := int(max(1, min(req.ResponsePartitionLimit, h.Config().Broker().Network.MaxRequestPartitionSizeLimit)))
	for i, name := range names {
		out := kmsg.NewDescribeTopicPartitionsResponseTopic()
		out.Topic = &names[i]
		topic := image.Topic(name)
		from := first
		first = 0 // the cursor's partition applies only to the first topic, even if that does not exist
		if (all && !h.Decide(r, acl.Describe, acl.Topic(name)).Allowed) || (!all && !h.Authorize(r, acl.Describe, acl.Topic(name))) {
			if !all {
				out.ErrorCode = int16(protocol.ErrTopicAuthorizationFailed)
				resp.Topics = append(resp.Topics, out)
			}
			continue
		}
		if left == 0 {
			// The next page begins with this name, even if no such topic exists.
			next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
			next.Topic, next.Partition = name, from
			resp.NextCursor = &next
			break
		}
		out.AuthorizedOperations = h.Operations(r, acl.Topic(name))
		if topic == nil {
			out.ErrorCode, out.IsInternal = int16(protocol.ErrUnknownTopicOrPartition), metadata.IsInternal(name)
			if metadata.InvalidTopicName(name) != "" {
				out.ErrorCode = int16(protocol.ErrInvalidTopicException)
			}
			resp.Topics = append(resp.Topics, out)
			continue
		}
		out.TopicID, out.IsInternal = topic.GivenID(), metadata.IsInternal(name)
		n := from
		for ; left > 0 && int(n) < len(topic.Partitions); n++ {
			out.Partitions = append(out.Partitions, h.describedPartition(r, image, topic, n))
			left--
		}
		resp.Topics = append(resp.Topics, out)
		if int(n) < len(topic.Partitions) {
			next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
			next.Topic, next.Partition = name, n
			resp.NextCursor = &next
			break
		}
	}
	r.Reply(resp)
}

// rejectInvalidCursor responds to a request with an invalid cursor.
func rejectInvalidCursor(r *network.Request, req *kmsg.DescribeTopicPartitionsRequest) {
	resp := kmsg.NewPtrDescribeTopicPartitionsResponse()
	for i := range req.Topics {
		out := kmsg.NewDescribeTopicPartitionsResponseTopic()
		out.Topic, out.ErrorCode, out.AuthorizedOperations = &req.Topics[i].Topic, int16(protocol.ErrInvalidRequest), request.OperationsNotAsked
		resp.Topics = append(resp.Topics, out)
	}
	r.Reply(resp)
}

func (h *Handlers) describedPartition(r *network.Request, image *metadata.Image,
	topic *metadata.Topic, n int32) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	p := h.RoutingState(topic, n)
	out := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
	out.Partition, out.LeaderID, out.LeaderEpoch = n, p.Leader, p.LeaderEpoch
	out.Replicas, out.ISR = p.Replicas, p.ISR
	out.EligibleLeaderReplicas, out.LastKnownELR = []int32{}, []int32{}
	if p.Eligible != nil {
		out.EligibleLeaderReplicas, out.LastKnownELR = append([]int32{}, p.Eligible.Leaders...), append([]int32{}, p.Eligible.LastKnown...)
	}
	for _, id := range p.Replicas {
		if !image.IsAlive(id) {
			out.OfflineReplicas = append(out.OfflineReplicas, id)
		}
	}
	out.ErrorCode = int16(h.leaderError(r, image, p))
	if out.ErrorCode != 0 {
		out.LeaderID = -1
	}
	return out
}

// HandleDescribeProducers serves API key 61, v0 (KIP-664). It returns the active producers of partitions. Needs Read on each
// topic.
func (h *Handlers) HandleDescribeProducers(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeProducersRequest)
	resp := kmsg.NewPtrDescribeProducersResponse()
	for _, t := range req.Topics {
		topic := kmsg.NewDescribeProducersResponseTopic()
		topic.Topic = t.Topic
		for _, n := range t.Partitions {
			out := kmsg.NewDescribeProducersResponseTopicPartition()
			out.Partition = n
			producers, err := h.activeProducers(r, t.Topic, n)
			if len(producers) > 0 && r.Rejects(protocol.TopicPartition{Topic: t.Topic, Partition: n}) {
				producers, err = nil, network.ErrRepeated
			}
			r.Charge(len(producers) * producerBytes)
			if err != nil {
				out.ErrorCode, out.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
			}
			out.ActiveProducers = producers
			topic.Partitions = append(topic.Partitions, out)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	r.Reply(resp)
}

// producerBytes is about how many bytes one producer takes in a response.
const producerBytes = 64

func (h *Handlers) activeProducers(r *network.Request, topic string, n int32) ([]kmsg.DescribeProducersResponseTopicPartitionActiveProducer, error) {
	if why := metadata.InvalidTopicName(topic); why != "" {
		return nil, protocol.Errorf(protocol.ErrInvalidTopicException, "Topic name is invalid: %s", why)
	}
	if !h.Authorize(r, acl.Read, acl.Topic(topic)) {
		return nil, &protocol.Error{Code: protocol.ErrTopicAuthorizationFailed, Message: *request.DefaultMessage(protocol.ErrTopicAuthorizationFailed)}
	}
	partition, err := h.HostedPartition(topic, n)
	if err != nil {
		if h.Image().Topic(topic) != nil {
			return nil, err // the topic exists, so respond with the error code alone
		}
		return nil, &protocol.Error{Code: protocol.ErrUnknownTopicOrPartition, Message: *request.DefaultMessage(protocol.ErrUnknownTopicOrPartition)}
	}
	l, _, err := partition.Leader(-1)
	if err != nil {
		return nil, err
	}
	var out []kmsg.DescribeProducersResponseTopicPartitionActiveProducer
	for _, p := range l.ActiveProducers() {
		o := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
		o.ProducerID, o.ProducerEpoch, o.LastSequence = p.ProducerID, int32(p.ProducerEpoch), p.LastSequence
		o.LastTimestamp, o.CoordinatorEpoch, o.CurrentTxnStartOffset = p.LastTimestamp, p.CoordinatorEpoch, p.TxnStartOffset
		out = append(out, o)
	}
	return out, nil
}

// HandleElectLeaders serves API key 43, v0-v2 (KIP-460). Needs Alter on the cluster.
func (h *Handlers) HandleElectLeaders(r *network.Request) {
	req := r.Msg.(*kmsg.ElectLeadersRequest)
	resp := kmsg.NewPtrElectLeadersResponse()
	byTopic := map[string]int{}
	topicOf := func(name string) int {
		i, ok := byTopic[name]
		if !ok {
			i = len(resp.Topics)
			byTopic[name] = i
			t := kmsg.NewElectLeadersResponseTopic()
			t.Topic = name
			resp.Topics = append(resp.Topics, t)
		}
		return i
	}
	addTo := func(i int, tp protocol.TopicPartition, err error) {
		out := kmsg.NewElectLeadersResponseTopicPartition()
		out.Partition, out.ErrorCode, out.ErrorMessage = tp.Partition, request.ErrorCode(err), request.MessageOf(err)
		if code := request.CodeOf(err); out.ErrorMessage == nil && err != nil && code != protocol.ErrRequestTimedOut {
			out.ErrorMessage = request.DefaultMessage(code)
		}
		resp.Topics[i].Partitions = append(resp.Topics[i].Partitions, out)
	}
	add := func(tp protocol.TopicPartition, err error) { addTo(topicOf(tp.Topic), tp, err) }
	c := metadata.ElectLeaders{Type: metadata.ElectionType(req.ElectionType), All: req.Topics == nil}
	for _, t := range req.Topics {
		for _, n := range t.Partitions {
			c.Partitions = append(c.Partitions, protocol.TopicPartition{Topic: t.Topic, Partition: n})
		}
	}
	if r.Version == 0 {
		c.Type = metadata.ElectPreferred
	}
	if !h.Authorize(r, acl.Alter, acl.Cluster()) {
		resp.ErrorCode = int16(protocol.ErrClusterAuthorizationFailed)
		for _, tp := range c.Partitions {
			add(tp, protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "Alter on Cluster:kafka-cluster is not allowed."))
		}
		r.Reply(resp)
		return
	}
	if !c.All && len(req.Topics) == 0 {
		r.Reply(resp) // no partitions, so the election type does not matter
		return
	}
	if c.Type != metadata.ElectPreferred && c.Type != metadata.ElectUnclean {
		resp.ErrorCode = int16(protocol.ErrInvalidRequest)
		for _, asked := range req.Topics {
			t := kmsg.NewElectLeadersResponseTopic()
			t.Topic = asked.Topic
			resp.Topics = append(resp.Topics, t)
			for _, n := range asked.Partitions {
				addTo(len(resp.Topics)-1, protocol.TopicPartition{Topic: t.Topic, Partition: n},
					protocol.Errorf(protocol.ErrInvalidRequest, "Unknown election type %d", req.ElectionType))
			}
		}
		r.Reply(resp)
		return
	}
	// The timeout limits the wait for the new leaders to take over. In this broker they have already taken over when the
	// store returns, so a timeout of 0 is accepted, as by Apache Kafka with ZooKeeper. Apache Kafka with KRaft rejects 0.
	var results []metadata.PartitionResult
	var err error
	if req.TimeoutMillis > 0 {
		results, err = runCommand(h, r, req.TimeoutMillis, h.Metadata.ElectLeaders, c)
	} else {
		results, err = callStore(h, r, h.Metadata.ElectLeaders, c)
	}
	if err != nil {
		resp.ErrorCode = request.ErrorCode(err)
		for _, tp := range c.Partitions {
			add(tp, err)
		}
	} else if c.All {
		for t := range h.Image().Topics() {
			topicOf(t.Name)
		}
		for _, res := range results {
			add(res.TopicPartition, res.Err)
		}
	} else {
		// One result for each partition of the request, grouped by topic as in the request.
		for _, asked := range req.Topics {
			t := kmsg.NewElectLeadersResponseTopic()
			t.Topic = asked.Topic
			resp.Topics = append(resp.Topics, t)
			for _, res := range results[:len(asked.Partitions)] {
				addTo(len(resp.Topics)-1, res.TopicPartition, res.Err)
			}
			results = results[len(asked.Partitions):]
		}
	}
	r.Reply(resp)
}

// HandleAlterPartitionReassignments serves API key 45, v0-v1 (KIP-455). Needs Alter on the cluster.
func (h *Handlers) HandleAlterPartitionReassignments(r *network.Request) {
	req := r.Msg.(*kmsg.AlterPartitionAssignmentsRequest)
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.AllowReplicationFactorChange = r.Version == 0 || req.AllowReplicationFactorChange || len(req.Topics) == 0
	if !h.Authorize(r, acl.Alter, acl.Cluster()) {
		resp.ErrorCode, resp.ErrorMessage = request.Explain(protocol.ErrClusterAuthorizationFailed)
		for _, t := range req.Topics {
			topic := kmsg.NewAlterPartitionAssignmentsResponseTopic()
			topic.Topic = t.Topic
			for _, p := range t.Partitions {
				out := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
				out.Partition, out.ErrorCode, out.ErrorMessage = p.Partition, resp.ErrorCode, resp.ErrorMessage
				topic.Partitions = append(topic.Partitions, out)
			}
			resp.Topics = append(resp.Topics, topic)
		}
		r.Reply(resp)
		return
	}
	c := metadata.AlterReassignments{KeepReplicationFactor: r.Version > 0 && !req.AllowReplicationFactorChange}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			c.Reassignments = append(c.Reassignments, metadata.Reassignment{
				TopicPartition: protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}, Replicas: p.Replicas})
		}
	}
	results, err := runCommand(h, r, req.TimeoutMillis, h.Metadata.AlterPartitionReassignments, c)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
	}
	if err == nil {
		for _, asked := range req.Topics {
			t := kmsg.NewAlterPartitionAssignmentsResponseTopic()
			t.Topic = asked.Topic
			for _, res := range results[:len(asked.Partitions)] {
				out := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
				out.Partition, out.ErrorCode, out.ErrorMessage = res.Partition, request.ErrorCode(res.Err), request.MessageOf(res.Err)
				if code := request.CodeOf(res.Err); out.ErrorMessage == nil && res.Err != nil && code != protocol.ErrNoReassignmentInProgress {
					out.ErrorMessage = request.DefaultMessage(code)
				}
				t.Partitions = append(t.Partitions, out)
			}
			results = results[len(asked.Partitions):]
			resp.Topics = append(resp.Topics, t)
		}
	}
	if len(req.Topics) == 0 && resp.ErrorCode == 0 {
		resp.ErrorMessage = new(string)
	}
	r.Reply(resp)
}

// HandleListPartitionReassignments serves API key 46, v0 (KIP-455). Needs Describe on the cluster. As on Apache, the timeout
// of the request is ignored.
func (h *Handlers) HandleListPartitionReassignments(r *network.Request) {
	req := r.Msg.(*kmsg.ListPartitionReassignmentsRequest)
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	if !h.Authorize(r, acl.Describe, acl.Cluster()) {
		resp.ErrorCode, resp.ErrorMessage = request.Explain(protocol.ErrClusterAuthorizationFailed)
		for _, t := range req.Topics { // echo the partitions of the request, without data
			topic := kmsg.NewListPartitionReassignmentsResponseTopic()
			topic.Topic = t.Topic
			for _, n := range t.Partitions {
				out := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
				out.Partition = n
				topic.Partitions = append(topic.Partitions, out)
			}
			resp.Topics = append(resp.Topics, topic)
		}
		r.Reply(resp)
		return
	}
	var asked []protocol.TopicPartition
	if req.Topics != nil {
		asked = []protocol.TopicPartition{}
	}
	for _, t := range req.Topics {
		for _, n := range t.Partitions {
			asked = append(asked, protocol.TopicPartition{Topic: t.Topic, Partition: n})
		}
	}
	var states []metadata.ReassignmentState
	var err error
	h.waitForOwnCommand(r, func(ctx context.Context) { states, err = h.Metadata.ListPartitionReassignments(ctx, asked) })
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
	}
	for _, s := range states {
		last := len(resp.Topics) - 1
		if last < 0 || resp.Topics[last].Topic != s.Topic {
			t := kmsg.NewListPartitionReassignmentsResponseTopic()
			t.Topic = s.Topic
			resp.Topics = append(resp.Topics, t)
			last++
		}
		out := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
		out.Partition = s.Partition
		out.Replicas = s.Replicas
		out.AddingReplicas = s.Adding
		out.RemovingReplicas = s.Removing
		resp.Topics[last].Partitions = append(resp.Topics[last].Partitions, out)
	}
	r.Reply(resp)
}

// HandleUpdateFeatures serves API key 57, v0-v2 (KIP-584). Needs Alter on the cluster. If one update is rejected, none is
// applied, and the response names the first rejected update, as in Apache Kafka 4.x.
func (h *Handlers) HandleUpdateFeatures(r *network.Request) {
	req := r.Msg.(*kmsg.UpdateFeaturesRequest)
	resp := kmsg.NewPtrUpdateFeaturesResponse()
	if !h.Authorize(r, acl.Alter, acl.Cluster()) {
		resp.ErrorCode, resp.ErrorMessage = request.Explain(protocol.ErrClusterAuthorizationFailed)
		r.Reply(resp)
		return
	}
	var updates []metadata.FeatureUpdate
	at := map[string]int{} // maps a feature name to its index in updates
	for _, u := range req.FeatureUpdates {
		up := metadata.FeatureUpdate{Name: u.Feature, Level: u.MaxVersionLevel, Upgrade: metadata.FeatureUpgrade(u.UpgradeType)}
		if r.Version == 0 {
			up.Upgrade = metadata.FeatureUpgradeOnly
			if u.AllowDowngrade {
				up.Upgrade = metadata.FeatureSafeDowngrade
			}
		}
		// If a feature is named more than once, the last update wins.
		if i, again := at[up.Name]; again {
			updates[i] = up
			continue
		}
		at[up.Name] = len(updates)
		updates = append(updates, up)
	}
	var results []metadata.FeatureResult
	var err error
	h.waitForStore(r, func(ctx context.Context) {
		results, err = h.Metadata.UpdateFeatures(ctx, updates, r.Version >= 1 && req.ValidateOnly)
	})
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
	}
	for _, res := range results {
		if res.Err != nil {
			resp.ErrorCode, resp.ErrorMessage = request.ErrorCode(res.Err), request.MessageOf(res.Err)
			if resp.ErrorMessage != nil {
				*resp.ErrorMessage = protocol.CutMessage("The update failed for all features since the following feature had an error: " + *resp.ErrorMessage)
			}
			resp.Results = nil
			break
		}
		out := kmsg.NewUpdateFeaturesResponseResult()
		out.Feature = res.Name
		resp.Results = append(resp.Results, out)
	}
	r.Reply(resp)
}
