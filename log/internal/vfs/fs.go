package vfs

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// FS is the file system that logs are stored in. [OS] is the real one. Tests substitute one that injects errors or
// simulates a power cut.
type FS interface {
	// OpenFile opens name as os.OpenFile does.
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	Rename(oldName, newName string) error
	Remove(name string) error
	RemoveAll(name string) error
	Mkdir(name string, perm fs.FileMode) error
	MkdirAll(name string, perm fs.FileMode) error
	Stat(name string) (fs.FileInfo, error)
	ReadDir(name string) ([]fs.DirEntry, error)
	// SetModTime sets a file's modification time.
	SetModTime(name string, modified time.Time) error
	// SyncDir makes the creations, renames and removals in a directory durable.
	SyncDir(name string) error
	// Lock takes an exclusive lock on the file, creating the file if needed. If the lock is held already, Lock fails
	// at once with EWOULDBLOCK. Closing the closer releases the lock.
	Lock(name string) (io.Closer, error)
}

// File is an open file of an [FS]. It is an alias, so that a file system can return it without importing this package.
type File = interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Truncate(size int64) error
	// Sync makes the content durable (fdatasync where the system has it).
	Sync() error
	Stat() (fs.FileInfo, error)
	// OS returns the operating system's file for sendfile, or nil if there is none.
	OS() *os.File
}

// OS is the operating system's file system.
type OS struct{}

type osFile struct{ *os.File }

func (f osFile) OS() *os.File { return f.File }

// Sync uses fdatasync where the system has it. That makes the file's content and length durable, but not its timestamps.
func (f osFile) Sync() error { return platform.SyncData(f.File) }

// OpenFile implements [FS].
func (OS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := os.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// Rename implements [FS].
func (OS) Rename(oldName, newName string) error { return os.Rename(oldName, newName) }

// Remove implements [FS].
func (OS) Remove(name string) error { return os.Remove(name) }

// RemoveAll implements [FS].
func (OS) RemoveAll(name string) error { return os.RemoveAll(name) }

// Mkdir implements [FS].
func (OS) Mkdir(name string, perm fs.FileMode) error { return os.Mkdir(name, perm) }

// MkdirAll implements [FS].
func (OS) MkdirAll(name string, perm fs.FileMode) error { return os.MkdirAll(name, perm) }

// Stat implements [FS].
func (OS) Stat(name string) (fs.FileInfo, error) { return os.Stat(name) }

// ReadDir implements [FS].
func (OS) ReadDir(name string) ([]fs.DirEntry, error) { return os.ReadDir(name) }

// SetModTime implements [FS].
func (OS) SetModTime(name string, modified time.Time) error {
	return os.Chtimes(name, modified, modified)
}

// SyncDir implements [FS].
func (OS) SyncDir(name string) error { return platform.SyncDir(name) }

// MountID identifies the present mount of the file system that holds name, see [platform.MountID].
func (OS) MountID(name string) string { return platform.MountID(name) }

// Usage returns the size of the file system that contains name, and the space available to this process, in bytes.
func (OS) Usage(name string) (total, usable int64, err error) {
	return platform.DiskSpace(name)
}

// Inodes returns how many inodes the file system that contains name has, and how many of them are free.
func (OS) Inodes(name string) (total, free int64, err error) {
	return platform.Inodes(name)
}

// SyncFile waits until a file's content is on the disk. It wraps an error in a SyncError, so that callers can distinguish a
// failed sync from other errors.
func SyncFile(f File) error {
	if err := f.Sync(); err != nil {
		return &SyncError{Err: err}
	}
	return nil
}

// ReadFile reads a whole file through fsys, at most maxSize bytes of it.
func ReadFile(fsys FS, name string, maxSize int64) ([]byte, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() > maxSize {
		return nil, &fs.PathError{Op: "read", Path: name, Err: syscall.EFBIG}
	}
	b := make([]byte, info.Size())
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
		return nil, err
	}
	return b[:n], nil
}

// ReplaceFile replaces the file name with content, the way Apache Kafka writes its checkpoint files. It writes and
// syncs a file with the suffix ".tmp", renames that over the target, and syncs the directory.
func ReplaceFile(fsys FS, name string, content []byte) error {
	tmp := name + ".tmp"
	err := WriteFile(fsys, tmp, content, true)
	if failed := new(SyncError); errors.As(err, &failed) && IsDiskFull(err) {
		err = failed.Err // not a disk failure: the old file is intact, and the write is retried later
	}
	if err == nil {
		err = fsys.Rename(tmp, name)
	}
	if err == nil {
		err = fsys.SyncDir(filepath.Dir(name))
	}
	return err
}

// WriteFile creates or overwrites a file, and waits for the disk if sync is set.
func WriteFile(fsys FS, path string, data []byte, sync bool) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(data, 0); err == nil && sync {
		err = SyncFile(f)
	}
	closeErr := f.Close()
	return cmp.Or(err, closeErr)
}
