package log

import (
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

const slowSync = 10 * time.Millisecond

// slowDisk is a disk whose syncs take slowSync on the fake clock, and overlap. A test can add a fault.
type slowDisk struct {
	*crashfs.Faulty
	disk                   *crashfs.Disk
	fault                  atomic.Pointer[func(crashfs.Op) error]
	journalSyncs, logSyncs atomic.Int64
}

func newSlowDisk() *slowDisk { return slowDiskOn(crashfs.New(crashfs.PerDirectory)) }

func slowDiskOn(disk *crashfs.Disk) *slowDisk {
	d := &slowDisk{disk: disk}
	d.Faulty = crashfs.WithFaults(d.disk, func(op crashfs.Op) (err error) {
		if fault := d.fault.Load(); fault != nil {
			err = (*fault)(op)
		}
		if op.Kind == crashfs.Sync && strings.Contains(op.Path, JournalDirName) {
			d.journalSyncs.Add(1)
			time.Sleep(slowSync)
		} else if op.Kind == crashfs.Sync && strings.HasSuffix(op.Path, segment.LogSuffix) {
			d.logSyncs.Add(1)
			time.Sleep(slowSync)
		}
		return err
	})
	return d
}

// startDurableAppend appends a small batch. The channel gets the time until that was durable.
func startDurableAppend(t *testing.T, l *Log) <-chan time.Duration {
	began, took := time.Now(), make(chan time.Duration, 1)
	l.WaitDurable(mustAppend(t, l, testBatch(t, 1, 100, 1)).LastOffset+1, func(err error) {
		if err != nil {
			t.Error(err)
		}
		took <- time.Since(began)
	})
	return took
}

// A write that arrives during the sync of another one must not wait for the end of that sync before its own begins.
func TestSlowSyncsOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newSlowDisk()
		m, logs := openPartitions(t, disk, 3, nil)
		defer kill(m)
		appendDurably(t, logs[0]) // creates the journal, and measures a sync
		before := disk.journalSyncs.Load()
		var results []<-chan time.Duration
		const writes, pause = 400, slowSync / 40
		for i := range writes {
			results = append(results, startDurableAppend(t, logs[i%len(logs)]))
			time.Sleep(pause)
		}
		for i, result := range results {
			if took := <-result; took < slowSync || took > slowSync*12/10 {
				t.Fatalf("write %d took %v, and a sync takes %v", i, took, slowSync)
			}
		}
		if syncs := disk.journalSyncs.Load() - before; syncs > journal.MaxRounds*int64(writes*pause/slowSync) || disk.logSyncs.Load() > 0 {
			t.Errorf("%d syncs of the journal, and %d of logs", syncs, disk.logSyncs.Load())
		}
		for _, l := range logs {
			if end := reopen(t, disk.disk.Synced()).Get(l.Partition()).LogEndOffset(); end != l.LogEndOffset() {
				t.Errorf("%v has %d of %d records after a power cut", l.Partition(), end, l.LogEndOffset())
			}
		}
	})
}

// reopen starts on a disk after a power cut.
func reopen(t *testing.T, fsys FS) *Manager {
	return testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID, o.NodeID = fsys, "after the power cut", 0 })
}

// A start reads a file only up to a frame that is missing. So a later frame proves nothing, although its own sync has succeeded.
func TestFrameBehindAFailedOneAcknowledgesNothing(t *testing.T) {
	for _, second := range []int{0, 1} { // the same log, or another one
		synctest.Test(t, func(t *testing.T) {
			disk := newSlowDisk()
			m, logs := openPartitions(t, disk, 2, nil)
			defer kill(m)
			appendDurably(t, logs[0])
			private[sync.Mutex](m.dirs[0].Journal, "mu").Lock()
			*private[bool](m.dirs[0].Journal, "isEmptying") = true // otherwise the logs would be synced anyway
			private[sync.Mutex](m.dirs[0].Journal, "mu").Unlock()
			fault := func(op crashfs.Op) error {
				if op.Kind != crashfs.Write || !strings.Contains(op.Path, JournalDirName) {
					return nil
				}
				disk.fault.Store(nil)
				time.Sleep(2 * slowSync)
				return syscall.EIO
			}
			disk.fault.Store(&fault)
			first := startDurableAppend(t, logs[0])
			time.Sleep(slowSync / 2)
			<-startDurableAppend(t, logs[second])
			if end := reopen(t, disk.disk.Synced()).Get(logs[second].Partition()).LogEndOffset(); end != logs[second].LogEndOffset() {
				t.Errorf("%d records were acknowledged, and a power cut leaves %d", logs[second].LogEndOffset(), end)
			}
			<-first
		})
	}
}

// When many partitions roll together, as they do by segment.ms, a write to another one still takes one sync.
func TestRolledSegmentsDelayNoOtherLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, logs := openPartitions(t, newSlowDisk(), 51, nil)
		defer kill(m)
		appendDurably(t, logs[0])
		for _, l := range logs[1:] {
			l.SetConfig(configWith(func(c *Config) { c.SegmentSize = 500 }))
			mustAppend(t, l, testBatch(t, 1, 300, 1))
			mustAppend(t, l, testBatch(t, 1, 300, 1))
		}
		for range 20 {
			if took := <-startDurableAppend(t, logs[0]); took != slowSync {
				t.Fatalf("a write took %v, and a sync takes %v", took, slowSync)
			}
		}
		if last := logs[len(logs)-1]; diskOf(last).RecoveryPoint() > 0 {
			t.Error("the rolled segments were flushed before the writes ended")
		}
	})
}

