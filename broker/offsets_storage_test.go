package broker_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Offsets are collected in batches whose size follows the current configuration of the offsets topic.
func TestOffsetsAreGatheredAsTheirTopicIsConfigured(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	alter := func(name, value string) {
		t.Helper()
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		res := kmsg.NewIncrementalAlterConfigsRequestResource()
		res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeTopic, "__consumer_offsets"
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Value = name, &value
		res.Configs = append(res.Configs, c)
		req.Resources = append(req.Resources, res)
		if code := w.Call(req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode; code != 0 {
			t.Fatal(protocol.ErrorCode(code))
		}
	}
	want := func(n int) {
		t.Helper()
		if got := inspect.Broker(b).OffsetsMaxBatchBytes(0); got != n {
			t.Errorf("%d bytes, want %d", got, n)
		}
	}
	want(0) // there is no such partition yet
	fixture.CreateTopic(t, b, "__consumer_offsets")
	want(1<<20 + 12)
	alter("max.message.bytes", "500000")
	want(500_000)
	alter("segment.bytes", "200000")
	want(200_000)
}

// A coordinator waits at a damaged batch of the offsets topic. If its loss is accepted, only its own records are gone.
func TestGroupsAreServedWhenADamagedBatchIsGivenUp(t *testing.T) {
	dir := t.TempDir()
	b := brokertest.Start(t, "log.dirs="+dir, "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1")
	fixture.CreateTopic(t, b, "t")
	w := fixture.Dial(t, b)
	commit := func(w *fixture.Wire, group string) int16 {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.SetVersion(7)
		req.Group, req.Generation = group, -1
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7, LeaderEpoch: -1}}}}
		return w.Call(req).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	}
	fetch := func(w *fixture.Wire, group string) (int64, int16) {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.SetVersion(5)
		req.Group = group
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}
		resp := w.Call(req).(*kmsg.OffsetFetchResponse)
		if resp.ErrorCode != 0 {
			return 0, resp.ErrorCode
		}
		return resp.Topics[0].Partitions[0].Offset, 0
	}
	for _, group := range []string{"first", "second", "third"} {
		testkit.Eventually(t, "a successful commit", func() bool { return commit(w, group) == 0 })
	}
	b.Stop()
	path := filepath.Join(dir, "__consumer_offsets-0", "00000000000000000000.log")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, _, size, err := protocol.PeekBatch(data)
	if err != nil {
		t.Fatal(err)
	}
	clear(data[size+8 : size+12]) // the length of the second group's batch
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	w = fixture.Dial(t, b)
	logs := inspect.Broker(b).Parts().Logs
	testkit.Eventually(t, "the damage to be found", func() bool { return len(logs.Damage()) > 0 })
	if offset, code := fetch(w, "second"); code == 0 {
		t.Errorf("the group with the damaged batch has the offset %d", offset)
	}
	d := logs.Damage()[0]
	if err := logs.Get(d.Partition).AcceptLoss(log.OffsetRange{From: d.From, To: d.To}, nil); err != nil {
		t.Fatal(err)
	}
	for group, want := range map[string]int64{"first": 7, "second": -1, "third": 7} {
		testkit.Eventually(t, "the coordinator to load", func() bool { _, code := fetch(w, group); return code == 0 })
		if offset, _ := fetch(w, group); offset != want {
			t.Errorf("group %s: offset %d, want %d", group, offset, want)
		}
	}
	if code := commit(w, "second"); code != 0 {
		t.Error(protocol.ErrorCode(code))
	}
}
