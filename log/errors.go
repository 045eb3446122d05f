package log

import (
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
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
	// Temporary says that the cause is a shortage of disk space, memory or file descriptors. If the shortage has interrupted a change to a
	// log, the change is finished once the shortage is over, and the log returns to service. If it has prevented the creation of a log, the
	// caller can try again.
	Temporary bool
}

func (e *StorageError) Error() string {
	return fmt.Sprintf("data directory %s: %s: %v", e.Dir, e.Op, e.Err)
}

// Unwrap returns KAFKA_STORAGE_ERROR and the cause.
func (e *StorageError) Unwrap() []error { return []error{protocol.ErrKafkaStorageError, e.Err} }

// isCorruptBatch reports whether an error is or wraps a [CorruptBatchError].
func isCorruptBatch(err error) bool { return errors.As(err, new(*CorruptBatchError)) }

// unfinishedError says that an operation was abandoned partway through, so that the log in memory and the log on the disk
// differ.
type unfinishedError struct{ err error }

func (e *unfinishedError) Error() string { return "operation abandoned partway: " + e.err.Error() }

// Unwrap returns the error of the last attempt.
func (e *unfinishedError) Unwrap() error { return e.err }

// retryOnShortage retries an operation that must not be left half done, for as long as it fails for lack of descriptors, memory or
// disk space. After about a second it gives up and returns an unfinishedError.
func retryOnShortage(do func() error) error {
	backoff := pace.Backoff{First: time.Millisecond, Max: time.Second}
	for failures := 1; ; failures++ {
		err := do()
		if err == nil || !vfs.IsResourceShortage(err) {
			return err
		}
		if failures > 10 {
			return &unfinishedError{err}
		}
		time.Sleep(backoff.After(failures))
	}
}
