package brokertest

import (
	"io/fs"
	"sync/atomic"
	"syscall"

	"github.com/barnabas-broker/barnabas/log"
)

// disk is the file system of a broker: the operating system's, without syncs. A test can make it full.
type disk struct {
	log.OS
	full atomic.Bool
}

// Usage reports no free space while the disk is full. The broker then rejects records, as it does on a real disk.
func (d *disk) Usage(name string) (total, usable int64, err error) {
	if d.full.Load() {
		return 1 << 30, 0, nil
	}
	return d.OS.Usage(name)
}

// OpenFile implements [log.FS]. It passes O_NONBLOCK only to save time. The flag has no effect on a regular file, but
// without it package os spends four system calls on setting the flag and clearing it again.
func (d *disk) OpenFile(name string, flag int, perm fs.FileMode) (log.File, error) {
	f, err := d.OS.OpenFile(name, flag|syscall.O_NONBLOCK, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

// SyncDir implements [log.FS].
func (*disk) SyncDir(string) error { return nil }

// SyncAll overrides the method of log.OS and does nothing.
func (*disk) SyncAll(string) error { return nil }

type unsyncedFile struct{ log.File }

// Sync implements [log.File].
func (unsyncedFile) Sync() error { return nil }
