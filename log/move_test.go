package log

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// copyAll fills a future log for a partition in dir with what the current log has now.
func copyAll(t *testing.T, m *Manager, dir string) *Log {
	t.Helper()
	current := m.Get(testPartition)
	future, err := m.CreateFuture(testPartition, dir)
	if err != nil {
		t.Fatal(err)
	}
	for future.LogEndOffset() < current.LogEndOffset() {
		copyNext(t, current, future, 1<<20)
	}
	return future
}

// The directory of a log is renamed when the log is replaced or deleted. A read that is under way has the records open
// already, but no longer finds the transaction index.
func TestReadOfRenamedLogHidesNoAbortedTransaction(t *testing.T) {
	for name, rename := range map[string]func(*Manager) error{
		"moved":   func(m *Manager) error { _, err := m.SwapFuture(testPartition, func(*Log) {}); return err },
		"deleted": func(m *Manager) error { return m.Delete(testPartition) },
	} {
		dirs := []string{t.TempDir(), t.TempDir()}
		var m *Manager
		reading := false
		hook := func(file string) {
			if reading && strings.HasSuffix(file, segment.TxnIndexSuffix) {
				reading = false
				if err := rename(m); err != nil {
					t.Error(err)
				}
			}
		}
		m = testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS = dirs, hookedFS{hook: hook} })
		l := testLog(t, m, nil)
		if _, err := l.AppendAsFollower(slices.Concat(transactionalBatch(t, 0, 1, 0), markerAt(1, 1, false)), replica.NoLeaderEpoch); err != nil {
			t.Fatal(err)
		}
		l.RaiseHighWatermark(2, replica.NoLeaderEpoch)
		copyAll(t, m, dirs[1])
		reading = true
		read, err := l.ReadLocal(0, 1<<20, UpToLastStable, true)
		if !errors.Is(err, ErrClosed) || read.Region.Size() > 0 {
			t.Errorf("%s: %d bytes with the aborted transactions %v, and %v", name, read.Region.Size(), read.AbortedTransactions, err)
		}
		read.Region.Release()
	}
}

// The future log takes over the cleaner's checkpoint. So what it has copied must be as clean as the current log.
func TestDeletedKeyStaysDeletedAfterMove(t *testing.T) {
	dirs, clock := []string{t.TempDir(), t.TempDir()}, newTestClock()
	cfg := configWith(func(c *Config) {
		c.SegmentSize, c.Compact, c.Delete, c.MinDirtyRatio, c.DeleteRetention = 100, true, false, 0, time.Hour
	})
	m := testManager(t, "", func(o *ManagerOptions) {
		o.Dirs, o.Now, o.Config, o.Cleaner = dirs, clock.Now, cfg, &CleanerOptions{DedupeBufferSize: 1 << 16}
	})
	put := func(key string, value []byte) {
		t.Helper()
		b, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Key: []byte(key), Value: value, Timestamp: 1})
		if err != nil {
			t.Fatal(err)
		}
		mustAppend(t, m.Get(testPartition), b)
	}
	clean := func() bool {
		t.Helper()
		cleaned, err := m.Cleaner().CleanOnce(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return cleaned
	}
	testLog(t, m, nil)
	put("deleted", []byte("v"))
	put("deleted", nil)
	put("other", []byte("v"))
	future := copyAll(t, m, dirs[1])
	clean()
	if _, err := m.SwapFuture(testPartition, func(*Log) {}); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		put("other", []byte("v"))
		clean()
		clock.advance(2 * time.Hour)
	}
	err := future.EachBatch(0, func(batch []byte) error {
		records, err := protocol.ReadRecords(batch)
		for _, r := range records {
			if string(r.Key) == "deleted" {
				t.Errorf("offset %d has the deleted key with the value %q", r.Offset, r.Value)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	// A move that is given up lets compaction go on, also after a restart.
	put("other", []byte("v"))
	copyAll(t, m, dirs[0])
	if err := m.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	m = testManager(t, "", func(o *ManagerOptions) { *o = m.opts })
	if clean() {
		t.Error("a log was compacted that has a future log")
	}
	if err := m.DeleteFuture(testPartition); err != nil || !clean() {
		t.Errorf("no compaction after the move was given up: %v", err)
	}
}

// A leader epoch without records is in no batch that a move copies. Without it, the leader cannot report to a follower where
// the epochs before it end.
func TestMovedLeaderKnowsWhereItsEpochBegins(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs })
	l := testLog(t, m, nil)
	mustAppend(t, l, testBatch(t, 3, 10, 1))
	if _, err := l.BecomeLeader(2); err != nil {
		t.Fatal(err)
	}
	future := copyAll(t, m, dirs[1])
	if _, err := m.SwapFuture(testPartition, func(*Log) {}); err != nil {
		t.Fatal(err)
	}
	if epoch, end := future.EndOffsetForEpoch(1); epoch != 0 || end != 3 {
		t.Errorf("epoch 1 ends at %d, as epoch %d", end, epoch)
	}
}

// The future log takes over the log start offset before it takes the place of the current one.
func TestDeletionOfRecordsDuringSwapIsNotLost(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs })
	l := testLog(t, m, nil)
	mustAppend(t, l, testBatch(t, 3, 10, 1))
	future := copyAll(t, m, dirs[1])
	var deletion error
	if _, err := m.SwapFuture(testPartition, func(*Log) { _, deletion = l.DeleteRecordsTo(2) }); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(deletion, protocol.ErrNotLeaderOrFollower) && future.LocalStartOffset() != 2 {
		t.Errorf("the deletion returned %v, and the log begins at %d", deletion, future.LocalStartOffset())
	}
}
