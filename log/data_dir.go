package log

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// lockName is the file that a broker locks in each data directory, as Apache Kafka does.
const lockName = ".lock"

// The checkpoint files of a data directory.
const (
	RecoveryPointCheckpointName = "recovery-point-offset-checkpoint" // everything below these offsets is synced
	HighWatermarkCheckpointName = "replication-offset-checkpoint"    // high watermarks
	LogStartCheckpointName      = "log-start-offset-checkpoint"      // log start offsets raised by DeleteRecords
	CleanerOffsetCheckpointName = "cleaner-offset-checkpoint"        // how far each log has been compacted
)

// Name suffixes of log directories that are not in service.
const (
	deleteSuffix = "-delete"
	futureSuffix = "-future"
	straySuffix  = "-stray"
)

// dataDir is one data directory: its identity, its checkpoints, and what is shared by the
// logs in it.
type dataDir struct {
	path    string
	manager *Manager
	lock    io.Closer // nil if the directory has been offline since startup
	id      protocol.UUID
	meta    MetaProperties // contents of meta.properties; DirectoryID is zero if the file is missing

	// home is the location shared by all logs in this directory whose directory name has no suffix.
	home *logLocation

	recoveryPoints *dirCheckpoint
	logStarts      *dirCheckpoint
	highWatermarks *dirCheckpoint
	progress       *progressFile
	journal        *journal
	syncer         *syncer
	flusher        *flusher
	deletions      deletionQueue
	space          diskSpace
	probe          diskProbe
	unfinished     unfinishedLogs
	warnedMs       atomic.Int64 // when the warn method last logged an error

	checkMu sync.Mutex // held by checkDisk

	hasLinks bool // some log's directory is a symbolic link; set during the start

	failure  atomic.Pointer[StorageError] // why the directory is offline, or nil
	claimed  atomic.Bool                  // see [dataDir.replaceCheckpoints]
	logCount atomic.Int64
	// hasAbandonedLog says that a log was closed without a flush and could not be renamed. The next start loads it again.
	hasAbandonedLog atomic.Bool

	// Partitions deleted from this directory that may still have entries in its checkpoints. Guarded by Manager.changing.
	deleted map[protocol.TopicPartition]bool

	dirtyMu sync.Mutex
	dirty   []*Log // logs that have changed since their progress was last recorded, see progressFile
}

func newDataDir(m *Manager, path string) *dataDir {
	d := &dataDir{path: path, manager: m, deleted: make(map[protocol.TopicPartition]bool)}
	d.home = &logLocation{dir: d}
	d.recoveryPoints = newDirCheckpoint(d, RecoveryPointCheckpointName, recoveryPointOf)
	d.logStarts = newDirCheckpoint(d, LogStartCheckpointName, logStartOf)
	d.highWatermarks = newDirCheckpoint(d, HighWatermarkCheckpointName, highWatermarkOf)
	d.progress = newProgressFile(m.opts.FS, path)
	d.journal = newJournal(d)
	d.syncer = newSyncer(d)
	d.flusher = newFlusher(d)
	d.probe.delays.Window = m.opts.DelayWindow
	return d
}

// err returns the failure that took the directory offline, or nil.
func (d *dataDir) err() error {
	if e := d.failure.Load(); e != nil {
		return e
	}
	return nil
}

// fail returns the error for a failed operation in the directory. If the disk is at fault, it also takes the directory
// offline, after which all its logs reject every operation. The first such failure is stored and logged. While the manager
// is starting, any error takes the directory offline. After that, errors other than disk errors fail only the operation,
// and the caller is responsible for retrying it.
func (d *dataDir) fail(op string, err error) error {
	failure := &StorageError{Dir: d.path, Op: op, Err: err}
	if d.manager.running.Load() && !vfs.IsDiskError(err) {
		failure.Temporary = vfs.IsResourceShortage(err)
		if vfs.IsDiskFull(err) {
			d.noteFull(err)
		} else {
			d.warnRateLimited(op, err)
		}
		return failure
	}
	// The mark comes first, because a supervisor may kill the process as soon as the failure can be seen.
	if d.lock != nil {
		d.progress.markFailed()
	}
	if !d.failure.CompareAndSwap(nil, failure) {
		return failure
	}
	d.manager.failures.Add(1)
	d.manager.opts.Logger.Error("data directory is offline, its partitions are not served until it is repaired and the broker restarted",
		"dir", d.path, "operation", op, "err", err)
	if d.manager.cleaner != nil {
		d.manager.cleaner.DropDir(d.path)
	}
	if d.manager.opts.OnDirFailure != nil {
		d.manager.opts.OnDirFailure(d.path, failure, len(d.manager.onlineDirs()))
	}
	return failure
}

