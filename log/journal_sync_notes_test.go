package log

import (
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

func TestStartCutsNoBatchThatWasSyncedOutsideTheJournal(t *testing.T) {
	for name, write := range map[string]func(t *testing.T, l, other *Log){
		"large batches": func(t *testing.T, l, _ *Log) {
			for range 4 {
				mustAppend(t, l, testBatch(t, 1, durable.MaxJournaledSize, 1))
				l.WaitDurable(l.LogEndOffset(), func(err error) { noError(t, err) })
			}
		},
		"the journal has moved on": func(t *testing.T, l, other *Log) {
			for range 4 {
				appendDurably(t, l)
			}
			for range 100 {
				appendDurably(t, other)
			}
		},
		"a truncation has voided the records": func(t *testing.T, l, _ *Log) {
			for range 6 {
				appendDurably(t, l)
			}
			_, err := truncateTo(l, 4)
			noError(t, err)
		},
		"a truncation has lowered the recovery point": func(t *testing.T, l, _ *Log) {
			l.SetConfig(configWith(func(c *Config) { c.Durable = DurableOn }))
			for range 6 {
				mustAppend(t, l, testBatch(t, 1, 100, 1))
			}
			noError(t, l.Flush())
			noError(t, filesOf(l).DataDir.RecoveryPoints.Store())
			_, err := truncateTo(l, 4)
			noError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := newFaultyFS()
			m, logs := openPartitions(t, fsys, 2, func(o *ManagerOptions) { o.journalFileSize, o.BootID, o.NodeID, o.NoBackground = 8<<10, "1", 1, true })
			write(t, logs[0], logs[1])
			kill(m)
			fsys.damage(t, logs[0].Dir()+"/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { b[90] ^= 1; return b })
			m = testManager(t, logs[0].DataDir(), func(o *ManagerOptions) { o.FS, o.BootID = fsys, "2" })
			wantHoles(t, m.Get(filesOf(logs[0]).Partition), 4, OffsetRange{From: 0, To: 1})
		})
	}
}

func TestDamagedBatchInAValidFrameKeepsNoLogOffline(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.BootID, o.NodeID, o.NoBackground = "1", 1, true })
	l := logs[0]
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	o, err := filesOf(l).Acquire(filesOf(l).Segments().Active(), false)
	noError(t, err)
	_, err = o.File.Raw.WriteAt(make([]byte, 80), 0)
	noError(t, err)
	o.File.Release()
	l.WaitDurable(1, func(err error) { noError(t, err) })
	appendDurably(t, l)
	kill(m)
	m = testManager(t, l.DataDir(), func(o *ManagerOptions) { o.FS, o.BootID = fsys, "2" })
	wantHoles(t, m.Get(filesOf(l).Partition), 2, OffsetRange{From: 0, To: 1})
}

func TestInterruptedStartForgetsNoSync(t *testing.T) {
	options := func(o *ManagerOptions) { o.BootID, o.NodeID, o.NoBackground = "1", 1, true }
	for change, died := 1, true; died; change++ {
		fsys := newFaultyFS()
		m, logs := openPartitions(t, fsys, 1, options)
		for range 4 {
			appendDurably(t, logs[0])
		}
		kill(m)
		fsys.dieAfter(change)
		if m, err := OpenManager(t.Context(), ManagerOptions{Dirs: []string{"/d"}, FS: fsys, BootID: "1", NodeID: 1, NoBackground: true}); err == nil {
			kill(m)
		}
		died = fsys.revive()
		fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { b[90] ^= 1; return b })
		m = testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = fsys, "2" })
		if end := m.Get(filesOf(logs[0]).Partition).LogEndOffset(); end != 4 {
			t.Fatalf("the first start has ended at change %d, and the second has cut the log at %d", change, end)
		}
	}
}

