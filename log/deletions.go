package log

import (
	"cmp"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// deletion is a log file, or a whole log directory, that is scheduled for removal.
type deletion struct {
	due           time.Time
	log           *Log   // the log that owns the file; its directory may be renamed before the removal
	name          string // file name; "" means the whole directory of a deleted log
	failureLogged bool   // a failure to remove it has been logged
	lastFrame     uint64 // the newest frame of the journal at the time of the deletion; no later one has these batches
}

// deletionQueue holds the files of a data directory that are waiting for file.delete.delay.ms to pass. They have already been
// renamed, so if the broker stops first, the next start recognizes and removes them.
type deletionQueue struct {
	mu      sync.Mutex
	waiting []deletion
}

func (d *deletionQueue) add(x deletion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting = append(d.waiting, x)
}

// scheduleDeletion queues a file of a log for removal after a delay, or the log's whole directory if name is "".
func (d *dataDir) scheduleDeletion(l *Log, name string, delay time.Duration) {
	d.deletions.add(deletion{due: d.manager.opts.Now().Add(delay), log: l, name: name, lastFrame: d.journal.sequence.Load()})
}

// scheduleRemoval queues a directory whose name ends in deleteSuffix, and that belongs to no open log.
func (d *dataDir) scheduleRemoval(tp protocol.TopicPartition, name string) {
	m := d.manager
	l := m.newLog(tp, &logLocation{dir: d, name: name})
	l.closed.Store(true)
	l.segments.Store(&segmentList{newSegment(0, m.nowMs())})
	d.scheduleDeletion(l, "", 0)
}

// nextDueTime returns the time at which the next file is due.
func (d *deletionQueue) nextDueTime() (time.Time, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var next time.Time
	for i, x := range d.waiting {
		if i == 0 || x.due.Before(next) {
			next = x.due
		}
	}
	return next, len(d.waiting) > 0
}

// deletionRetry is the delay before a failed removal is retried.
const deletionRetry = time.Minute

// takeDue removes the files that are due from the queue, and returns them.
func (d *deletionQueue) takeDue(now time.Time) (due []deletion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting = slices.DeleteFunc(d.waiting, func(x deletion) bool {
		if x.due.After(now) {
			return false
		}
		due = append(due, x)
		return true
	})
	return due
}

// removeDueFiles removes the files that are due, and the journal's copies of their batches. It removes one at a time, because removing a
// large file keeps the file system busy for a while. Files that cannot be removed are retried later. Only disk errors are returned.
func (d *dataDir) removeDueFiles(now time.Time) error {
	due := d.deletions.takeDue(now)
	if len(due) > 0 {
		d.journal.erase(slices.MaxFunc(due, func(a, b deletion) int { return cmp.Compare(a.lastFrame, b.lastFrame) }).lastFrame)
	}
	for _, x := range due {
		path := filepath.Join(x.log.Dir(), x.name)
		var err error
		if x.name == "" {
			err = x.log.fs().RemoveAll(path)
		} else if err = x.log.flushRetentionBeforeRemoval(); err == nil {
			err = removeIfExists(x.log.fs(), path)
		}
		if vfs.IsDiskError(err) {
			return err
		}
		if err == nil {
			continue
		}
		if !x.failureLogged {
			x.log.manager.opts.Logger.Warn("a file that is no longer needed cannot be removed, it is tried again every minute", "path", path, "err", err)
		}
		x.failureLogged, x.due = true, now.Add(deletionRetry)
		d.deletions.add(x)
	}
	return nil
}

// flushRetentionBeforeRemoval is called before a renamed file is removed. Until the leader epochs are written, only such files tell a start
// that the oldest segments were deleted and are not lost. A full disk cannot wait for that, because the removal is what makes room.
func (l *Log) flushRetentionBeforeRemoval() error {
	if !l.isRetentionUnflushed.Load() || l.Err() != nil {
		return nil
	}
	if err := l.flushRetention(); !vfs.IsDiskFull(err) && l.Err() == nil {
		return err
	}
	return nil
}