// warnRateLimited logs an error that left the directory in service, at most once a minute.
func (d *dataDir) warnRateLimited(op string, err error) {
	now := d.manager.nowMs()
	if last := d.warnedMs.Load(); (last != 0 && now-last < 60_000) || !d.warnedMs.CompareAndSwap(last, now) {
		return
	}
	d.manager.opts.Logger.Warn("an operation failed in a data directory and will be retried", "dir", d.path, "operation", op, "err", err)
}

// queueForProgressNote queues the log so that the next [Manager.RunProgress] records how far it has been written.
func (d *dataDir) queueForProgressNote(l *Log) {
	if l.dirty.Swap(true) {
		return
	}
	d.dirtyMu.Lock()
	defer d.dirtyMu.Unlock()
	d.dirty = append(d.dirty, l)
}

// noteDeleted remembers that the checkpoints may still have entries for a deleted log.
func (d *dataDir) noteDeleted(tp protocol.TopicPartition) {
	d.deleted[tp] = true
	d.markWatermarkCheckpointStale() // otherwise the next start would find the stale entry and consider the partition absent
}

// purgeDeletedFromCheckpoints rewrites the checkpoints before a partition is created, if they may have entries for a deleted
// partition of the same name. Those entries would be wrong for the new one.
func (d *dataDir) purgeDeletedFromCheckpoints(tp protocol.TopicPartition) error {
	if err := d.replaceCheckpoints(); err != nil || !d.deleted[tp] {
		return err
	}
	err := d.writeCheckpoints()
	if err == nil {
		clear(d.deleted)
	}
	return err
}

// takeProgressNoteQueue returns the logs that queueForProgressNote has queued, and empties the queue.
func (d *dataDir) takeProgressNoteQueue() []*Log {
	d.dirtyMu.Lock()
	defer d.dirtyMu.Unlock()
	dirty := d.dirty
	d.dirty = nil
	for _, l := range dirty {
		l.dirty.Store(false)
	}
	return dirty
}

// createAndLock creates the directory if need be and locks it.
func (d *dataDir) createAndLock() error {
	fsys := d.manager.opts.FS
	info, err := fsys.Stat(d.path)
	switch {
	case isNotExist(err):
		if err := fsys.MkdirAll(d.path, 0o755); err != nil {
			return d.fail("create", err)
		}
		if err := fsys.SyncDir(filepath.Dir(d.path)); err != nil {
			return d.fail("create", err)
		}
	case err != nil:
		return d.fail("open", err)
	case !info.IsDir():
		return d.fail("open", errors.New("it is not a directory"))
	}
	lock, err := fsys.Lock(filepath.Join(d.path, lockName))
	if isLockHeldError(err) {
		return &InUseError{Dir: d.path}
	}
	if err != nil {
		return d.fail("lock", err)
	}
	d.lock = lock
	d.progress.bootID = d.manager.opts.BootID
	if mounted, ok := fsys.(interface{ MountID(string) string }); ok {
		d.progress.mountID = mounted.MountID(d.path)
	}
	return nil
}

// InUseError reports that another process holds the lock on a data directory.
type InUseError struct{ Dir string }

func (e *InUseError) Error() string {
	return fmt.Sprintf("data directory %s is in use: its .lock is held by another process, which may be a running broker", e.Dir)
}

// markWatermarkCheckpointStale marks the high watermark checkpoint as out of date.
func (d *dataDir) markWatermarkCheckpointStale() {
	if !d.highWatermarks.changed.Load() {
		d.highWatermarks.changed.Store(true)
	}
}

// unlock releases the directory's file lock, so that another process can use the directory.
func (d *dataDir) unlock() {
	if d.lock != nil {
		_ = d.lock.Close()
		d.lock = nil
	}
}

// isLockHeldError reports whether a lock could not be taken because it is held already.
func isLockHeldError(err error) bool {
	return errors.Is(err, syscall.EWOULDBLOCK)
}
