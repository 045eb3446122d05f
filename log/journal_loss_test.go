package log

import (
	"math/rand/v2"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// A round finds no room in the journal while an earlier round is under way. The next round finds room. If it took the log's later batches,
// a start would conclude that the ones before them were synced.
func TestPowerCutBesideAFullJournalIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newSlowDisk()
		m, logs := openPartitions(t, disk, 2, nil)
		defer kill(m)
		appendDurably(t, logs[0])
		j := m.dirs[0].Journal
		setFull := func(isFull bool) {
			private[sync.Mutex](j, "mu").Lock()
			defer private[sync.Mutex](j, "mu").Unlock()
			*private[bool](j, "closed") = isFull // it takes no frame, as when all files are full
		}
		startDurableAppend(t, logs[1])
		time.Sleep(slowSync / 4)
		setFull(true)
		acknowledged := startDurableAppend(t, logs[0])
		time.Sleep(slowSync / 4)
		setFull(false)
		startDurableAppend(t, logs[0])
		for seed := range uint64(40) {
			durable := logs[0].DurableOffset()
			after := reopen(t, disk.disk.AfterPowerCut(seed))
			if l := after.Get(filesOf(logs[0]).Partition); len(l.Damage()) > 0 || l.IsShort() || l.LogEndOffset() < durable {
				t.Fatalf("seed %d: %d records were durable; the log ends at %d, and has the damage %v", seed, durable, l.LogEndOffset(), l.Damage())
			}
			kill(after)
			startDurableAppend(t, logs[1]) // its frame says which earlier ones are synced
			time.Sleep(slowSync / 8)
		}
		<-acknowledged
		appendDurably(t, logs[1])
	})
}

// Earlier programs have written such gaps. A gap in a journal of this program, or one that a sync note covers, is still damage.
func TestGapAtTheEndOfAnEarlierProgramsJournalIsNoDamage(t *testing.T) {
	for _, tt := range []struct {
		name                 string
		isEarlier, isNoted   bool
		recordsBehind, holes int
	}{
		{"earlier program", true, false, 2, 0},
		{"this program", false, false, 2, 1},
		{"with a sync note", true, true, 2, 1},
		{"more records than rounds can overlap", true, false, journal.MaxRounds, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			fsys := newFaultyFS()
			m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.NoBackground = true })
			l := logs[0]
			appendDurably(t, l)
			mustAppend(t, l, testBatch(t, 1, 100, 1))
			noError(t, diskOf(l).SyncBatches())
			if tt.isNoted {
				m.dirs[0].Journal.AddSyncNotes(diskOf(l))
			}
			for range tt.recordsBehind {
				appendDurably(t, l)
			}
			kill(m)
			fsys.damage(t, path.Join(l.Dir(), segment.FileName(0, segment.LogSuffix)), func([]byte) []byte { return nil })
			entries, err := fsys.ReadDir("/d")
			noError(t, err)
			for _, e := range entries {
				if _, _, isMarker := journal.ParseMarker(e.Name()); isMarker && tt.isEarlier {
					noError(t, fsys.Remove(path.Join("/d", e.Name())))
				}
			}
			l = reopen(t, fsys).Get(filesOf(l).Partition)
			if tt.holes == 0 {
				wantHoles(t, l, 1)
			} else {
				wantHoles(t, l, int64(2+tt.recordsBehind), OffsetRange{From: 1, To: 2})
			}
		})
	}
}

