package log

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// unsyncedBy returns the changes that break the rule that only an append may be lazy, for an operation that began after the
// change since. These are its own unsynced changes, and all unsynced changes in dir, on which it relies. dir may be empty.
func unsyncedBy(disk *crashfs.Disk, since int, dir string) (changes []crashfs.Change) {
	for _, c := range disk.Unsynced() {
		switch {
		case strings.Contains(c.Path, datadir.ProgressName): // the notes describe only the page cache
		case strings.Contains(c.Path, datadir.DeleteSuffix+"/"), strings.Contains(c.Path, datadir.StraySuffix+"/"):
		case strings.HasSuffix(c.Path, segment.DeletedSuffix), strings.HasSuffix(c.Path, datadir.DeleteSuffix):
		case c.Kind != crashfs.Rename && strings.HasSuffix(c.Path, ".tmp"): // left by a killed process, and never read
		case dir != "" && strings.HasPrefix(c.Path+"/", strings.TrimSuffix(dir, "/")+"/"):
			changes = append(changes, c)
		case strings.HasSuffix(c.Path, segment.IndexSuffix), strings.HasSuffix(c.Path, segment.TimeIndexSuffix):
			// Any operation can make the cache close a segment, which writes the index entries of earlier appends.
		case c.Seq > since:
			changes = append(changes, c)
		}
	}
	return changes
}

func noError(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func twoDisks() *crashfs.Disk { return crashfs.New(crashfs.PerDirectory, "/a", "/b") }

// startOn starts a manager with two data directories and small segments, and returns it with its one log.
func startOn(t *testing.T, fsys FS, boot string) (*Manager, *Log) {
	t.Helper()
	m := testManager(t, "", func(o *ManagerOptions) {
		o.Dirs, o.FS, o.BootID = []string{"/a", "/b"}, fsys, boot
		o.Config = configWith(func(c *Config) { c.SegmentSize, c.RetentionAge = 600, -1 })
	})
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, "/a")
	noError(t, err)
	return m, l
}

func appendCommitted(t *testing.T, l *Log, batches ...[]byte) {
	t.Helper()
	for _, b := range batches {
		noError(t, errorOf(l.AppendAsFollower(b, l.LeaderEpoch())))
	}
	producersOf(l).SetHighWatermark(l.LogEndOffset())
}

func appendNumbersUpTo(t *testing.T, l *Log, end int64) {
	t.Helper()
	for l.LogEndOffset() < end {
		noError(t, errorOf(appendNumber(l)))
	}
	producersOf(l).SetHighWatermark(end)
}

// finishMove copies the log to its future log in "/b", and swaps the two.
func finishMove(t *testing.T, m *Manager) (*Log, error) {
	t.Helper()
	future, err := m.CreateFuture(testPartition, "/b")
	for more := true; more && err == nil; {
		more, err = copyToFuture(m.Get(testPartition), future)
	}
	noError(t, err)
	return m.SwapFuture(testPartition, func(*Log) {})
}

func TestOnlyAppendsAreLazy(t *testing.T) {
	disk := twoDisks()
	var m *Manager
	var l *Log
	write := func(count int) {
		for range count {
			end := l.LogEndOffset()
			appendCommitted(t, l, transactionalBatch(t, end, 1+end, 0), markerAt(end+1, 1+end, false))
		}
	}
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"a creation", func() { m, l = startOn(t, disk, "boot-1") }},
		{"a flush", func() { write(15); noError(t, l.Flush()) }},
		{"the flush of a roll", func() {
			noError(t, replica.RepairTarget(l).Host.RollAtEndLocked())
			m.RunRolledFlush()
		}},
		{"DeleteRecords", func() { noError(t, errorOf(l.DeleteRecordsTo(3))) }},
		{"a truncation", func() { write(5); noError(t, errorOf(truncateTo(l, l.LogEndOffset()-3))) }},
		{"retention", func() { noError(t, errorOf(l.DeleteRecordsTo(10)), errorOf(l.DeleteOldSegments())) }},
		{"a move", func() { noError(t, errorOf(finishMove(t, m))); l = m.Get(testPartition) }},
		{"a start after a kill", func() { write(5); kill(m); m, l = startOn(t, disk, "boot-1") }},
		{"a shutdown", func() { write(1); noError(t, m.Close(context.Background())) }},
		{"a start after a shutdown", func() { m, l = startOn(t, disk, "boot-1") }},
		{"a full truncation", func() { write(1); noError(t, truncateFullyAndStartAt(l, 100)) }},
		{"a deletion", func() { noError(t, m.Delete(testPartition)) }},
	} {
		step.do()
		if changes := unsyncedBy(disk, 0, "/"); len(changes) > 0 {
			t.Errorf("%s leaves unsynced: %v", step.name, changes)
		}
		disk.SyncAll("/")
	}
}

