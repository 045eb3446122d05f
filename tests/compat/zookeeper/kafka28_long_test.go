//go:build long

package zookeeper_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// The controller of Kafka 2.8 sends older requests, and its brokers fetch by topic names. Producer ids come from ZooKeeper.
func TestBrokerUnderTheControllerOfKafka28(t *testing.T) {
	c := startCluster(t, nil, peers.Apache28OverZK, peers.Barnabas)
	c.CreateTopic("orders", []int32{2, 1}, []int32{1, 2})
	c.Produce("orders", 2, "at first")
	c.Brokers[2].Kill()
	if err := c.Brokers[2].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1, 2)
	c.Produce("orders", 2, "together again")
	c.CheckRecords("orders")
	if err := c.Brokers[2].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1)
	c.CheckRecords("orders")
}

// Brokers of Kafka 2.8 cannot say whether a partition is in a transaction that they coordinate. Whichever broker coordinates,
// transactions are written to partitions of both.
func TestTransactionsWithKafka28(t *testing.T) {
	t.Parallel()
	c := startCluster(t, map[string]string{"transaction.state.log.replication.factor": "2"}, peers.Apache28OverZK, peers.Barnabas)
	c.CreateTopic("orders", []int32{2, 1}, []int32{1, 2})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for i := range 6 {
		producer, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers[1].Addr, c.Brokers[2].Addr),
			kgo.TransactionalID(fmt.Sprint("tx-", i)), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			t.Fatal(err)
		}
		defer producer.Close()
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for p := range int32(2) {
			value := fmt.Sprintf("transaction %d, partition %d", i, p)
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: p, Value: []byte(value)}).FirstErr(); err != nil {
				t.Fatalf("%s: %v", value, err)
			}
			c.Sent[value] = true
		}
		if err := producer.EndTransaction(ctx, kgo.TryCommit); err != nil {
			t.Fatalf("transaction %d: %v", i, err)
		}
	}
	c.CheckRecords("orders")
}
