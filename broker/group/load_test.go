package group

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Writes that come at the same time share a batch: an offset and its tombstone may too.
func TestLoadOfAnOffsetAndItsTombstoneInOneBatch(t *testing.T) {
	value := offsetAndMetadata{offset: 7, leaderEpoch: -1, commitTimestampMs: 1, expireTimestampMs: -1}
	key := appendOffsetKey(nil, keyOffsetCommit, "g", partitionKey{topic: "orders", partition: 0})
	written := protocol.Record{Key: key, Value: appendOffsetValue(nil, &value)}
	deleted := protocol.Record{Key: key}
	for _, c := range []struct {
		name    string
		records []protocol.Record
		exists  bool
	}{
		{"deleted", []protocol.Record{written, deleted}, false},
		{"written again", []protocol.Record{written, deleted, written}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, c.records...)
			if err != nil {
				t.Fatal(err)
			}
			cfg := Config{}.withDefaults()
			l := loader{core: newCore(&cfg, protocol.NewUUID, new(Stats))}
			if err := l.load(batch); err != nil || l.skipped > 0 {
				t.Fatal(err, l.failure)
			}
			o, exists := l.core.getOrCreate("g").offsets[partitionKey{topic: "orders", partition: 0}]
			if exists != c.exists || (exists && o.offset != 7) {
				t.Errorf("%+v, exists: %v", o, exists)
			}
		})
	}
}

// Loading a group that has become too large begins a rebalance, which changes the counters. Reading the counters at
// the same time must not race with the loader.
func TestStatsWhileLoading(t *testing.T) {
	const groups = 200
	storage := newMemoryStorage(1)
	for i := range groups {
		rec := groupRecord{generation: 1, protocolType: "consumer", protocol: "range", hasProtocol: true}
		for m := range 2 {
			rec.members = append(rec.members, memberRecord{memberID: fmt.Sprint("m", m), sessionTimeoutMs: 10_000, rebalanceTimeoutMs: 60_000})
		}
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{},
			protocol.Record{Key: appendGroupKey(nil, fmt.Sprint("g", i)), Value: appendGroupValue(nil, &rec)})
		if err != nil {
			t.Fatal(err)
		}
		storage.appendLocked(0, batch)
	}
	c := New(Options{Storage: storage, Config: Config{MaxSize: 1}})
	defer c.Close()
	c.BecomeLeader(0, 0)
	testkit.Eventually(t, "the groups to be loaded", func() bool { return c.Stats().PartitionsLoading == 0 }, testkit.Every(0))
	if s := c.Stats(); s.RebalancesBegun != groups || s.GroupsPreparing != groups {
		t.Errorf("%+v", s)
	}
}

// The offsets of a group that all members have left expire, however often the coordinator changes.
func TestOffsetsOfEmptyConsumerGroupsExpireAfterLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage, topics := newMemoryStorage(1), fixedTopics{1, map[string]int32{"orders": 2}}
		c := testCoordinator(t, storage, Config{})
		beat := func(epoch int32) int32 {
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "m", epoch
			req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60_000, []string{"orders"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			s := &slot[kmsg.ConsumerGroupHeartbeatResponse]{t: t}
			c.ConsumerGroupHeartbeat(testContext, req, topics, s.set)
			return s.get().MemberEpoch
		}
		wantCode(t, "commit", commitCode(t, commit(t, c, 9, "g", "m", beat(epochJoin), "orders", 5)), protocol.None)
		beat(epochLeave)
		for day := range 9 {
			if offset, _, _ := fetch(t, c, 7, "g", "orders", 0, false); offset != 5 && day < 7 {
				t.Errorf("day %d: the offset is %d", day, offset)
			}
			time.Sleep(24 * time.Hour)
			c.Close()
			c = testCoordinator(t, storage, Config{})
			time.Sleep(defaultRetentionCheck)
		}
		if offset, _, _ := fetch(t, c, 7, "g", "orders", 0, false); offset != -1 {
			t.Errorf("after nine days the offset is %d", offset)
		}
	})
}

func TestOffsetsAreKeptForTheRetentionOfOtherBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testCoordinator(t, newMemoryStorage(1), Config{OffsetsRetention: time.Hour, OffsetsRetentionFloor: func() time.Duration { return 5 * time.Hour }})
		wantCode(t, "commit", commitCode(t, commit(t, c, 7, "g", "", -1, "orders", 5)), protocol.None)
		for _, want := range []int64{5, -1} {
			time.Sleep(3 * time.Hour)
			if offset, _, _ := fetch(t, c, 7, "g", "orders", 0, false); offset != want {
				t.Errorf("the offset is %d, not %d", offset, want)
			}
		}
	})
}
