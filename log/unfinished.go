package log

import (
	"errors"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Some operations change the log in several steps, and until the last step is done the log in memory and the log on the
// disk differ: a truncation, the replacement of segments by compacted ones, the cleanup after a failed write. Each of them
// keeps its remaining steps as a function that can be repeated. If disk space, memory or file descriptors are lacking for
// longer than [retryOnShortage] waits, the log goes out of service, and the remaining steps are run again every second until they
// succeed. A restart would repair the log too, but a disk that was full for some seconds must not make a restart
// necessary.
//
// Entries of a transaction index that cannot be written are kept in memory until they can be. The log stays in service,
// but until then its recovery point does not rise and no producer snapshot is taken.

// unfinishedLogs lists the logs of a data directory that have a half-done operation or unwritten transaction index
// entries.
type unfinishedLogs struct {
	mu   sync.Mutex
	logs []*Log
}

func (u *unfinishedLogs) add(l *Log) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.logs = append(u.logs, l)
}

func (u *unfinishedLogs) take() []*Log {
	u.mu.Lock()
	defer u.mu.Unlock()
	logs := u.logs
	u.logs = nil
	return logs
}

// finishOrGoOfflineLocked calls the function rest, which performs the remaining steps of an operation that must not stay half done.
// That function must be able to resume after an error. If the steps cannot be completed now, the log goes out of service
// until a retry completes them.
func (l *Log) finishOrGoOfflineLocked(op string, rest func() error) error {
	err := retryOnShortage(rest)
	if !errors.As(err, new(*unfinishedError)) {
		return err
	}
	dir := l.location.Load().dir
	failure := &StorageError{Dir: dir.path, Op: op + " " + l.partition.String(), Err: err, Temporary: true}
	_ = l.takeOffline(failure)
	if l.failure.Load() == failure {
		l.rest = rest
		dir.unfinished.add(l)
	}
	return failure
}

// retryUnfinished retries the log's half-done operation and its unwritten transaction index entries. If the operation succeeds, the
// log returns to service.
func (l *Log) retryUnfinished() {
	l.mu.Lock()
	defer l.mu.Unlock()
	dir := l.location.Load().dir
	if l.closed.Load() || dir.err() != nil || (l.failure.Load() != nil && l.rest == nil) {
		return
	}
	if err := l.flushPendingTxnsLocked(); err != nil {
		_ = l.fail("write aborted transactions", err)
	}
	if l.rest != nil {
		l.retryRemainingStepsLocked(dir)
	}
	if l.hasPendingTxns.Load() || l.rest != nil {
		dir.unfinished.add(l)
	}
}

func (l *Log) retryRemainingStepsLocked(dir *dataDir) {
	l.finishing.Store(true)
	err := l.rest()
	l.finishing.Store(false)
	failure := l.failure.Load()
	switch {
	case err == nil:
		l.rest = nil
		l.failure.Store(nil)
		l.manager.recoveries.Add(1)
		dir.queueForProgressNote(l)
		l.manager.opts.Logger.Info("partition is in service again", "partition", l.partition, "dir", l.Dir(), "operation", failure.Op)
	case vfs.IsDiskError(err):
		_ = dir.fail(failure.Op, err)
	case !vfs.IsResourceShortage(err):
		l.rest = nil
		l.failure.Store(&StorageError{Dir: dir.path, Op: failure.Op, Err: err})
		l.manager.opts.Logger.Error("partition stays offline until it is repaired and the broker restarted",
			"partition", l.partition, "dir", l.Dir(), "operation", failure.Op, "err", err)
	}
}

// retryUnfinishedLogs runs finish for all logs of the directory that have something to finish.
func (d *dataDir) retryUnfinishedLogs() {
	for _, l := range d.unfinished.take() {
		l.retryUnfinished()
	}
}

// notePendingTxnsLocked notes that a transaction index lacks entries, because of err.
func (l *Log) notePendingTxnsLocked(err error) {
	dir := l.location.Load().dir
	if vfs.IsDiskFull(err) {
		dir.noteFull(err) // rejects appends, so that few entries accumulate in memory
	}
	if !l.hasPendingTxns.Load() {
		l.hasPendingTxns.Store(true)
		dir.unfinished.add(l)
	}
}

// flushPendingTxnsLocked writes the transaction index entries that are so far only in memory.
func (l *Log) flushPendingTxnsLocked() error {
	if !l.hasPendingTxns.Load() {
		return nil
	}
	for _, s := range *l.segments.Load() {
		if x := s.txnIndex.Load(); x != nil {
			if err := x.FlushPending(); err != nil {
				return err
			}
		}
	}
	l.hasPendingTxns.Store(false)
	l.nameChanges.Add(1)
	l.location.Load().dir.recheckSpaceIfFull()
	return nil
}
