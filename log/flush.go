package log

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// flush makes everything below an offset durable: the batches, and the indexes, producer snapshots and leader epochs that
// describe them. It has three steps:
//
//  1. [Log.beginFlushLocked] writes what is only in memory.
//  2. [Log.syncFiles] waits for the disk. Appends can continue during this step.
//  3. [Log.endFlushLocked] raises the log's offsets.
//
// Only writes need disk space. On a full disk a flush therefore still syncs all files and raises the durable offset. It
// leaves the recovery point, so that the next start rebuilds what is missing.
type flush struct {
	offset      int64
	truncations uint32 // value of Log.truncations in step 1
	segments    segmentList
	snapshots   []int64
	unwritten   error // why an index or the leader epochs could not be written
}

// Flush makes everything appended so far durable, with the indexes, producer snapshots
// and leader epochs that belong to it, and raises the recovery point.
func (l *Log) Flush() error {
	if err := l.flushTo(l.logEndOffset.Load()); err != nil {
		return l.fail("flush", err)
	}
	return nil
}

// flushTo is like Flush, but only for the records below offset.
func (l *Log) flushTo(offset int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.mu.Lock()
	if err := l.Err(); err != nil {
		l.mu.Unlock()
		return err
	}
	f := l.beginFlushLocked(l.recoveryPoint.Load(), offset)
	l.mu.Unlock()
	if err := l.syncFiles(&f); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.endFlushLocked(&f)
}

// flushLocked flushes the log in the offsets [from, to), for an operation that must keep appends out until then.
func (l *Log) flushLocked(from, to int64) error {
	f := l.beginFlushLocked(from, to)
	if err := l.syncFiles(&f); err != nil {
		return err
	}
	return l.endFlushLocked(&f)
}

// beginFlushLocked begins a flush of the offsets [from, to). The flush includes the segment that ends at from, because a
// roll completes its time index after its last batch. It includes a segment that begins at to only if that is empty.
func (l *Log) beginFlushLocked(from, to int64) flush {
	f := flush{offset: min(to, l.logEndOffset.Load()), truncations: l.truncations.Load(), unwritten: l.flushPendingTxnsLocked()}
	all := *l.segments.Load()
	first := max(0, all.floor(min(from, f.offset)-1))
	for _, s := range all[first:] {
		if s.baseOffset >= f.offset && s.size.Load() > 0 {
			break
		}
		f.segments = append(f.segments, s)
		if o := s.open.Load(); o != nil {
			indexErr := o.writeIndexes()
			f.unwritten = cmp.Or(f.unwritten, indexErr)
		}
	}
	if l.producers != nil {
		f.snapshots = slices.DeleteFunc(l.producers.Snapshots(), func(at int64) bool { return max(0, all.floor(at)) < first || at > f.offset })
	}
	return f
}

// syncFiles syncs the files of a flush and their names. The leader epochs come last: after retention they no longer
// cover the deleted segments, so the deletion must be durable first.
func (l *Log) syncFiles(f *flush) error {
	var names []string
	for _, s := range f.segments {
		if s.size.Load() == 0 {
			names = append(names, segmentName(s.baseOffset, logSuffix)) // it may have been truncated, or may not exist
		} else if err := l.syncSegment(s); err != nil {
			return err
		}
		for _, suffix := range []string{indexSuffix, timeIndexSuffix, txnIndexSuffix} {
			names = append(names, segmentName(s.baseOffset, suffix))
		}
	}
	for _, offset := range f.snapshots {
		names = append(names, producer.SnapshotName(offset))
	}
	if err := l.syncNamedFiles(names...); err != nil {
		return err
	}
	if err := l.syncLogDir(); err != nil {
		return err
	}
	epochsErr := l.writeEpochs(true)
	f.unwritten = cmp.Or(f.unwritten, epochsErr)
	return nil
}

// endFlushLocked records that the files of a flush are synced, and returns the error of what could not be written. It
// records nothing if the log has been truncated since step 1, because the offsets may belong to other batches now.
func (l *Log) endFlushLocked(f *flush) error {
	if l.truncations.Load() != f.truncations {
		return f.unwritten
	}
	l.raiseSyncedOffsetLocked(f.offset)
	if f.unwritten != nil {
		return f.unwritten
	}
	// The recovery point does not pass the last batch, because the next segment may begin there (see gaps.go).
	l.recoveryPoint.Store(max(l.recoveryPoint.Load(), min(f.offset, l.logEndOffset.Load()-max(l.missing, 0))))
	l.lastFlushMs.Store(l.manager.nowMs())
	l.location.Load().dir.recoveryPoints.changed.Store(true)
	return nil
}