func TestManyLogsShareTheirSyncs(t *testing.T) {
	const count = 1000
	var syncs atomic.Int64
	disk := twoDisks()
	fsys := crashfs.WithFaults(disk, func(op crashfs.Op) error {
		if op.Kind == crashfs.Sync || op.Kind == crashfs.SyncDir || op.Kind == crashfs.SyncAll {
			syncs.Add(1)
		}
		return nil
	})
	wantSyncs := func(operation string, most int64, do func()) {
		t.Helper()
		since := disk.Seq()
		syncs.Store(0)
		do()
		if changes := unsyncedBy(disk, since, ""); syncs.Load() > most || len(changes) > 0 {
			t.Errorf("%s: %d syncs, want at most %d; %d changes are unsynced", operation, syncs.Load(), most, len(changes))
		}
	}
	open := func() *Manager { return testManager(t, "/a", func(o *ManagerOptions) { o.FS = fsys }) }
	m := open()
	var logs []NewLog
	var partitions []protocol.TopicPartition
	for i := range int32(count) {
		partitions = append(partitions, protocol.TopicPartition{Topic: "many", Partition: i})
		logs = append(logs, NewLog{Partition: partitions[i], TopicID: protocol.UUID{2}})
	}
	wantSyncs("the creation of one log", 5, func() { testLog(t, m, nil) })
	wantSyncs("the creation of many", 3, func() { noError(t, m.CreateAll(logs)) })
	var changes []StartChange
	for l := range m.Logs() {
		appendNumbersUpTo(t, l, 2)
		changes = append(changes, StartChange{Log: l, Offset: 1})
	}
	wantSyncs("DeleteRecords", 4, func() { RaiseLocalStartOffsets(changes) }) // the checkpoint and its copy
	kill(m)
	wantSyncs("a start after a kill", 10, func() { m = open() })
	wantSyncs("a shutdown", 9, func() { noError(t, m.Close(context.Background())) })
	wantSyncs("a start after a shutdown", 6, func() { m = open() })
	wantSyncs("a deletion", 1, func() { noError(t, m.Delete(partitions...)) })
}

func TestDeletedRecordsStayDeletedAfterPowerCut(t *testing.T) {
	disk := twoDisks()
	_, l := startOn(t, disk, "boot-1")
	appendNumbersUpTo(t, l, 3)
	noError(t, l.Flush(), errorOf(l.DeleteRecordsTo(2)))
	if _, l = startOn(t, disk.Synced(), "boot-2"); l.LocalStartOffset() != 2 {
		t.Errorf("the log starts at %d, want 2", l.LocalStartOffset())
	}
}

// A truncation loads the producers again. It must not forget a transaction below the log start offset.
func TestDeletedAbortedRecordsStayAbortedWithoutTheCheckpoint(t *testing.T) {
	disk := twoDisks()
	m, l := startOn(t, disk, "boot-1")
	appendCommitted(t, l, transactionalBatch(t, 0, 7, 0), transactionalBatch(t, 1, 8, 0), markerAt(2, 8, true), transactionalBatch(t, 3, 9, 0))
	noError(t, errorOf(l.RaiseLocalStartOffset(1)), errorOf(truncateTo(l, 3)))
	appendCommitted(t, l, markerAt(3, 7, false))
	noError(t, m.Close(context.Background()), disk.Remove("/a/"+LogStartCheckpointName), disk.Remove("/a/"+RecoveryPointCheckpointName))
	_, l = startOn(t, disk, "boot-1")
	served, data, err := fetchBatches(l, 0, 1<<20, UpToLastStable)
	noError(t, err)
	if visible := committedOnly(served, data.AbortedTransactions); len(visible) != 1 || visible[0].ProducerID != 8 {
		t.Errorf("%d batches are served as committed, want the one of producer 8", len(visible))
	}
}

func TestNewLogHasNoHoleAfterPowerCut(t *testing.T) {
	disk := twoDisks()
	_, l := startOn(t, disk, "boot-1")
	for l.SegmentCount() < 2 {
		noError(t, errorOf(appendNumber(l)))
	}
	for seed := range uint64(200) {
		_, l = startOn(t, disk.AfterPowerCut(seed), "boot-2")
		if got := readAll(t, l, 1000); len(got) > 0 && int(got[len(got)-1]) >= len(got) {
			t.Fatalf("seed %d: the log has the offsets %v", seed, got)
		}
	}
}

