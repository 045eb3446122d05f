package log

import (
	"cmp"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/protocol"
)

// syncInOneRound makes logs of one directory durable by one frame. Their manager has no background.
func syncInOneRound(logs []*Log) {
	for _, l := range logs {
		filesOf(l).Mu.Lock()
		diskOf(l).StartSyncLocked()
		filesOf(l).Mu.Unlock()
	}
	diskOf(logs[0]).Dir.Syncer.Start()
}

// Files of the journal are emptied in any order. The record that makes those of an older file void must outlast them.
func TestTruncatedRecordsStayVoidWhileAnOlderFileIsLeft(t *testing.T) {
	for _, restart := range []bool{false, true} {
		fsys := newFaultyFS()
		options := func(o *ManagerOptions) { o.NoBackground, o.BootID, o.journalFileSize = true, "1", 1 }
		m, logs := openPartitions(t, fsys, 3, options)
		for _, l := range logs {
			appendDurably(t, l)
		}
		mustAppend(t, logs[0], testBatch(t, 1, 100, 1))
		mustAppend(t, logs[1], testBatch(t, 1, 100, 1))
		syncInOneRound(logs[:2])
		filesOf(logs[1]).TakeOffline(&StorageError{Err: syscall.EPERM}) // so the first file cannot be emptied
		appendDurably(t, logs[2])
		if cut, err := truncateTo(logs[0], 1); !cut || err != nil {
			t.Fatal(cut, err)
		}
		if restart { // the first file is kept for the log that cannot be loaded
			kill(m)
			fsys.MkdirAll("/d/t-1/00000000000000000009.log", 0o755)
			m, _ = openPartitions(t, fsys, 1, options)
		} else {
			appendDurably(t, logs[2])
		}
		kill(m)
		m, logs = openPartitions(t, fsys, 1, options)
		if end := logs[0].LogEndOffset(); end != 1 {
			t.Errorf("restart %v: the log was truncated to 1, and ends at %d", restart, end)
		}
		kill(m)
	}
}

// A write to the journal can be found by the next start although its sync has failed.
func TestTruncatedRecordsStayVoidAfterFailedSyncOfJournal(t *testing.T) {
	fsys := newFaultyFS()
	options := func(o *ManagerOptions) { o.NoBackground, o.BootID = true, "1" }
	m, logs := openPartitions(t, fsys, 2, options)
	for _, l := range []*Log{logs[0], logs[1], logs[1]} {
		appendDurably(t, l)
	}
	*private[bool](m.dirs[0].Journal, "isEmptying"), *private[bool](m.dirs[0].Journal, "isWritingNotes") = true, true // and so they stay
	mustAppend(t, logs[0], testBatch(t, 1, 100, 1))
	fsys.failAfter(2, 1, syscall.EIO)
	syncInOneRound(logs[:1])
	if !fsys.repair() || !privateField(m.dirs[0].Journal, "current").IsNil() {
		t.Fatal("the sync did not fail")
	}
	if cut, err := truncateTo(logs[0], 1); !cut || err != nil {
		t.Fatal(cut, err)
	}
	kill(m)
	m, logs = openPartitions(t, fsys, 1, options)
	defer kill(m)
	if end := logs[0].LogEndOffset(); end != 1 {
		t.Errorf("the log was truncated to 1, and ends at %d", end)
	}
}

// After a kill, records can be durable by the journal alone until its old files have been emptied.
func TestTruncationAfterStartKeepsWhatOnlyTheJournalHas(t *testing.T) {
	options := func(o *ManagerOptions) { o.NoBackground, o.BootID = true, "1" }
	for change, died := 1, true; died; change++ {
		fsys := newFaultyFS()
		m, logs := openPartitions(t, fsys, 1, options)
		for range 5 {
			appendDurably(t, logs[0])
		}
		kill(m)
		fsys.MkdirAll("/d/broken-0/00000000000000000000.log", 0o755) // keeps the old files
		m, logs = openPartitions(t, fsys, 1, options)
		fsys.dieAfter(change)
		_, err := truncateTo(logs[0], 4)
		died = err != nil
		kill(m)
		for seed := range uint64(8) {
			m, logs = openPartitions(t, fsys.cutPower(rand.New(rand.NewPCG(seed, 1))), 1, func(o *ManagerOptions) { o.NoBackground = true })
			if end := logs[0].LogEndOffset(); end < 4 {
				t.Fatalf("power cut at change %d, seed %d: the log ends at %d", change, seed, end)
			}
			kill(m)
		}
	}
}

