package log

import (
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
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
	if err == nil && strings.HasSuffix(name, logSuffix) {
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
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	disk.failed.Store(true)
	if err := l.flushTo(1); err == nil { // its caller has not called fail yet
		t.Fatal("the flush did not fail")
	}
	var err error
	l.WaitDurable(1, func(e error) { err = e })
	if err == nil || l.DurableOffset() > 0 {
		t.Errorf("a record that was not written is acknowledged: durable offset %d, %v", l.DurableOffset(), err)
	}
}
