package log

import (
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// onceFailingFS reports a write error to one sync of a segment, as Linux does. Later syncs succeed.
type onceFailingFS struct {
	OS
	failed *atomic.Bool // an error is waiting to be reported
}

type onceFailingFile struct {
	File
	failed *atomic.Bool
}

func (o onceFailingFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := o.OS.OpenFile(name, flag, perm)
	if err == nil && strings.HasSuffix(name, segment.LogSuffix) {
		f = onceFailingFile{f, o.failed}
	}
	return f, err
}

func (f onceFailingFile) Sync() error {
	if f.failed.Swap(false) {
		return syscall.EIO
	}
	return f.File.Sync()
}

// A flush and the sync for an acknowledgement run in different goroutines. One of them gets the error, and the other can
// finish before the first has taken the directory offline.
func TestSyncBesideFailedSyncAcknowledgesNothing(t *testing.T) {
	disk := onceFailingFS{failed: &atomic.Bool{}}
	l := testLog(t, testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = disk }), nil)
	mustAppend(t, l, testBatch(t, 1, durable.MaxJournaledSize, 1)) // too large for the journal
	disk.failed.Store(true)
	if err := diskOf(l).FlushTo(1); err == nil { // its caller has not called fail yet
		t.Fatal("the flush did not fail")
	}
	var err error
	l.WaitDurable(1, func(e error) { err = e })
	if err == nil || l.DurableOffset() > 0 {
		t.Errorf("a record that was not written is acknowledged: durable offset %d, %v", l.DurableOffset(), err)
	}
}

// hookFS calls its functions, if they are set, before it syncs a directory or opens a file.
type hookFS struct {
	*faultyFS
	beforeSyncDir func()
	beforeOpen    func(name string, flag int) error
}

func (h *hookFS) SyncDir(name string) error {
	if h.beforeSyncDir != nil {
		h.beforeSyncDir()
	}
	return h.faultyFS.SyncDir(name)
}

func (h *hookFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if h.beforeOpen != nil {
		if err := h.beforeOpen(name, flag); err != nil {
			return nil, err
		}
	}
	return h.faultyFS.OpenFile(name, flag, perm)
}

// A flush raises the recovery point, below which a start does not rebuild a transaction index. So the flush must make the
// name of a new index durable, whenever another sync of the directory runs.
func TestFlushBesideSyncOfDirectoryMakesNamesDurable(t *testing.T) {
	index := "/d/t-0/" + segment.FileName(0, segment.TxnIndexSuffix)
	for _, other := range []string{"has not ended", "ran just before the file was created"} {
		t.Run(other, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			fsys := &hookFS{faultyFS: newFaultyFS()}
			l := testLog(t, testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys }), nil)
			mustAppend(t, l, testBatch(t, 1, 100, 1))
			must(l.Flush())
			mustAppend(t, l, testBatch(t, 1, 100, 1))
			abort := func() {
				must(producersOf(l).AppendAbortedTxn(AbortedTxn{FirstOffset: 1, LastOffset: 1}))
			}
			durable := false
			flush := func() {
				fsys.beforeSyncDir, fsys.beforeOpen = nil, nil
				must(l.Flush())
				_, err := fsys.disk.Synced().Stat(index)
				durable = err == nil
			}
			if other == "has not ended" {
				abort()
				fsys.beforeSyncDir = flush
				must(diskOf(l).SyncBatches())
			} else {
				fsys.beforeOpen = func(name string, _ int) error {
					if _, err := fsys.Stat(index); name == index && err != nil {
						return filesOf(l).SyncLogDir()
					}
					return nil
				}
				abort()
				flush()
			}
			if !durable {
				t.Errorf("the recovery point is %d, and the name of the transaction index is not durable", diskOf(l).RecoveryPoint())
			}
		})
	}
}
