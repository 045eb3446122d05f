package log

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// killEachStart kills a start at each of its changes to a copy of first, and calls check with the log of the next start.
func killEachStart(t *testing.T, first *faultyFS, check func(label string, l *Log)) {
	first.disk.SyncAll("/")
	for change, died := 1, true; died && !t.Failed(); change++ {
		fsys := first.cutPower(rand.New(rand.NewPCG(1, 1)))
		options := ManagerOptions{Dirs: []string{"/d"}, NodeID: 1, FS: fsys, BootID: "2", NoBackground: true, RecoveryThreads: 1}
		fsys.dieAfter(change)
		if m, err := OpenManager(t.Context(), options); err == nil {
			kill(m)
		}
		died = fsys.revive()
		check(fmt.Sprint("change ", change), testManager(t, "", func(o *ManagerOptions) { *o = options }).Get(testPartition))
	}
}

// closedTxnLog returns a file system with a log of transactions in several segments, after a clean shutdown.
func closedTxnLog(t *testing.T) (fsys *faultyFS, txns []endedTxn) {
	fsys, r := newFaultyFS(), rand.New(rand.NewPCG(1, 1))
	m := testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize, c.IndexInterval = 2000, 100 }))
	for i := range int32(20) {
		txns = append(txns, appendTxn(t, l, r, i))
	}
	mustClose(t, m)
	return fsys, txns
}

func TestKillAfterIndexesWereDeletedHidesNoAbortedTransaction(t *testing.T) {
	fsys, txns := closedTxnLog(t)
	files, _ := fsys.ReadDir("/d/t-0")
	for _, f := range files {
		if strings.HasSuffix(f.Name(), "index") {
			fsys.Remove("/d/t-0/" + f.Name())
		}
	}
	killEachStart(t, fsys, func(label string, l *Log) { wantAborted(t, label, l, txns) })
}

// A crash has left some files of a cleaned segment as .swap and the others as .cleaned. No start may use any of them.
func TestKillWhileASwapIsUndoneKeepsTheOldSegment(t *testing.T) {
	fsys, txns := closedTxnLog(t)
	path := "/d/t-0/" + segment.FileName(0, "")
	for _, suffix := range segment.Suffixes {
		state := segment.SwapSuffix
		if suffix == segment.TxnIndexSuffix {
			state = segment.CleanedSuffix
		}
		vfs.WriteFile(fsys, path+suffix+state, contentOf(t, fsys, path+suffix), false)
	}
	vfs.WriteFile(fsys, path+segment.TimeIndexSuffix+segment.SwapSuffix, nil, false)
	killEachStart(t, fsys, func(label string, l *Log) {
		wantAborted(t, label, l, txns)
		if info, err := filesOf(l).FS.Stat(path + segment.TimeIndexSuffix); err != nil || info.Size() == 0 {
			t.Errorf("%s: the old time index is gone: %v", label, err)
		}
	})
}

// The progress file of this boot says nothing about a log that has not been loaded since the power cut.
func TestLogThatLoadsLateAfterAPowerCutHasNoHole(t *testing.T) {
	dir, fsys := t.TempDir(), &errorFS{}
	open := func(boot string) *Manager {
		return testManager(t, dir, func(o *ManagerOptions) {
			o.FS, o.BootID, o.Config = fsys, boot, configWith(func(c *Config) { c.SegmentSize = 500 })
		})
	}
	m := open("1")
	l := testLog(t, m, nil)
	for range 20 {
		mustAppend(t, l, testBatch(t, 1, 100, 1000))
	}
	m.RunCheckpoint()
	m.RunUrgent()
	kill(m)
	lost := filesOf(l).Segments()[2]
	if err := os.Truncate(lost.Path(l.Dir(), segment.LogSuffix), 0); err != nil {
		t.Fatal(err)
	}
	fsys.set(func(_, name string) error {
		if filepath.Dir(name) == l.Dir() {
			return &os.PathError{Op: "open", Path: name, Err: syscall.EACCES}
		}
		return nil
	})
	for range 2 {
		if m = open("2"); m.Get(testPartition) != nil {
			t.Fatal("the log was loaded")
		}
		if err := m.dirs[0].Progress.Rewrite(slices.Values([]datadir.ProgressNote{})); err != nil {
			t.Fatal(err)
		}
		kill(m)
	}
	fsys.set(nil)
	if end := open("2").Get(testPartition).LogEndOffset(); end != lost.BaseOffset {
		t.Errorf("the segment at %d is lost, and the log ends at %d", lost.BaseOffset, end)
	}
}

// A truncation lowers the recovery point first. If it is killed then, the gaps of compaction lie above that point.
func TestGapsOutlastAKilledTruncationAndAPowerCut(t *testing.T) {
	dir := t.TempDir()
	open := func(boot string) (*Manager, *Log) {
		m := testManager(t, dir, func(o *ManagerOptions) {
			o.BootID, o.Cleaner = boot, &CleanerOptions{DedupeBufferSize: 1 << 16}
			o.Config = configWith(func(c *Config) { c.SegmentSize, c.Compact, c.MinDirtyRatio = 500, true, 0 })
		})
		return m, testLog(t, m, nil)
	}
	m, l := open("1")
	for range 20 {
		mustAppend(t, l, testBatch(t, 1, 100, 1000))
	}
	producersOf(l).SetHighWatermark(l.LogEndOffset())
	_, err := m.Cleaner().CleanOnce(t.Context())
	noError(t, err)
	noError(t, diskOf(l).InvalidateSyncRecordsAbove(0))
	for _, boot := range []string{"1", "2"} {
		kill(m)
		if m, l = open(boot); l.LogEndOffset() != 20 {
			t.Errorf("boot %s: the log ends at %d", boot, l.LogEndOffset())
		}
	}
}
