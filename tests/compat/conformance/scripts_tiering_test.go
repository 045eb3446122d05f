//go:build long

package conformance

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	tieredKey = "remote.storage.enable"
	segmentMs = 60_000 // a batch that is later by more begins a new segment
	hourMs    = 3_600_000
)

// tieringScripts are played by TestConformanceTiered, against brokers that have an object store.
var tieringScripts = []script{
	{"tiering: offsets", 2, 1, 0, func(t *T) {
		topic, _ := t.tieredTopic()
		t.specialOffsets(topic)
		for _, ms := range []int64{-1, 0, 1, 3, 4, hourMs + 3, hourMs + 4, 2*hourMs + 1, 3*hourMs + 3, 4 * hourMs} {
			for isolation := range int8(2) {
				req := listOffsets(topic, 0, someTime+ms)
				req.IsolationLevel = isolation
				t.do(req)
			}
		}
	}},
	{"tiering: offsets before the first copy", 2, 11, 0, func(t *T) {
		for _, isTiered := range []string{"true", "false"} {
			topic, _ := t.topic(isTiered, 1, tieredKey, isTiered)
			t.specialOffsets(topic)
			t.fill(topic, 0, records("a", "b"))
			t.specialOffsets(topic)
		}
	}},
	{"tiering: the largest timestamp has left the disk", 2, 11, 0, func(t *T) {
		topic, _ := t.tieredTopic()
		t.setTopic(topic, "local.retention.ms", "1")
		t.awaitOffset(topic, -4, 16)
		t.specialOffsets(topic)
	}},
	{"tiering: fetch", 1, 4, 0, func(t *T) {
		topic, id := t.tieredTopic()
		for _, offset := range []int64{0, 1, 2, 4, 7, 8, 12, 16, 17, -1} {
			t.do(fetch(topic, id, 0, offset))
		}
	}},
	{"tiering: fetch with limits", 1, 12, 12, func(t *T) {
		topic, id := t.tieredTopic()
		for _, limit := range []int{1, len(pairAt(0)), len(pairAt(0)) + 20, 0} {
			req := fetch(topic, id, 0, 0)
			req.Topics[0].Partitions[0].PartitionMaxBytes = int32(limit)
			t.do(req)
		}
		local, localID := t.topic("local", 1)
		t.fill(local, 0, records("a"))
		req := fetch(topic, id, 0, 0)
		req.MaxBytes = 4 << 20 // Apache sets aside the whole limit of a remote partition
		req.Topics = append(req.Topics, fetch(local, localID, 0, 0).Topics...)
		t.do(req)
	}},
	{"tiering: aborted transactions", -1, 0, 0, func(t *T) {
		topic, _ := t.topic("t", 1, tieredKey, "true", "segment.ms", fmt.Sprint(segmentMs), "local.retention.bytes", "1")
		aborted, committed := t.transactional("aborted"), t.transactional("committed")
		for _, p := range []*transactionalProducer{aborted, committed} {
			t.do(p.add(topic, 0))
			t.do(p.produce(topic, 0, "x"))
		}
		t.do(committed.end(true)) // the marker has the present time, and begins the second segment
		t.completed(committed)
		t.do(aborted.produce(topic, 0, "y"))
		t.do(aborted.end(false))
		t.completed(aborted)
		t.fill(topic, 0, pairAt(time.Now().UnixMilli()+10*segmentMs))
		t.awaitOffset(topic, -4, 5)
		for offset := range int64(5) {
			t.do(aborted.committed(topic, offset))
		}
	}},
	{"tiering: leader epochs", 23, 2, 0, func(t *T) {
		topic, _ := t.tieredTopic()
		for _, epoch := range []int32{-1, 0, 1} {
			req := kmsg.NewPtrOffsetForLeaderEpochRequest()
			req.ReplicaID = -1
			req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: topic,
				Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1, LeaderEpoch: epoch}}}}
			t.do(req)
		}
	}},
	{"tiering: DeleteRecords", 2, 11, 0, func(t *T) {
		topic, id := t.tieredTopic()
		for _, offset := range []int64{1, 6, 2, 17, 10, 14} {
			t.do(deleteRecords(topic, 0, offset))
			t.specialOffsets(topic)
			t.do(listOffsets(topic, 0, 0))
			t.do(fetch(topic, id, 0, offset-1))
			t.do(fetch(topic, id, 0, offset))
		}
	}},
	{"tiering: retention", 2, 11, 0, func(t *T) {
		topic, id := t.tieredTopic()
		t.setTopic(topic, "retention.bytes", fmt.Sprint(6*len(pairAt(0))))
		t.awaitOffset(topic, -2, 4)
		t.specialOffsets(topic)
		t.do(fetch(topic, id, 0, 3))
		t.do(produce(topic, 0, records("a")))
		t.setTopic(topic, "retention.ms", "1")
		t.awaitOffset(topic, -2, 17)
		t.awaitOffset(topic, -4, 17)
		t.specialOffsets(topic)
	}},
	{"tiering: turned off", 2, 11, 0, func(t *T) {
		topic, id := t.tieredTopic()
		t.setTopic(topic, tieredKey, "false")
		t.setTopic(topic, "cleanup.policy", "compact")
		t.setTopic(topic, "remote.log.copy.disable", "true")
		t.setTopic(topic, "remote.log.delete.on.disable", "true")
		t.setTopic(topic, tieredKey, "false")
		t.awaitOffset(topic, -2, 8)
		t.specialOffsets(topic)
		t.do(fetch(topic, id, 0, 7))
	}},
	{"tiering: the setting is removed", -1, 0, 0, func(t *T) {
		first, _ := t.topic("first", 1, tieredKey, "true")
		second, _ := t.topic("second", 1, tieredKey, "true")
		t.do(alterConfig(2, first, 1, tieredKey, nil))
		t.do(alterConfigs(2, second))
	}},
	{"tiering: settings", -1, 0, 0, func(t *T) {
		for i, settings := range [][]string{
			{"cleanup.policy", "compact"}, {"cleanup.policy", "compact,delete"}, {"cleanup.policy", ""},
			{"retention.ms", "10", "local.retention.ms", "11"}, {"retention.ms", "10", "local.retention.ms", "10"},
			{"retention.ms", "10", "local.retention.ms", "-1"}, {"local.retention.ms", "-3"},
			{"retention.bytes", "10", "local.retention.bytes", "11"}, {"retention.bytes", "10", "local.retention.bytes", "-1"},
			{"remote.log.copy.disable", "true"}, {"remote.log.copy.disable", "true", "local.retention.ms", "10"},
			{"remote.log.copy.disable", "true", "retention.bytes", "10", "local.retention.bytes", "10"},
			{"local.retention.ms", "10", "remote.copy.lag.ms", "11"}, {"local.retention.ms", "10", "remote.copy.lag.ms", "-1"},
			{"local.retention.bytes", "10", "remote.copy.lag.bytes", "11"},
		} {
			for _, isTiered := range []string{"true", "false"} {
				t.do(at(4, createTopic(t.name(fmt.Sprint(isTiered, i)), 1, 1, append(settings, tieredKey, isTiered)...)))
			}
		}
		topic, _ := t.topic("t", 1, tieredKey, "true")
		t.do(describeConfigs(2, topic, tieredKey, "local.retention.ms", "local.retention.bytes", "remote.log.copy.disable",
			"remote.log.delete.on.disable", "remote.copy.lag.ms", "remote.copy.lag.bytes"))
	}},
}

