package durable

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// flush makes everything below an offset durable: the batches, and the indexes, producer snapshots and leader epochs that
// describe them. It has three steps:
//
//  1. [State.beginFlushLocked] writes what is only in memory.
//  2. [State.syncFiles] waits for the disk. Appends can continue during this step.
//  3. [State.endFlushLocked] raises the log's offsets.
//
// Only writes need disk space. On a full disk a flush therefore still syncs all files and raises the durable offset. It
// leaves the recovery point, so that the next start rebuilds what is missing.
type flush struct {
	offset      int64
	truncations uint32 // value of segment.Set.Truncations in step 1
	segments    segment.List
	snapshots   []int64
	unwritten   error // why an index or the leader epochs could not be written
}

// Flush makes everything appended so far durable, with all that is derived from it, and raises the recovery point.
func (st *State) Flush() error {
	return st.Files.Fail("flush", st.FlushTo(st.Files.LogEndOffset()))
}

// IsFlushed reports whether the recovery point is at the end of the log.
func (st *State) IsFlushed() bool { return st.RecoveryPoint() >= st.Files.LogEndOffset() }

// FlushIfBehind flushes the log unless its recovery point is at its end.
func (st *State) FlushIfBehind() error {
	if st.IsFlushed() {
		return nil
	}
	return st.Flush()
}

// FlushRetention makes the deletion of the oldest segments durable, and writes the leader epochs without them.
func (st *State) FlushRetention() error {
	start := st.Files.LocalStartOffset()
	err := st.FlushTo(st.Files.Segments()[0].BaseOffset)
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	if err == nil && st.Files.LocalStartOffset() == start {
		st.IsRetentionUnflushed.Store(false)
	}
	return err
}

// FlushTo is like Flush, but only for the records below offset.
func (st *State) FlushTo(offset int64) error {
	st.flushMu.Lock()
	defer st.flushMu.Unlock()
	st.Files.Mu.Lock()
	if err := st.Files.Err(); err != nil {
		st.Files.Mu.Unlock()
		return err
	}
	f := st.beginFlushLocked(st.RecoveryPoint(), offset)
	st.Files.Mu.Unlock()
	if err := st.syncFiles(&f); err != nil {
		return err
	}
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	return st.endFlushLocked(&f)
}

// FlushLocked flushes the log in the offsets [from, to), for an operation that must keep appends out until then.
func (st *State) FlushLocked(from, to int64) error {
	f := st.beginFlushLocked(from, to)
	if err := st.syncFiles(&f); err != nil {
		return err
	}
	return st.endFlushLocked(&f)
}

// beginFlushLocked begins a flush of the offsets [from, to). The flush includes the segment that ends at from, because a
// roll completes its time index after its last batch. It includes a segment that begins at to only if that is empty.
func (st *State) beginFlushLocked(from, to int64) flush {
	f := flush{offset: min(to, st.Files.LogEndOffset()), truncations: st.Files.Truncations.Load(), unwritten: st.Producers.FlushPendingTxnsLocked()}
	all := st.Files.Segments()
	first := max(0, all.Floor(min(from, f.offset)-1))
	for _, s := range all[first:] {
		if s.BaseOffset >= f.offset && s.Size.Load() > 0 {
			break
		}
		f.segments = append(f.segments, s)
		if o := s.Open.Load(); o != nil {
			indexErr := o.WriteIndexes()
			f.unwritten = cmp.Or(f.unwritten, indexErr)
		}
	}
	if st.Producers.Live != nil {
		f.snapshots = slices.DeleteFunc(st.Producers.Live.Snapshots(), func(at int64) bool { return max(0, all.Floor(at)) < first || at > f.offset })
	}
	return f
}

