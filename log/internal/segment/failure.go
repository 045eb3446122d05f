package segment

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Err returns nil while the log is in service, and otherwise a [datadir.StorageError] or [datadir.ErrClosed].
func (set *Set) Err() error {
	if set.Closed.Load() {
		return datadir.ErrClosed
	}
	if e := set.Failure.Load(); e != nil {
		return e
	}
	return set.DataDir.Err()
}

// Fail decides what a failed operation means for the log, and returns the error for the caller:
//
//   - If the disk has failed, the whole data directory goes offline.
//   - If the operation was left half done, this log goes offline, because its state in memory differs from its files.
//   - If only file descriptors, memory or disk space were lacking, the log stays in service. It is unchanged, and the caller may try
//     again. The same applies if a read finds that its segment has just been removed.
//   - If a range of a file is unreadable and the rest of the disk works, the log stays in service too.
//   - After any other I/O error, this log goes offline.
//
// Nil, protocol errors, damaged batches and errors that are already a [datadir.StorageError] are returned as they are.
func (set *Set) Fail(op string, err error) error {
	if err == nil {
		return nil
	}
	var (
		storage    *datadir.StorageError
		corrupt    *CorruptBatchError
		code       protocol.ErrorCode
		unfinished *datadir.UnfinishedError
	)
	switch {
	case set.Closed.Load():
		return datadir.ErrClosed
	case errors.As(err, &storage), errors.As(err, &corrupt), errors.As(err, &code):
		return err
	}
	dir := set.DataDir
	op = fmt.Sprintf("%s of %v", op, set.Partition)
	if vfs.IsUnreadable(err) || vfs.IsUnreadableName(err) {
		if diskErr := dir.CheckDisk(); diskErr != nil {
			return dir.Fail(op, diskErr)
		}
	}
	switch {
	case errors.Is(err, ErrGone): // a read ran into a truncation or compaction in progress
		return &datadir.StorageError{Dir: dir.Path, Op: op, Err: err, Temporary: true}
	case vfs.IsUnreadableName(err): // only this log goes offline
	case vfs.IsDiskError(err):
		return dir.Fail(op, err)
	case errors.As(err, &unfinished): // take the log offline below, even if the cause was only a shortage
	case vfs.IsUnreadable(err):
		dir.WarnRateLimited(op, err)
		return &datadir.StorageError{Dir: dir.Path, Op: op, Err: err, Temporary: true}
	case vfs.IsDescriptorOrMemoryShortage(err), vfs.IsDiskFull(err):
		return dir.Fail(op, err)
	}
	return set.TakeOffline(&datadir.StorageError{Dir: dir.Path, Op: op, Err: err})
}

// TakeOffline takes this log out of service, but not its data directory. It does nothing if the log has already failed.
// The next start checks the log's files.
func (set *Set) TakeOffline(failure *datadir.StorageError) error {
	if !set.Failure.CompareAndSwap(nil, failure) {
		return failure
	}
	set.Failures.Add(1)
	dir := set.DataDir
	if err := dir.Progress.InvalidateNote(set.Partition, set.TopicID()); err != nil {
		_ = dir.Fail("note progress", err)
	}
	logger := set.Logger.With("partition", set.Partition, "dir", set.Dir(), "operation", failure.Op, "err", failure.Err)
	if failure.Temporary {
		logger.Error("partition is offline until there is enough disk space, or enough file descriptors, to finish an interrupted operation")
	} else {
		logger.Error("partition is offline, it is not served until it is repaired and the broker restarted")
	}
	return failure
}

// CloseAndAwaitOpens closes the log, and waits until none of its files is being opened or created. After that, another log may
// reuse the directory's name.
func (set *Set) CloseAndAwaitOpens() {
	set.Mu.Lock()
	set.OpenMu.Lock()
	set.Closed.Store(true)
	set.OpenMu.Unlock()
	set.Mu.Unlock()
	if c := set.Epochs.Load(); c != nil {
		c.DisableWrites()
	}
}

// CloseUnloaded closes the files of a log that could not be loaded or is retired. What is only in memory is not written.
func (set *Set) CloseUnloaded() {
	set.DropUnwrittenIndexEntries()
	for _, s := range set.Segments() {
		_ = set.CloseSegmentLocked(s) // the log is not used any more
		if x := s.TxnIndex.Load(); x != nil {
			x.DropPending()
		}
	}
}

// DropUnwrittenIndexEntries forgets the index entries that are only in memory, so that closing the log does not write them.
func (set *Set) DropUnwrittenIndexEntries() {
	for _, s := range set.Segments() {
		if o := s.Open.Load(); o != nil {
			o.Indexes.Store(nil)
		}
	}
}

// Close closes the log's files.
func (set *Set) Close() error {
	set.Mu.Lock()
	defer set.Mu.Unlock()
	var err error
	for _, s := range set.Segments() {
		closeErr := set.CloseSegmentLocked(s)
		err = cmp.Or(err, closeErr)
	}
	if err != nil {
		return set.Fail("close", err)
	}
	set.Closed.Store(true)
	return nil
}
