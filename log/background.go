package log

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// startBackground starts the manager's goroutines: a flusher and a probe for each directory, one for all periodic tasks, one for the
// background check, one that rebuilds indexes, and one for the progress notes, which record how far each log has been written (see
// progressFile). The notes have their own goroutine so that a slow disk operation does not delay them: after a kill, the next start must
// check everything written since the last note.
func (m *Manager) startBackground() {
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel, m.stopped = cancel, ctx.Done()
	if m.opts.NoBackground {
		return
	}
	for _, d := range m.dirs {
		m.wg.Go(func() { d.flusher.run(ctx) })
		if m.opts.Overdue > 0 {
			m.wg.Go(func() { d.runProbe(ctx) })
		}
	}
	m.wg.Go(func() { m.runBackground(ctx) })
	m.wg.Go(func() { m.runProgressNoteWriter(ctx) })
	m.wg.Go(func() { m.runCheck(ctx) })
	m.wg.Go(func() { m.runIndexRebuilds(ctx) })
	if m.cleaner != nil {
		m.wg.Go(func() { m.cleaner.Run(ctx) })
	}
}

// runBackground runs the periodic tasks, each at its own interval. Only one task runs at a time.
func (m *Manager) runBackground(ctx context.Context) {
	tasks := []struct {
		every time.Duration
		run   func()
		next  time.Time
	}{
		{every: time.Second, run: m.RunUrgent},
		{every: time.Second, run: m.RunSpaceCheck},
		{every: time.Second, run: m.RunProducerLimit},
		{every: time.Second, run: m.RunSegmentLimit},
		{every: m.opts.WatermarkInterval, run: m.RunWatermarkCheckpoint},
		{every: m.opts.CheckpointInterval, run: m.RunCheckpoint},
		{every: m.opts.StartCheckpointInterval, run: m.RunStartCheckpoint},
		{every: m.opts.FlushCheckInterval, run: m.RunFlush},
		{every: m.opts.RetentionInterval, run: m.RunRetention},
		{every: m.opts.ProducerExpirationCheck, run: m.RunProducerExpiration},
		{every: time.Minute, run: m.RunIdleClose},
	}
	for i := range tasks {
		tasks[i].next = time.Now().Add(pace.Coarse(tasks[i].every))
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.kick:
		case <-timer.C:
			select {
			case <-m.kick: // this round serves it too
			default:
			}
		}
		m.RunDeletions()
		next := time.Now().Add(time.Minute)
		if m.hasKeptLogs() {
			m.EvictKept()
			next = time.Now().Add(evictionInterval)
		}
		for i := range tasks {
			t := &tasks[i]
			if now := time.Now(); !t.next.After(now) {
				t.run()
				t.next = time.Now().Add(pace.Coarse(t.every))
			}
			if t.next.Before(next) {
				next = t.next
			}
		}
		for _, d := range m.dirs {
			if due, ok := d.deletions.nextDueTime(); ok {
				if wait := due.Sub(m.opts.Now()); time.Now().Add(wait).Before(next) {
					next = time.Now().Add(max(wait, time.Millisecond))
				}
			}
		}
		timer.Reset(time.Until(next))
	}
}

func (m *Manager) runProgressNoteWriter(ctx context.Context) {
	timer := time.NewTimer(m.opts.ProgressInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			timer.Reset(progressNoteInterval(m.opts.ProgressInterval, m.RunProgress()))
		}
	}
}

// fewChangedLogs is the number of logs whose progress notes cost so little that they are written more often.
const fewChangedLogs = 250

// progressNoteInterval returns the time until the next progress notes, after a round in which the given number of logs had changed.
// A start after a kill reads everything that was written since the last notes, which can be a gigabyte in a second.
func progressNoteInterval(interval time.Duration, changed int) time.Duration {
	if changed > 0 && changed <= fewChangedLogs {
		return interval / 4
	}
	return interval
}

func (m *Manager) wakeBackground() {
	select {
	case m.kick <- struct{}{}:
	default:
	}
}

// RunRetention applies the retention settings to all current logs. A future log gets its start offset when it is swapped in.
func (m *Manager) RunRetention() {
	for _, l := range m.currentLogs() {
		l.removeOldCutFiles()
		// The cleaner applies retention to compacted logs, so that segments are not deleted while they are being compacted.
		if l.isEmpty() || l.config.Load().Compact {
			continue
		}
		if _, err := l.DeleteOldSegments(); err != nil && !errors.Is(err, protocol.ErrKafkaStorageError) {
			m.opts.Logger.Error("retention failed", "partition", l.partition, "err", err)
		}
	}
	m.wakeBackground()
}

// RunRolledFlush syncs the segments that have been rolled. Normally the flushers do this in the background.
func (m *Manager) RunRolledFlush() {
	for _, d := range m.dirs {
		d.syncer.start()
		d.flusher.handlePendingRequests()
	}
}

// RunFlush syncs the logs whose flush.ms has passed.
func (m *Manager) RunFlush() {
	now := m.nowMs()
	for _, l := range m.currentAndFutureLogs() {
		if !l.isFlushed() && now-l.lastFlushMs.Load() >= durationMs(l.config.Load().FlushInterval) {
			_ = l.Flush() // the log handles its own failure
		}
	}
}

func (l *Log) isFlushed() bool { return l.recoveryPoint.Load() >= l.logEndOffset.Load() }

