package log

import (
	"encoding/binary"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The cleaner assesses all logs before it claims one. That log may have been truncated and have grown again by then.
func TestCleanerLeavesUnreplicatedRecordsAfterATruncation(t *testing.T) {
	m := compactingManager(t, t.TempDir(), OS{}, newTestClock())
	l := testLog(t, m, nil)
	fill := func() {
		for range 5 {
			putKey(t, l, "k", []byte("v"))
		}
	}
	fill()
	producersOf(l).SetHighWatermark(5)
	logs := private[CleanerOptions](m.Cleaner(), "opts").Logs
	private[CleanerOptions](m.Cleaner(), "opts").Logs = func(yield func(cleaner.Log) bool) {
		private[CleanerOptions](m.Cleaner(), "opts").Logs = logs
		logs(yield)
		if _, err := truncateTo(l, 1); err != nil {
			t.Fatal(err)
		}
		fill()
		producersOf(l).SetHighWatermark(1)
	}
	if _, err := m.Cleaner().CleanOnce(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := baseOffsets(t, l); len(got) != 6 {
		t.Errorf("the high watermark is 1, and compaction has left the offsets %v", got)
	}
}

// Without leader epochs nothing shows where a truncated log and its copy diverge.
func TestMoveWithoutLeaderEpochsSeesATruncation(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs })
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
	if err != nil || l.BecomeFollower(0) != nil {
		t.Fatal(err)
	}
	for offset := range uint64(3) {
		b := testBatch(t, 1, 100, 1)
		binary.BigEndian.PutUint64(b, offset)
		if _, err := l.AppendAsFollower(b, 0); err != nil {
			t.Fatal(err)
		}
	}
	future, err := m.CreateFuture(testPartition, dirs[1])
	if err != nil {
		t.Fatal(err)
	}
	copyNext(t, l, future, 1<<20)
	if err := future.TruncateDiverging(l); err != nil || future.LogEndOffset() != 3 {
		t.Fatal(err, future.LogEndOffset())
	}
	if _, err := l.TruncateTo(1, 0); err != nil {
		t.Fatal(err)
	}
	appendAt(t, l, 1, 5)
	if err := future.TruncateDiverging(l); err != nil || future.LogEndOffset() > 1 {
		t.Errorf("the copy ends at %d: %v", future.LogEndOffset(), err)
	}
}

func TestKillAtTheEndOfAMoveKeepsTheStartOffset(t *testing.T) {
	for change, died := 1, true; died && !t.Failed(); change++ {
		fsys := newFaultyFS()
		open := func() *Manager {
			return testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS = []string{"/a", "/b"}, fsys })
		}
		m := open()
		l, err := m.Create(testPartition, protocol.UUID{1}, nil, "/a")
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			mustAppend(t, l, testBatch(t, 1, 100, 1))
		}
		producersOf(l).SetHighWatermark(3)
		future, err := m.CreateFuture(testPartition, "/b")
		if err != nil {
			t.Fatal(err)
		}
		copyNext(t, l, future, 1<<20)
		_, err = l.DeleteRecordsTo(2)
		noError(t, err)
		noError(t, l.Flush())
		noError(t, future.Flush())
		m.RunStartCheckpoint()
		fsys.dieAfter(change)
		m.SwapFuture(testPartition, func(*Log) {})
		for start := range 2 {
			kill(m)
			died = fsys.revive() || (start > 0 && died)
			m = open()
			if got := m.Get(testPartition).LocalStartOffset(); got != 2 {
				t.Errorf("change %d, start %d: the log starts at %d", change, start, got)
			}
		}
	}
}
