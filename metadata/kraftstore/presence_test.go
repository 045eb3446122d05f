package kraftstore

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
)

// The queries of `barnabas cluster status` are served while no controller is active, and the broker knows what it has seen.
func TestQueriesAreServedWithoutAController(t *testing.T) {
	c := newControllers()
	var down atomic.Bool
	dial := func(ctx context.Context, address string) (Conn, error) {
		conn, err := c.dial(ctx, address)
		if down.Load() {
			return nil, io.EOF
		}
		return conn, err
	}
	s, err := Open(t.Context(), Options{Dial: dial, Controllers: []string{"a:1"}, NodeID: 2, ClusterID: "test", StoppedEpoch: -1, Features: testFeatures})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	createTopic(t, s, "orders")
	down.Store(true)
	c.mu.Lock()
	c.disconnect()
	last := c.end()
	c.mu.Unlock()
	if err := s.AwaitNoController(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := s.ListPartitionReassignments(t.Context(), nil); err != nil {
		t.Error(err)
	}
	if q := s.Quorum(); q.LeaderID != -1 {
		t.Errorf("node %d leads", q.LeaderID)
	}
	if epoch, end := s.Committed(); epoch != 1 || end <= s.Image().Version() || end > last {
		t.Errorf("committed up to offset %d of epoch %d; the image has version %d, and the log ends at %d", end, epoch, s.Image().Version(), last)
	}
	down.Store(false)
	if err := s.AwaitController(t.Context()); err != nil {
		t.Fatal(err)
	}
}
