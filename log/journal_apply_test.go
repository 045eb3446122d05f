package log

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// cutPowerWithJournal leaves a directory whose log has five batches, of which the last three are only in the journal.
func cutPowerWithJournal(t *testing.T) (dir, path string) {
	dir = t.TempDir()
	m := testManager(t, dir, nil)
	l := testLog(t, m, nil)
	appendDurably(t, l)
	appendDurably(t, l)
	synced := l.Size()
	for range 3 {
		appendDurably(t, l)
	}
	kill(m)
	path = filesOf(l).Segments().Active().Path(l.Dir(), segment.LogSuffix)
	noError(t, os.Truncate(path, synced))
	noError(t, vfs.RemoveIfExists(OS{}, filepath.Join(dir, datadir.ProgressName)))
	return dir, path
}

func applyJournal(t *testing.T, dir string) (AppliedJournal, error) {
	return ApplyJournal(t.Context(), OS{}, dir, slog.New(slog.NewTextHandler(testWriter{t}, nil)))
}

func expectJournal(t *testing.T, dir string, want bool) {
	t.Helper()
	if got, err := HasJournal(OS{}, dir); got != want || err != nil {
		t.Fatalf("HasJournal: %v, %v, want %v", got, err, want)
	}
}

func TestAppliedJournalLeavesAllRecordsAndNoCleanShutdown(t *testing.T) {
	dir, _ := cutPowerWithJournal(t)
	expectJournal(t, dir, true)
	if got, err := applyJournal(t, dir); err != nil || got != (AppliedJournal{Dir: dir, Logs: 1, Restored: 3}) {
		t.Fatalf("got %+v, %v", got, err)
	}
	expectJournal(t, dir, false)

	m := testManager(t, dir, func(o *ManagerOptions) { o.BootID = "boot-2" })
	if end := m.Get(testPartition).LogEndOffset(); end != 5 {
		t.Errorf("the log ends at %d, want 5", end)
	}
	if m.WasClean() {
		t.Error("the next start takes the power cut for a clean shutdown")
	}
	if _, err := HasJournal(OS{}, dir); !errors.As(err, new(*InUseError)) {
		t.Errorf("beside a running broker: %v", err)
	}
}

func TestJournalStaysUntilItsLogCanBeLoaded(t *testing.T) {
	dir, path := cutPowerWithJournal(t)
	obstacle := strings.TrimSuffix(path, segment.LogSuffix) + segment.TxnIndexSuffix
	noError(t, os.Mkdir(obstacle, 0o755))
	if _, err := applyJournal(t, dir); err == nil || !strings.Contains(err.Error(), "load t-0") || !strings.Contains(err.Error(), "still has its journal") {
		t.Fatalf("got %v", err)
	}
	expectJournal(t, dir, true)

	noError(t, os.Remove(obstacle))
	if got, err := applyJournal(t, dir); err != nil || got.Restored != 3 {
		t.Fatalf("after the repair: %+v, %v", got, err)
	}
}

// Only the high watermark checkpoint shows that a partition's directory is missing. A broker that loses this hint serves an empty log.
func TestApplyingTheJournalKeepsTheTraceOfAMissingLog(t *testing.T) {
	dir := t.TempDir()
	m := testManager(t, dir, nil)
	l := testLog(t, m, nil)
	appendDurably(t, l)
	appendDurably(t, l)
	filesOf(l).StoreHighWatermark(2)
	noError(t, m.dirs[0].HighWatermarks.Store())
	kill(m)
	noError(t, os.RemoveAll(l.Dir()))
	if _, err := applyJournal(t, dir); err != nil {
		t.Fatal(err)
	}
	if err := testManager(t, dir, nil).CheckAbsent(testPartition); !errors.Is(err, errAbsent) {
		t.Errorf("got %v", err)
	}
}

func TestInterruptedApplyOfTheJournalIsRepeated(t *testing.T) {
	const dir, acknowledged = "/d", 5
	discard := slog.New(slog.DiscardHandler)
	restored := int64(0)
	for n := 1; ; n++ {
		fsys, random := newFaultyFS(), rand.New(rand.NewPCG(uint64(n), 0))
		m := testManager(t, dir, func(o *ManagerOptions) { o.FS = fsys })
		l := testLog(t, m, nil)
		for range acknowledged {
			appendDurably(t, l)
		}
		fsys = fsys.cutPower(random)
		fsys.dieAfter(n)
		_, err := ApplyJournal(t.Context(), fsys, dir, discard)
		isInterrupted := fsys.revive()
		if !isInterrupted {
			noError(t, err)
		}

		fsys = fsys.cutPower(random)
		hasJournal, checkErr := HasJournal(fsys, dir)
		if checkErr != nil || (hasJournal && err == nil) {
			t.Fatalf("cut at change %d: after the result %v, HasJournal returns %v, %v", n, err, hasJournal, checkErr)
		}
		if hasJournal {
			applied, err := ApplyJournal(t.Context(), fsys, dir, discard)
			noError(t, err)
			restored += applied.Restored
		}
		m = testManager(t, dir, func(o *ManagerOptions) { o.FS, o.BootID = fsys.cutPower(random), "boot-2" })
		if end := m.Get(testPartition).LogEndOffset(); end != acknowledged || m.dirs[0].Journal.RestoredRecords.Load() != 0 {
			t.Fatalf("cut at change %d: the log ends at %d, and %d records were still in the journal", n, end, m.dirs[0].Journal.RestoredRecords.Load())
		}
		if !isInterrupted {
			break
		}
	}
	if restored == 0 {
		t.Error("no power cut has taken a record from the log")
	}
}

