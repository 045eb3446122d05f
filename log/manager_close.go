package log

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
)

// If a directory has at least this many unsynced logs, shutdown syncs the whole file system instead of each log.
const syncAllFrom = 32

// Close flushes and closes all logs and writes the clean shutdown markers. If ctx ends first, the next start recovers
// the logs. A directory that is already offline is not an error. The logs must not be used any more.
func (m *Manager) Close(ctx context.Context) error {
	m.cancel()
	m.wg.Wait()
	logs := m.everyLog()
	var wg sync.WaitGroup
	errs := make([]error, len(m.dirs))
	for i, d := range m.dirs {
		wg.Go(func() { errs[i] = m.closeDir(ctx, d, logs) })
		if m.opts.NoBackground {
			wg.Wait() // one directory after the other, as in inParallel
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Discard releases all files, but does not flush the logs and writes no indexes, snapshots or checkpoints. It replaces
// Close for a test broker that removes its data directories next. The logs must not be used any more.
func (m *Manager) Discard() error {
	m.cancel()
	m.wg.Wait()
	var errs []error
	for _, l := range m.everyLog() {
		l.dropIndexes()
		errs = append(errs, l.close())
	}
	for _, d := range m.dirs {
		errs = append(errs, d.journal.close(false), d.progress.close(false))
		d.unlock()
	}
	return errors.Join(errs...)
}

// dropIndexes forgets the index entries that are only in memory, so that closing the log does not write them.
func (l *Log) dropIndexes() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range *l.segments.Load() {
		if o := s.open.Load(); o != nil {
			o.indexes.Store(nil)
		}
	}
}

func (m *Manager) closeDir(ctx context.Context, d *dataDir, everyLog []*Log) error {
	defer d.unlock()
	defer d.progress.close(false)
	defer d.journal.close(false)
	d.finishLogs()
	var logs, unsynced []*Log
	for _, l := range everyLog {
		if l.location.Load().dir == d {
			logs = append(logs, l)
			if l.recoveryPoint.Load() < l.logEndOffset.Load() {
				unsynced = append(unsynced, l)
			}
		}
	}
	if d.err() != nil {
		m.inParallel(ctx, logs, (*Log).close)
		return nil // the failure was logged when the directory went offline
	}
	whole := m.leaveOutFailed(d, &logs, &unsynced)
	all, canSyncAll := m.opts.FS.(interface{ SyncAll(string) error })
	syncAll := canSyncAll && len(unsynced) >= syncAllFrom
	err := m.inParallel(ctx, logs, func(l *Log) error { return l.completeFiles(!syncAll) })
	if err == nil && syncAll {
		if err = all.SyncAll(d.path); err != nil {
			err = d.fail("sync", &syncError{err})
		} else {
			for _, l := range unsynced {
				l.recoveryPoint.Store(l.logEndOffset.Load())
			}
		}
	}
	if closeErr := m.inParallel(ctx, logs, (*Log).close); closeErr != nil || err != nil {
		return cmp.Or(err, closeErr)
	}
	if err := m.checkpointAll(d); err != nil {
		return d.fail("write a checkpoint", err)
	}
	if !whole {
		return nil
	}
	if err := d.progress.close(true); err != nil {
		return d.fail("remove the progress file", err)
	}
	if err := d.journal.close(true); err != nil {
		return d.fail("remove the journal", err)
	}
	if err := writeCleanShutdown(m.opts.FS, d.path, m.brokerEpoch.Load()); err != nil {
		return d.fail("write the clean shutdown marker", err)
	}
	return nil
}

// leaveOutFailed removes failed logs from the lists. It reports whether the directory can get the marker of a clean
// shutdown. It cannot if a log has failed or could not be loaded, because the next start must recover that log.
func (m *Manager) leaveOutFailed(d *dataDir, lists ...*[]*Log) (whole bool) {
	whole = true
	for _, list := range lists {
		*list = slices.DeleteFunc(*list, func(l *Log) bool {
			failed := l.failure.Load() != nil
			whole = whole && !failed
			return failed
		})
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, failure := range m.broken {
		whole = whole && (failure.Dir != d.path || failure.Err == errAbsent)
	}
	return whole
}

// inParallel calls do for each log, with a bounded number of concurrent calls. With [ManagerOptions.NoBackground] the calls
// are made one after the other, so that a simulation is deterministic.
func (m *Manager) inParallel(ctx context.Context, logs []*Log, do func(*Log) error) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs error
	next := make(chan *Log)
	workers := flusherParallel
	if m.opts.NoBackground {
		workers = 1
	}
	for range min(workers, len(logs)) {
		wg.Go(func() {
			for l := range next {
				if err := do(l); err != nil {
					mu.Lock()
					errs = cmp.Or(errs, err)
					mu.Unlock()
				}
			}
		})
	}
	for _, l := range logs {
		if ctx.Err() != nil {
			break
		}
		next <- l
	}
	close(next)
	wg.Wait()
	return cmp.Or(errs, ctx.Err())
}

// close closes the log's files.
func (l *Log) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	for _, s := range *l.segments.Load() {
		err = cmp.Or(err, l.closeSegmentLocked(s))
	}
	if err != nil {
		return l.fail("close", err)
	}
	l.closed.Store(true)
	return nil
}

// completeFiles completes the log's files for a clean shutdown: the largest timestamp of the active segment gets its
// index entry, and the log gets a producer snapshot at its end. With sync set everything is durable afterwards.
// Otherwise the caller syncs.
func (l *Log) completeFiles(sync bool) error {
	l.mu.Lock()
	err := l.Err()
	if err == nil {
		if err = l.completeFilesLocked(sync); err != nil {
			err = l.fail("close", err)
		}
	}
	l.mu.Unlock()
	if err != nil || !sync {
		return err
	}
	return l.Flush()
}

func (l *Log) completeFilesLocked(sync bool) error {
	active := l.segments.Load().active()
	if active.timeDirty {
		_, x, err := l.openForAppendLocked(active)
		if err != nil {
			return err
		}
		x.noteTime(active)
	}
	if o := active.open.Load(); o != nil {
		if err := o.writeIndexes(); err != nil {
			return err
		}
	}
	if l.producersLost {
		if _, err := l.producersLocked(); err != nil {
			return err
		}
	}
	if l.logEndOffset.Load() == l.logStartOffset.Load() && active.size.Load() == 0 && l.producers == nil {
		return nil
	}
	if c := l.epochs.Load(); c != nil {
		if err := c.write(l.fs(), l.Dir(), sync); err != nil {
			return err
		}
	}
	if l.producers == nil || l.logEndOffset.Load() == 0 {
		return nil
	}
	l.producersSeen.Store(!l.producers.IsEmpty())
	if err := l.settleTxnsLocked(); err != nil {
		return err
	}
	if err := l.producers.TakeSnapshot(sync); err != nil {
		return err
	}
	// Make the snapshot's name durable if a transaction is open. After a clean shutdown, a startup that finds no snapshot
	// assumes that there are no open transactions.
	if _, open := l.producers.FirstUnstableOffset(); open && sync {
		if err := l.fs().SyncDir(l.Dir()); err != nil {
			return err
		}
	}
	return l.removeStraySnapshots(l.producers, *l.segments.Load())
}

// removeStraySnapshots removes the snapshots that are not at a segment's base offset. It keeps the newest of them if that
// one lies in the last segment.
func (l *Log) removeStraySnapshots(p *ProducerStateManager, segments segmentList) error {
	bases := make([]int64, len(segments))
	for i, s := range segments {
		bases[i] = s.baseOffset
	}
	return p.RemoveStraySnapshots(bases)
}
