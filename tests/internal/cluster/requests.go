package cluster

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Call sends a request to this broker on a new connection. Unlike Cluster.Admin, it never waits for another broker that hangs.
func (n *Node) Call(ctx context.Context, req kmsg.Request, resp kmsg.Response) error {
	conn, err := peers.DialTimeout(n.addr, "harness", 3*time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if err := conn.Call(req, resp); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return nil
}

// DescribeTopic returns the partitions of a topic as this broker knows them.
func (n *Node) DescribeTopic(ctx context.Context, name string) ([]kmsg.MetadataResponseTopicPartition, error) {
	req, resp := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
	req.Version, req.Topics = 7, []kmsg.MetadataRequestTopic{{Topic: &name}}
	if err := n.Call(ctx, req, resp); err != nil {
		return nil, err
	}
	if code := protocol.ErrorCode(resp.Topics[0].ErrorCode); code != 0 {
		return nil, code
	}
	return resp.Topics[0].Partitions, nil
}

// CreateTopic asks this broker to create a topic with the given replicas of each partition, until that succeeds.
func (n *Node) CreateTopic(name string, assignment ...[]*Node) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for i, replicas := range assignment {
		partition := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i)}
		for _, replica := range replicas {
			partition.Replicas = append(partition.Replicas, replica.ID)
		}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, partition)
	}
	return n.cluster.WaitFor("the topic "+name, func(ctx context.Context) error {
		req, resp := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewPtrCreateTopicsResponse()
		req.Version, req.TimeoutMillis, req.Topics = 4, 4000, []kmsg.CreateTopicsRequestTopic{topic}
		if err := n.Call(ctx, req, resp); err != nil {
			return err
		}
		// An earlier attempt may have succeeded after its timeout.
		if code := protocol.ErrorCode(resp.Topics[0].ErrorCode); code != 0 && code != protocol.ErrTopicAlreadyExists {
			return code
		}
		return nil
	})
}
