package log

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// compactedLog is a compacted log that a test stops and starts. All settings but cleanup.policy have their defaults.
type compactedLog struct {
	*Log
	t     *testing.T
	dir   string
	clock *testClock
}

func newCompactedLog(t *testing.T) *compactedLog {
	c := &compactedLog{t: t, dir: t.TempDir(), clock: newTestClock()}
	c.start()
	return c
}

func (c *compactedLog) start() {
	c.Log = testLog(c.t, testManager(c.t, c.dir, func(o *ManagerOptions) {
		o.Now, o.Cleaner = c.clock.Now, &CleanerOptions{DedupeBufferSize: 1 << 20}
		o.Config = configWith(func(c *Config) { c.Compact, c.Delete = true, false })
	}), nil)
	producersOf(c.Log).SetHighWatermark(c.LogEndOffset())
}

func (c *compactedLog) stop() {
	if err := managerOf(c.Log).Close(context.Background()); err != nil {
		c.t.Fatal(err)
	}
}

func (c *compactedLog) write(opts protocol.BatchOptions) {
	opts.LeaderEpoch = -1
	b, err := protocol.AppendBatch(nil, opts, protocol.Record{Key: []byte("k"), Value: fmt.Append(nil, c.clock.now), Timestamp: c.clock.now.UnixMilli()})
	if err != nil {
		c.t.Fatal(err)
	}
	mustAppend(c.t, c.Log, b)
	producersOf(c.Log).SetHighWatermark(c.LogEndOffset())
}

func (c *compactedLog) beginTxn() {
	c.write(protocol.BatchOptions{Producer: &protocol.Producer{ID: 7}, Transactional: true})
}

// commitAndCompact commits the transaction. Another producer then writes for 30 days, in which compaction removes the
// transaction and its marker.
func (c *compactedLog) commitAndCompact() {
	marker := protocol.AppendEndTxnBatch(nil, 7, 0, c.clock.now.UnixMilli(), protocol.EndTxnMarker{Commit: true})
	if _, err := appendAsLeader(c.Log, marker, AppendOptions{RequestVersion: 11, Origin: OriginCoordinator}); err != nil {
		c.t.Fatal(err)
	}
	for range 30 {
		c.write(protocol.BatchOptions{})
		managerOf(c.Log).RunRolledFlush()
		managerOf(c.Log).RunProducerExpiration()
		if _, err := managerOf(c.Log).Cleaner().CleanOnce(context.Background()); err != nil {
			c.t.Fatal(err)
		}
		managerOf(c.Log).RunProgress()
		c.clock.advance(24 * time.Hour)
	}
}

// leaveOnlySnapshot replaces the snapshots of a stopped log with one that has an open transaction from offset 0.
func (c *compactedLog) leaveOnlySnapshot(offset int64) {
	old, _ := filepath.Glob(filepath.Join(c.Dir(), "*"+producer.SnapshotSuffix))
	for _, path := range old {
		os.Remove(path)
	}
	b := producer.AppendSnapshot(nil, []producer.SnapshotEntry{{ProducerID: 7, CoordinatorEpoch: -1}})
	if err := os.WriteFile(filepath.Join(c.Dir(), producer.SnapshotName(offset)), b, 0o644); err != nil {
		c.t.Fatal(err)
	}
}

func (c *compactedLog) wantStable(offset int64) {
	c.t.Helper()
	if got := c.LastStableOffset(); got != offset {
		c.t.Errorf("the last stable offset is %d, want %d; producers: %+v", got, offset, c.ActiveProducers())
	}
}

func TestKillDoesNotReopenCompactedTransaction(t *testing.T) {
	c := newCompactedLog(t)
	c.beginTxn()
	c.stop() // leaves a snapshot in which the transaction is open
	c.start()
	c.commitAndCompact()
	kill(managerOf(c.Log))
	c.start()
	c.wantStable(c.LogEndOffset())
}

// A power cut or damage can leave only a snapshot from before the compaction.
func TestOldSnapshotDoesNotReopenCompactedTransaction(t *testing.T) {
	c := newCompactedLog(t)
	c.beginTxn()
	c.commitAndCompact()
	kill(managerOf(c.Log))
	c.leaveOnlySnapshot(1)
	c.start()
	c.wantStable(c.LogEndOffset())
}

func TestTruncationDoesNotReopenCompactedTransaction(t *testing.T) {
	c := newCompactedLog(t)
	c.beginTxn()
	c.stop()
	c.start()
	c.commitAndCompact()
	if _, err := truncateTo(c.Log, 10); err != nil {
		t.Fatal(err)
	}
	c.wantStable(10)
}

// An earlier version has reopened the transaction, and has saved it as open in its newest snapshot.
func TestStartClosesTransactionWithoutRecords(t *testing.T) {
	c := newCompactedLog(t)
	c.beginTxn()
	c.commitAndCompact()
	c.stop()
	c.leaveOnlySnapshot(c.LogEndOffset())
	c.start()
	c.wantStable(c.LogEndOffset())
}

func TestStartKeepsTransactionWithRecordsOpen(t *testing.T) {
	c := newCompactedLog(t)
	c.beginTxn()
	c.clock.advance(30 * 24 * time.Hour)
	c.write(protocol.BatchOptions{})
	c.stop()
	c.start()
	c.wantStable(0)
}