// The files of the journal outlast a start if one of their logs cannot be loaded. What that start has dropped as torn must neither count as
// damage nor come back at the next one.
func TestTornFrameOfAnEarlierRunIsNoDamage(t *testing.T) {
	for _, isJournaled := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			disk := newSlowDisk()
			m, logs := openPartitions(t, disk, 2, nil)
			appendDurably(t, logs[1])
			appendDurably(t, logs[0])
			startDurableAppend(t, logs[0])
			time.Sleep(slowSync / 4)
			last := startDurableAppend(t, logs[0])
			<-last
			kill(m)
			next := disk.disk.Synced()
			f, err := next.OpenFile("/d/"+JournalDirName+"/1", os.O_RDWR, 0)
			noError(t, err)
			_, err = f.WriteAt([]byte("torn"), 3*journal.BlockSize+150)
			noError(t, err, next.MkdirAll("/d/t-1/"+segment.FileName(0, segment.IndexSuffix), 0o755))

			m, logs = openPartitions(t, next, 1, func(o *ManagerOptions) { o.NoBackground = true })
			if len(m.Broken()) != 1 || logs[0].LogEndOffset() != 1 {
				t.Fatalf("broken logs: %v; the other ends at %d", m.Broken(), logs[0].LogEndOffset())
			}
			if isJournaled {
				appendDurably(t, logs[0])
			} else {
				mustAppend(t, logs[0], testBatch(t, 1, 100, 1))
				noError(t, diskOf(logs[0]).SyncBatches())
			}
			kill(m)
			l := reopen(t, next.Synced()).Get(filesOf(logs[0]).Partition)
			if l.IsShort() {
				t.Error("the log counts as short")
			}
			wantHoles(t, l, 2)
		})
	}
}

// On a disk with physical sectors of 4 KiB, a power cut during a write can damage the rest of its sector.
func TestFramesShareNoPhysicalSector(t *testing.T) {
	var writes atomic.Int64
	fsys := crashfs.WithFaults(crashfs.New(crashfs.PerDirectory), func(op crashfs.Op) error {
		if op.Kind == crashfs.Write && strings.Contains(op.Path, JournalDirName) {
			writes.Add(1)
			if op.Pos%4096 != 0 || op.Size%4096 != 0 {
				t.Errorf("a write of %d bytes at %d", op.Size, op.Pos)
			}
		}
		return nil
	})
	m, logs := openPartitions(t, fsys, 1, nil)
	defer kill(m)
	for range 3 {
		appendDurably(t, logs[0])
	}
	if writes.Load() < 3 {
		t.Errorf("%d writes to the journal", writes.Load())
	}
}

// The log has six records, which only the journal has synced. The checkpoint of the high watermarks knows of four.
func TestLostFileOfTheJournalHidesNoLoss(t *testing.T) {
	const file, block = "/d/" + JournalDirName + "/1", journal.BlockSize
	unreadable := func(pos, size int64) func(*testing.T, *crashfs.Disk) {
		return func(t *testing.T, d *crashfs.Disk) { noError(t, d.MakeUnreadable(file, pos, size)) }
	}
	shorten := func(size int64) func(*testing.T, *crashfs.Disk) {
		return func(t *testing.T, d *crashfs.Disk) {
			f, err := d.OpenFile(file, os.O_RDWR, 0)
			noError(t, err)
			noError(t, f.Truncate(size))
		}
	}
	for _, tt := range []struct {
		name  string
		fault func(*testing.T, *crashfs.Disk)
		end   int64
		holes []OffsetRange
	}{
		{"missing", func(t *testing.T, d *crashfs.Disk) { noError(t, d.Remove(file)) }, 4, []OffsetRange{{From: 0, To: 4}}},
		{"missing directory", func(t *testing.T, d *crashfs.Disk) { noError(t, d.RemoveAll(path.Dir(file))) }, 4, []OffsetRange{{From: 0, To: 4}}},
		{"empty", shorten(0), 4, []OffsetRange{{From: 0, To: 4}}},
		{"short", shorten(3 * block), 4, []OffsetRange{{From: 2, To: 4}}},
		{"unreadable", unreadable(0, 1<<20), 4, []OffsetRange{{From: 0, To: 4}}},
		{"unreadable header", unreadable(0, 512), 6, nil},
		{"unreadable frame", unreadable(3*block, 512), 6, []OffsetRange{{From: 2, To: 3}}},
		{"unreadable last frame", unreadable(6*block, 512), 5, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			disk := crashfs.New(crashfs.PerDirectory)
			options := func(boot string) func(*ManagerOptions) {
				return func(o *ManagerOptions) { o.NoBackground, o.BootID = true, boot }
			}
			m, logs := openPartitions(t, disk, 1, options("1"))
			for range 6 {
				appendDurably(t, logs[0])
			}
			filesOf(logs[0]).StoreHighWatermark(4)
			noError(t, m.dirs[0].HighWatermarks.Store(), m.StoreUnsyncedAcks(7, nil))
			kill(m)

			cut := disk.Synced()
			tt.fault(t, cut)
			m, logs = openPartitions(t, cut, 1, options("2"))
			if !logs[0].IsShort() || !logs[0].IsEndUnknown() {
				t.Error("the log counts as complete")
			}
			wantHoles(t, logs[0], tt.end, tt.holes...)
			kill(m)
			if entries, _ := cut.ReadDir("/d"); journal.IsAmong(entries) {
				t.Errorf("the start has left %v", entries)
			}
			m, logs = openPartitions(t, cut.Synced(), 1, options("3"))
			if len(m.SyncedEpochs()) > 0 || !logs[0].IsEndUnknown() {
				t.Error("after a second start, the log counts as synced, or its end as known")
			}
			kill(m)

			// After a kill the page cache has all batches, so nothing is lost.
			killed := disk.AfterKill()
			tt.fault(t, killed)
			m, logs = openPartitions(t, killed, 1, options("1"))
			defer kill(m)
			if logs[0].IsShort() || len(m.SyncedEpochs()) == 0 {
				t.Error("after a kill, the log counts as short")
			}
			wantHoles(t, logs[0], 6)
		})
	}
}

