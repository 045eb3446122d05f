package datadir

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ErrClosed says that the log has been closed, deleted or moved. A client gets KAFKA_STORAGE_ERROR, and then looks up
// the partition's leader again.
var ErrClosed = fmt.Errorf("%w: the log is closed", protocol.ErrKafkaStorageError)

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

// UnfinishedError says that an operation was abandoned partway through, so that the log in memory and the log on the disk
// differ.
type UnfinishedError struct{ Err error }

func (e *UnfinishedError) Error() string { return "operation abandoned partway: " + e.Err.Error() }

// Unwrap returns the error of the last attempt.
func (e *UnfinishedError) Unwrap() error { return e.Err }

// RetryOnShortage retries an operation that must not be left half done, for as long as it fails for lack of descriptors, memory or
// disk space. After about a second it gives up and returns an UnfinishedError.
func RetryOnShortage(do func() error) error {
	backoff := pace.Backoff{First: time.Millisecond, Max: time.Second}
	for failures := 1; ; failures++ {
		err := do()
		if err == nil || !vfs.IsResourceShortage(err) {
			return err
		}
		if failures > 10 {
			return &UnfinishedError{err}
		}
		time.Sleep(backoff.After(failures))
	}
}

// InUseError reports that another process holds the lock on a data directory.
type InUseError struct{ Dir string }

func (e *InUseError) Error() string {
	return fmt.Sprintf("data directory %s is in use: its .lock is held by another process, which may be a running broker", e.Dir)
}
