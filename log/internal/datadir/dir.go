package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Dir is one data directory: whether it can be used, and the files that describe all logs in it.
type Dir struct {
	*Env
	Path string
	lock io.Closer // nil if the directory has been offline since startup

	RecoveryPoints, LogStarts, HighWatermarks *Checkpoint
	Progress                                  *Progress
	Space                                     Space
	Probe                                     Probe
	warnedMs                                  atomic.Int64 // when WarnRateLimited last logged an error
	checkMu                                   sync.Mutex   // held by CheckDisk
	HasLinks                                  bool         // some log's directory is a symbolic link; set during the start

	failure atomic.Pointer[StorageError] // why the directory is offline, or nil
	Claimed atomic.Bool                  // see [Dir.ReplaceCheckpoints]

	retryMu sync.Mutex
	retries []func() // see RetryLater
}

// New touches no file. entries lists what the checkpoints must have of each log.
func New(e *Env, path string, entries EntryLister) *Dir {
	d := &Dir{Env: e, Path: path, Progress: &Progress{fs: e.FS, path: filepath.Join(path, ProgressName)}}
	d.RecoveryPoints = newDirCheckpoint(d, RecoveryPointCheckpointName, func() []checkpoint.PartitionOffset { return encodeRecoveryPoints(entries(true)) })
	d.LogStarts = newDirCheckpoint(d, LogStartCheckpointName, func() []checkpoint.PartitionOffset { return encodeLogStarts(entries(false)) })
	d.HighWatermarks = newDirCheckpoint(d, HighWatermarkCheckpointName, func() []checkpoint.PartitionOffset { return encodeHighWatermarks(entries(false)) })
	d.Probe.Delays.Window = e.DelayWindow
	return d
}

// Err returns the failure that took the directory offline, or nil.
func (d *Dir) Err() error {
	if e := d.failure.Load(); e != nil {
		return e
	}
	return nil
}

// Fail returns the error for a failed operation in the directory. If the disk is at fault, it also takes the directory
// offline, after which all its logs reject every operation. The first such failure is stored and logged. While the manager
// is starting, any error takes the directory offline. After that, errors other than disk errors fail only the operation,
// and the caller is responsible for retrying it.
func (d *Dir) Fail(op string, err error) error {
	failure := &StorageError{Dir: d.Path, Op: op, Err: err}
	if d.Running.Load() && !vfs.IsDiskError(err) {
		failure.Temporary = vfs.IsResourceShortage(err)
		if vfs.IsDiskFull(err) {
			d.MarkFull(err)
		} else {
			d.WarnRateLimited(op, err)
		}
		return failure
	}
	// The mark comes first, because a supervisor may kill the process as soon as the failure can be seen.
	if d.lock != nil {
		d.Progress.MarkFailed()
	}
	if !d.failure.CompareAndSwap(nil, failure) {
		return failure
	}
	d.Failures.Add(1)
	d.Logger.Error("data directory is offline, its partitions are not served until it is repaired and the broker restarted",
		"dir", d.Path, "operation", op, "err", err)
	d.OnDirFailure(d)
	return failure
}

// WarnRateLimited logs an error that left the directory in service, at most once a minute.
func (d *Dir) WarnRateLimited(op string, err error) {
	now := d.NowMs()
	if last := d.warnedMs.Load(); (last != 0 && now-last < 60_000) || !d.warnedMs.CompareAndSwap(last, now) {
		return
	}
	d.Logger.Warn("an operation failed in a data directory and will be retried", "dir", d.Path, "operation", op, "err", err)
}

// CheckDisk is called after a failed read. It returns a disk error unless the disk can still write a page, sync it and read it back.
// A lack of space or descriptors says nothing about the disk, so the check then passes.
func (d *Dir) CheckDisk() error {
	d.checkMu.Lock()
	defer d.checkMu.Unlock()
	fsys, path := d.FS, filepath.Join(d.Path, ProbeName+".tmp")
	defer vfs.RemoveIfExists(fsys, path) //nolint:errcheck // the next check overwrites it
	page := make([]byte, vfs.PageSize)
	err := vfs.WriteFile(fsys, path, page, true)
	if err == nil {
		// Without direct I/O, the page cache would respond in place of the disk. A file system that lacks it fails with EINVAL.
		var f vfs.File
		if f, err = fsys.OpenFile(path, os.O_RDONLY|platform.DirectIO, 0); err == nil {
			_, err = f.ReadAt(page, 0)
			closeErr := f.Close()
			err = cmp.Or(err, closeErr)
		}
	}
	if vfs.IsUnreadable(err) || (vfs.IsDiskError(err) && !vfs.IsDiskFull(err)) {
		return fmt.Errorf("a read has failed, and the disk cannot store a new file either: %w (%s)", syscall.EIO, err.Error())
	}
	return nil
}

