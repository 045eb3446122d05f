package admin

import (
	"context"
	"net"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// clusterMetadataTopic is the topic that DescribeQuorum requests name. This broker has no such topic.
const clusterMetadataTopic = "__cluster_metadata"

// HandleDescribeQuorum serves API key 55, v0-v2 (KIP-595, KIP-836, KIP-853). It returns the nodes that keep the cluster's
// metadata. A request has to name partition 0 of __cluster_metadata and nothing else. Needs Describe on the cluster.
func (h *Handlers) HandleDescribeQuorum(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeQuorumRequest)
	resp := kmsg.NewPtrDescribeQuorumResponse()
	resp.ErrorMessage = new(string)
	if !h.Authorize(r, acl.Describe, acl.Cluster()) {
		resp.ErrorCode, resp.ErrorMessage = request.Explain(protocol.ErrClusterAuthorizationFailed)
		r.Reply(resp)
		return
	}
	store, ok := h.servingStore().(metadata.QuorumStore)
	if !ok {
		resp.ErrorCode, resp.ErrorMessage = request.Explain(protocol.ErrUnsupportedVersion)
		r.Reply(resp)
		return
	}
	checksPermission := len(req.Topics) == 1 && req.Topics[0].Topic == clusterMetadataTopic &&
		len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
	for _, t := range req.Topics {
		topic := kmsg.NewDescribeQuorumResponseTopic()
		topic.Topic = t.Topic
		for _, p := range t.Partitions {
			out := kmsg.NewDescribeQuorumResponseTopicPartition()
			out.Partition = p.Partition
			if checksPermission {
				r.Wait(network.ForStore, network.OwnDeadline, func(context.Context) { describeQuorum(&out, store.Quorum()) })
			} else {
				out.LeaderID, out.LeaderEpoch = -1, -1
				out.ErrorCode, out.ErrorMessage = request.Explain(protocol.ErrUnknownTopicOrPartition)
			}
			topic.Partitions = append(topic.Partitions, out)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	if checksPermission {
		// Add the voters' addresses. Our voters do not replicate the metadata over Kafka's protocol, but their addresses
		// still show an administrator which machines the voters run on.
		addresses, name := store.ControllerAddresses(), h.Config().Broker().Metadata.ControllerListener
		for _, v := range resp.Topics[0].Partitions[0].CurrentVoters {
			node := kmsg.NewDescribeQuorumResponseNode()
			node.NodeID = v.ReplicaID
			if host, port, err := net.SplitHostPort(addresses[v.ReplicaID]); err == nil {
				listener := kmsg.NewDescribeQuorumResponseNodeListener()
				number, _ := strconv.ParseUint(port, 10, 16)
				listener.Name, listener.Host, listener.Port = name, host, uint16(number)
				node.Listeners = append(node.Listeners, listener)
			}
			resp.Nodes = append(resp.Nodes, node)
		}
	}
	r.Reply(resp)
}

// describeQuorum fills in the response for the partition of __cluster_metadata.
func describeQuorum(out *kmsg.DescribeQuorumResponseTopicPartition, q metadata.Quorum) {
	out.ErrorMessage = new(string)
	out.LeaderID, out.LeaderEpoch, out.HighWatermark = q.LeaderID, q.LeaderEpoch, q.HighWatermark
	replica := func(state metadata.QuorumReplica) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
		s := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		s.ReplicaID, s.ReplicaDirectoryID, s.LogEndOffset = state.NodeID, state.DirectoryID, state.LogEndOffset
		s.LastFetchTimestamp, s.LastCaughtUpTimestamp = state.LastFetch, state.LastCaughtUp
		return s
	}
	for _, v := range q.Voters {
		out.CurrentVoters = append(out.CurrentVoters, replica(v))
	}
	for _, o := range q.Observers {
		out.Observers = append(out.Observers, replica(o))
	}
}

// HandleDescribeControllers is DescribeCluster on a controller listener (KIP-919): the voters, and the one that leads, or
// -1. The listener has checked Alter on the cluster.
func (h *Handlers) HandleDescribeControllers(r *network.Request) {
	resp := newDescribeClusterResponse(r, controllerEndpoints)
	if resp.ErrorCode != 0 {
		r.Reply(resp)
		return
	}
	store := h.Metadata.(metadata.QuorumStore)
	quorum, addresses := store.LocalQuorum(), store.ControllerAddresses()
	resp.ClusterID, resp.ControllerID = h.Image().ClusterID(), quorum.LeaderID
	for _, v := range quorum.Voters {
		if host, port, err := net.SplitHostPort(addresses[v.NodeID]); err == nil {
			number, _ := strconv.ParseUint(port, 10, 16)
			out := kmsg.NewDescribeClusterResponseBroker()
			out.NodeID, out.Host, out.Port = v.NodeID, host, int32(number)
			resp.Brokers = append(resp.Brokers, out)
		}
	}
	h.replyDescribeCluster(r, resp)
}

// HandleUnregisterBroker serves API key 64, v0 (KIP-500). It removes the registration of a broker that will not come back.
// Needs Alter on the cluster. A broker rejects a request to remove itself. Apache allows that, which leaves a running broker
// that the cluster does not know.
func (h *Handlers) HandleUnregisterBroker(r *network.Request) {
	req := r.Msg.(*kmsg.UnregisterBrokerRequest)
	resp := kmsg.NewPtrUnregisterBrokerResponse()
	resp.ErrorMessage = new(string)
	var err error
	switch {
	case !h.Authorize(r, acl.Alter, acl.Cluster()):
		err = protocol.ErrClusterAuthorizationFailed
	case req.BrokerID == h.NodeID:
		err = protocol.Errorf(protocol.ErrInvalidRequest, "Broker %d is still running: it is the broker that received this request.", req.BrokerID)
	default:
		h.waitForStore(r, func(ctx context.Context) { err = h.Metadata.UnregisterBroker(ctx, req.BrokerID) })
		if err == nil {
			h.waitForOwnCommand(r, func(ctx context.Context) { err = removeFromDrainedBrokers(ctx, h.Metadata, req.BrokerID) })
		}
	}
	if err != nil {
		resp.ErrorCode = request.ErrorCode(err)
		if message := request.MessageOf(err); message != nil {
			resp.ErrorMessage = message
		} else if request.CodeOf(err) == protocol.ErrClusterAuthorizationFailed {
			resp.ErrorMessage = request.DefaultMessage(protocol.ErrClusterAuthorizationFailed)
		}
	}
	r.Reply(resp)
}

// removeFromDrainedBrokers removes a broker from the list of drained brokers, which get no new replicas. The next broker with the same
// id is a new one and must not start out drained.
func removeFromDrainedBrokers(ctx context.Context, store metadata.Store, id int32) error {
	if !slices.Contains(store.Image().DrainedBrokers(), id) {
		return nil
	}
	value := strconv.Itoa(int(id))
	results, err := store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
		Changes:  []metadata.ConfigChange{{Name: metadata.DrainedBrokersKey, Op: metadata.ConfigSubtract, Value: &value}},
	}}})
	if err == nil {
		err = results[0].Err
	}
	return err
}

