package log

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// faultyFS is a disk in memory with a schedule of faults, which are given as numbers of operations.
type faultyFS struct {
	*crashfs.Faulty
	disk *crashfs.Disk

	mu      sync.Mutex
	commits int // if not 0, all names are synced after every so many changes, as when a file system writes its journal
	changes int // counts the operations that change something
	dieAt   int // the change at which the process dies, if not 0
	dead    bool
	failAt  int    // the first change that fails, if not 0
	failIn  string // only operations on paths with this prefix fail
	failFor int    // how many changes fail; 0 means all
	failErr error  // EIO if nil
	opens   int    // counts the opened files
	openErr error  // the error of the opens from openAt up to openEnd
	openAt  int
	openEnd int
	onRead  func() // is called before each read, if not nil
}

var errNoPower = errors.New("no power")

func newFaultyFS() *faultyFS { return faultyOn(crashfs.New(crashfs.PerDirectory)) }

func faultyOn(disk *crashfs.Disk) *faultyFS {
	f := &faultyFS{disk: disk}
	f.Faulty = crashfs.WithFaults(disk, f.before)
	return f
}

func (f *faultyFS) before(op crashfs.Op) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dead {
		return errNoPower
	}
	if op.Kind == crashfs.Open || op.Kind == crashfs.Create {
		f.opens++
		if f.openErr != nil && f.opens >= f.openAt && f.opens < f.openEnd && strings.HasPrefix(op.Path, f.failIn) {
			return f.openErr
		}
	}
	if op.Kind == crashfs.Read && f.onRead != nil {
		f.onRead()
	}
	if !op.Changes {
		return nil
	}
	if f.commits > 0 && f.changes%f.commits == 0 {
		f.disk.SyncNames()
	}
	f.changes++
	err := cmp.Or(f.failErr, error(syscall.EIO))
	switch {
	case f.dieAt > 0 && f.changes >= f.dieAt:
		f.dead, err = true, errNoPower
	case f.failAt == 0, f.changes < f.failAt, f.failFor > 0 && f.changes >= f.failAt+f.failFor, !strings.HasPrefix(op.Path, f.failIn):
		return nil
	case err == syscall.ENOSPC && !op.Grows && op.Kind != crashfs.Write && !strings.HasSuffix(op.Path, ".tmp"):
		return nil // but the sync of a temporary file can report a full disk
	}
	if op.Kind == crashfs.Write {
		return crashfs.Midway(err)
	}
	return err
}

// failAfter makes count changes fail with err, beginning with the n-th from now. If count is 0, all changes from there
// on fail.
func (f *faultyFS) failAfter(n, count int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failAt, f.failFor, f.failErr = f.changes+n, count, err
}

// failOpensAfter makes count attempts to open a file fail with err, beginning with the n-th from now.
func (f *faultyFS) failOpensAfter(n, count int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.openAt, f.openEnd, f.openErr = f.opens+n, f.opens+n+count, err
}

// repair ends the failures, and reports whether there was one.
func (f *faultyFS) repair() (failed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	failed = (f.failAt > 0 && f.changes >= f.failAt) || (f.openErr != nil && f.opens >= f.openAt)
	f.failAt, f.openErr = 0, nil
	return failed
}

// dieAfter makes the n-th change from now fail, and everything after it.
func (f *faultyFS) dieAfter(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dieAt = f.changes + n
}

// revive makes everything work again, as for the next process, and reports whether the file system had died.
func (f *faultyFS) revive() (died bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	died = f.dead
	f.dead, f.dieAt = false, 0
	return died
}

// cutPower returns the file system as the next start finds it after a power cut.
func (f *faultyFS) cutPower(r *rand.Rand) *faultyFS {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dead = true
	next := faultyOn(f.disk.AfterPowerCut(r.Uint64()))
	next.commits = f.commits
	return next
}

// contentOf returns the bytes of a file.
func contentOf(t testing.TB, fsys FS, path string) []byte {
	t.Helper()
	b, err := vfs.ReadFile(fsys, path, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// damage changes the bytes of a file, in the page cache and on the disk.
func (f *faultyFS) damage(t testing.TB, path string, change func([]byte) []byte) {
	t.Helper()
	b := change(contentOf(t, f.disk, path))
	file, _ := f.disk.OpenFile(path, os.O_TRUNC, 0)
	file.WriteAt(b, 0)
	file.Sync()
}
