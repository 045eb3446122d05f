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

// All brokers are killed in the middle of transactions. The first one that is back leads partitions of __transaction_state with too few
// in-sync replicas: the others have to copy from it before it can load them.
func TestBrokersStartAfterAllWereKilled(t *testing.T) {
	t.Parallel()
	c := startCluster(t, map[string]string{"zookeeper.session.timeout.ms": "4000", "transaction.state.log.replication.factor": "3",
		"transaction.state.log.min.isr": "2", "transaction.state.log.num.partitions": "3"},
		peers.Barnabas, peers.Barnabas, peers.Barnabas)
	c.CreateTopic("orders", []int32{1, 2, 3})
	commit := func(id int) error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Client.OptValue(kgo.SeedBrokers).([]string)...),
			kgo.TransactionalID(fmt.Sprint("tx-", id)), kgo.DefaultProduceTopic("orders"))
		if err != nil {
			return err
		}
		defer client.Close()
		for range 20 {
			if err := client.BeginTransaction(); err != nil {
				return err
			}
			if err := client.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
				return err
			}
			if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
				return err
			}
		}
		return nil
	}
	for id := range 6 {
		if err := commit(id); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range c.Brokers {
		b.Kill()
	}
	started := make(chan error, len(c.Brokers))
	for id := int32(1); id <= 3; id++ {
		go func() { started <- c.Brokers[id].Start() }()
		time.Sleep(time.Second)
	}
	for range c.Brokers {
		select {
		case err := <-started:
			if err != nil {
				t.Fatal(err)
			}
		case <-time.After(time.Minute):
			t.Fatal("a broker does not start")
		}
	}
	for id := range 6 {
		if err := commit(id); err != nil {
			t.Fatal(err)
		}
	}
}