func TestLostFileOfTheJournalIsRememberedForALogThatCannotBeLoaded(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	m, logs := openPartitions(t, disk, 1, func(o *ManagerOptions) { o.NoBackground = true })
	appendDurably(t, logs[0])
	kill(m)
	cut, obstacle := disk.Synced(), "/d/t-0/"+segment.FileName(0, segment.IndexSuffix)
	noError(t, cut.Remove("/d/"+JournalDirName+"/1"), cut.MkdirAll(obstacle, 0o755))
	if m, _ = openPartitions(t, cut, 0, func(o *ManagerOptions) { o.NoBackground = true }); len(m.Broken()) != 1 {
		t.Fatalf("broken logs: %v", m.Broken())
	}
	kill(m)
	cut = cut.Synced()
	noError(t, cut.RemoveAll(obstacle))
	if !reopen(t, cut).Get(filesOf(logs[0]).Partition).IsEndUnknown() {
		t.Error("the log counts as complete")
	}
}

// The segment has lost its last batches, and its last page cannot be read. The journal has all of them.
func TestJournalRestoresBatchesInAnUnreadablePage(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	m, logs := openPartitions(t, disk, 1, func(o *ManagerOptions) { o.NoBackground = true })
	for i := range 40 {
		appendDurably(t, logs[0])
		if i == 30 {
			noError(t, diskOf(logs[0]).SyncBatches())
		}
	}
	kill(m)
	cut := disk.Synced()
	noError(t, cut.MakeUnreadable(path.Join(logs[0].Dir(), segment.FileName(0, segment.LogSuffix)), 4096, 512))
	wantHoles(t, reopen(t, cut).Get(filesOf(logs[0]).Partition), 40)
}

// The journal copies new batches from their segment. If they cannot be read, the log syncs its own file.
func TestUnreadableBatchesAreSyncedWithoutTheJournal(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	m, logs := openPartitions(t, disk, 1, nil)
	defer kill(m)
	l := logs[0]
	appendDurably(t, l)
	mustAppend(t, l, testBatch(t, 1, 200_000, 1))
	noError(t, disk.MakeUnreadable(path.Join(l.Dir(), segment.FileName(0, segment.LogSuffix)), 8192, 512))
	appendDurably(t, l)
	if l.Err() != nil || private[atomic.Int64](diskOf(l), "syncedOffset").Load() != 3 {
		t.Errorf("the log is synced below %d, and has the error %v", private[atomic.Int64](diskOf(l), "syncedOffset").Load(), l.Err())
	}
}