// deferFlushIfDiskFull takes the result of the flush at the end of an operation. If the disk was full, all files are synced
// and the operation has succeeded. The flusher writes the rest when there is room.
func (l *Log) deferFlushIfDiskFull(err error) error {
	if vfs.IsDiskFull(err) && l.location.Load().dir.flusher.postponeIfTemporary(l, err) {
		return nil
	}
	return err
}

// writeEpochs writes the leader epoch file if it is out of date.
func (l *Log) writeEpochs(sync bool) error {
	if c := l.epochs.Load(); c != nil {
		return c.Write(l.fs(), l.Dir(), sync)
	}
	return nil
}

// flushInactiveLogs flushes logs that take no appends at the moment, because they are being created, loaded or closed. Unlike a
// flush of a log in service, it also syncs partition.metadata and an unchanged leader epoch file. The caller syncs the data
// directory. If there are at least sharedFrom logs, one sync of the whole file system replaces the syncs of their files.
//
// The error of each log is passed through the function failed. flushInactiveLogs returns the first error that is left.
func (d *dataDir) flushInactiveLogs(ctx context.Context, logs []*Log, sharedFrom int, failed func(*Log, error) error) error {
	syncAll := d.fileSystemSyncFunc(len(logs), sharedFrom)
	if syncAll == nil {
		return d.manager.inParallel(ctx, logs, func(l *Log) error {
			var err error
			_ = retryOnShortage(func() error {
				if err = l.syncNamedFiles(PartitionMetadataName, checkpoint.LeaderEpochsName); err == nil {
					err = l.flushTo(l.LogEndOffset())
				}
				if vfs.IsDiskFull(err) {
					return nil // a start must not wait for space, because only a running broker can free some
				}
				return err
			})
			return failed(l, err)
		})
	}
	flushes := make(map[*Log]*flush, len(logs))
	for _, l := range logs {
		flushes[l] = new(flush)
	}
	err := d.manager.inParallel(ctx, logs, func(l *Log) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		f := flushes[l]
		*f = l.beginFlushLocked(l.recoveryPoint.Load(), l.LogEndOffset())
		epochsErr := l.writeEpochs(false)
		f.unwritten = cmp.Or(f.unwritten, epochsErr)
		return nil
	})
	syncErr := syncAll()
	if err = cmp.Or(err, syncErr); err != nil {
		return err
	}
	for _, l := range logs {
		l.mu.Lock()
		unwritten := l.endFlushLocked(flushes[l])
		l.mu.Unlock()
		failure := failed(l, unwritten)
		err = cmp.Or(err, failure)
	}
	return err
}

// A sync of the whole file system also writes the unsynced records of all other logs. That is no extra work at a start or
// a shutdown, but it is when logs are created, so a creation needs more logs to use it. The journal needs still more, because its files
// are emptied all the time, and each log then costs only one sync.
const (
	sharedSyncFrom         = 32
	sharedCreationSyncFrom = 256
	sharedJournalSyncFrom  = 1024
)

// fileSystemSyncFunc returns a function that syncs the directory's whole file system, if count is at least from. It returns nil
// if there are fewer logs, if such a sync is not known to reach the disk, or if some log may be in another file system.
func (d *dataDir) fileSystemSyncFunc(count, from int) func() error {
	_, hasCall := d.manager.opts.FS.(fileSystemSyncer)
	if !hasCall || d.hasLinks || count < cmp.Or(d.manager.opts.sharedSyncFrom, from) {
		return nil
	}
	if fsys, ok := d.manager.opts.FS.(interface{ CanSyncAll(string) bool }); ok && !fsys.CanSyncAll(d.path) {
		return nil
	}
	return d.syncFileSystem
}

type fileSystemSyncer interface{ SyncAll(string) error }