// RunUrgent does the work that should not wait for the next checkpoint. It finishes interrupted operations and retries
// syncs that failed for lack of disk space or descriptors.
func (m *Manager) RunUrgent() {
	for _, d := range m.dirs {
		d.retryUnfinishedLogs()
		d.flusher.requeuePostponed()
		d.journal.startEmptying()
		if m.cleaner != nil {
			if err := m.cleaner.retryCheckpoint(d.path); err != nil {
				d.warnRateLimited("write the cleaner's checkpoint", err)
			}
		}
	}
}

// RunProgress records how far each changed log has been written, and returns how many logs had changed. See progressFile.
func (m *Manager) RunProgress() (changed int) {
	for _, d := range m.dirs {
		dirty := d.takeProgressNoteQueue()
		if d.err() != nil || len(dirty) == 0 {
			continue
		}
		changed += len(dirty)
		var err error
		for _, l := range dirty {
			if l.snapshotDue() {
				l.takeProducerSnapshot()
			}
			epochsErr := l.writeEpochsIfLagging()
			err = cmp.Or(err, epochsErr)
		}
		switch {
		case err != nil:
		case d.progress.needsRewrite():
			err = d.progress.rewrite(slices.DeleteFunc(d.logs(), (*Log).isFlushed))
		default:
			var skipped []*Log
			skipped, err = d.progress.addNotes(dirty)
			for _, l := range skipped {
				if !l.closed.Load() {
					d.queueForProgressNote(l)
				}
			}
		}
		if err != nil {
			for _, l := range dirty {
				d.queueForProgressNote(l)
			}
			_ = d.fail("note progress", err)
		}
	}
	return changed
}

// writeEpochsIfLagging writes the leader epoch file if too many epochs are missing from it. Recovery needs every epoch to be
// either in that file or in the log's progress note, and a note holds only the newest progressEpochs epochs. So the file is
// written once it lacks more than half that number.
func (l *Log) writeEpochsIfLagging() error {
	c := l.epochs.Load()
	if c == nil || l.failure.Load() != nil || c.UnwrittenCount() <= progressEpochs/2 {
		return nil
	}
	return c.Flush(l.fs(), l.Dir())
}

// logs returns the current logs in the directory.
func (d *dataDir) logs() []*Log {
	return slices.DeleteFunc(d.manager.currentLogs(), func(l *Log) bool { return l.location.Load().dir != d })
}

// After snapshotEvery appended bytes the producers' state is written to a file even if no segment is rolled. That
// bounds the batches that a start after a kill must read again.
const snapshotEvery = 32 << 20

func (l *Log) snapshotDue() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.snapshotBytes >= snapshotEvery && l.producers != nil && !l.producers.IsEmpty()
}

// takeProducerSnapshot writes a producer snapshot at the log end offset. Like the appends that it describes, the snapshot is
// synced by the next flush. The snapshot before it is kept, in case a power cut damages the new one.
func (l *Log) takeProducerSnapshot() {
	l.mu.Lock()
	if l.producers == nil || l.Err() != nil {
		l.mu.Unlock()
		return
	}
	l.snapshotBytes = 0
	err := l.flushPendingTxnsLocked()
	if err == nil {
		err = l.producers.TakeSnapshot()
	}
	if err == nil {
		err = pruneMidSegmentSnapshots(l.producers, *l.segments.Load())
	}
	l.mu.Unlock()
	if err != nil {
		_ = l.fail("take a producer snapshot", err)
	}
}

// takeProducerSnapshotLocked writes a producer snapshot that is not essential for recovery. If disk space or descriptors are
// lacking, it skips the snapshot and returns no error.
func (l *Log) takeProducerSnapshotLocked(p *producer.StateManager) error {
	if err := l.flushPendingTxnsLocked(); err != nil {
		if vfs.IsResourceShortage(err) {
			return nil
		}
		return err
	}
	err := p.TakeSnapshot()
	if err != nil && vfs.IsResourceShortage(err) {
		return p.RemoveSnapshot(p.EndOffset())
	}
	return err
}

// pruneMidSegmentSnapshots removes the snapshots that are not at the base offset of a segment, except for the two newest of them.
func pruneMidSegmentSnapshots(p *producer.StateManager, segments segmentList) error {
	mid := slices.DeleteFunc(p.Snapshots(), segments.hasBase)
	old := mid[:max(0, len(mid)-2)]
	return p.RemoveSnapshots(func(offset int64) bool { return slices.Contains(old, offset) })
}

// RunDeletions removes the files whose file.delete.delay.ms has passed. The removals are not synced: if a power cut brings
// such a file back, the next start recognizes it by its name and removes it.
func (m *Manager) RunDeletions() {
	for _, d := range m.onlineDirs() {
		if err := d.removeDueFiles(m.opts.Now()); err != nil {
			_ = d.fail("delete files", err)
		}
	}
}

// RunProducerExpiration forgets producers that have not written for producer.id.expiration.ms.
func (m *Manager) RunProducerExpiration() {
	now := m.expiryMs()
	for _, l := range m.currentAndFutureLogs() {
		l.mu.Lock()
		if l.producers != nil {
			l.producers.RemoveExpired(now)
		}
		l.mu.Unlock()
	}
}

// RunIdleClose closes the segments that have not been used since its last call.
func (m *Manager) RunIdleClose() {
	for _, o := range m.cache.idleSegments() {
		o.log.tryEvictSegment(o)
	}
}
