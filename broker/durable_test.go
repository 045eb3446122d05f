package broker_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// With barnabas.durable, and with flush.messages=1, every acknowledgement waits for a sync of the log. Many producers
// share one sync, and each gets its response.
func TestDurableAcknowledgementsAreGivenToAll(t *testing.T) {
	for _, option := range []string{"barnabas.durable=on", "barnabas.durable=auto", "log.flush.interval.messages=1", "log.flush.interval.messages=7"} {
		t.Run(option, func(t *testing.T) {
			b := brokertest.Start(t, option, "num.partitions=3")
			for _, acks := range []kgo.Acks{kgo.AllISRAcks(), kgo.LeaderAck()} {
				cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("durable"),
					kgo.RequiredAcks(acks), kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0), kgo.MaxBufferedRecords(50))
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				for range 300 {
					cl.Produce(ctx, kgo.StringRecord("v"), func(_ *kgo.Record, err error) {
						if err != nil {
							t.Error(err)
						}
					})
				}
				if err := cl.Flush(ctx); err != nil {
					t.Fatal(err)
				}
				cancel()
				cl.Close()
			}
			b.Restart()
			if got := fixture.ConsumeN(t, b, "durable", 600); got != 600 {
				t.Fatalf("%d records", got)
			}
		})
	}
}

// The ISR goes from [1] to [2] in one step, and broker 1 then deletes its log. Broker 2 must have synced its copy before.
func TestReassignedOnlyReplicaIsSyncedBeforeItTakesOver(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 2, "barnabas.durable=auto", "broker.heartbeat.interval.ms=50")
	fixture.CreateMoving(t, brokers[0], 1)
	brokertest.AwaitMetadata(t, brokers...)
	fixture.ProduceKB(t, brokers[0], "acknowledged", 10, 1)
	tp := protocol.TopicPartition{Topic: "moving"}
	move := metadata.AlterReassignments{Reassignments: []metadata.Reassignment{{TopicPartition: tp, Replicas: []int32{2}}}}
	if _, err := inspect.Store(brokers[0]).AlterPartitionReassignments(t.Context(), move); err != nil {
		t.Fatal(err)
	}
	fixture.WaitForMoving(t, brokers[0], "the replica moves", func(p *metadata.Partition) bool { return slices.Equal(p.Replicas, []int32{2}) })
	if synced := inspect.Broker(brokers[1]).Parts().Logs.Get(tp).DurableOffset(); synced != 10 {
		t.Errorf("the only replica has synced %d of 10 acknowledged records", synced)
	}
}

var durableTopic = brokertest.Topic{Name: "payments", Partitions: 1, Configs: map[string]string{"barnabas.durable": "on"}}

// openTransaction begins a transaction of the id "shop" and writes one record to each topic.
func openTransaction(t *testing.T, b *brokertest.Broker, topics ...string) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.TransactionalID("shop"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	if err := cl.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	for _, topic := range topics {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("a record")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	return cl
}

// One topic has barnabas.durable=on, and the power fails while a transaction is open. If the entry in __transaction_state
// were lost, no coordinator would ever end the transaction, and readers of committed records would stop at its records.
func TestOpenTransactionOnDurableTopicEndsAfterPowerCut(t *testing.T) {
	t.Parallel()
	dir, afterCut := t.TempDir(), t.TempDir()
	b := brokertest.Start(t, "log.dirs="+dir, "transaction.state.log.num.partitions=1")
	b.CreateTopics(durableTopic)
	openTransaction(t, b, "payments")

	// The power cut is a copy of the directory, in which logs that were never synced are empty. The copy is repeated if
	// the broker renames a file during it.
	testkit.Eventually(t, "a copy of the data directory",
		func() bool { return os.RemoveAll(afterCut) == nil && os.CopyFS(afterCut, os.DirFS(dir)) == nil }, testkit.Every(20*time.Millisecond))
	os.Remove(filepath.Join(afterCut, ".barnabas-progress"))
	for l := range inspect.Broker(b).Parts().Logs.Logs() {
		if l.DurableOffset() == 0 && l.LogEndOffset() > 0 {
			if err := os.Truncate(filepath.Join(afterCut, l.Partition().String(), "00000000000000000000.log"), 0); err != nil {
				t.Fatal(err)
			}
		}
	}

	b = brokertest.Start(t, "log.dirs="+afterCut)
	if err := openTransaction(t, b, "payments").EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	l := inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: "payments"})
	testkit.Eventually(t, "the last stable offset to advance", func() bool { return l.LastStableOffset() == 4 }) // two records and two markers
}

// The transaction log is synced because of another topic. It must not say that a transaction is complete while a marker
// could still be lost: the records before the marker would stay an open transaction.
func TestMarkerIsAsDurableAsTheTransactionLog(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "transaction.state.log.num.partitions=1")
	b.CreateTopics(durableTopic, brokertest.Topic{Name: "clicks", Partitions: 1})
	if err := openTransaction(t, b, "clicks").EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	l := inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: "clicks"})
	testkit.Eventually(t, "the records to be durable", func() bool { return l.DurableOffset() == 2 })
}

func TestInternalTopicsAreAsDurableAsTheMostDurableTopic(t *testing.T) {
	b := brokertest.Start(t, "barnabas.durable=off")
	internal := []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic, metadata.SchemasTopic}
	for _, name := range append(internal, "clicks", "orders") {
		b.CreateTopics(brokertest.Topic{Name: name, Partitions: 1})
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	set := func(topic, value string) {
		t.Helper()
		results, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "barnabas.durable", Value: &value}}, topic)
		if err != nil || results[0].Err != nil {
			t.Fatal(results, err)
		}
	}
	expect := func(when string, want log.Durability, topics ...string) {
		t.Helper()
		for _, topic := range topics {
			if got := inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: topic}).Config().Durable; got != want {
				t.Errorf("%s: %s has durability %d, want %d", when, topic, got, want)
			}
		}
	}
	expect("no topic is durable", log.DurableOff, internal...)
	set("orders", "auto")
	expect("a topic has auto", log.DurableAuto, internal...)
	b.CreateTopics(durableTopic)
	expect("another one has on", log.DurableOn, internal...)
	expect("another one has on", log.DurableOff, "clicks")
	if _, err := admin.DeleteTopic(t.Context(), durableTopic.Name); err != nil {
		t.Fatal(err)
	}
	expect("that one is deleted", log.DurableAuto, internal...)
	set(metadata.OffsetsTopic, "off")
	expect("with a value of its own", log.DurableOff, metadata.OffsetsTopic)
	set("orders", "off")
	expect("no topic is durable any more", log.DurableOff, internal...)
}
