package cruisecontrol

import (
	"encoding/hex"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Cruise Control's MetricSerde (main of 2026-08-18) has written these bytes.
func TestRecordsHaveTheBytesOfCruiseControl(t *testing.T) {
	orders := protocol.TopicPartition{Topic: "eu.orders", Partition: 3}
	for _, tt := range []struct {
		value     value
		key, wire string // hex; blanks part the fields
	}{
		{value{kind: brokerCPU, number: 0.25}, "7", "00 00 05 000001a3185c5000 00000007 3fd0000000000000"},
		{value{scope: topicScope, kind: topicBytesIn, TopicPartition: orders, number: 1024}, "eu_orders",
			"01 00 02 000001a3185c5000 00000007 00000009 65755f6f7264657273 4090000000000000"},
		{value{scope: partitionScope, kind: partitionSize, TopicPartition: orders, number: 2}, "7",
			"02 00 04 000001a3185c5000 00000007 00000009 65755f6f7264657273 00000003 4000000000000000"},
	} {
		key, b := tt.value.encode(7, time.UnixMilli(1_800_000_000_000))
		if string(key) != tt.key || hex.EncodeToString(b) != strings.ReplaceAll(tt.wire, " ", "") {
			t.Errorf("%+v: key %s, value %x", tt.value, key, b)
		}
	}
}

func TestReportHasRatesPerSecond(t *testing.T) {
	before := &reading{at: time.Unix(100, 0), requests: counters{brokerProduces: 50, brokerFollowerFetches: 7},
		topics: map[string]counters{"busy": {topicBytesIn: 100, topicBytesOut: 5}, "back": {topicBytesIn: 900}, "gone": {topicBytesIn: 1}}}
	now := &reading{at: time.Unix(110, 0), idleShare: 0.75, requests: counters{brokerProduces: 80, brokerFollowerFetches: 7},
		topics: map[string]counters{"busy": {topicBytesIn: 600, topicBytesOut: 5}, "back": {topicBytesIn: 20}, "new": {topicMessagesIn: 10}},
		sizes:  map[protocol.TopicPartition]int64{{Topic: "busy", Partition: 1}: 0}}
	want := []value{
		{kind: brokerCPU, number: 0.25}, {kind: brokerIdleShare, number: 0.75}, {kind: brokerProduces, number: 3}, {kind: brokerFollowerFetches},
		{topicScope, topicBytesIn, protocol.TopicPartition{Topic: "busy"}, 50},
		{topicScope, topicBytesIn, protocol.TopicPartition{Topic: "back"}, 2},
		{topicScope, topicMessagesIn, protocol.TopicPartition{Topic: "new"}, 1},
		{partitionScope, partitionSize, protocol.TopicPartition{Topic: "busy", Partition: 1}, 0},
	}
	for k := kind(20); k <= 39; k++ {
		want = append(want, value{kind: k})
	}
	got := report(before, now)
	if len(got) != len(want) || slices.ContainsFunc(want, func(v value) bool { return !slices.Contains(got, v) }) {
		t.Errorf("got %v\nwant %v", got, want)
	}
}
