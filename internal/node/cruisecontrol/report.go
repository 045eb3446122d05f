package cruisecontrol

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// scope says what a value is about.
type scope byte

const (
	brokerScope scope = iota
	topicScope
	partitionScope
)

// kind is Cruise Control's number for a metric. It adds up the topics itself, so their totals are not written.
type kind byte

const (
	topicBytesIn             kind = 2
	topicBytesOut            kind = 3
	partitionSize            kind = 4
	brokerCPU                kind = 5
	topicReplicationBytesIn  kind = 11
	topicReplicationBytesOut kind = 12
	topicProduces            kind = 13
	topicFetches             kind = 14
	topicMessagesIn          kind = 15
	brokerProduces           kind = 16
	brokerConsumerFetches    kind = 17
	brokerFollowerFetches    kind = 18
	brokerIdleShare          kind = 19

	// The kinds from firstQueueKind to lastQueueKind are the lengths of Apache Kafka's request queues, and the times of the
	// stages of a request. This broker has no such stages, and writes 0. Cruise Control makes no sample of a broker without them.
	firstQueueKind kind = 20
	lastQueueKind  kind = 39
)

// counters has the totals from which rates are computed.
type counters map[kind]int64

// reading is the state of the broker at one time.
type reading struct {
	at        time.Time
	idleShare float64 // of the processors, from 0 to 1
	requests  counters
	topics    map[string]counters
	sizes     map[protocol.TopicPartition]int64 // of all replicas here
}

// value is one record of a report.
type value struct {
	scope                   scope
	kind                    kind
	protocol.TopicPartition // as far as the scope has them
	number                  float64
}

// report returns the values for the time between two readings. A rate of a topic is left out if it is 0, which is what Cruise
// Control assumes then.
func report(before, now *reading) []value {
	seconds := max(now.at.Sub(before.at), time.Millisecond).Seconds()
	rate := func(before, now int64) float64 {
		if now < before {
			before = 0 // the topic has left this broker, and has come back
		}
		return float64(now-before) / seconds
	}
	values := []value{{kind: brokerCPU, number: 1 - now.idleShare}, {kind: brokerIdleShare, number: now.idleShare}}
	for _, k := range slices.Sorted(maps.Keys(now.requests)) {
		values = append(values, value{kind: k, number: rate(before.requests[k], now.requests[k])})
	}
	for k := firstQueueKind; k <= lastQueueKind; k++ {
		values = append(values, value{kind: k})
	}
	for topic, totals := range now.topics {
		for k, total := range totals {
			if n := rate(before.topics[topic][k], total); n > 0 {
				values = append(values, value{scope: topicScope, kind: k, TopicPartition: protocol.TopicPartition{Topic: topic}, number: n})
			}
		}
	}
	for tp, size := range now.sizes {
		values = append(values, value{scope: partitionScope, kind: partitionSize, TopicPartition: tp, number: float64(size)})
	}
	return values
}

// encode returns the key and the value of the record. The key is the topic in that scope, and otherwise the broker's id as text.
// The value is big-endian:
//
//	scope       1
//	version     1   0
//	kind        1
//	time        8   in milliseconds
//	broker      4
//	topic       4+  its length and its name; not in the scope of the broker
//	partition   4   only in that scope
//	number      8   IEEE 754
//
// Dots in the name of a topic are written as underscores, as in Apache Kafka's metrics.
func (v value) encode(broker int32, at time.Time) (key, b []byte) {
	topic := strings.ReplaceAll(v.Topic, ".", "_")
	b = []byte{byte(v.scope), 0, byte(v.kind)}
	b = binary.BigEndian.AppendUint64(b, uint64(at.UnixMilli()))
	b = binary.BigEndian.AppendUint32(b, uint32(broker))
	if v.scope != brokerScope {
		b = binary.BigEndian.AppendUint32(b, uint32(len(topic)))
		b = append(b, topic...)
	}
	if v.scope == partitionScope {
		b = binary.BigEndian.AppendUint32(b, uint32(v.Partition))
	}
	b = binary.BigEndian.AppendUint64(b, math.Float64bits(v.number))
	if v.scope == topicScope {
		return []byte(topic), b
	}
	return []byte(strconv.Itoa(int(broker))), b
}