// A start removes the logs of deleted topics if it has no room for an entry of a transaction index.
func TestApplyingTheJournalOnAFullDiskKeepsDeletedTopics(t *testing.T) {
	dir, fsys := t.TempDir(), &errorFS{}
	m := testManager(t, dir, func(o *ManagerOptions) { o.FS = fsys })
	appendDurably(t, testLog(t, m, nil))
	noError(t, m.Keep(testPartition))
	l, err := m.Create(testPartition, protocol.UUID{2}, nil, "")
	noError(t, err)
	appendDurably(t, l)
	mustAppend(t, l, transactionalBatch(t, 0, 1, 0))
	fsys.set(func(op, name string) error {
		if op == "write" && strings.HasSuffix(name, segment.TxnIndexSuffix) {
			return syscall.ENOSPC
		}
		return nil
	})
	_, err = appendAsLeader(l, protocol.AppendEndTxnBatch(nil, 1, 0, 1, protocol.EndTxnMarker{}), AppendOptions{RequestVersion: 11, Origin: OriginCoordinator})
	noError(t, err)
	kill(m)

	_, err = ApplyJournal(t.Context(), fsys, dir, slog.New(slog.DiscardHandler))
	t.Log(err)
	if kept := testManager(t, dir, nil).KeptLogs(); len(kept) != 1 {
		t.Errorf("%d logs are kept, want 1", len(kept))
	}
}

// failApacheStart leaves what Apache Kafka on ZooKeeper writes to each data directory after it has refused to start.
func failApacheStart(t *testing.T, dir string) {
	for _, name := range []string{RecoveryPointCheckpointName, LogStartCheckpointName} {
		noError(t, os.WriteFile(filepath.Join(dir, name), []byte("0\n0\n"), 0o644))
	}
}

// Without a synced write, the directory is like one whose neighbour has the journal that Apache Kafka refuses.
func TestDeletedRecordsStayDeletedAfterAFailedStartOfApacheKafka(t *testing.T) {
	for _, c := range []struct{ isSynced, isApplied bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		dir := t.TempDir()
		m := testManager(t, dir, nil)
		l := testLog(t, m, nil)
		mustAppend(t, l, testBatch(t, 1, 100, 1))
		mustAppend(t, l, testBatch(t, 1, 100, 1))
		if c.isSynced {
			appendDurably(t, l)
		}
		producersOf(l).SetHighWatermark(2)
		noError(t, errorOf(l.DeleteRecordsTo(1)))
		for range 2 { // a start must keep the protection
			kill(m)
			failApacheStart(t, dir)
			if c.isApplied {
				noError(t, errorOf(applyJournal(t, dir)))
				expectJournal(t, dir, false)
			}
			m = testManager(t, dir, nil)
			if start := m.Get(testPartition).LocalStartOffset(); start != 1 {
				t.Fatalf("%+v: the log starts at %d, want 1", c, start)
			}
		}
		noError(t, m.Close(t.Context()))
		expectJournal(t, dir, false)
	}
}

// Apache Kafka 2.8 also leaves the marker of a clean shutdown, although it has loaded no log.
func TestJournalOutlastsTheMarkerOfAFailedStart(t *testing.T) {
	dir, _ := cutPowerWithJournal(t)
	failApacheStart(t, dir)
	noError(t, os.WriteFile(filepath.Join(dir, checkpoint.CleanShutdownName), nil, 0o644))
	m := testManager(t, dir, nil)
	if end := m.Get(testPartition).LogEndOffset(); end != 5 || m.WasClean() {
		t.Errorf("the log ends at %d, want 5; clean: %v", end, m.WasClean())
	}
	if _, err := os.Stat(filepath.Join(dir, checkpoint.CleanShutdownName)); !vfs.IsNotExist(err) {
		t.Errorf("the marker after the start: %v", err)
	}
}