// HandleRemoveRaftVoter serves API key 81, v0 (KIP-853). It removes a permanently stopped node from the voters of the
// metadata quorum. Needs Alter on the cluster. A node that is running is not removed; Apache Kafka would turn it into an
// observer.
func (h *Handlers) HandleRemoveRaftVoter(r *network.Request) {
	req := r.Msg.(*kmsg.RemoveRaftVoterRequest)
	resp := kmsg.NewPtrRemoveRaftVoterResponse()
	_, isQuorum := h.servingStore().(metadata.QuorumStore)
	store, _ := h.Metadata.(metadata.QuorumStore)
	clusterID := h.Image().ClusterID()
	var err error
	switch {
	case !h.Authorize(r, acl.Alter, acl.Cluster()):
		err = protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "%s", *request.DefaultMessage(protocol.ErrClusterAuthorizationFailed))
	case !isQuorum:
		err = protocol.Errorf(protocol.ErrUnsupportedVersion, "The metadata of this cluster is in ZooKeeper.")
	case req.ClusterID != nil && *req.ClusterID != clusterID:
		err = protocol.Errorf(protocol.ErrInconsistentClusterID, "The given id %q doesn't match the cluster id %q", *req.ClusterID, clusterID)
	case req.VoterID < 0 || req.VoterDirectoryID == [16]byte{}:
		err = protocol.Errorf(protocol.ErrInvalidRequest, "Remove voter request didn't include a valid voter")
	default:
		h.waitForStore(r, func(ctx context.Context) { err = store.RemoveVoter(ctx, req.VoterID, req.VoterDirectoryID) })
	}
	resp.ErrorCode, resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
	r.Reply(resp)
}

// controllerRegistry is implemented by a store whose controllers register themselves, as those of Apache Kafka do.
type controllerRegistry interface {
	UnregisterController(ctx context.Context, id int32) error
}

// HandleUnregisterController serves API key 94, v0. It removes the registration of a controller that will not come back.
// Needs Alter on the cluster. Our own controllers do not register, so there is nothing to remove.
func (h *Handlers) HandleUnregisterController(r *network.Request) {
	req := r.Msg.(*kmsg.UnregisterControllerRequest)
	resp := kmsg.NewPtrUnregisterControllerResponse()
	registry, isRegistered := h.servingStore().(controllerRegistry)
	var err error
	switch {
	case !h.Authorize(r, acl.Alter, acl.Cluster()):
		err = protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "%s", *request.DefaultMessage(protocol.ErrClusterAuthorizationFailed))
	case isRegistered:
		h.waitForStore(r, func(ctx context.Context) { err = registry.UnregisterController(ctx, req.ControllerID) })
	case req.ControllerID == h.Image().ControllerID():
		err = protocol.Errorf(protocol.ErrInvalidRequest, "Controller %d is the active controller.", req.ControllerID)
	default:
		err = protocol.Errorf(protocol.ErrControllerIDNotRegistered, "Controller ID %d is not currently registered.", req.ControllerID)
	}
	resp.ErrorCode, resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
	r.Reply(resp)
}
