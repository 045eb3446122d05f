package vfs

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"
)

// IsDiskError reports whether an error means that a disk or file system does not work. Errors that concern one file, and a
// lack of disk space, memory or descriptors, are not disk errors. Nor is an unreadable range. Every failed sync is a disk error, because
// it is then unknown what is on the disk.
func IsDiskError(err error) bool {
	if errors.As(err, new(*SyncError)) {
		return true
	}
	isOfDisk := isAnyOfErrors(err, syscall.EIO, syscall.EROFS, syscall.ESTALE, syscall.ENODEV, syscall.ENXIO, syscall.ENOTCONN) ||
		isAnyOfErrors(err, diskErrors...)
	return isOfDisk && !IsUnreadable(err)
}

// IsUnreadable reports whether a read has failed because the disk cannot deliver those bytes. That is what a bad sector does, and on btrfs
// and ZFS each flipped bit. It says nothing about the rest of the disk, so a reader treats it like a wrong checksum.
func IsUnreadable(err error) bool { return hasFailedToRead(err, "read") }

// IsUnreadableName is like [IsUnreadable] for the blocks in which a file system keeps a directory, or the attributes of a file.
func IsUnreadableName(err error) bool {
	return hasFailedToRead(err, "open", "stat", "lstat", "readdir", "readdirent")
}

func hasFailedToRead(err error, operations ...string) bool {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok || !slices.Contains(operations, failed.Op) || errors.As(err, new(*SyncError)) {
		return false
	}
	return errors.Is(failed.Err, syscall.EIO) || isAnyOfErrors(failed.Err, unreadableErrors...)
}

// IsDescriptorOrMemoryShortage reports whether descriptors or memory were lacking for a moment. The disk is not at fault, and the
// operation can be repeated.
func IsDescriptorOrMemoryShortage(err error) bool {
	return isAnyOfErrors(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EINTR, syscall.EAGAIN) || isAnyOfErrors(err, temporaryErrors...)
}

// IsSingleFileError reports whether an error concerns a single file, for example one that is immutable or in use by another
// program.
func IsSingleFileError(err error) bool {
	return !IsDiskError(err) && !IsDescriptorOrMemoryShortage(err) && !IsDiskFull(err)
}

// IsResourceShortage reports whether disk space, descriptors or memory were lacking, so that the operation can be repeated
// later.
func IsResourceShortage(err error) bool {
	return !IsDiskError(err) && (IsDescriptorOrMemoryShortage(err) || IsDiskFull(err))
}

// IsDiskFull reports whether there was no space left on the disk, or in the quota of the broker's user.
func IsDiskFull(err error) bool {
	return isAnyOfErrors(err, syscall.ENOSPC, syscall.EDQUOT) || isAnyOfErrors(err, fullErrors...)
}

func isAnyOfErrors(err error, codes ...error) bool {
	return slices.ContainsFunc(codes, func(code error) bool { return errors.Is(err, code) })
}

// SyncError marks an error as coming from a sync. Such an error counts as a disk error regardless of its error code.
type SyncError struct{ Err error }

func (e *SyncError) Error() string { return e.Err.Error() }

// Unwrap returns the system's error.
func (e *SyncError) Unwrap() error { return e.Err }

// PageSize is the smallest unit in which the page cache reads a file. One fault can make many pages unreadable.
const PageSize = 4096

// ReadAround is f.ReadAt, except that unreadable pages read as zeros. It also returns how many of them it has met.
func ReadAround(f io.ReaderAt, b []byte, pos int64) (n, unreadablePages int, err error) {
	if n, err = f.ReadAt(b, pos); !IsUnreadable(err) {
		return n, 0, err
	}
	for n < len(b) {
		at := pos + int64(n)
		part := b[n:min(len(b), n+int(PageSize-at%PageSize))]
		read, err := f.ReadAt(part, at)
		if IsUnreadable(err) {
			clear(part)
			read, err = len(part), nil
			unreadablePages++
		}
		n += read
		if read < len(part) {
			return n, unreadablePages, err
		}
	}
	return n, unreadablePages, nil
}

// ZerosForUnreadable reads a file with [ReadAround]. It is for a reader that verifies the bytes, or only keeps them.
type ZerosForUnreadable struct{ File io.ReaderAt }

// ReadAt implements [io.ReaderAt].
func (z ZerosForUnreadable) ReadAt(b []byte, pos int64) (int, error) {
	n, _, err := ReadAround(z.File, b, pos)
	return n, err
}

// CheckReadable returns an error if the byte at pos is unreadable, and otherwise nil.
func CheckReadable(f io.ReaderAt, pos int64) error {
	if _, err := f.ReadAt(make([]byte, 1), pos); IsUnreadable(err) {
		return err
	}
	return nil
}

// WriteOver is f.WriteAt for a file that may have unreadable pages, and that is open for reading too.
//
// Before the kernel changes a part of a page, it reads that page. If the read fails, so does the write, although the disk would take it.
// WriteOver then replaces the rest of such a page with zeros, and writes again. A later reader finds these zeros by their checksum.
func WriteOver(f File, b []byte, pos int64) error {
	_, err := f.WriteAt(b, pos)
	if err == nil || !IsDiskError(err) {
		return err
	}
	hasCleared := false
	for _, edge := range []int64{pos, pos + int64(len(b)) - 1} {
		page := edge - edge%PageSize
		if CheckReadable(f, page) == nil {
			continue
		}
		if err := clearPage(f, page); err != nil {
			return err
		}
		hasCleared = true
	}
	if hasCleared {
		_, err = f.WriteAt(b, pos)
	}
	return err
}

// clearPage overwrites a whole page with zeros, which the kernel does without a read. The file keeps its size.
func clearPage(f File, page int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, PageSize), page)
	if info.Size() < page+PageSize {
		err = errors.Join(err, f.Truncate(info.Size()))
	}
	return err
}