// The first write to a log after its creation or after a start shares a sync like any other. The file of a new log's segment may then be lost
// as a whole.
func TestFirstWritesUseTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next := crashfs.New(crashfs.PerDirectory)
		for start := range int64(3) {
			disk := slowDiskOn(next)
			m, logs := openPartitions(t, disk, 20, nil)
			disk.logSyncs.Store(0)
			for _, l := range logs {
				wantRange(t, readAll(t, l, 1000), 0, start)
				appendDurably(t, l)
			}
			if syncs := disk.logSyncs.Load(); syncs > 0 {
				t.Errorf("start %d: %d syncs of logs", start, syncs)
			}
			next = next.Synced()
			kill(m)
		}
	})
}

// strictFS rejects direct I/O as Linux does: at the opening if blockSize is 0, and otherwise each write that is not aligned.
type strictFS struct {
	*crashfs.Disk
	blockSize int
}

type alignedFile struct {
	File
	blockSize int
}

func (s strictFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := s.Disk.OpenFile(name, flag, perm)
	switch {
	case err != nil, flag&platform.DirectIO == 0:
		return f, err
	case s.blockSize == 0:
		return nil, syscall.EINVAL
	}
	return alignedFile{f, s.blockSize}, nil
}

func (f alignedFile) WriteAt(b []byte, pos int64) (int, error) {
	if len(b)%f.blockSize != 0 || pos%int64(f.blockSize) != 0 {
		return 0, syscall.EINVAL
	}
	return f.File.WriteAt(b, pos)
}

func TestJournalWorksWithEachKindOfDirectIO(t *testing.T) {
	for _, blockSize := range []int{0, 512, 4096, 65536} {
		disk := crashfs.New(crashfs.PerDirectory)
		m := testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.NodeID = strictFS{disk, blockSize}, 0 })
		l, err := m.Create(testPartition, protocol.UUID{1}, nil, "")
		noError(t, err)
		for range 5 {
			appendDurably(t, l)
		}
		if private[atomic.Int64](diskOf(l), "syncedOffset").Load() > 0 {
			t.Errorf("blocks of %d bytes: the journal was not used", blockSize)
		}
		wantRange(t, readAll(t, reopen(t, disk.Synced()).Get(testPartition), 1000), 0, 5)
	}
}

// The partitions of one request share a sync, however long their appends take.
func TestQueuedSyncsShareOneFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newSlowDisk()
		m, logs := openPartitions(t, disk, 5, nil)
		defer kill(m)
		appendDurably(t, logs[0])
		synctest.Wait() // the round that has just ended would otherwise go on with the first queued log
		before := disk.journalSyncs.Load()
		results := make(chan error, len(logs))
		for _, l := range logs {
			l.QueueSync(mustAppend(t, l, testBatch(t, 1, 100, 1)).LastOffset+1, func(err error) { results <- err })
			time.Sleep(slowSync)
		}
		m.StartSyncs()
		for range logs {
			noError(t, <-results)
		}
		if syncs := disk.journalSyncs.Load() - before; syncs != 1 {
			t.Errorf("%d syncs", syncs)
		}
	})
}

// After a kill, records can be in the page cache alone. A start makes them readable, so it must sync them first.
func TestStartSyncsWhatAKillHasLeft(t *testing.T) {
	fsys := newFaultyFS()
	options := func(o *ManagerOptions) { o.NoBackground, o.BootID = true, "1" }
	m, logs := openPartitions(t, fsys, 1, options)
	appendDurably(t, logs[0])
	mustAppend(t, logs[0], testBatch(t, 1, 100, 1))
	kill(m)
	m, logs = openPartitions(t, fsys, 1, options)
	defer kill(m)
	if durable := logs[0].DurableOffset(); durable != 2 {
		t.Errorf("durable below %d", durable)
	}
	wantRange(t, readAll(t, reopen(t, fsys.disk.Synced()).Get(logs[0].Partition()), 1000), 0, 2)
}

// The deletion of a topic must not wait for a sync for each of its partitions.
func TestDeletedLogsLeaveTheJournalTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newSlowDisk()
		m, logs := openPartitions(t, disk, 50, nil)
		defer kill(m)
		var partitions []protocol.TopicPartition
		for _, l := range logs {
			appendDurably(t, l)
			partitions = append(partitions, l.Partition())
		}
		before := disk.journalSyncs.Load()
		noError(t, m.Delete(partitions...))
		if syncs := disk.journalSyncs.Load() - before; syncs != 1 {
			t.Errorf("%d syncs of the journal", syncs)
		}
		if slices.ContainsFunc(logs, func(l *Log) bool { return diskOf(l).IsJournaled() }) {
			t.Error("a deleted log still has records in the journal")
		}
	})
}

// With thousands of partitions, a sync for each would take longer than the next file of the journal lasts.
func TestManyLogsLeaveAFullFileByOneSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newSlowDisk()
		m, logs := openPartitions(t, disk, durable.SharedJournalSyncFrom, func(o *ManagerOptions) { o.NoBackground, o.journalFileSize = true, 1 })
		defer kill(m)
		for range 2 {
			for _, l := range logs {
				mustAppend(t, l, testBatch(t, 1, 100, 1))
			}
			syncInOneRound(logs)
		}
		if syncs, last := disk.logSyncs.Load(), logs[len(logs)-1]; syncs > 0 || private[atomic.Int64](diskOf(last), "syncedOffset").Load() != 2 {
			t.Errorf("%d syncs of logs, and the last is synced below %d", syncs, private[atomic.Int64](diskOf(last), "syncedOffset").Load())
		}
		after := reopen(t, disk.disk.Synced())
		for _, l := range logs {
			wantRange(t, readAll(t, after.Get(l.Partition()), 1000), 0, 2)
		}
	})
}
