package log

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
)

// Close flushes and closes all logs and writes the clean shutdown markers. If ctx ends first, the next start recovers
// the logs. A directory that is already offline is not an error. The logs must not be used any more.
func (m *Manager) Close(ctx context.Context) error {
	m.cancel()
	m.wg.Wait()
	logs := m.currentAndFutureLogs()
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
	for _, l := range m.currentAndFutureLogs() {
		l.dropUnwrittenIndexEntries()
		errs = append(errs, l.close())
	}
	for _, d := range m.dirs {
		errs = append(errs, d.journal.close(false), d.progress.close(false))
		d.unlock()
	}
	return errors.Join(errs...)
}

// dropUnwrittenIndexEntries forgets the index entries that are only in memory, so that closing the log does not write them.
func (l *Log) dropUnwrittenIndexEntries() {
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
	defer d.progress.close(false) //nolint:errcheck // only a removal can fail
	defer d.journal.close(false)  //nolint:errcheck // only a removal can fail
	d.retryUnfinishedLogs()
	logs := slices.DeleteFunc(slices.Clone(everyLog), func(l *Log) bool { return l.location.Load().dir != d })
	if d.err() != nil {
		_ = m.inParallel(ctx, logs, (*Log).close)
		return nil // the failure was logged when the directory went offline
	}
	// The marker of a clean shutdown comes last, and only if the next start can trust every log without a check.
	count := len(logs)
	logs = slices.DeleteFunc(logs, func(l *Log) bool { return l.failure.Load() != nil })
	whole := len(logs) == count && !m.hasBrokenLog(d) && !d.hasAbandonedLog.Load()
	used := slices.DeleteFunc(slices.Clone(logs), (*Log).needsNoShutdownWrite)
	err := m.inParallel(ctx, used, (*Log).prepareCleanShutdown)
	if err == nil {
		err = d.flushInactiveLogs(ctx, used, sharedSyncFrom, func(_ *Log, err error) error { return err })
		if err != nil && ctx.Err() == nil {
			err = d.fail("sync the logs", err)
		}
	}
	if closeErr := m.inParallel(ctx, logs, (*Log).close); closeErr != nil || err != nil {
		return cmp.Or(err, closeErr)
	}
	if err := d.writeCheckpoints(); err != nil || !whole {
		return err
	}
	if err := d.progress.close(true); err != nil {
		return d.fail("remove the progress file", err)
	}
	if err := d.journal.close(true); err != nil {
		return d.fail("remove the journal", err)
	}
	if err := checkpoint.WriteCleanShutdown(m.opts.FS, d.path, m.brokerEpoch.Load()); err != nil {
		return d.fail("write the clean shutdown marker", err)
	}
	return nil
}

// hasBrokenLog reports whether a log in the directory could not be loaded.
func (m *Manager) hasBrokenLog(d *dataDir) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, failure := range m.broken {
		if failure.Dir == d.path && !errors.Is(failure.Err, errAbsent) {
			return true
		}
	}
	return false
}

// needsNoShutdownWrite reports whether a shutdown has nothing to write for the log. Every change of batches loads the producers.
func (l *Log) needsNoShutdownWrite() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.epochs.Load()
	return l.producers == nil && !l.producersLost && l.isFlushed() && (l.isEmpty() || c == nil || c.UnwrittenCount() == 0)
}

// inParallel calls do for each log, with a bounded number of concurrent calls. With [ManagerOptions.NoBackground] the calls
// are made one after the other, so that a simulation is deterministic.
func (m *Manager) inParallel(ctx context.Context, logs []*Log, do func(*Log) error) error {
	workers := max(parallelSyncs, m.FlushThreads())
	if m.opts.NoBackground {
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

// goUnlessNoBackground calls do in a goroutine that Close waits for. With [ManagerOptions.NoBackground] it calls do itself.
func (m *Manager) goUnlessNoBackground(do func()) {
	if m.opts.NoBackground {
		do()
	} else {
		m.wg.Go(do)
	}
}

// close closes the log's files.
func (l *Log) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	for _, s := range *l.segments.Load() {
		closeErr := l.closeSegmentLocked(s)
		err = cmp.Or(err, closeErr)
	}
	if err != nil {
		return l.fail("close", err)
	}
	l.closed.Store(true)
	return nil
}

// prepareCleanShutdown completes the log's files for a clean shutdown: the largest timestamp of the active segment gets its
// index entry, and the log gets a producer snapshot at its end. The caller flushes the log.
func (l *Log) prepareCleanShutdown() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.prepareCleanShutdownLocked(); err != nil {
		return l.fail("close", err)
	}
	return nil
}

func (l *Log) prepareCleanShutdownLocked() error {
	if err := l.Err(); err != nil {
		return err
	}
	active := l.segments.Load().active()
	if active.timeDirty {
		_, x, err := l.openForAppendLocked(active)
		if err != nil {
			return err
		}
		x.maybeAppendTimeEntry(active)
	}
	if l.producersLost {
		if _, err := l.producersLocked(); err != nil {
			return err
		}
	}
	if l.producers == nil || l.logEndOffset.Load() == 0 {
		return nil
	}
	l.producersSeen.Store(!l.producers.IsEmpty())
	if err := l.flushPendingTxnsLocked(); err != nil {
		return err
	}
	if err := l.producers.TakeSnapshot(); err != nil {
		return err
	}
	return removeStraySnapshots(l.producers, *l.segments.Load())
}

// SetFlushThreads sets how many logs of a data directory are flushed or closed at once. It cannot lower the
// built-in number.
func (m *Manager) SetFlushThreads(count int) { m.flushThreads.Store(int64(count)) }

// FlushThreads returns the last value of SetFlushThreads, or 0.
func (m *Manager) FlushThreads() int { return int(m.flushThreads.Load()) }
