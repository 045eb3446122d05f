package durable

import (
	"errors"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Some operations change the log in several steps, and until the last step is done the log in memory and the log on the
// disk differ: a truncation, the replacement of segments by compacted ones, the cleanup after a failed write. Each of them
// keeps its remaining steps as a function that can be repeated. If disk space, memory or file descriptors are lacking for
// longer than [datadir.RetryOnShortage] waits, the log goes out of service, and the remaining steps are run again every second until they
// succeed. A restart would repair the log too, but a disk that was full for some seconds must not make a restart
// necessary.

// FinishOrGoOfflineLocked calls the function rest, which performs the remaining steps of an operation that must not stay half done.
// That function must be able to resume after an error. If the steps cannot be completed now, the log goes out of service
// until a retry completes them.
func (st *State) FinishOrGoOfflineLocked(op string, rest func() error) error {
	err := datadir.RetryOnShortage(rest)
	if !errors.As(err, new(*datadir.UnfinishedError)) {
		return err
	}
	dir := st.Files.DataDir
	failure := &datadir.StorageError{Dir: dir.Path, Op: op + " " + st.Files.Partition.String(), Err: err, Temporary: true}
	_ = st.Files.TakeOffline(failure)
	if st.Files.Failure.Load() == failure {
		st.Rest = rest
		dir.RetryLater(st.retryRemainingSteps)
	}
	return failure
}

// retryRemainingSteps returns the log to service if its half-done operation succeeds now.
func (st *State) retryRemainingSteps() {
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	dir := st.Files.DataDir
	if st.Files.Closed.Load() || dir.Err() != nil {
		return
	}
	st.Files.Finishing.Store(true)
	err := st.Rest()
	st.Files.Finishing.Store(false)
	failure := st.Files.Failure.Load()
	switch {
	case err == nil:
		st.Rest = nil
		st.Files.Failure.Store(nil)
		st.Files.Recoveries.Add(1)
		st.QueueForProgressNote()
		st.Files.Logger.Info("partition is in service again", "partition", st.Files.Partition, "dir", st.Files.Dir(), "operation", failure.Op)
	case vfs.IsDiskError(err):
		_ = dir.Fail(failure.Op, err)
	case vfs.IsResourceShortage(err):
		dir.RetryLater(st.retryRemainingSteps)
	default:
		st.Rest = nil
		st.Files.Failure.Store(&datadir.StorageError{Dir: dir.Path, Op: failure.Op, Err: err})
		st.Files.Logger.Error("partition stays offline until it is repaired and the broker restarted",
			"partition", st.Files.Partition, "dir", st.Files.Dir(), "operation", failure.Op, "err", err)
	}
}