// A shutdown that ends between the removals of two files must not leave records without the one that makes them void.
func TestTruncatedRecordsStayVoidAfterUnfinishedShutdown(t *testing.T) {
	dir, fsys := t.TempDir(), &errorFS{}
	options := func(o *ManagerOptions) { o.FS, o.journalFileSize = fsys, 1 }
	m := testManager(t, dir, options)
	l, j := testLog(t, m, nil), m.dirs[0].Journal
	*private[bool](j, "isWritingNotes") = true // sync notes would take files too
	other, err := m.Create(protocol.TopicPartition{Topic: "other"}, protocol.UUID{2}, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	for _, l := range []*Log{other, l} {
		appendDurably(t, l)
	}
	*private[bool](j, "isEmptying") = true // and so it stays
	older := *private[string](j, "current.path")
	appendDurably(t, other)
	if filepath.Base(older) != "2" || filepath.Base(*private[string](j, "current.path")) != "1" {
		t.Fatal("the first file is not used again")
	}
	if cut, err := truncateTo(l, 1); !cut || err != nil {
		t.Fatal(cut, err)
	}
	first := ""
	fsys.set(func(op, name string) error {
		if op != "remove" || filepath.Base(filepath.Dir(name)) != JournalDirName {
			return nil
		}
		if first = cmp.Or(first, name); name != first {
			return syscall.EIO
		}
		return nil
	})
	if err := m.Close(t.Context()); err == nil {
		t.Fatal("the shutdown was finished")
	}
	fsys.set(nil)
	if end := testManager(t, dir, options).Get(testPartition).LogEndOffset(); end != 1 {
		t.Errorf("the log was truncated to 1, and ends at %d", end)
	}
}

// A process can be killed when it has written the record of a truncation and not synced it. The next one finds the
// record, and so writes none when it truncates the log.
func TestTruncatedRecordsStayVoidAfterKillAndPowerCut(t *testing.T) {
	options := func(o *ManagerOptions) { o.NoBackground, o.BootID = true, "1" }
	for change, died := 1, true; died; change++ {
		fsys := newFaultyFS()
		m, logs := openPartitions(t, fsys, 2, options)
		for range 3 {
			appendDurably(t, logs[0])
			appendDurably(t, logs[1])
		}
		fsys.dieAfter(change)
		truncateTo(logs[0], 1)
		died = fsys.revive()
		kill(m)
		fsys.MkdirAll("/d/broken-1/00000000000000000000.log", 0o755) // keeps the old file
		m, logs = openPartitions(t, fsys, 1, options)
		cut, err := truncateTo(logs[0], 1)
		if err != nil {
			t.Fatal(err)
		}
		kill(m)
		for seed := uint64(0); cut && seed < 8; seed++ {
			m, logs = openPartitions(t, fsys.cutPower(rand.New(rand.NewPCG(seed, 1))), 1, func(o *ManagerOptions) { o.NoBackground = true })
			if end := logs[0].LogEndOffset(); end != 1 {
				t.Fatalf("kill at change %d, seed %d: the log was truncated to 1, and ends at %d", change, seed, end)
			}
			kill(m)
		}
	}
}

// A process can be killed when it has replaced the header of the newest file and not synced that. The next one begins with
// lower sequences. If a power cut brought the header back, an old truncation would make the new records void.
func TestOldTruncationDoesNotVoidNewRecords(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.NoBackground, o.BootID, o.journalFileSize = true, "1", 1 })
	for range 5 {
		appendDurably(t, logs[0])
	}
	if cut, err := truncateTo(logs[0], 1); !cut || err != nil {
		t.Fatal(cut, err)
	}
	newest := *private[string](m.dirs[0].Journal, "current.path")
	kill(m)
	file, _ := fsys.OpenFile(newest, os.O_RDWR, 0)
	file.WriteAt(make([]byte, journal.HeaderSize), 0)
	m, logs = openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.NoBackground, o.BootID = true, "1" })
	for range 3 {
		appendDurably(t, logs[0])
	}
	kill(m)
	for seed := range uint64(16) {
		m, logs = openPartitions(t, fsys.cutPower(rand.New(rand.NewPCG(seed, 1))), 1, func(o *ManagerOptions) { o.NoBackground = true })
		if end := logs[0].LogEndOffset(); end != 4 {
			t.Errorf("seed %d: 4 records were synced, and the log ends at %d", seed, end)
		}
		kill(m)
	}
}