// The journal finds the records of a log by its topic id.
func TestTopicIDIsWrittenAgainAfterFailedSync(t *testing.T) {
	disk, failed := twoDisks(), false
	m := testManager(t, "/a", func(o *ManagerOptions) {
		o.FS = crashfs.WithFaults(disk, func(op crashfs.Op) error {
			if (op.Kind == crashfs.Sync && filepath.Base(op.Path) == PartitionMetadataName) || (failed && op.Kind == crashfs.Remove) {
				failed = true
				return crashfs.Midway(syscall.EIO)
			}
			return nil
		})
	})
	if _, err := m.Create(testPartition, protocol.UUID{1}, nil, ""); err == nil {
		t.Fatal("the log was created")
	}
	kill(m)
	_, l := startOn(t, disk, "boot-1")
	for range 3 {
		appendDurably(t, l)
	}
	if _, l = startOn(t, disk.Synced(), "boot-2"); l.LogEndOffset() != 3 {
		t.Errorf("3 records were acknowledged as durable, and the log has %d", l.LogEndOffset())
	}
}

// After a truncation into a batch, a start finds a shorter log than its progress note describes.
func TestStartVoidsOldProgressNotes(t *testing.T) {
	disk := twoDisks()
	open := func() (*Manager, *Log) {
		m := testManager(t, "/a", func(o *ManagerOptions) { o.FS, o.Config = disk, configWith(func(c *Config) { c.IndexInterval = 0 }) })
		return m, testLog(t, m, nil)
	}
	write := func(l *Log, epoch int32, counts ...int) {
		for _, count := range counts {
			noError(t, errorOf(appendAsLeader(l, testBatch(t, count, 10, 1), AppendOptions{RequestVersion: 9, LeaderEpoch: epoch})))
		}
	}
	m, l := open()
	write(l, 1, 2, 3)
	noError(t, errorOf(truncateTo(l, 4)))
	m.RunProgress()
	kill(m)
	m, l = open()
	write(l, 2, 1, 1, 1, 1)
	noError(t, l.Flush())
	m.RunCheckpoint()
	kill(m)
	if _, l = open(); l.EpochForOffset(2) != 2 {
		t.Errorf("offset 2 was written in epoch 2, and the log has %v", filesOf(l).Epochs.Load().Entries())
	}
}

// mountedFS is a file system with the id of its mount.
type mountedFS struct {
	FS
	id string
}

func (f mountedFS) MountID(string) string { return f.id }

// A file system that is detached and mounted again has lost its page cache, although the machine has not rebooted.
func TestProgressNotesAreIgnoredAfterAnotherMount(t *testing.T) {
	disk := twoDisks()
	m, l := startOn(t, mountedFS{disk, "1"}, "boot-1")
	appendNumbersUpTo(t, l, 12)
	m.RunProgress()
	noError(t, vfs.SyncIfExists(disk, "/a/"+datadir.ProgressName))
	disk.SyncNames()
	for seed := range uint64(100) {
		_, l = startOn(t, mountedFS{disk.AfterPowerCut(seed), "2"}, "boot-1")
		if err := checkNumbers(l, 0, 0); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// The durable offset of the old log says nothing about what the system has written long ago.
func TestMoveSyncsAllRecords(t *testing.T) {
	disk := twoDisks()
	m, l := startOn(t, disk, "boot-1")
	appendNumbersUpTo(t, l, 4)
	disk.SyncAll("/")
	noError(t, errorOf(finishMove(t, m)))
	if _, l = startOn(t, disk.Synced(), "boot-2"); l.LogEndOffset() != 4 || l.DataDir() != "/b" {
		t.Errorf("the log in %s has %d of 4 records", l.DataDir(), l.LogEndOffset())
	}
}

// If a power cut brought the old log back, it would win over the new one, which has no leader epoch after a full truncation.
func TestOldLogOfMoveStaysDeletedAfterPowerCut(t *testing.T) {
	disk := twoDisks()
	m, l := startOn(t, disk, "boot-1")
	appendNumbersUpTo(t, l, 4)
	noError(t, l.Flush(), errorOf(finishMove(t, m)), truncateFullyAndStartAt(m.Get(testPartition), 100))
	if _, l = startOn(t, disk.Synced(), "boot-2"); l.LocalStartOffset() != 100 {
		t.Errorf("the log in %s starts at %d, want 100", l.DataDir(), l.LocalStartOffset())
	}
}

func TestMoveFollowsTruncationBelowTheLogStart(t *testing.T) {
	m, l := startOn(t, twoDisks(), "boot-1")
	appendNumbersUpTo(t, l, 12)
	noError(t, errorOf(l.DeleteRecordsTo(10)), errorOf(m.CreateFuture(testPartition, "/b")), errorOf(truncateTo(l, 5)))
	appendNumbersUpTo(t, l, 20)
	moved, err := finishMove(t, m)
	noError(t, err)
	if err := checkNumbers(moved, 5, 20); err != nil {
		t.Error(err)
	}
}

// A sync of the old log ends during the swap, and the swap fails.
func TestFailedMoveNotifiesWaitingProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l *Log
		result := make(chan error, 1)
		m := testManager(t, "", func(o *ManagerOptions) {
			o.Dirs, o.NoBackground = []string{"/a", "/b"}, false
			o.FS = crashfs.WithFaults(twoDisks(), func(op crashfs.Op) error {
				if op.To != fmt.Sprint("/b/", testPartition) {
					return nil
				}
				l.WaitDurable(1, func(err error) { result <- err })
				synctest.Wait()
				return syscall.ENOSPC
			})
		})
		l = testLog(t, m, nil)
		appendNumbersUpTo(t, l, 1)
		if _, err := finishMove(t, m); err == nil {
			t.Fatal("the move has succeeded")
		}
		noError(t, <-result)
	})
}

