package broker_test

import (
	"fmt"
	"runtime/debug"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestBatchThatIsTooLargeForTheMemoryFailsAlone(t *testing.T) {
	before := debug.SetMemoryLimit(32 << 20)
	defer debug.SetMemoryLimit(before)
	b := brokertest.Start(t, "message.max.bytes=50000000")
	debug.SetMemoryLimit(before)
	memory, w := inspect.Broker(b).Memory, fixture.Dial(t, b)
	most := int(memory.MaxBatchBytes())
	cases := []struct {
		valueBytes int
		want       protocol.ErrorCode
	}{{10, protocol.None}, {most, protocol.ErrMessageTooLarge}, {most - 1000, protocol.None}, {2000, protocol.ErrNotEnoughReplicas}, {10, protocol.None}}
	for _, version := range []int16{3, 9, 13} {
		topic := fmt.Sprint("files-", version)
		b.CreateTopics(brokertest.Topic{Name: topic, Partitions: 5})
		requestOf := func(valueBytes func(p int) int) *kmsg.ProduceRequest {
			asked := kmsg.ProduceRequestTopic{Topic: topic, TopicID: inspect.Broker(b).Image().Topic(topic).ID}
			for p := range cases {
				batch, _ := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Value: make([]byte, valueBytes(p))})
				asked.Partitions = append(asked.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(p), Records: batch})
				asked.Partitions[p].UnknownTags.Set(300, []byte("unknown"))
			}
			return &kmsg.ProduceRequest{Version: version, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{asked}}
		}
		large := w.Call(requestOf(func(p int) int { return cases[p].valueBytes })).(*kmsg.ProduceResponse)
		small := w.Call(requestOf(func(int) int { return 1 })).(*kmsg.ProduceResponse)
		for p, tt := range cases {
			code, next := protocol.ErrorCode(large.Topics[0].Partitions[p].ErrorCode), small.Topics[0].Partitions[p]
			if code != tt.want || next.ErrorCode != 0 || (next.BaseOffset == 1) != (code == protocol.None) {
				t.Errorf("v%d, partition %d: %v, want %v; the next batch gets %+v", version, p, code, tt.want, next)
			}
		}
	}
	testkit.Eventually(t, "the memory to be released", func() bool { return memory.Accounts(mempool.Incoming)[0].Held() == 0 })

	fixture.SetQuota(t, b, "producer_byte_rate", 100_000)
	batch, _ := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Value: make([]byte, 2*most)})
	asked := kmsg.ProduceRequestTopic{Topic: "files-9", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}
	if w.Call(&kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{asked}}).(*kmsg.ProduceResponse).ThrottleMillis == 0 {
		t.Error("a skipped batch does not count against the quota")
	}
}
