//go:build !portable

package env

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// WritebackError returns an error if the kernel has failed to write some of the file to the disk in the background and
// has not reported that to any process yet. It writes nothing itself and does not wait. Other systems have no such
// call.
func (f osFile) WritebackError() error {
	const (
		waitBefore = 1       // SYNC_FILE_RANGE_WAIT_BEFORE: waits for the pages of the range, then reports errors of the file
		beyond     = 1 << 40 // a file position past any data, so there is nothing to wait for
	)
	err := unix.SyncFileRange(int(f.Fd()), beyond, 1, waitBefore)
	if err == unix.ENOSYS || err == unix.EINVAL || err == unix.ESPIPE || err == unix.EINTR {
		return nil
	}
	return err
}

// CanSyncAll reports whether [OS.SyncAll] can replace the syncs of the files below name.
func (OS) CanSyncAll(name string) bool { return platform.HasSyncfs(name) }

// SyncAll makes everything in the file system that holds name durable, if [OS.CanSyncAll] says so. That is faster than syncing very many
// files one by one, which is what callers do otherwise. The error is [errors.ErrUnsupported] if a sandbox lacks or forbids the call.
//
// A start after a crash also calls it to learn of earlier write errors. That needs Linux 5.8 and log directories
// without links, and fails if another call of syncfs has already returned the error.
func (OS) SyncAll(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	defer d.Close() //nolint:errcheck // read only
	if err = unix.Syncfs(int(d.Fd())); errors.Is(err, unix.EPERM) {
		return errors.ErrUnsupported
	}
	return err
}

// StartWriteback makes the kernel begin to write a range of the file to the disk. It does not wait for that. Write errors
// remain for the next sync to report.
func (f osFile) StartWriteback(offset, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), offset, n, unix.SYNC_FILE_RANGE_WRITE)
}

// Uncache makes the kernel free the pages of a range of the file that are on the disk. Other pages stay.
func (f osFile) Uncache(offset, n int64) {
	_ = unix.Fadvise(int(f.Fd()), offset, n, unix.FADV_DONTNEED)
}