func TestRejectedMoveIsNotResumed(t *testing.T) {
	for n, failed := 1, true; failed; n++ {
		synctest.Test(t, func(t *testing.T) { // repetitions wait
			fsys := faultyOn(twoDisks())
			m, l := startOn(t, fsys, "boot-1")
			appendNumbersUpTo(t, l, 4)
			noError(t, errorOf(l.DeleteRecordsTo(2)))
			fsys.failAfter(n, 0, syscall.ENOSPC)
			_, err := m.CreateFuture(testPartition, "/b")
			failed = fsys.repair()
			if m, _ = startOn(t, fsys.disk.Synced(), "boot-2"); (m.Future(testPartition) != nil) != (err == nil) {
				t.Errorf("failed at change %d: the move has returned %v, and the next start finds a future log: %v", n, err, err != nil)
			}
		})
	}
}

// A start cannot replace its checkpoints on a full disk. The logs can be read and deleted, and take appends when it has.
func TestStartOnFullDiskServesReads(t *testing.T) {
	fsys := faultyOn(twoDisks())
	m, l := startOn(t, fsys, "boot-1")
	appendNumbersUpTo(t, l, 4)
	m.RunIdleClose()
	m.RunIdleClose() // writes the index files
	kill(m)
	fsys.failIn = "/a/" + RecoveryPointCheckpointName
	fsys.failAfter(1, 0, syscall.ENOSPC)
	m, l = startOn(t, fsys, "boot-1")
	noError(t, checkNumbers(l, 0, 4))
	m.dirs[0].RecheckSpaceIfFull()
	if _, err := appendNumber(l); err == nil {
		t.Error("a record was appended under the old checkpoints")
	}
	fsys.repair()
	m.dirs[0].RecheckSpaceIfFull()
	appendNumbersUpTo(t, l, 5)
}

// Neither the log nor its future log can be loaded on a full disk. The journal must keep the log's records for the next start.
func TestJournalIsKeptForBrokenLogWithBrokenFutureLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // repetitions wait
		disk := twoDisks()
		m, l := startOn(t, disk, "boot-1")
		future, err := m.CreateFuture(testPartition, "/b")
		noError(t, err)
		for range 3 {
			appendDurably(t, l)
		}
		noError(t, errorOf(copyToFuture(l, future)))
		disk.SyncNames()
		fsys := faultyOn(disk.Synced())
		fsys.failOpensAfter(1, 1<<30, syscall.EMFILE)
		fsys.failIn = "/a/t-0/"
		noError(t, fsys.disk.Mkdir(future.Dir()+"/"+segment.FileName(1, segment.LogSuffix), 0o755))
		m = testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS, o.BootID = []string{"/a", "/b"}, fsys, "boot-2" })
		if m.Get(testPartition) != nil || m.Future(testPartition) != nil {
			t.Fatal("a log was loaded")
		}
		if _, l = startOn(t, fsys.disk.AfterKill(), "boot-2"); l.LogEndOffset() != 3 {
			t.Errorf("3 records were acknowledged as durable, and the log has %d", l.LogEndOffset())
		}
	})
}

// The current log replaces a batch that has been copied, and then deletes it. Its leader epochs no longer show the difference.
func TestMoveKeepsNoTruncatedTransactionBelowTheLogStart(t *testing.T) {
	m, l := startOn(t, twoDisks(), "boot-1")
	noError(t, errorOf(appendAsLeader(l, testBatch(t, 1, 10, 1), AppendOptions{RequestVersion: 9})), l.BecomeFollower(0))
	appendCommitted(t, l, transactionalBatch(t, 1, 7, 0))
	future, err := m.CreateFuture(testPartition, "/b")
	noError(t, err, errorOf(copyToFuture(l, future)), errorOf(truncateTo(l, 1)), l.BecomeFollower(1))
	appendNumbersUpTo(t, l, 4)
	noError(t, errorOf(l.DeleteRecordsTo(2)))
	moved, err := finishMove(t, m)
	noError(t, err)
	if stable := moved.LastStableOffset(); stable != 4 {
		t.Errorf("the last stable offset is %d, want 4", stable)
	}
}
