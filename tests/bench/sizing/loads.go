package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// connectionsTopic has one replica, on the measured broker. Connections write to its first partition, and wait at the second.
const connectionsTopic = "connections"

func topicName(i int) string { return fmt.Sprintf("company.team.events-%04d", i) }

func groupName(i int) string { return fmt.Sprintf("company.team.service-%04d", i) }

func topicsOfGroup(group int) (names []string) {
	for i := range topicsPerGroup {
		names = append(names, topicName((group*topicsPerGroup+i)%topics))
	}
	return names
}

// addPartitions creates partitions with three replicas. An idempotent producer writes to each, with acks=all.
func (c *fixture) addPartitions(ctx context.Context) error {
	var names []string
	for i := range topics {
		names = append(names, topicName(i))
	}
	admin := kadm.NewClient(c.client)
	admin.SetTimeoutMillis(int32(waitTimeout.Milliseconds()))
	created, err := admin.CreateTopics(ctx, partitionsEach, nodes, nil, names...)
	if err := errors.Join(err, created.Error()); err != nil {
		return err
	}
	for range 5 { // a replica remembers the last five batches of a producer
		if err := c.writeToAll(ctx); err != nil {
			return err
		}
	}
	onMeasured := []int32{c.measured.ID}
	response, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: connectionsTopic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Partition: 0, Replicas: onMeasured}, {Partition: 1, Replicas: onMeasured}},
	}}}).RequestWith(ctx, c.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

// writeToAll writes a record to each partition of addPartitions.
func (c *fixture) writeToAll(ctx context.Context) error {
	var records []*kgo.Record
	for i := range topics {
		for p := range int32(partitionsEach) {
			records = append(records, &kgo.Record{Topic: topicName(i), Partition: p, Value: make([]byte, 100)})
		}
	}
	return c.client.ProduceSync(ctx, records...).FirstErr()
}

// addGroups creates the groups, each by one committed offset.
func (c *fixture) addGroups(ctx context.Context) error { return c.commit(ctx, 1, 1) }

func (c *fixture) addOffsets(ctx context.Context) error {
	return c.commit(ctx, topicsPerGroup, partitionsEach)
}

// commit lets each group commit in the first partitions of its first topics.
func (c *fixture) commit(ctx context.Context, topicCount int, partitionCount int32) error {
	for group := range groups {
		var offsets kadm.Offsets
		for _, topic := range topicsOfGroup(group)[:topicCount] {
			for p := range partitionCount {
				offsets.AddOffset(topic, p, 1, -1)
			}
		}
		if err := kadm.NewClient(c.client).CommitAllOffsets(ctx, groupName(group), offsets); err != nil {
			return err
		}
	}
	return nil
}

// addMembers lets members of the consumer protocol (KIP-848) join the groups.
func (c *fixture) addMembers(context.Context) error {
	conn, err := peers.Dial(c.measured.Addr, "consumer-of-a-service")
	if err != nil {
		return err
	}
	defer conn.Close()
	for i := range groups * membersPerGroup {
		request := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: groupName(i % groups), MemberID: fmt.Sprintf("%022d", i),
			RebalanceTimeoutMillis: 3_600_000, SubscribedTopicNames: topicsOfGroup(i % groups), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
		var response kmsg.ConsumerGroupHeartbeatResponse
		if err := conn.Call(request, &response); err != nil {
			return err
		}
		if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
			return err
		}
	}
	return nil
}

// addConnections opens connections. Each writes a batch of 16 KB, reads one, and then waits in a fetch, as a consumer does.
func (c *fixture) addConnections(withTLS bool) error {
	address := c.measured.Addr
	if withTLS {
		address = c.tlsAddress
	}
	batch := replay.Batch(16, 1000)
	produce := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: connectionsTopic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
	for range connections {
		conn, err := peers.Dial(address, "sizing")
		if err != nil {
			return err
		}
		c.held = append(c.held, conn)
		if withTLS {
			conn.Conn = tls.Client(conn.Conn, c.trust)
		}
		var produced kmsg.ProduceResponse
		var fetched kmsg.FetchResponse
		if err := conn.Call(produce, &produced); err != nil {
			return err
		}
		if err := conn.Call(fetchRequest(0, len(batch)), &fetched); err != nil {
			return err
		}
		if err := kerr.ErrorForCode(produced.Topics[0].Partitions[0].ErrorCode); err != nil {
			return err
		}
		if got := fetched.Topics[0].Partitions[0]; len(got.RecordBatches) == 0 {
			return fmt.Errorf("a fetch returned no records, with the error code %d", got.ErrorCode)
		}
		c.batchBytes += int64(len(batch))
		if err := conn.Send(fetchRequest(1, len(batch))); err != nil {
			return err
		}
	}
	return nil
}

func fetchRequest(partition int32, maxBytes int) *kmsg.FetchRequest {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.PartitionMaxBytes = partition, int32(maxBytes)
	r := kmsg.NewPtrFetchRequest()
	r.Version = 12
	r.MinBytes, r.MaxWaitMillis = 1, int32(waitTimeout/time.Millisecond)
	r.Topics = []kmsg.FetchRequestTopic{{Topic: connectionsTopic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return r
}
