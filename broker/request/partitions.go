package request

import (
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// HostedPartition returns a partition that has a replica on this broker, or the error for the client.
func (c *Context) HostedPartition(topic string, n int32) (*replication.Partition, error) {
	if p := c.Replicas.Get(topic, n); p != nil {
		return p, nil
	}
	return nil, c.WhyNotHosted(topic, n)
}

// WhyNotHosted returns the error for a partition without a replica on this broker. If the partition exists, the error is
// NOT_LEADER_OR_FOLLOWER, which makes the client refresh its metadata. Otherwise it is UNKNOWN_TOPIC_OR_PARTITION.
func (c *Context) WhyNotHosted(topic string, n int32) error {
	if c.Deleted.Has(topic) {
		return protocol.ErrUnknownTopicOrPartition // a deleted topic's replicas may stop while the metadata still lists it
	}
	if c.Image().Partition(protocol.TopicPartition{Topic: topic, Partition: n}) != nil {
		return protocol.ErrNotLeaderOrFollower
	}
	return protocol.ErrUnknownTopicOrPartition
}

// AddLeaderHint adds a leader hint to the response for a client that sent its request to the wrong broker (KIP-951). It stores
// the partition's leader in *leader, and appends that broker's address on the client's own listener to *endpoints.
func (c *Context) AddLeaderHint(r *network.Request, topic string, partition int32, leader **protocol.LeaderIDAndEpoch, endpoints *[]protocol.NodeEndpoint) {
	image := c.Image()
	p := image.Partition(protocol.TopicPartition{Topic: topic, Partition: partition})
	// The image can name this broker as the leader before the controller has told it to create the replica. Give no hint then, because it
	// would send the client straight back here.
	if p == nil || (p.Leader == c.NodeID && c.Replicas.Get(topic, partition) == nil) {
		return
	}
	*leader = &protocol.LeaderIDAndEpoch{LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch}
	broker := image.Broker(p.Leader)
	if broker == nil {
		return
	}
	for _, e := range *endpoints {
		if e.NodeID == p.Leader {
			return
		}
	}
	if e, ok := broker.Endpoint(r.Session.Listener.Endpoints()); ok {
		*endpoints = append(*endpoints, protocol.NodeEndpoint{NodeID: broker.ID, Host: e.Host, Port: e.Port, Rack: broker.Rack})
	}
}
