package log

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ErrClosed says that the log has been closed, deleted or moved. A client gets KAFKA_STORAGE_ERROR, and then looks up
// the partition's leader again.
var ErrClosed = fmt.Errorf("%w: the log is closed", protocol.ErrKafkaStorageError)

// ErrTruncated says that records were truncated before they were synced, as happens when another replica becomes
// leader. A client gets NOT_LEADER_OR_FOLLOWER.
var ErrTruncated = fmt.Errorf("%w: the records have been truncated", protocol.ErrNotLeaderOrFollower)

// ErrUnknownLog says that there is no such log here.
var ErrUnknownLog = errors.New("no such log")

// OffsetOutOfRangeError says that the requested offset is outside the log. It unwraps to OFFSET_OUT_OF_RANGE.
type OffsetOutOfRangeError struct {
	Partition protocol.TopicPartition
	Asked     int64
	LogStart  int64 // the lowest valid offset
	End       int64 // the highest valid offset
}

func (e *OffsetOutOfRangeError) Error() string {
	return fmt.Sprintf("%v: offset %d is not within %d and %d", e.Partition, e.Asked, e.LogStart, e.End)
}

// Unwrap returns OFFSET_OUT_OF_RANGE.
func (e *OffsetOutOfRangeError) Unwrap() error { return protocol.ErrOffsetOutOfRange }

// OutOfOrderOffsetsError says that a leader's batches do not continue this follower's
// log. It unwraps to OFFSET_OUT_OF_RANGE.
type OutOfOrderOffsetsError struct {
	Partition protocol.TopicPartition
	First     int64 // base offset of the first batch received
	LogEnd    int64 // the log end offset, which First must not be below
}

func (e *OutOfOrderOffsetsError) Error() string {
	return fmt.Sprintf("%v: batch at offset %d is not at or after the log end offset %d", e.Partition, e.First, e.LogEnd)
}

// Unwrap returns OFFSET_OUT_OF_RANGE.
func (e *OutOfOrderOffsetsError) Unwrap() error { return protocol.ErrOffsetOutOfRange }

// StorageError says that a data directory, or one log in it, could not be read or written and has been offline since then.
// It unwraps to KAFKA_STORAGE_ERROR and to the cause.
type StorageError struct {
	Dir string // the data directory
	Op  string // what was being done, e.g. "append to my-topic-0"
	Err error
	// Temporary says that disk space, memory or descriptors were lacking while one log was created or changed. Once the
	// shortage is over, an interrupted change is finished and the log returns to service, and a failed creation can be
	// retried.
	Temporary bool
}

func (e *StorageError) Error() string {
	return fmt.Sprintf("data directory %s: %s: %v", e.Dir, e.Op, e.Err)
}

// Unwrap returns KAFKA_STORAGE_ERROR and the cause.
func (e *StorageError) Unwrap() []error { return []error{protocol.ErrKafkaStorageError, e.Err} }

// isDiskError reports whether an error means that a disk or file system does not work. Errors that concern one file, and a
// lack of disk space, memory or descriptors, are not disk errors. Every failed sync is a disk error, because it is then
// unknown what is on the disk.
func isDiskError(err error) bool {
	var failed *syncError
	return errors.As(err, &failed) || isAnyOfErrors(err, syscall.EIO, syscall.EROFS, syscall.ESTALE, syscall.ENODEV, syscall.ENXIO, syscall.ENOTCONN) ||
		isAnyOfErrors(err, diskErrors...)
}

// isDescriptorOrMemoryShortage reports whether descriptors or memory were lacking for a moment. The disk is not at fault, and the
// operation can be repeated.
func isDescriptorOrMemoryShortage(err error) bool {
	return isAnyOfErrors(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EINTR, syscall.EAGAIN) || isAnyOfErrors(err, temporaryErrors...)
}

// isCorruptBatch reports whether an error is or wraps a [CorruptBatchError].
func isCorruptBatch(err error) bool { return errors.As(err, new(*CorruptBatchError)) }

// isSingleFileError reports whether an error concerns a single file, for example one that is immutable or in use by another
// program.
func isSingleFileError(err error) bool {
	return !isDiskError(err) && !isDescriptorOrMemoryShortage(err) && !isDiskFull(err)
}

// isResourceShortage reports whether disk space, descriptors or memory were lacking, so that the operation can be repeated
// later.
func isResourceShortage(err error) bool {
	return !isDiskError(err) && (isDescriptorOrMemoryShortage(err) || isDiskFull(err))
}

// isDiskFull reports whether there was no space left on the disk, or in the quota of the broker's user.
func isDiskFull(err error) bool {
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

// syncError marks an error as coming from a sync. Such an error counts as a disk error regardless of its error code.
type syncError struct{ err error }

func (e *syncError) Error() string { return e.err.Error() }

// Unwrap returns the system's error.
func (e *syncError) Unwrap() error { return e.err }

// unfinishedError says that an operation was abandoned partway through, so that the log in memory and the log on the disk
// differ.
type unfinishedError struct{ err error }

func (e *unfinishedError) Error() string { return "operation abandoned partway: " + e.err.Error() }

// Unwrap returns the last try's error.
func (e *unfinishedError) Unwrap() error { return e.err }

// retryOnShortage retries an operation that must not be left half done, for as long as it fails for lack of descriptors, memory or
// disk space. After about a second it gives up and returns an unfinishedError.
func retryOnShortage(do func() error) error {
	backoff := pace.Backoff{First: time.Millisecond, Max: time.Second}
	for failures := 1; ; failures++ {
		err := do()
		if err == nil || !isResourceShortage(err) {
			return err
		}
		if failures > 10 {
			return &unfinishedError{err}
		}
		time.Sleep(backoff.After(failures))
	}
}
