package brokertest_test

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// orders returns a topic of one partition, whose records have the same key.
func orders(values ...string) brokertest.Topic {
	topic := brokertest.Topic{Name: "orders"}
	for _, value := range values {
		topic.Records = append(topic.Records, brokertest.Record{Key: []byte("key"), Value: []byte(value)})
	}
	return topic
}

// retryingClient returns a client that retries soon, and waits for responses as long as franz-go does by default.
func retryingClient(t testing.TB, b *brokertest.Broker, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	return client(t, b, append([]kgo.Opt{kgo.SeedBrokers(b.Addresses()...), kgo.ProduceRequestTimeout(10 * time.Second),
		kgo.RequestTimeoutOverhead(10 * time.Second), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })}, options...)...)
}

func consumer(t testing.TB, b *brokertest.Broker, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	return retryingClient(t, b, append([]kgo.Opt{kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(100 * time.Millisecond)}, options...)...)
}

// shareConsumer creates a topic with a record, and returns a member of a share group that will get it.
func shareConsumer(t *testing.T, b *brokertest.Broker) *kgo.Client {
	t.Helper()
	b.CreateTopics(orders("one"))
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "billing",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}}}}
	if _, err := alter.RequestWith(t.Context(), retryingClient(t, b)); err != nil {
		t.Fatal(err)
	}
	return consumer(t, b, kgo.ShareGroup("billing"))
}