// tieredTopic prepares four segments of four records, an hour apart. Three have a copy, and two have left the disk.
func (t *T) tieredTopic() (string, [16]byte) {
	topic, id := t.topic("t", 1, tieredKey, "true", "segment.ms", fmt.Sprint(segmentMs), "local.retention.bytes", fmt.Sprint(4*len(pairAt(0))))
	for hour := range int64(4) {
		t.fill(topic, 0, pairAt(someTime+hour*hourMs), pairAt(someTime+hour*hourMs+2))
	}
	t.awaitOffset(topic, -5, 11)
	t.awaitOffset(topic, -4, 8)
	return topic, id
}

// pairAt makes a batch of two records, a millisecond apart.
func pairAt(ms int64) []byte {
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{},
		protocol.Record{Timestamp: ms, Value: []byte("a")}, protocol.Record{Offset: 1, Timestamp: ms + 1, Value: []byte("b")})
	if err != nil {
		panic(err)
	}
	return b
}

func (t *T) setTopic(topic, key, value string) { t.do(alterConfig(2, topic, 0, key, &value)) }

// specialOffsets asks for the timestamps -1 to -6.
func (t *T) specialOffsets(topic string) {
	for timestamp := int64(-1); timestamp >= -6; timestamp-- {
		p := t.on("a").send(listOffsets(topic, 0, timestamp))
		p.asked = fmt.Sprint("timestamp ", timestamp)
		p.response()
	}
}

// awaitOffset waits until ListOffsets gives an offset for a timestamp.
func (t *T) awaitOffset(topic string, timestamp, want int64) {
	t.quiet(func() {
		t.must(testkit.Poll(context.Background(), sprintf("offset %d", want), func() error {
			got := t.on("setup").do(at(9, listOffsets(topic, 0, timestamp))).int("Topics[0].Partitions[0].Offset")
			if got != want {
				return fmt.Errorf("timestamp %d has offset %d", timestamp, got)
			}
			return nil
		}))
	})
}
