package integration

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEveryFetchVersionGetsEncryptedRecordsAsPlainOnes(t *testing.T) {
	b := fixture.StartWithKey(t)
	client := fixture.NewClient(t, b, kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "plain"); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	for _, topic := range []string{"jobs", "plain"} {
		for _, size := range []int{300_000, 20_000, 10} { // a pooled buffer, the request's own, and no reservation
			if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: now, Value: bytes.Repeat([]byte("v"), size)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	conn := fixture.Dial(t, b)
	for version := range int16(13) {
		for offset := range int64(3) {
			req := kmsg.NewPtrFetchRequest()
			req.Version, req.ReplicaID = version, -1
			p := kmsg.NewFetchRequestTopicPartition()
			p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
			for _, topic := range []string{"plain", "jobs"} {
				req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}})
			}
			topics := conn.Call(req).(*kmsg.FetchResponse).Topics
			if want, got := topics[0].Partitions[0].RecordBatches, topics[1].Partitions[0].RecordBatches; len(want) == 0 || !bytes.Equal(got, want) {
				t.Errorf("v%d from offset %d: %d bytes differ from the %d of the plain topic", version, offset, len(got), len(want))
			}
		}
	}
}

func TestFetchLimitsCountDecryptedBytes(t *testing.T) {
	b := fixture.StartWithKey(t)
	client := fixture.NewClient(t, b, kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "plain"); err != nil {
		t.Fatal(err)
	}
	const batches, batchSize = 200, 78
	now := time.Now()
	for _, topic := range []string{"jobs", "plain"} {
		for range batches {
			if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: now, Value: []byte("0123456789")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	conn := fixture.Dial(t, b)
	for _, limit := range []int32{batchSize - 1, batchSize, 10*batchSize - 1, 10 * batchSize, 150 * batchSize, batches * batchSize} {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.ReplicaID = 12, -1
		p := kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes = limit
		for _, topic := range []string{"plain", "jobs"} { // only the first one gets a batch that is too large
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}})
		}
		topics := conn.Call(req).(*kmsg.FetchResponse).Topics
		want := topics[0].Partitions[0].RecordBatches[:limit/batchSize*batchSize]
		if got := topics[1].Partitions[0].RecordBatches; !bytes.Equal(got, want) {
			t.Errorf("with room for %d bytes: got %d, want %d", limit, len(got), len(want))
		}
	}
}

func TestEncryptedRecordIsCopiedOnlyToEncryptedDeadLetterQueue(t *testing.T) {
	t.Parallel()
	for queue, want := range map[string]string{"plain": "", "new": "bad"} {
		t.Run(queue, func(t *testing.T) {
			b := fixture.StartWithKey(t, "errors.deadletterqueue.auto.create.topics.enable=true")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			client := fixture.NewClient(t, b)
			if queue == "plain" {
				if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, map[string]*string{"errors.deadletterqueue.group.enable": new("true")}, "dlq.jobs"); err != nil {
					t.Fatal(err)
				}
			}
			fixture.ConfigureDeadLetters(t, b, true)
			if err := client.ProduceSync(ctx, &kgo.Record{Topic: "jobs", Value: []byte("bad")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			first := func(options ...kgo.Opt) (*kgo.Client, *kgo.Record) {
				c := fixture.NewClient(t, b, append(options, kgo.MetadataMinAge(10*time.Millisecond))...)
				for ctx.Err() == nil {
					if records := c.PollFetches(ctx).Records(); len(records) > 0 {
						return c, records[0]
					}
				}
				t.Fatal("no record has come")
				return nil, nil
			}
			member, job := first(kgo.ConsumeTopics("jobs"), kgo.ShareGroup("workers"))
			job.Ack(kgo.AckReject)
			if err := member.FlushAcks(ctx); err != nil || string(job.Value) != "bad" {
				t.Fatalf("%q, %v", job.Value, err)
			}
			// An earlier consumer would create the topic itself, as an ordinary one.
			testkit.Eventually(t, "the dead letter queue", func() bool { return inspect.Broker(b).Image().Topic("dlq.jobs") != nil })
			if _, letter := first(kgo.ConsumeTopics("dlq.jobs")); string(letter.Value) != want {
				t.Errorf("the dead letter has the value %q", letter.Value)
			}
		})
	}
}

// A backup and the registry take an empty response for the end of the partition.
func TestFetchWithoutMemoryToDecryptIsNeverEmpty(t *testing.T) {
	b := fixture.StartWithKey(t, "message.max.bytes=3000000")
	client := fixture.NewClient(t, b, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(3_000_000))
	for _, size := range []int{100_000, 2_000_000} {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Value: make([]byte, size)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	inspect.Broker(b).Sockets.Testing().UseUpConverted()
	for offset, want := range []protocol.ErrorCode{protocol.None, protocol.ErrKafkaStorageError} {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.ReplicaID = 12, -1
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes = int64(offset), 10<<20
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "jobs", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		got := fixture.Dial(t, b).Call(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if got.ErrorCode != int16(want) || (want == protocol.None && len(got.RecordBatches)/100_000 != 1) {
			t.Errorf("offset %d: error %d, %d bytes", offset, got.ErrorCode, len(got.RecordBatches))
		}
	}
}

func TestReplacementOfAllSettingsKeepsEncryption(t *testing.T) {
	admin := kadm.NewClient(fixture.NewClient(t, fixture.StartWithKey(t, "barnabas.encryption=true")))
	if r, err := admin.AlterBrokerConfigsState(t.Context(), nil); err != nil || r[0].Err != nil {
		t.Fatal(r, err)
	}
	if r, err := admin.DescribeBrokerConfigs(t.Context()); err != nil || len(r[0].Configs) != 1 || r[0].Configs[0].MaybeValue() != "true" {
		t.Fatal(r, err)
	}
}