// CreateAndLock creates the directory if need be and locks it.
func (d *Dir) CreateAndLock() error {
	fsys := d.FS
	info, err := fsys.Stat(d.Path)
	switch {
	case vfs.IsNotExist(err):
		if err := fsys.MkdirAll(d.Path, 0o755); err != nil {
			return d.Fail("create", err)
		}
		if err := fsys.SyncDir(filepath.Dir(d.Path)); err != nil {
			return d.Fail("create", err)
		}
	case err != nil:
		return d.Fail("open", err)
	case !info.IsDir():
		return d.Fail("open", errors.New("it is not a directory"))
	}
	lock, err := fsys.Lock(filepath.Join(d.Path, LockName))
	if IsLockHeldError(err) {
		return &InUseError{Dir: d.Path}
	}
	if err != nil {
		return d.Fail("lock", err)
	}
	d.lock = lock
	d.Progress.bootID = d.BootID
	if mounted, ok := fsys.(interface{ MountID(string) string }); ok {
		d.Progress.mountID = mounted.MountID(d.Path)
	}
	return nil
}

// Unlock releases the directory's file lock, so that another process can use the directory.
func (d *Dir) Unlock() {
	if d.lock != nil {
		_ = d.lock.Close()
		d.lock = nil
	}
}

// IsLockHeldError reports whether a lock could not be taken because it is held already.
func IsLockHeldError(err error) bool {
	return errors.Is(err, syscall.EWOULDBLOCK)
}

// RetryLater queues work that a shortage of space or descriptors has left unfinished. If the work fails again, it queues itself again.
func (d *Dir) RetryLater(work func()) {
	d.retryMu.Lock()
	defer d.retryMu.Unlock()
	d.retries = append(d.retries, work)
}

// RetryUnfinished runs the work that RetryLater has queued.
func (d *Dir) RetryUnfinished() {
	d.retryMu.Lock()
	retries := d.retries
	d.retries = nil
	d.retryMu.Unlock()
	for _, work := range retries {
		work()
	}
}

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

// Env is what the data directories of a node, and all logs in them, get from the node. log.ManagerOptions describes the first fields.
type Env struct {
	FS                   vfs.FS
	Logger               *slog.Logger
	Now, ExpiryTime      func() time.Time
	Rand                 func(n int64) int64
	BootID               string
	Overdue, DelayWindow time.Duration
	NoBackground         bool
	SharedSyncFrom       int        // if it is not 0, it replaces the number of logs from which their whole file system is synced
	OnDirFailure         func(*Dir) // called once for a directory that has gone offline

	RunningSince         time.Time    // when the start was complete
	Running              atomic.Bool  // the start is complete, so only disk errors take a directory offline
	Failures, Recoveries atomic.Int64 // how often a log or a directory has gone offline, and a log has come back
	FlushThreads         atomic.Int64
	Stopped              <-chan struct{} // closed when the background work must end
	Background           sync.WaitGroup
}

// NowMs returns the present time in milliseconds.
func (e *Env) NowMs() int64 { return e.Now().UnixMilli() }

// GoUnlessNoBackground calls do in a goroutine that a shutdown waits for. With NoBackground it calls do itself.
func (e *Env) GoUnlessNoBackground(do func()) {
	if e.NoBackground {
		do()
	} else {
		e.Background.Go(do)
	}
}

// ParallelSyncs limits how many logs of a directory sync their own files at a time. The file system commits concurrent syncs together.
const ParallelSyncs = 16

// InParallel calls do for each log, with a bounded number of concurrent calls. With NoBackground the calls are made one after the
// other, so that a simulation is deterministic.
func InParallel[L any](ctx context.Context, e *Env, logs []L, do func(L) error) error {
	workers := max(ParallelSyncs, int(e.FlushThreads.Load()))
	if e.NoBackground {
		workers = 1
	}
	var g errgroup.Group
	g.SetLimit(workers)
	for _, l := range logs {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error { return do(l) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}
