package vfs

import (
	"errors"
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
	for _, code := range codes {
		if errors.Is(err, code) {
			return true
		}
	}
	return false
}

// SyncError marks an error as coming from a sync. Such an error counts as a disk error regardless of its error code.
type SyncError struct{ Err error }

func (e *SyncError) Error() string { return e.Err.Error() }

// Unwrap returns the system's error.
func (e *SyncError) Unwrap() error { return e.Err }
