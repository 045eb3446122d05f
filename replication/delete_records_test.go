package replication

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Broker 2 has led and written records that no other broker copied. Then broker 1 leads, and DeleteRecords has made its log begin inside a
// batch, below the end of what broker 2 has. Broker 2 must be able to follow.
func TestFollowerCopiesABatchInWhichTheLeadersLogBegins(t *testing.T) {
	for _, tail := range []int{1, 20} { // records in a batch of the tail that broker 2 alone has
		t.Run(fmt.Sprint(tail), func(t *testing.T) {
			leads := testManager(t, 1)
			leads.opts.IsEligible = func(int32, int64) bool { return false } // it stays alone in sync
			logs, err := log.OpenManager(context.Background(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2, NoBackground: true})
			if err != nil {
				t.Fatal(err)
			}
			defer logs.Close(context.Background())
			c := &testCluster{t: t, rand: rand.New(rand.NewPCG(1, 1)), alive: [4]bool{false, true, true, false}}
			c.brokers[1] = &testBroker{manager: leads}
			follows := NewManager(Options{BrokerID: 2, Logs: logs, FetchBackoff: 20 * time.Millisecond,
				Connect: func(context.Context, int32) (LeaderConnection, error) {
					return &testConnection{cluster: c, from: 2, to: 1}, nil
				}})
			defer follows.Close()

			old := mustApply(t, follows, command(2, 2, 0, 0, 2))
			for range 10 {
				appendTo(t, old, "on both")
			}
			oldLog, _ := old.Log()
			data, err := oldLog.ReadLocal(0, 1<<20, log.UpToLogEnd, true)
			if err != nil {
				t.Fatal(err)
			}
			both, err := data.Region.AppendStored(nil)
			data.Region.Release()
			if err != nil {
				t.Fatal(err)
			}
			p := mustApply(t, leads, command(2, 1, 0, 0, 2))
			if err := p.appendFetched(0, &kmsg.FetchResponseTopicPartition{HighWatermark: 10, RecordBatches: both}); err != nil {
				t.Fatal(err)
			}
			for range 20 / tail {
				if _, err := old.Append(batchOf(t, "only on 2, ", tail), 1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9}); err != nil {
					t.Fatal(err)
				}
			}

			mustApply(t, leads, command(1, 1, 1, 1, 1))
			for range 4 {
				if _, err := p.Append(batchOf(t, "new ", 5), -1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9}); err != nil {
					t.Fatal(err)
				}
			}
			leader, _ := p.Log()
			if _, err := leader.DeleteRecordsTo(17); err != nil { // the batch is 15..19
				t.Fatal(err)
			}

			mustApply(t, follows, command(1, 2, 1, 1, 1))
			testkit.Eventually(t, "the follower to have the leader's offsets", func() error {
				if oldLog.LogEndOffset() != leader.LogEndOffset() || oldLog.LocalStartOffset() != leader.LocalStartOffset() {
					return fmt.Errorf("the follower's log is %d..%d, the leader's %d..%d",
						oldLog.LocalStartOffset(), oldLog.LogEndOffset(), leader.LocalStartOffset(), leader.LogEndOffset())
				}
				return nil
			})
		})
	}
}

// batchOf makes a batch of several records.
func batchOf(t testing.TB, name string, count int) []byte {
	t.Helper()
	records := make([]protocol.Record, count)
	for i := range records {
		records[i] = protocol.Record{Timestamp: 1, Value: fmt.Append(nil, name, i)}
	}
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1}, records...)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