// poll returns the values of the next records, at least count. Errors that a consumer reports on the way are logged.
func poll(t *testing.T, cl *kgo.Client, count int) (values []string) {
	t.Helper()
	for ctx := limited(t); len(values) < count; {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("only %q came", values)
		}
		fetches.EachError(func(_ string, _ int32, err error) { t.Log("the consumer reports:", err) })
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

func send(t *testing.T, cl *kgo.Client, value string) {
	t.Helper()
	if err := cl.ProduceSync(limited(t), kgo.StringRecord(value)).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// beginTransaction returns a producer that has written a record in a transaction with a timeout of ten minutes.
func beginTransaction(t *testing.T, b *brokertest.Broker) *kgo.Client {
	t.Helper()
	producer := retryingClient(t, b, kgo.TransactionalID("shop"), kgo.TransactionTimeout(10*time.Minute), kgo.RequestRetries(1000))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	send(t, producer, "in a transaction")
	return producer
}

// responded reports whether a broker has responded to a request of an API with an error.
func responded(b *brokertest.Broker, broker int32, api string, err *kerr.Error) bool {
	code := regexp.MustCompile(fmt.Sprintf(`ErrorCode:%d\b`, err.Code))
	return slices.ContainsFunc(b.Requests(), func(r brokertest.Request) bool {
		return r.Broker == broker && r.API == api && code.MatchString(r.Response)
	})
}

func awaitErrorResponse(t *testing.T, b *brokertest.Broker, broker int32, api string, err *kerr.Error) {
	t.Helper()
	description := fmt.Sprintf("broker %d to respond to %s with %s", broker, api, err.Message)
	testkit.Eventually(t, description, func() bool { return responded(b, broker, api, err) },
		testkit.Within(2*time.Minute), testkit.Every(20*time.Millisecond))
}

func partition(b *brokertest.Broker) *metadata.Partition {
	return inspect.Store(b).Image().Topic("orders").Partitions[0]
}

// One cluster serves all events that need one, because it takes long to start.
func TestClientsMeetEventsOfACluster(t *testing.T) {
	b := brokertest.Start(t, "brokers=3", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2")
	b.RecordRequests(t)
	b.CreateTopics(orders())
	// Without a refresh of its metadata, the producer learns of a new leader only from the old one.
	producer, reader := retryingClient(t, b, kgo.ClientID("producer")), consumer(t, b,
		kgo.ClientID("reader"), kgo.ConsumerGroup("billing"), kgo.DisableAutoCommit(),
		kgo.HeartbeatInterval(200*time.Millisecond), kgo.FetchMaxWait(time.Second), kgo.RequestRetries(1000))
	flows := func(t *testing.T) {
		t.Helper()
		send(t, producer, t.Name())
		for got := []string(nil); !slices.Contains(got, t.Name()); {
			got = poll(t, reader, 1)
		}
	}
	flows(t)

	t.Run("a new leader", func(t *testing.T) {
		before := partition(b)
		leader := b.Cause(brokertest.Event{Kind: brokertest.NewLeader, Topic: "orders"})
		if now := partition(b); now.Leader != leader || leader == before.Leader || now.LeaderEpoch <= before.LeaderEpoch {
			t.Fatalf("broker %d is to lead; it was %+v, and is %+v", leader, before, now)
		}
		flows(t)
		if !responded(b, before.Leader, "Produce", kerr.NotLeaderForPartition) {
			t.Error("the old leader has not rejected the record")
		}
	})
	t.Run("the coordinator of a group moves", func(t *testing.T) {
		before := kadm.NewClient(producer).FindGroupCoordinators(t.Context(), "billing")["billing"].NodeID
		member, generation := reader.GroupMetadata()
		b.Cause(brokertest.Event{Kind: brokertest.CoordinatorMoves, Group: "billing"})
		awaitErrorResponse(t, b, before, "Heartbeat", kerr.NotCoordinator)
		flows(t)
		if err := reader.CommitUncommittedOffsets(t.Context()); err != nil {
			t.Error(err)
		}
		if m, g := reader.GroupMetadata(); m != member || g != generation {
			t.Errorf("the member was %s in generation %d, and is %s in %d", member, generation, m, g)
		}
	})
	t.Run("the coordinator of a transaction moves", func(t *testing.T) {
		shop := beginTransaction(t, b)
		before := kadm.NewClient(producer).FindTxnCoordinators(t.Context(), "shop")["shop"].NodeID
		b.Cause(brokertest.Event{Kind: brokertest.CoordinatorMoves, TransactionalID: "shop"})
		if err := shop.EndTransaction(t.Context(), kgo.TryCommit); err != nil || !responded(b, before, "EndTxn", kerr.NotCoordinator) {
			t.Errorf("the commit: %v", err)
		}
	})
	t.Run("replicas out of sync", func(t *testing.T) {
		b.Cause(brokertest.Event{Kind: brokertest.ReplicasOutOfSync, Broker: 1})
		flows(t)
		b.Cause(brokertest.Event{Kind: brokertest.ReplicasOutOfSync, Broker: 2})
		if p := partition(b); p.Leader != 3 || len(p.ISR) != 1 {
			t.Fatalf("%+v", p)
		}
		done := make(chan error, 1)
		producer.Produce(limited(t), kgo.StringRecord("waits"), func(_ *kgo.Record, err error) { done <- err })
		awaitErrorResponse(t, b, 3, "Produce", kerr.NotEnoughReplicas)
		b.Cause(brokertest.Event{Kind: brokertest.ReplicasInSync, Broker: 1})
		b.Cause(brokertest.Event{Kind: brokertest.ReplicasInSync, Broker: 2})
		if err := <-done; err != nil || len(partition(b).ISR) != 3 {
			t.Fatalf("%v, %+v", err, partition(b))
		}
	})
	t.Run("a broker gone and back", func(t *testing.T) {
		b.Cause(brokertest.Event{Kind: brokertest.BrokerDown, Broker: 3})
		if p := partition(b); p.Leader == 3 || p.InISR(3) {
			t.Fatalf("%+v", p)
		}
		flows(t)
		if status, text := post(t, b, "/events", `{"event":"brokerDown","broker":2}`); status != http.StatusBadRequest {
			t.Fatalf("a second broker down: %d %s", status, text)
		}
		b.Cause(brokertest.Event{Kind: brokertest.BrokerUp, Broker: 3})
		b.Cause(brokertest.Event{Kind: brokertest.NewLeader, Topic: "orders", Broker: 3})
		flows(t)
	})
	t.Run("a rule for one broker", func(t *testing.T) {
		b.AddRule(brokertest.Rule{API: "Produce", Broker: 1, Error: "INVALID_RECORD"})
		b.AddRule(brokertest.Rule{API: "Produce", Broker: 3, Error: "NOT_ENOUGH_REPLICAS", Count: 1})
		b.AddRule(brokertest.Rule{API: "Fetch", ClientID: "broker-1", Cut: true}) // never a follower's
		flows(t)
		if rules := b.Rules(); rules[0].Applied != 0 || rules[1].Applied != 1 || rules[2].Applied != 0 {
			t.Errorf("%+v", rules)
		}
	})
	t.Run("a reset ends events", func(t *testing.T) {
		reader.Close()
		addresses := b.Bootstrap()
		b.Cause(brokertest.Event{Kind: brokertest.DiskFull, Broker: 1})
		b.Cause(brokertest.Event{Kind: brokertest.ReplicasOutOfSync, Broker: 1})
		b.Reset()
		b.CreateTopics(orders("one"))
		if p := partition(b); b.Bootstrap() != addresses || len(p.ISR) != 3 || written(t, b, "orders") != 1 {
			t.Errorf("%s became %s; %+v", addresses, b.Bootstrap(), p)
		}
	})
}

func TestProducerWaitsForItsOnlyBroker(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(orders())
	producer := retryingClient(t, b)
	send(t, producer, "before")
	b.Cause(brokertest.Event{Kind: brokertest.BrokerDown})
	if err := retryingClient(t, b).Ping(t.Context()); err == nil {
		t.Error("a broker that is down responds")
	}
	done := make(chan error, 1)
	producer.Produce(limited(t), kgo.StringRecord("while it is down"), func(_ *kgo.Record, err error) { done <- err })
	b.Cause(brokertest.Event{Kind: brokertest.BrokerUp})
	if err := <-done; err != nil || written(t, b, "orders") != 2 {
		t.Errorf("%v; %d records", err, written(t, b, "orders"))
	}
}

func TestProducerWaitsForSpaceOnAFullDisk(t *testing.T) {
	b := brokertest.Start(t)
	b.RecordRequests(t)
	b.CreateTopics(orders("before"))
	b.Cause(brokertest.Event{Kind: brokertest.DiskFull})
	done := make(chan error, 1)
	retryingClient(t, b).Produce(limited(t), kgo.StringRecord("waits"), func(_ *kgo.Record, err error) { done <- err })
	awaitErrorResponse(t, b, 1, "Produce", kerr.KafkaStorageError)
	if got := poll(t, consumer(t, b), 1); !slices.Equal(got, []string{"before"}) {
		t.Errorf("the consumer gets %q", got)
	}
	b.Cause(brokertest.Event{Kind: brokertest.DiskFreed})
	if err := <-done; err != nil || written(t, b, "orders") != 2 {
		t.Errorf("%v; %d records", err, written(t, b, "orders"))
	}
}

func TestConsumerLosesItsPartitionsWithItsSession(t *testing.T) {
	for heartbeat, protocol := range map[string]kgo.Opt{"Heartbeat": kgo.Balancers(kgo.RangeBalancer()), "ConsumerGroupHeartbeat": kgo.ServerSideBalancer()} {
		b := brokertest.Start(t, "offsets.topic.num.partitions=1", "group.consumer.heartbeat.interval.ms=100", "group.consumer.min.heartbeat.interval.ms=100")
		b.RecordRequests(t)
		b.CreateTopics(orders("one"))
		member := consumer(t, b, protocol, kgo.ConsumerGroup("billing"), kgo.DisableAutoCommit(), kgo.HeartbeatInterval(100*time.Millisecond))
		poll(t, member, 1)
		if status, text := post(t, b, "/events", `{"event":"sessionExpires","group":"billing","clientId":"another"}`); status != http.StatusBadRequest {
			t.Errorf("%s, a client that is no member: %d %s", heartbeat, status, text)
		}
		b.Cause(brokertest.Event{Kind: brokertest.SessionExpires, Group: "billing", ClientID: "kgo"})
		awaitErrorResponse(t, b, 1, heartbeat, kerr.UnknownMemberID)
		if got := poll(t, member, 1); !slices.Equal(got, []string{"one"}) { // again, because it was not committed
			t.Errorf("%s: %q", heartbeat, got)
		}
	}
}

func TestMemberOfAShareGroupLosesItsSession(t *testing.T) {
	b := brokertest.Start(t, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		"group.share.heartbeat.interval.ms=100", "group.share.min.heartbeat.interval.ms=100")
	b.RecordRequests(t)
	poll(t, shareConsumer(t, b), 1)
	b.Cause(brokertest.Event{Kind: brokertest.SessionExpires, Group: "billing"})
	awaitErrorResponse(t, b, 1, "ShareGroupHeartbeat", kerr.UnknownMemberID)
}

func TestProducerLosesItsTransaction(t *testing.T) {
	for _, tt := range []struct {
		kind    brokertest.EventKind
		commits bool  // the producer commits next; else it writes another record
		err     error // of that
		goesOn  bool  // after it has aborted too
	}{
		{brokertest.ProducerFenced, true, kerr.ProducerFenced, false},
		{brokertest.ProducerFenced, false, kerr.InvalidProducerEpoch, false},
		{brokertest.TransactionAborted, true, kerr.ProducerFenced, false},
		{brokertest.TransactionAborted, false, kerr.InvalidProducerEpoch, true},
	} {
		b := brokertest.Start(t, "transaction.state.log.num.partitions=1")
		b.CreateTopics(orders())
		producer := beginTransaction(t, b)
		b.Cause(brokertest.Event{Kind: tt.kind, TransactionalID: "shop"})
		if stable, err := admin(t, b).ListCommittedOffsets(t.Context(), "orders"); err != nil || stable["orders"][0].Offset != 2 {
			t.Errorf("%+v: the marker is not written: %v, %v", tt, stable, err)
		}
		write := func() error { return producer.ProduceSync(limited(t), kgo.StringRecord("next")).FirstErr() }
		commit := func() error { return producer.EndTransaction(t.Context(), kgo.TryCommit) }
		next := write
		if tt.commits {
			next = commit
		}
		if err := next(); !errors.Is(err, tt.err) {
			t.Errorf("%+v: %v", tt, err)
		}
		err := producer.EndTransaction(t.Context(), kgo.TryAbort)
		if err == nil {
			err = producer.BeginTransaction()
		}
		if err == nil {
			err = write()
		}
		if err == nil {
			err = commit()
		}
		if (err == nil) != tt.goesOn {
			t.Errorf("%+v: the next transaction: %v", tt, err)
		}
		send(t, retryingClient(t, b), "last")
		if got := poll(t, consumer(t, b, kgo.FetchIsolationLevel(kgo.ReadCommitted())), 1); got[0] == "in a transaction" {
			t.Errorf("%+v: the consumer gets %q", tt, got)
		}
	}
}
