package integration

import (
	"context"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchOnce sends one request and returns the response for the partition, nil if the response leaves it out.
func fetchOnce(f *fixture.Follower, r *kmsg.FetchRequest) *kmsg.FetchResponseTopicPartition {
	f.T.Helper()
	r.MaxWaitMillis = 10
	resp := f.Call(r).(*kmsg.FetchResponse)
	if resp.ErrorCode != 0 {
		f.T.Fatal("fetch: error", protocol.ErrorCode(resp.ErrorCode))
	}
	f.Session, f.SessionEpoch = resp.SessionID, f.SessionEpoch+1
	if len(resp.Topics) == 0 {
		return nil
	}
	return &resp.Topics[0].Partitions[0]
}

// startFollowed is fixture.StartReplicated with one record, which the follower has.
func startFollowed(t *testing.T) (*brokertest.Broker, *fixture.Follower) {
	t.Helper()
	b, f := fixture.StartReplicated(t)
	f.Fetch(0)
	done := make(chan struct{})
	go func() {
		defer close(done)
		fixture.Dial(t, b).ProduceTo("replicated", 1)
	}()
	f.Fetch(0)
	if got := fetchOnce(f, f.Request(1, 0)); got == nil || got.HighWatermark != 1 {
		t.Fatalf("%+v", got)
	}
	<-done
	return b, f
}

// A follower does not use the high watermark of a response that makes it truncate its log, so it needs the high watermark again. Otherwise
// consumers that read from this follower would miss the last committed records until more are produced.
func TestFollowerGetsTheHighWatermarkAgainAfterATruncation(t *testing.T) {
	_, f := startFollowed(t)
	r := f.Request(3, 0)
	r.Topics[0].Partitions[0].LastFetchedEpoch = 0
	if got := fetchOnce(f, r); got == nil || got.DivergingEpoch.EndOffset != 1 {
		t.Fatalf("%+v", got)
	}
	if got := fetchOnce(f, f.Request(1, 0)); got == nil || got.HighWatermark != 1 {
		t.Errorf("after the truncation: %+v", got)
	}
	if got := fetchOnce(f, f.Request(1, 0)); got != nil {
		t.Errorf("the follower knows the high watermark and gets %+v", got)
	}
}

// A follower that has begun a leader epoch ignores responses of the one before. So it needs the high watermark again in each leader epoch.
func TestFollowerGetsTheHighWatermarkInEachLeaderEpoch(t *testing.T) {
	b, f := startFollowed(t)
	store, ctx := inspect.Store(b), context.Background()
	if _, err := store.RegisterBroker(ctx, metadata.BrokerRegistration{ID: 3, Incarnation: protocol.UUID{3}, PreviousEpoch: -1}); err != nil {
		t.Fatal(err)
	}
	for _, replicas := range [][]int32{{1, 2, 3}, nil} { // cancelled, which begins the next leader epoch, with the same leader
		r := metadata.Reassignment{TopicPartition: protocol.TopicPartition{Topic: "replicated"}, Replicas: replicas}
		result, err := store.AlterPartitionReassignments(ctx, metadata.AlterReassignments{Reassignments: []metadata.Reassignment{r}})
		if err != nil || result[0].Err != nil {
			t.Fatal(err, result)
		}
	}
	epoch := store.Image().Topic("replicated").Partitions[0].LeaderEpoch
	if epoch == 0 {
		t.Fatal("there is no new leader epoch")
	}
	if got := fetchOnce(f, f.Request(1, epoch)); got == nil || got.ErrorCode != 0 || got.HighWatermark != 1 {
		t.Errorf("in leader epoch %d: %+v", epoch, got)
	}
}
