package log

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestRolledSegmentsAreFlushedWhileThereAreAlwaysWaiters(t *testing.T) {
	m, err := OpenManager(context.Background(), ManagerOptions{Dirs: []string{"/d"}, FS: newFaultyFS(), ProgressInterval: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer kill(m)
	rolled, err := m.Create(protocol.TopicPartition{Topic: "rolled"}, protocol.UUID{2}, configWith(func(c *Config) { c.SegmentSize = 500 }), "")
	if err != nil {
		t.Fatal(err)
	}
	waited := testLog(t, m, nil)
	const rounds = 10_000
	round, over := 0, make(chan bool)
	var next func(error)
	next = func(err error) {
		round++
		if err != nil || diskOf(rolled).RecoveryPoint() > 0 || round == rounds {
			over <- diskOf(rolled).RecoveryPoint() > 0
			return
		}
		if round == 1 {
			mustAppend(t, rolled, testBatch(t, 1, 300, 1))
			mustAppend(t, rolled, testBatch(t, 1, 300, 1))
		}
		time.Sleep(time.Millisecond) // otherwise all rounds can pass before a busy machine runs the flusher's thread
		waited.WaitDurable(mustAppend(t, waited, testBatch(t, 1, 10, 1)).LastOffset+1, next)
	}
	waited.WaitDurable(mustAppend(t, waited, testBatch(t, 1, 10, 1)).LastOffset+1, next)
	if !<-over {
		t.Errorf("a segment that was rolled was not flushed in %d rounds", rounds)
	}
}

// Records are truncated while callers wait for them to be synced. The callers must get an error, even if other records
// take the same offsets.
func TestWaitersForTruncatedRecordsFail(t *testing.T) {
	for _, tt := range []struct {
		name string
		cut  func(*Log) error
		kept int
	}{
		{"in part", func(l *Log) error { _, err := truncateTo(l, 2); return err }, 2},
		{"wholly", func(l *Log) error { return truncateFullyAndStartAt(l, 10) }, 0},
	} {
		var holds atomic.Bool
		held, letGo := make(chan struct{}), make(chan struct{})
		fsys := &hookFS{faultyFS: newFaultyFS(), beforeSyncDir: func() {
			if holds.Swap(false) {
				close(held)
				<-letGo
			}
		}}
		l := testLog(t, testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.NoBackground = fsys, false }), nil)
		holds.Store(true)
		waits := func(offset int64) chan error {
			result := make(chan error, 1)
			l.WaitDurable(offset, func(err error) { result <- err })
			return result
		}
		var results []chan error
		for range 3 { // too large for the journal, so the log syncs its directory
			results = append(results, waits(mustAppend(t, l, testBatch(t, 1, durable.MaxJournaledSize, 1)).LastOffset+1))
		}
		<-held // the first sync is under way
		if err := tt.cut(l); err != nil {
			t.Fatal(tt.name, err)
		}
		results = append(results, waits(12))
		mustAppend(t, l, testBatch(t, 1, 100, 1))
		close(letGo)
		for i, result := range results {
			if err := <-result; errors.Is(err, protocol.ErrNotLeaderOrFollower) != (i >= tt.kept) {
				t.Errorf("%s: waiter %d got %v", tt.name, i, err)
			}
		}
	}
}
