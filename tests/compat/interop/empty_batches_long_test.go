//go:build long

package interop

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each topic has a run of empty batches between its records. Accepted losses leave each in a segment of its own, and compaction leaves
// them in the middle of one.
func TestClientsPassEmptyBatches(t *testing.T) {
	b := brokertest.Start(t)
	startWithLosses(t, b, "lost")
	appendKeys(t, b, "lost", "d", "e")
	b.CreateTopics(brokertest.Topic{Name: "compacted", Partitions: 1,
		Configs: map[string]string{"cleanup.policy": "compact", "segment.ms": "60000", "min.cleanable.dirty.ratio": "0"}})
	appendKeys(t, b, "compacted", "a", "b", "c", "c", "c", "c", "c", "d")
	b.Advance(2 * time.Minute)
	want := map[string][]int64{"lost": {0, 1, 2, 6, 7}, "compacted": {0, 1, 6, 7}}
	testkit.Eventually(t, "compaction", func() bool { return len(b.Records("compacted")) == len(want["compacted"]) })

	names := []string{"kafkajs", "kafka-go", "sarama", "librdkafka", "kafka-python-3.0", "franz-go", "aiokafka", "platformatic"}
	for _, name := range names {
		for topic, offsets := range want {
			t.Run(name+"/"+topic, func(t *testing.T) {
				records, err := openClient(t, b, name).Consume("", []string{topic}, len(offsets), 30*time.Second)
				var got []int64
				for _, r := range records {
					got = append(got, r.Offset)
				}
				if err != nil || !slices.Equal(got, offsets) {
					t.Errorf("got the offsets %v and the error %v, want %v", got[:min(len(got), 20)], err, offsets)
				}
			})
		}
	}
}

func TestClientsWaitAtAnEmptyBatchAtTheEnd(t *testing.T) {
	for _, name := range []string{"kafkajs", "kafka-go"} {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t)
			startWithLosses(t, b, "lost")
			// A group of KafkaJS would begin at the end. Its scan ends at the last offset, which it never gets here.
			kind := map[string]string{"kafkajs": "scan", "kafka-go": "subscribe"}[name]
			host := openClient(t, b, name).(peers.ApplicationHost)
			t.Cleanup(host.Kill)
			var mu sync.Mutex
			var offsets []int64
			go host.ReadEvents(func(_, event, text string) {
				mu.Lock()
				defer mu.Unlock()
				if offset, err := strconv.ParseInt(text, 10, 64); event == "ok" && err == nil {
					offsets = append(offsets, offset)
				}
			})
			read := func() []int64 {
				mu.Lock()
				defer mu.Unlock()
				return slices.Clone(offsets)
			}
			if err := host.Start(kind, "reader", "lost"); err != nil {
				t.Fatal(err)
			}
			// A fetch that waits reads twice. So this is the first fetch, and three whole waits at the empty batch.
			fetches := &inspect.Broker(b).Replicas.Get("lost", 0).Traffic.Fetches
			testkit.Eventually(t, "fetches at the end", func() bool { return fetches.Load() >= 8 }, testkit.Within(2*time.Minute))
			appendKeys(t, b, "lost", "d")
			testkit.Eventually(t, "the new record", func() bool { return len(read()) >= 4 }, testkit.Within(time.Minute))
			if got := read(); !slices.Equal(got, []int64{0, 1, 2, 6}) {
				t.Errorf("got the offsets %v", got[:min(len(got), 20)])
			}
		})
	}
}

func openClient(t *testing.T, b *brokertest.Broker, name string) peers.Client {
	all := append(peers.All(), peers.LeaderReaders()...)
	peer := all[slices.IndexFunc(all, func(p *peers.Peer) bool { return p.Name == name })]
	client, err := peer.Open(peers.CacheFor(t), b.Address(), filepath.Join(t.TempDir(), name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// appendKeys writes each record with a new idempotent producer, whose last batch compaction must keep.
func appendKeys(t *testing.T, b *brokertest.Broker, topic string, keys ...string) {
	for _, key := range keys {
		producer, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.DefaultProduceTopic(topic))
		if err == nil {
			err = producer.ProduceSync(t.Context(), kgo.KeyStringRecord(key, "value")).FirstErr()
			producer.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// startWithLosses creates a topic with three records. Then it writes, damages and gives up three more, one after the other.
func startWithLosses(t *testing.T, b *brokertest.Broker, topic string) {
	b.CreateTopics(brokertest.Topic{Name: topic, Partitions: 1})
	appendKeys(t, b, topic, "a", "b", "c")
	current := func() *log.Log { return inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: topic}) }
	for offset := int64(3); offset < 6; offset++ {
		appendKeys(t, b, topic, fmt.Sprint(offset))
		paths, _ := filepath.Glob(filepath.Join(current().Dir(), "*.log")) // the pattern is right
		b.Stop()
		content, err := os.ReadFile(slices.Max(paths))
		if err != nil {
			t.Fatal(err)
		}
		content[len(content)-2] ^= 1
		if err := os.WriteFile(slices.Max(paths), content, 0o600); err != nil {
			t.Fatal(err)
		}
		b.Restart()
		if _, err := current().ReadLocal(offset, 1, log.UpToLogEnd, true); !errors.Is(err, log.ErrDamaged) {
			t.Fatalf("the read of the damaged batch returns %v", err)
		}
		if err := current().AcceptLoss(log.OffsetRange{From: offset, To: offset + 1}, nil); err != nil {
			t.Fatal(err)
		}
	}
}
