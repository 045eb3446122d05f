package env

import (
	"io"
	"io/fs"
	"math"
	"os"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// FS is the file system that a node keeps its data in. [OS] is the real one. Tests substitute one that injects errors or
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
	Lstat(name string) (fs.FileInfo, error)
	Chmod(name string, mode fs.FileMode) error
	ReadDir(name string) ([]fs.DirEntry, error)
	// SetModTime sets a file's modification time.
	SetModTime(name string, modified time.Time) error
	// SyncDir makes the creations, renames and removals in a directory durable.
	SyncDir(name string) error
	// Lock takes an exclusive lock on the file, creating the file if needed. If the lock is held already, Lock fails
	// at once with EWOULDBLOCK. Closing the closer releases the lock.
	Lock(name string) (io.Closer, error)
}

// File is an open file of an [FS].
type File interface {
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

// OS is the operating system's file system. The files and directories that it creates give other users of the machine no access,
// whatever mode the caller passes. The usual umask would let each of these users read all records, without a login or an ACL. The
// mask is applied here, because the umask belongs to the whole process, and a test broker runs in the process of an application.
type OS struct{}

// otherUsers are the permissions of users that are neither the owner of a file nor in its group.
const otherUsers fs.FileMode = 0o007

// OrOS returns fsys, or [OS] if fsys is nil.
func OrOS(fsys FS) FS {
	if fsys == nil {
		return OS{}
	}
	return fsys
}

type osFile struct{ *os.File }

func (f osFile) OS() *os.File { return f.File }

// Sync uses fdatasync where the system has it. That makes the file's content and length durable, but not its timestamps.
func (f osFile) Sync() error { return platform.SyncData(f.File) }

// OpenFile implements [FS].
func (OS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := os.OpenFile(name, flag, perm&^otherUsers)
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
func (OS) Mkdir(name string, perm fs.FileMode) error { return os.Mkdir(name, perm&^otherUsers) }

// MkdirAll implements [FS].
func (OS) MkdirAll(name string, perm fs.FileMode) error { return os.MkdirAll(name, perm&^otherUsers) }

// Stat implements [FS].
func (OS) Stat(name string) (fs.FileInfo, error) { return os.Stat(name) }

// Lstat implements [FS].
func (OS) Lstat(name string) (fs.FileInfo, error) { return os.Lstat(name) }

// Chmod implements [FS].
func (OS) Chmod(name string, mode fs.FileMode) error { return os.Chmod(name, mode) }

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

// SyncWithAttributes is like f.Sync, but also makes the owner, mode and times of a real file durable (fsync).
func SyncWithAttributes(f File) error {
	if system, ok := f.(osFile); ok {
		return system.File.Sync()
	}
	return f.Sync()
}

// ReadFile returns the content of a regular file.
func ReadFile(fsys FS, name string) ([]byte, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	return io.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64))
}