func TestStartTakesTheEpochOfABatchFromTheJournal(t *testing.T) {
	for _, size := range []int{100, durable.MaxJournaledSize} { // the journal has the batch itself, or only a sync note
		fsys := newFaultyFS()
		m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.BootID, o.NodeID, o.NoBackground = "1", 1, true })
		mustAppend(t, logs[0], testBatch(t, 1, size, 1))
		logs[0].WaitDurable(1, func(err error) { noError(t, err) })
		want := logs[0].LatestEpoch()
		kill(m)
		fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { b[15] ^= 2; return b })
		m = testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = fsys, "2" })
		if got := m.Get(filesOf(logs[0]).Partition).LatestEpoch(); got != want {
			t.Errorf("with %d bytes the log ends in epoch %d, want %d", size, got, want)
		}
	}
}

// As the leader, a log that lacked the epoch of its damaged batches would make its followers truncate their good copies.
func TestStartTakesTheEpochOfLostBatchesFromTheJournal(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.BootID, o.NodeID, o.NoBackground = "1", 1, true })
	mustAppend(t, logs[0], testBatch(t, 1, durable.MaxJournaledSize, 1))
	logs[0].WaitDurable(1, func(err error) { noError(t, err) })
	want := logs[0].LatestEpoch()
	kill(m)
	fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func([]byte) []byte { return nil })
	noError(t, vfs.RemoveIfExists(fsys, "/d/t-0/leader-epoch-checkpoint"))
	l := testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = fsys, "2" }).Get(filesOf(logs[0]).Partition)
	if got := l.LatestEpoch(); got != want {
		t.Errorf("the log ends in epoch %d, want %d", got, want)
	}
	wantHoles(t, l, 1, OffsetRange{From: 0, To: 1})
}

func TestStartOnAFullDiskForgetsNoSyncAndCanDeleteALog(t *testing.T) {
	for _, deletes := range []bool{false, true} {
		fsys := newFaultyFS()
		options := func(o *ManagerOptions) { o.BootID, o.NodeID, o.NoBackground = "1", 1, true }
		m, logs := openPartitions(t, fsys, 1, options)
		for range 4 {
			appendDurably(t, logs[0])
		}
		kill(m)
		for _, suffix := range []string{segment.IndexSuffix, segment.TimeIndexSuffix} { // so that the start can load the log
			noError(t, vfs.WriteFile(fsys, "/d/t-0/"+segment.FileName(0, suffix), nil, true))
		}
		fsys.failAfter(1, 0, syscall.ENOSPC)
		m, logs = openPartitions(t, fsys, 1, options)
		if deletes {
			noError(t, m.dirs[0].Journal.Void(diskOf(logs[0]).JournalKey()))
			kill(m)
			continue
		}
		kill(m)
		fsys.repair()
		fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { b[90] ^= 1; return b })
		m = testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = fsys, "2" })
		wantHoles(t, m.Get(filesOf(logs[0]).Partition), 4)
	}
}

// A log is idle, and another one keeps the journal turning. At no step may the disk lack the proof that the idle log was synced.
func TestEmptyingOfAFileForgetsNoSync(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	var cuts []*crashfs.Disk
	isIdle := false
	fsys := crashfs.WithFaults(disk, func(op crashfs.Op) error {
		if isIdle && op.Kind == crashfs.Write && strings.Contains(op.Path, JournalDirName) {
			cuts = append(cuts, disk.Synced())
		}
		return nil
	})
	m, logs := openPartitions(t, fsys, 2, func(o *ManagerOptions) { o.journalFileSize, o.BootID, o.NodeID, o.NoBackground = 16<<10, "1", 1, true })
	for range 4 {
		appendDurably(t, logs[0])
	}
	appendDurably(t, logs[1])
	isIdle = true
	for range 20 {
		appendDurably(t, logs[1])
	}
	kill(m)
	for i, cut := range cuts {
		faultyOn(cut).damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { b[90] ^= 1; return b })
		m = testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = cut, "2" })
		if end := m.Get(testPartition).LogEndOffset(); end != 4 {
			t.Fatalf("after a power cut at write %d of %d, one flipped bit has cut the log at %d", i, len(cuts), end)
		}
	}
}
