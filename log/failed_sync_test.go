package log

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// cachedFS is a disk that fails to write: while failing is set, syncs of segments fail, and the pages written during
// that time are lost later.
type cachedFS struct {
	OS
	failing *atomic.Bool
	unseen  *atomic.Bool // a write error that is reported to the next process that opens the file
}

type cachedFile struct {
	File
	fs cachedFS
}

func (c cachedFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := c.OS.OpenFile(name, flag, perm)
	if err == nil && strings.HasSuffix(name, segment.LogSuffix) {
		f = cachedFile{f, c}
	}
	return f, err
}

func (f cachedFile) Sync() error {
	if f.fs.failing.Load() {
		return &fs.PathError{Op: "fdatasync", Path: "segment", Err: syscall.EIO}
	}
	return f.File.Sync()
}

func (f cachedFile) WritebackError() error {
	if f.fs.unseen.Load() {
		return syscall.EIO
	}
	return nil
}

// After a failed sync the page cache is not to be trusted: the next start checks everything
// above the recovery point, on the same boot too.
func TestStartAfterAFailedSyncChecksTheLog(t *testing.T) {
	for _, tt := range []struct {
		name, boot string
		reported   bool // the process was notified of the failure
	}{
		{"same boot", "boot-1", true}, {"another boot", "boot-2", true}, {"failure not reported", "boot-1", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			disk := cachedFS{failing: &atomic.Bool{}, unseen: &atomic.Bool{}}
			m := testManager(t, dir, func(o *ManagerOptions) { o.FS = disk })
			l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = 64 << 10 }))
			for range 150 { // two sealed segments and an active one
				mustAppend(t, l, testBatch(t, 1, 1000, 1))
			}
			m.RunUrgent()
			m.RunProgress()
			if tt.reported {
				disk.failing.Store(true)
				m.RunRolledFlush()
				if l.Err() == nil {
					t.Fatal("the directory is in service after a failed sync")
				}
				m.RunUrgent()
				m.RunProgress()
			} else {
				disk.unseen.Store(true)
			}
			kill(m)
			// The kernel has dropped some pages of the first segment.
			path := filepath.Join(dir, "t-0", segment.FileName(0, segment.LogSuffix))
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			clear(b[8192:24576])
			if err := os.WriteFile(path, b, 0o644); err != nil {
				t.Fatal(err)
			}

			disk.failing.Store(false)
			m = testManager(t, dir, func(o *ManagerOptions) { o.FS, o.BootID = disk, tt.boot })
			l = m.Get(testPartition)
			if end := l.LogEndOffset(); end == 0 || end > 8 {
				t.Errorf("the log ends at %d, the first 8 KiB hold 7 records", end)
			}
			checkBatches(t, l)
		})
	}
}

// checkBatches reads the log and verifies the checksum of every batch.
func checkBatches(t *testing.T, l *Log) {
	t.Helper()
	for next := l.LocalStartOffset(); next < l.LogEndOffset(); {
		data, err := l.ReadLocal(next, 1<<20, UpToLogEnd, true)
		if err != nil {
			t.Fatalf("read at %d of a log that ends at %d: %v", next, l.LogEndOffset(), err)
		}
		b, err := data.Region.AppendStored(nil)
		data.Region.Release()
		for len(b) > 0 && err == nil {
			var h protocol.RecordBatch
			if h, err = protocol.ParseRecordBatch(b); err == nil {
				if err = protocol.CheckCRC(b[:h.Size()]); err == nil {
					b = b[h.Size():]
				}
			}
		}
		if err != nil {
			t.Fatalf("what was read at %d of a log that ends at %d: %v", next, l.LogEndOffset(), err)
		}
		next = data.NextOffset
	}
}