// syncFiles syncs the files of a flush and their names. The leader epochs come last: after retention they no longer
// cover the deleted segments, so the deletion must be durable first.
func (st *State) syncFiles(f *flush) error {
	var names []string
	for _, s := range f.segments {
		if s.Size.Load() == 0 {
			names = append(names, segment.FileName(s.BaseOffset, segment.LogSuffix)) // it may have been truncated, or may not exist
		} else if err := st.Files.SyncSegment(s); err != nil {
			return err
		}
		for _, suffix := range []string{segment.IndexSuffix, segment.TimeIndexSuffix, segment.TxnIndexSuffix} {
			names = append(names, segment.FileName(s.BaseOffset, suffix))
		}
	}
	for _, offset := range f.snapshots {
		names = append(names, producer.SnapshotName(offset))
	}
	if err := st.Files.SyncNamedFiles(names...); err != nil {
		return err
	}
	if err := st.Files.SyncLogDir(); err != nil {
		return err
	}
	epochsErr := st.Files.WriteEpochs(true)
	f.unwritten = cmp.Or(f.unwritten, epochsErr)
	return nil
}

// endFlushLocked records that the files of a flush are synced, and returns the error of what could not be written. It
// records nothing if the log has been truncated since step 1, because the offsets may belong to other batches now.
func (st *State) endFlushLocked(f *flush) error {
	if st.Files.Truncations.Load() != f.truncations {
		return f.unwritten
	}
	st.raiseSyncedOffsetLocked(f.offset)
	if f.unwritten != nil {
		return f.unwritten
	}
	// The recovery point does not pass the last batch, because the next segment may begin there (see gaps.go in package segment).
	st.recoveryPoint.Store(max(st.RecoveryPoint(), min(f.offset, st.Files.BatchesEndLocked())))
	st.LastFlushMs.Store(st.Files.NowMs())
	st.Files.DataDir.RecoveryPoints.MarkStale()
	return nil
}

// FlushInactiveLogs flushes logs that take no appends at the moment, because they are being created, loaded or closed. Unlike a
// flush of a log in service, it also syncs partition.metadata and an unchanged leader epoch file. The caller syncs the data
// directory. If there are at least sharedFrom logs, one sync of the whole file system replaces the syncs of their files.
//
// The error of each log is passed through the function failed, unless that is nil.
// FlushInactiveLogs returns the first error that is left.
func (d *Shared) FlushInactiveLogs(ctx context.Context, logs []*State, sharedFrom int, failed func(*State, error) error) error {
	if failed == nil {
		failed = func(_ *State, err error) error { return err }
	}
	if !d.maySyncFileSystem(len(logs), sharedFrom) {
		return datadir.InParallel(ctx, d.Env, logs, func(l *State) error {
			var err error
			_ = datadir.RetryOnShortage(func() error {
				if err = l.Files.SyncNamedFiles(checkpoint.PartitionMetadataName, checkpoint.LeaderEpochsName); err == nil {
					err = l.FlushTo(l.Files.LogEndOffset())
				}
				if vfs.IsDiskFull(err) {
					return nil // a start must not wait for space, because only a running broker can free some
				}
				return err
			})
			return failed(l, err)
		})
	}
	flushes := make(map[*State]*flush, len(logs))
	for _, l := range logs {
		flushes[l] = new(flush)
	}
	err := datadir.InParallel(ctx, d.Env, logs, func(l *State) error {
		l.Files.Mu.Lock()
		defer l.Files.Mu.Unlock()
		f := flushes[l]
		*f = l.beginFlushLocked(l.RecoveryPoint(), l.Files.LogEndOffset())
		epochsErr := l.Files.WriteEpochs(false)
		f.unwritten = cmp.Or(f.unwritten, epochsErr)
		return nil
	})
	syncErr := d.syncFileSystem()
	if err = cmp.Or(err, syncErr); err != nil {
		return err
	}
	for _, l := range logs {
		l.Files.Mu.Lock()
		unwritten := l.endFlushLocked(flushes[l])
		l.Files.Mu.Unlock()
		failure := failed(l, unwritten)
		err = cmp.Or(err, failure)
	}
	return err
}

// A sync of the whole file system also writes the unsynced records of all other logs. That is no extra work at a start or
// a shutdown, but it is when logs are created, so a creation needs more logs to use it. The journal needs still more, because its files
// are emptied all the time, and each log then costs only one sync.
const (
	SharedSyncFrom         = 32
	SharedCreationSyncFrom = 256
	SharedJournalSyncFrom  = 1024
)

