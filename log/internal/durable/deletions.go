package durable

import (
	"cmp"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// deletion is a log file, or a whole log directory, that is scheduled for removal.
type deletion struct {
	due           time.Time
	Log           *State // the log that owns the file; its directory may be renamed before the removal
	Name          string // file name; "" means the whole directory of a deleted log
	failureLogged bool   // a failure to remove it has been logged
	lastFrame     uint64 // the newest frame of the journal at the time of the deletion; no later one has these batches
}

// deletionQueue holds the files of a data directory that are waiting for file.delete.delay.ms to pass. They have already been
// renamed, so if the broker stops first, the next start recognizes and removes them.
type deletionQueue struct {
	mu      sync.Mutex
	Waiting []deletion
}

func (d *deletionQueue) add(x deletion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Waiting = append(d.Waiting, x)
}

// ScheduleDeletion queues a file of a log for removal after a delay, or the log's whole directory if name is "".
func (d *Shared) ScheduleDeletion(l *State, name string, delay time.Duration) {
	d.Deletions.add(deletion{due: d.Now().Add(delay), Log: l, Name: name, lastFrame: d.Journal.Sequence.Load()})
}

// NextDueTime returns the time at which the next file is due.
func (d *deletionQueue) NextDueTime() (time.Time, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.Waiting) == 0 {
		return time.Time{}, false
	}
	return slices.MinFunc(d.Waiting, func(a, b deletion) int { return a.due.Compare(b.due) }).due, true
}

// deletionRetry is the delay before a failed removal is retried.
const deletionRetry = time.Minute

// takeDue removes the files that are due from the queue, and returns them.
func (d *deletionQueue) takeDue(now time.Time) (due []deletion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Waiting = slices.DeleteFunc(d.Waiting, func(x deletion) bool {
		if x.due.After(now) {
			return false
		}
		due = append(due, x)
		return true
	})
	return due
}

// RemoveDueFiles removes the files that are due, and the journal's copies of their batches. It removes one at a time, because removing a
// large file keeps the file system busy for a while. Files that cannot be removed are retried later. Only disk errors are returned.
func (d *Shared) RemoveDueFiles(now time.Time) error {
	due := d.Deletions.takeDue(now)
	if len(due) > 0 {
		d.Journal.Erase(slices.MaxFunc(due, func(a, b deletion) int { return cmp.Compare(a.lastFrame, b.lastFrame) }).lastFrame)
	}
	for _, x := range due {
		path := filepath.Join(x.Log.Files.Dir(), x.Name)
		var err error
		if x.Name == "" {
			err = x.Log.Files.FS.RemoveAll(path)
		} else if err = x.Log.flushRetentionBeforeRemoval(); err == nil {
			err = vfs.RemoveIfExists(x.Log.Files.FS, path)
		}
		if vfs.IsDiskError(err) {
			return err
		}
		if err == nil {
			continue
		}
		if !x.failureLogged {
			x.Log.Files.Logger.Warn("a file that is no longer needed cannot be removed, it is tried again every minute", "path", path, "err", err)
		}
		x.failureLogged, x.due = true, now.Add(deletionRetry)
		d.Deletions.add(x)
	}
	return nil
}

// flushRetentionBeforeRemoval is called before a renamed file is removed. Until the leader epochs are written, only such files tell a start
// that the oldest segments were deleted and are not lost. A full disk cannot wait for that, because the removal is what makes room.
func (st *State) flushRetentionBeforeRemoval() error {
	if !st.IsRetentionUnflushed.Load() || st.Files.Err() != nil {
		return nil
	}
	if err := st.FlushRetention(); !vfs.IsDiskFull(err) && st.Files.Err() == nil {
		return err
	}
	return nil
}

// DeleteSegmentLocked renames the files of a segment that no longer belongs to the log, and the producer snapshot at its
// base offset, to end in .deleted. They are removed after file.delete.delay.ms. Readers that have the files open can
// continue to read. After an error DeleteSegmentLocked can be called again.
func (st *State) DeleteSegmentLocked(s *segment.Segment, producers *producer.StateManager, reason string) error {
	delay := st.Files.Config().FileDeleteDelay
	st.Files.MarkSegmentGone(s)
	if err := st.Files.CloseSegmentLocked(s); err != nil {
		return err
	}
	for _, suffix := range segment.Suffixes {
		if suffix == segment.TxnIndexSuffix && s.TxnIndex.Load() == nil {
			continue
		}
		err := st.DeleteLater(s.Path(st.Files.Dir(), suffix), segment.DeletedSuffix, delay)
		if err != nil && (suffix == segment.LogSuffix || !vfs.IsSingleFileError(err)) {
			return err // a leftover index is tolerated: the next start removes it
		}
	}
	if path, ok := producers.ForgetSnapshot(s.BaseOffset); ok {
		if err := st.DeleteLater(path, segment.DeletedSuffix, delay); vfs.IsDiskError(err) {
			return err
		} else if err != nil {
			producers.AddSnapshot(s.BaseOffset) // a truncation must remove it, or a start would apply it to other batches
		}
	}
	st.Files.Logger.Info("deleted log segment", "partition", st.Files.Partition, "baseOffset", s.BaseOffset, "size", s.Size.Load(), "reason", reason)
	return nil
}

// DeleteLater adds a suffix such as .deleted to the name of a file, and schedules its removal. A missing file is not an error.
func (st *State) DeleteLater(path, suffix string, delay time.Duration) error {
	deleted := path + suffix
	if err := st.Files.FS.Rename(path, deleted); vfs.IsNotExist(err) {
		return nil
	} else if err != nil {
		return err
	}
	st.Dir.ScheduleDeletion(st, filepath.Base(deleted), delay)
	return nil
}