// Apache Kafka's failed start empties the checkpoint, so there are two copies. One of them is enough.
func TestLogStartOffsetsSurviveTheLossOfOneCopy(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	m, logs := openPartitions(t, disk, 1, func(o *ManagerOptions) { o.NoBackground = true })
	for range 3 {
		appendDurably(t, logs[0])
	}
	filesOf(logs[0]).SetLocalStartOffset(2)
	noError(t, m.dirs[0].LogStarts.Store())
	kill(m)
	copies := []string{"/d/" + LogStartCheckpointName, m.dirs[0].Journal.LogStartsPath()}
	for name, lose := range map[string]func(*crashfs.Disk, string) error{
		"missing":    (*crashfs.Disk).Remove,
		"unreadable": func(d *crashfs.Disk, file string) error { return d.MakeUnreadable(file, 0, 512) },
		"empty":      func(d *crashfs.Disk, file string) error { return vfs.WriteFile(d, file, nil, true) },
	} {
		for first := range copies {
			next := disk
			for _, file := range []string{copies[first], copies[1-first]} { // the first start has written the lost one again
				next = next.Synced()
				noError(t, lose(next, file))
				m := reopen(t, next)
				if start := m.Get(filesOf(logs[0]).Partition).LocalStartOffset(); start != 2 {
					t.Errorf("%s is %s: the log starts at %d", file, name, start)
				}
				kill(m)
			}
		}
	}
}

// The files of the journal come and go all the time. A power cut between the steps of that must not look like a lost file.
func TestPowerCutLosesNoFileOfTheJournal(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	disk := crashfs.New(crashfs.PerDirectory)
	var cuts []*crashfs.Disk
	fsys := crashfs.WithFaults(disk, func(op crashfs.Op) error {
		if op.Changes && (strings.Contains(op.Path, "journal") || op.Kind == crashfs.SyncDir) {
			cuts = append(cuts, disk.AfterPowerCut(seed+uint64(len(cuts))))
		}
		return nil
	})
	m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.NoBackground, o.journalFileSize = true, 1 })
	for range 4 {
		appendDurably(t, logs[0])
	}
	noError(t, m.Close(t.Context()))
	for i, cut := range cuts {
		after := reopen(t, cut)
		if l := after.Get(filesOf(logs[0]).Partition); l != nil && l.IsShort() {
			t.Fatalf("the log counts as short after the cut %d of %d", i, len(cuts))
		}
		kill(after)
	}
}

// limitedSyncFS is a file system in which a sync of the whole reports success or an error, and does nothing.
type limitedSyncFS struct {
	*crashfs.Disk
	err error
}

func (f limitedSyncFS) SyncAll(string) error   { return f.err }
func (f limitedSyncFS) CanSyncAll(string) bool { return false }

func TestLogsAreSyncedOneByOneWhereSyncfsDoesNotWork(t *testing.T) {
	for _, err := range []error{nil, syscall.ENOSYS} {
		disk := crashfs.New(crashfs.PerDirectory)
		options := func(o *ManagerOptions) { o.NoBackground, o.BootID = true, "1" }
		for _, stop := range []func(*Manager){kill, func(m *Manager) { noError(t, m.Close(t.Context())) }} {
			m, logs := openPartitions(t, limitedSyncFS{disk, err}, durable.SharedSyncFrom, options)
			for _, l := range logs {
				appendDurably(t, l)
			}
			stop(m)
		}
		for l := range reopen(t, disk.Synced()).Logs() {
			wantHoles(t, l, 2)
		}
	}
}
