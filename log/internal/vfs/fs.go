package vfs

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

type (
	// FS is the file system that logs are stored in.
	FS = env.FS
	// File is an open file of an [FS].
	File = env.File
	// OS is the operating system's file system.
	OS = env.OS
)

// SyncFile waits until a file's content is on the disk. It wraps an error in a SyncError, so that callers can distinguish a
// failed sync from other errors.
func SyncFile(f File) error {
	if err := f.Sync(); err != nil {
		return &SyncError{Err: err}
	}
	return nil
}

// ReadFile reads a whole file through fsys. It fails with EFBIG if the file is larger than maxSize bytes.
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

// CreateEmptyFile creates a file, unless it exists.
func CreateEmptyFile(fsys FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// CopyToNewFile creates or overwrites a file with size bytes that from has at pos, and waits for the disk.
func CopyToNewFile(fsys FS, path string, from io.ReaderAt, pos, size int64) error {
	out, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(io.NewOffsetWriter(out, 0), io.NewSectionReader(from, pos, size), make([]byte, 256<<10))
	return errors.Join(err, SyncFile(out), out.Close())
}

// RemoveIfExists removes a file that need not be there.
func RemoveIfExists(fsys FS, name string) error {
	if err := fsys.Remove(name); !IsNotExist(err) {
		return err
	}
	return nil
}

// SyncIfExists makes a file durable, if it exists.
func SyncIfExists(fsys FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if IsNotExist(err) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(SyncFile(f), f.Close())
}

// IsNotExist reports whether an error says that a file is missing.
func IsNotExist(err error) bool { return errors.Is(err, os.ErrNotExist) }

// CheckWriteback returns the error of an earlier write of the file to the disk, if the system can tell. It writes nothing itself.
func CheckWriteback(f File) error {
	if checker, ok := f.(interface{ WritebackError() error }); ok {
		if err := checker.WritebackError(); err != nil {
			return &SyncError{Err: err}
		}
	}
	return nil
}

// IsSameFile reports whether two open files are one. While compaction replaces a segment, its name can belong to another file.
func IsSameFile(a, b File) bool {
	infoA, errA := a.Stat()
	infoB, errB := b.Stat()
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// ReadOrZeros fills b from a file that damage may have shortened.
func ReadOrZeros(f File, b []byte, pos int64) error {
	n, err := f.ReadAt(b, pos)
	clear(b[n:])
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
