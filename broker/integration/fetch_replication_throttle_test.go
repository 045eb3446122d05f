package integration

import (
	"context"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// leader.replication.throttled.rate delays only followers that are listed and not in sync.
func TestLeaderThrottlesFollowersThatAreBehind(t *testing.T) {
	b, f := fixture.StartReplicated(t, "replication.quota.window.size.seconds=3600") // what is copied counts as long as the test runs
	store, ctx := inspect.Store(b), context.Background()
	set := func(resource metadata.ConfigResource, key, value string) {
		t.Helper()
		results, err := store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
			Resource: resource, Changes: []metadata.ConfigChange{{Name: key, Value: &value}},
		}}})
		if err != nil || results[0].Err != nil {
			t.Fatal(err, results)
		}
	}
	topic := metadata.ConfigResource{Type: metadata.TopicResource, Name: "replicated"}
	set(metadata.ConfigResource{Type: metadata.BrokerResource, Name: "1"}, "leader.replication.throttled.rate", "0")
	set(topic, "leader.replication.throttled.replicas", "1:1,0:2")

	client := fixture.Dial(t, b)
	for range 2 {
		produce := fixture.ProduceRequestOf("replicated", fixture.OneRecord(t, "k", "v"))
		produce.Acks = 1 // broker 2 is in sync and copies nothing yet
		client.Call(produce)
	}
	size := func(offset int64) int {
		t.Helper()
		r := f.Request(offset, 0)
		r.MaxWaitMillis, r.SessionID, r.SessionEpoch = 1, 0, -1
		return len(f.Call(r).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches)
	}
	if size(0) == 0 {
		t.Error("throttled though it is not listed")
	}
	set(topic, "leader.replication.throttled.replicas", "0:1")
	if size(0) == 0 || size(1) == 0 {
		t.Error("throttled though it is in sync")
	}
	if _, err := store.Heartbeat(ctx, metadata.BrokerHeartbeat{ID: 2, Epoch: f.Epoch, WantFence: true}); err != nil {
		t.Fatal(err) // it leaves the ISR
	}
	if got := size(1); got != 0 {
		t.Errorf("%d bytes for a follower that is behind", got)
	}
	set(topic, "leader.replication.throttled.replicas", "")
	if size(1) == 0 {
		t.Error("still throttled")
	}
}