// Batches that are in the page cache but may be missing on the disk are written again before they are served.
func TestStartAfterAFailedSyncWritesTheLogAgain(t *testing.T) {
	fsys := newFaultyFS()
	open := func() *Manager {
		return testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS = []string{"/data"}, fsys })
	}
	m := open()
	l := testLog(t, m, nil)
	for range 20 {
		mustAppend(t, l, testBatch(t, 1, 100, 1))
	}
	m.RunUrgent()
	m.RunProgress()
	m.FailDir("/data", syscall.EIO)
	kill(m)
	m = open()
	if end := m.Get(testPartition).LogEndOffset(); end != 20 {
		t.Fatalf("the log ends at %d", end)
	}
	path := "/data/t-0/" + segment.FileName(0, segment.LogSuffix)
	if synced, all := contentOf(t, fsys.disk.Synced(), path), contentOf(t, fsys, path); string(synced) != string(all) {
		t.Errorf("%d of %d bytes were synced", len(synced), len(all))
	}
}

// A broker whose disk hangs is often killed while a sync waits. That sync takes the error, and the process cannot note it.
func TestStartFindsASyncThatFailedWhenTheProcessWasKilled(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	var failing, dead atomic.Bool
	open := func(fsys FS) *Manager {
		return testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS = []string{"/data"}, fsys })
	}
	m := open(crashfs.WithFaults(disk, func(op crashfs.Op) error {
		if dead.Load() {
			return errNoPower
		}
		if failing.Load() && op.Kind == crashfs.Sync && strings.HasSuffix(op.Path, segment.LogSuffix) {
			dead.Store(true)
			return crashfs.Midway(syscall.EIO)
		}
		return nil
	}))
	l := testLog(t, m, nil)
	for range 20 {
		mustAppend(t, l, testBatch(t, 1, 100, 1))
	}
	m.RunProgress()
	failing.Store(true)
	if l.Flush() == nil {
		t.Fatal("the flush has succeeded")
	}
	kill(m)

	fsys := faultyOn(disk.AfterKill())
	if l = open(fsys).Get(testPartition); diskOf(l).RecoveryPoint() != 20 {
		t.Fatalf("the recovery point is %d", diskOf(l).RecoveryPoint())
	}
	path := "/data/t-0/" + segment.FileName(0, segment.LogSuffix)
	if synced, all := contentOf(t, fsys.disk.Synced(), path), contentOf(t, fsys, path); string(synced) != string(all) {
		t.Errorf("%d of %d bytes are on the disk", len(synced), len(all))
	}
}

// A supervisor may kill the broker as soon as it sees the failure of a directory.
func TestFailureIsMarkedBeforeItCanBeSeen(t *testing.T) {
	var manager atomic.Pointer[Manager]
	var seenBefore atomic.Bool
	fsys := crashfs.WithFaults(crashfs.New(crashfs.PerDirectory), func(op crashfs.Op) error {
		if m := manager.Load(); m != nil && strings.Contains(op.Path, datadir.ProgressName) && m.Failures() > 0 {
			seenBefore.Store(true)
		}
		return nil
	})
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS = []string{"/data"}, fsys })
	manager.Store(m)
	m.FailDir("/data", syscall.EIO)
	manager.Store(nil)
	if seenBefore.Load() {
		t.Error("the failure was counted before the progress file had its mark")
	}
	if mark := contentOf(t, fsys, "/data/"+datadir.ProgressName); !strings.HasPrefix(string(mark), datadir.ProgressFailed) {
		t.Errorf("the progress file has %q", mark)
	}
}

// The sync of a file system reports an old error once. A start takes it, also in a directory that has no log left.
func TestOldWriteErrorDoesNotFailTheNextCreation(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	open := func() *Manager {
		return testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS, o.sharedSyncFrom = []string{"/data"}, faultyOn(disk), 1 })
	}
	m := open()
	broken := crashfs.WithFaults(disk, func(op crashfs.Op) error {
		if op.Kind == crashfs.Sync {
			return crashfs.Midway(syscall.EIO)
		}
		return nil
	})
	m.FailDir("/data", vfs.ReplaceFile(broken, "/data/"+RecoveryPointCheckpointName, []byte("0\n0\n")))
	kill(m)
	disk = disk.AfterKill()
	testLog(t, open(), nil)
}
