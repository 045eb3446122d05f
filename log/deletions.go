package log

import (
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

// scheduleRemoval queues a directory whose name ends in deleteSuffix, and that belongs to no open log.
func (d *dataDir) scheduleRemoval(tp protocol.TopicPartition, name string) {
	m := d.manager
	l := m.newLog(tp, &logLocation{dir: d, name: name})
	l.closed.Store(true)
	l.segments.Store(&segmentList{newSegment(0, m.nowMs())})
	d.deletions.add(deletion{due: m.opts.Now(), log: l})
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

// removeDue removes the files that are due. It removes one at a time, because removing a large file keeps the file system busy
// for a while. Files that cannot be removed are retried later. Only disk errors are returned.
func (d *deletionQueue) removeDue(now time.Time) error {
	d.mu.Lock()
	var due []deletion
	d.waiting = slices.DeleteFunc(d.waiting, func(x deletion) bool {
		if x.due.After(now) {
			return false
		}
		due = append(due, x)
		return true
	})
	d.mu.Unlock()
	for _, x := range due {
		path := filepath.Join(x.log.Dir(), x.name)
		var err error
		if x.name == "" {
			err = x.log.fs().RemoveAll(path)
		} else {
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
		d.add(x)
	}
	return nil
}