// maySyncFileSystem reports whether one sync of the whole file system can serve count logs. It cannot if count is below from, if such a
// sync is not known to reach the disk, or if some log may be in another file system.
func (d *Shared) maySyncFileSystem(count, from int) bool {
	_, hasCall := d.FS.(fileSystemSyncer)
	if !hasCall || d.HasLinks || count < cmp.Or(d.SharedSyncFrom, from) {
		return false
	}
	fsys, canTell := d.FS.(interface{ CanSyncAll(string) bool })
	return !canTell || fsys.CanSyncAll(d.Path)
}

type fileSystemSyncer interface{ SyncAll(string) error }

func (d *Shared) syncFileSystem() error {
	fsys, ok := d.FS.(fileSystemSyncer)
	if !ok {
		return errors.ErrUnsupported
	}
	return datadir.RetryOnShortage(func() error {
		err := fsys.SyncAll(d.Path)
		if err != nil && !vfs.IsDescriptorOrMemoryShortage(err) { // without a descriptor the sync has not begun
			return &vfs.SyncError{Err: err}
		}
		return err
	})
}

// HasEarlierWriteError reports whether a sync of the file system finds that a write has failed. The kernel reports that also for a file
// system in which this sync makes nothing durable.
func (d *Shared) HasEarlierWriteError() bool {
	if d.HasLinks {
		return false
	}
	err := d.syncFileSystem()
	return err != nil && !errors.Is(err, errors.ErrUnsupported)
}

// flusher flushes the rolled segments of one data directory in the background, one log at a time. No acknowledgement waits for it: those are
// served by the directory's [syncer].
type flusher struct {
	dir *Shared

	mu     sync.Mutex
	flush  map[*State]int64 // logs to flush, and up to which offset
	order  []*State         // the keys of flush, oldest request first
	later  []*State         // logs whose flush or sync failed for a temporary reason and is repeated later
	wake   chan struct{}
	closed bool
}

// FlushInBackground asks the flusher to flush the log up to offset.
func (st *State) FlushInBackground(offset int64) {
	f := st.Dir.Flusher
	f.mu.Lock()
	if _, queued := f.flush[st]; !queued {
		f.order = append(f.order, st)
	}
	f.flush[st] = max(f.flush[st], offset)
	f.mu.Unlock()
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Run handles requests until ctx is done. Before it returns, it completes the requests made up to that point, and those of the syncer.
func (f *flusher) Run(ctx context.Context) {
	for {
		select {
		case <-f.wake:
			f.HandlePendingRequests()
		case <-ctx.Done():
			f.mu.Lock()
			f.closed = true
			f.mu.Unlock()
			f.dir.Syncer.close()
			f.HandlePendingRequests()
			return
		}
	}
}

// HandlePendingRequests runs the queued flushes in the caller's goroutine.
func (f *flusher) HandlePendingRequests() {
	for {
		f.mu.Lock()
		if len(f.order) == 0 {
			f.mu.Unlock()
			return
		}
		l := f.order[0]
		offset := f.flush[l]
		f.order = f.order[1:]
		delete(f.flush, l)
		f.mu.Unlock()
		if err := l.FlushTo(offset); err != nil {
			_ = l.Files.Fail("flush", err)
			f.postponeIfTemporary(l, err)
		}
	}
}

// postponeIfTemporary schedules another flush of the log if err is temporary, and reports whether it did.
func (f *flusher) postponeIfTemporary(l *State, err error) bool {
	if !vfs.IsResourceShortage(err) {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return false
	}
	f.later = append(f.later, l)
	return true
}

// RequeuePostponed queues the flushes that postponeIfTemporary has postponed, and the syncs that their waiters need.
func (f *flusher) RequeuePostponed() {
	f.mu.Lock()
	later := f.later
	f.later = nil
	f.mu.Unlock()
	for _, l := range later {
		l.FlushInBackground(l.Files.LogEndOffset())
		l.NotifyWaiters(nil)
	}
	if f.dir.NoBackground && len(later) > 0 {
		f.HandlePendingRequests()
	}
}

// DeferFlushIfDiskFull takes the result of the flush at the end of an operation. If the disk was full, all files are synced
// and the operation has succeeded. The flusher writes the rest when there is room.
func (st *State) DeferFlushIfDiskFull(err error) error {
	if vfs.IsDiskFull(err) && st.Dir.Flusher.postponeIfTemporary(st, err) {
		return nil
	}
	return err
}