func (d *dataDir) syncFileSystem() error {
	fsys, ok := d.manager.opts.FS.(fileSystemSyncer)
	if !ok {
		return errors.ErrUnsupported
	}
	return retryOnShortage(func() error {
		err := fsys.SyncAll(d.path)
		if err != nil && !vfs.IsDescriptorOrMemoryShortage(err) { // without a descriptor the sync has not begun
			return &vfs.SyncError{Err: err}
		}
		return err
	})
}

// hasEarlierWriteError reports whether a sync of the file system finds that a write has failed. The kernel reports that also for a file
// system in which this sync makes nothing durable.
func (d *dataDir) hasEarlierWriteError() bool {
	if d.hasLinks {
		return false
	}
	err := d.syncFileSystem()
	return err != nil && !errors.Is(err, errors.ErrUnsupported)
}

// syncNamedFiles syncs those of the named files in the log's directory that exist.
func (l *Log) syncNamedFiles(names ...string) error {
	for _, name := range names {
		if err := syncIfExists(l.fs(), filepath.Join(l.Dir(), name)); err != nil {
			return err
		}
	}
	return nil
}

// syncLogDir syncs the log's directory, which makes its file names durable.
func (l *Log) syncLogDir() error {
	changes := l.nameChanges.Load()
	if err := l.fs().SyncDir(l.Dir()); vfs.IsDiskFull(err) {
		return &vfs.SyncError{Err: err} // deferFlushIfDiskFull must not take it for a failed write
	} else if err != nil {
		return err
	}
	l.syncedNameChanges.Store(changes) // a concurrent call may store a lower number, which only costs another sync
	return nil
}

// needsDirSync reports whether files were created or removed that no completed sync of the directory covers.
func (l *Log) needsDirSync() bool { return l.syncedNameChanges.Load() != l.nameChanges.Load() }

// isSegmentGone reports whether a segment no longer belongs to the log, or is about to be replaced.
func (l *Log) isSegmentGone(s *segment) bool {
	if s.gone.Load() {
		return true
	}
	segments := *l.segments.Load()
	i := segments.floor(s.baseOffset)
	return i < 0 || segments[i] != s
}

// syncSegment syncs a segment's batches. A segment that has been deleted or replaced needs no sync.
func (l *Log) syncSegment(s *segment) error { return l.syncSegmentBy(s, vfs.SyncFile) }

func (l *Log) syncSegmentBy(s *segment, sync func(File) error) error {
	if s.size.Load() == 0 {
		return nil
	}
	o, err := l.acquireSegment(s, false)
	if isNotExist(err) && l.isSegmentGone(s) {
		return nil
	}
	if err != nil {
		return err
	}
	defer o.file.release()
	return s.sync(o.file.f, sync)
}

const (
	writebackUnit = 1 << 20           // bytes that StartWriteback hands to the disk at a time
	writebackLag  = 2 * writebackUnit // bytes before those, which it leaves in the page cache
)

// writebackFile is a [File] that takes advice about the page cache.
type writebackFile interface {
	StartWriteback(offset, n int64)
	Uncache(offset, n int64)
}

// StartWriteback asks the operating system to begin writing the last n bytes of the log to the disk, in whole MiB; the
// remainder is left for a later call. It also drops the ranges of earlier calls from the page cache, so that copying old
// records does not evict the records that clients read. It promises nothing about durability, and does nothing on
// systems other than Linux. It may be called from any goroutine.
func (l *Log) StartWriteback(n int64) {
	segments := *l.segments.Load()
	s := segments[len(segments)-1]
	size := s.size.Load()
	from, to := max(0, size-n)/writebackUnit*writebackUnit, size/writebackUnit*writebackUnit
	if from >= to {
		return
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return
	}
	defer o.file.release()
	if f, ok := o.file.f.(writebackFile); ok {
		f.StartWriteback(from, to-from)
		if end := from - writebackLag; end > 0 {
			// The range overlaps that of earlier calls, because pages that were still being written then have stayed.
			begin := max(0, end-(to-from)-2*writebackLag)
			f.Uncache(begin, end-begin)
		}
	}
}

// syncIfExists makes a file durable, if it exists.
func syncIfExists(fsys FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	}
	return errors.Join(vfs.SyncFile(f), f.Close())
}

func isNotExist(err error) bool { return errors.Is(err, os.ErrNotExist) }
