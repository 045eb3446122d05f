package integration

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Headers and partitions are those that Apache Kafka 4.4.0 writes; see docs.
func TestRejectedRecordsGoToDeadLetterQueue(t *testing.T) {
	t.Parallel()
	for _, copies := range []bool{false, true} {
		t.Run(fmt.Sprintf("copies=%v", copies), func(t *testing.T) {
			b := brokertest.Start(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			client := fixture.NewClient(t, b)
			admin := kadm.NewClient(client)
			if _, err := admin.CreateTopic(ctx, 2, 1, nil, "jobs"); err != nil {
				t.Fatal(err)
			}
			if _, err := admin.CreateTopic(ctx, 1, 1, map[string]*string{"errors.deadletterqueue.group.enable": kadm.StringPtr("true")}, "dlq.jobs"); err != nil {
				t.Fatal(err)
			}
			fixture.ConfigureDeadLetters(t, b, copies)
			producer := fixture.NewClient(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()))
			record := &kgo.Record{Topic: "jobs", Partition: 1, Key: []byte("k"), Value: []byte("bad"),
				Headers: []kgo.RecordHeader{{Key: "own", Value: []byte("header")}}}
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "jobs", Partition: 1, Value: []byte("good")}, record).FirstErr(); err != nil {
				t.Fatal(err)
			}
			member := fixture.NewClient(t, b, kgo.ConsumeTopics("jobs"), kgo.ShareGroup("workers"))
			for seen := 0; seen < 2; {
				member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
					seen++
					if string(r.Value) == "bad" {
						r.Ack(kgo.AckReject)
					} else {
						r.Ack(kgo.AckAccept)
					}
				})
				if ctx.Err() != nil {
					t.Fatal("the group gets no records")
				}
			}
			if err := member.FlushAcks(ctx); err != nil {
				t.Fatal(err)
			}
			fetches := fixture.NewClient(t, b, kgo.ConsumeTopics("dlq.jobs"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())).PollFetches(ctx)
			letters := fetches.Records()
			if len(letters) != 1 {
				t.Fatalf("%d dead letters, %v", len(letters), fetches.Err())
			}
			awaitMetrics(t, b, `deadletterqueuerecordcount_count{group="workers"} 1`, `deadletterqueuetotalproducerequests_total{group="workers"} 1`,
				`deadletterqueuefailedproducerequests_total{group="workers"} 0`)
			headers := map[string]string{}
			for _, h := range letters[0].Headers {
				headers[h.Key] = string(h.Value)
			}
			want := map[string]string{"__dlq.errors.topic": "jobs", "__dlq.errors.partition": "1", "__dlq.errors.offset": "1", "__dlq.errors.group": "workers",
				"__dlq.errors.delivery.count": "1", "__dlq.errors.message": "Offset rejected by client."}
			key, value := "", ""
			if copies {
				want["own"], key, value = "header", "k", "bad"
			}
			if !maps.Equal(headers, want) || string(letters[0].Key) != key || string(letters[0].Value) != value || (letters[0].Value == nil) == copies {
				t.Errorf("%q %q %s", letters[0].Key, letters[0].Value, strings.Join(slices.Sorted(maps.Keys(headers)), ", "))
			}
		})
	}
}

// The compressed records fit into one batch. Their dead letters are not compressed and do not.
func TestManyRecordsGoToDeadLetterQueue(t *testing.T) {
	for _, maxMessageBytes := range []string{"1048588", "50000"} {
		t.Run(maxMessageBytes, func(t *testing.T) { sendManyDeadLetters(t, maxMessageBytes) })
	}
}

func sendManyDeadLetters(t *testing.T, maxMessageBytes string) {
	b := brokertest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client := fixture.NewClient(t, b)
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(ctx, 1, 1, nil, "jobs"); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.CreateTopic(ctx, 1, 1,
		map[string]*string{"errors.deadletterqueue.group.enable": kadm.StringPtr("true"), "max.message.bytes": &maxMessageBytes}, "dlq.jobs"); err != nil {
		t.Fatal(err)
	}
	fixture.ConfigureDeadLetters(t, b, true)
	const count = 300
	value := strings.Repeat("x", 5000)
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Topic: "jobs", Value: []byte(value)}
	}
	producer := fixture.NewClient(t, b, kgo.ProducerLinger(time.Second), kgo.ProducerBatchMaxBytes(4<<20), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	member := fixture.NewClient(t, b, kgo.ConsumeTopics("jobs"), kgo.ShareGroup("workers"))
	for seen := 0; seen < count; {
		member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			seen++
			r.Ack(kgo.AckReject)
		})
		if ctx.Err() != nil {
			t.Fatal("the group gets no records")
		}
	}
	if err := member.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}
	consumer := fixture.NewClient(t, b, kgo.ConsumeTopics("dlq.jobs"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for letters := 0; letters < count; {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			letters++
			if string(r.Value) != value {
				t.Fatalf("dead letter %d has a value of %d bytes", r.Offset, len(r.Value))
			}
		})
		if ctx.Err() != nil {
			t.Fatalf("%d dead letters", letters)
		}
	}
}

// The partition of a queue has another leader than that of the record.
func TestDeadLettersReachOtherBrokers(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	admin := kadm.NewClient(fixture.NewClient(t, brokers[0]))
	const partitions = 6
	if _, err := admin.CreateTopic(ctx, partitions, 1, nil, "jobs"); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.CreateTopic(ctx, partitions, 1, map[string]*string{"errors.deadletterqueue.group.enable": kadm.StringPtr("true")}, "dlq.jobs"); err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitMetadata(t, brokers...)
	fixture.ConfigureDeadLetters(t, brokers[0], false)
	producer := fixture.NewClient(t, brokers[0], kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range int32(partitions) {
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "jobs", Partition: i, Value: []byte("bad")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	member := fixture.NewClient(t, brokers[0], kgo.ConsumeTopics("jobs"), kgo.ShareGroup("workers"))
	for seen := 0; seen < partitions && ctx.Err() == nil; {
		member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			seen++
			r.Ack(kgo.AckReject)
		})
	}
	if err := member.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}
	reader := fixture.NewClient(t, brokers[0], kgo.ConsumeTopics("dlq.jobs"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	letters := map[int32]int{}
	for len(letters) < partitions && ctx.Err() == nil {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { letters[r.Partition]++ })
	}
	if len(letters) != partitions {
		t.Errorf("dead letters by partition: %v", letters)
	}
}

func TestCreatedDeadLetterQueueIsRecorded(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true", "errors.deadletterqueue.auto.create.topics.enable=true")
	b.CreateTopics(brokertest.Topic{Name: "jobs", Partitions: 1})
	fixture.ConfigureDeadLetters(t, b, false)
	fixture.Dial(t, b).ProduceTo("jobs", 1)
	member := fixture.NewClient(t, b, kgo.ConsumeTopics("jobs"), kgo.ShareGroup("workers"))
	member.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckReject) })
	if err := member.FlushAcks(t.Context()); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the audit event of the dead letter queue", func() bool {
		text, _ := os.ReadFile(path)
		return strings.Contains(string(text), "as a dead letter queue")
	})
	b.Stop()
	fixture.WantEvent(t, path, "the queue", func(e audit.Event) bool {
		return e.Resource == "Group:workers" && e.Outcome == audit.Succeeded && e.Changes[0].Resource == "Topic:dlq.jobs"
	})
}
