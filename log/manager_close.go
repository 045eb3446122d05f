package log

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
)

// Close flushes and closes all logs and writes the clean shutdown markers. If ctx ends first, the next start recovers
// the logs. A directory that is already offline is not an error. The logs must not be used any more.
func (m *Manager) Close(ctx context.Context) error {
	m.cancel()
	m.env.Background.Wait()
	logs := m.currentAndFutureLogs()
	var wg sync.WaitGroup
	errs := make([]error, len(m.dirs))
	for i, d := range m.dirs {
		wg.Go(func() { errs[i] = m.closeDir(ctx, d, logs) })
		if m.opts.NoBackground {
			wg.Wait() // one directory after the other, as in datadir.InParallel
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Discard releases all files, but does not flush the logs and writes no indexes, snapshots or checkpoints. It replaces
// Close for a test broker that removes its data directories next. The logs must not be used any more.
func (m *Manager) Discard() error {
	m.cancel()
	m.env.Background.Wait()
	var errs []error
	for _, l := range m.currentAndFutureLogs() {
		filesOf(l).DropUnwrittenIndexEntries()
		errs = append(errs, filesOf(l).Close())
	}
	for _, d := range m.dirs {
		errs = append(errs, d.Journal.Close(false), d.Progress.Close(false))
		d.Unlock()
	}
	return errors.Join(errs...)
}

func (m *Manager) closeDir(ctx context.Context, d *dataDir, everyLog []*Log) error {
	defer d.Unlock()
	defer d.Progress.Close(false) //nolint:errcheck // only a removal can fail
	defer d.Journal.Close(false)  //nolint:errcheck // only a removal can fail
	d.RetryUnfinished()
	logs := disksOf(slices.DeleteFunc(slices.Clone(everyLog), func(l *Log) bool { return !d.has(l) }))
	closeFiles := func(l *durable.State) error { return l.Files.Close() }
	if d.Err() != nil {
		_ = datadir.InParallel(ctx, m.env, logs, closeFiles)
		return nil // the failure was logged when the directory went offline
	}
	// The marker of a clean shutdown comes last, and only if the next start can trust every log without a check.
	count := len(logs)
	logs = slices.DeleteFunc(logs, func(l *durable.State) bool { return l.Files.Failure.Load() != nil })
	whole := len(logs) == count && !m.hasBrokenLog(d) && !d.hasAbandonedLog.Load()
	used := slices.DeleteFunc(slices.Clone(logs), (*durable.State).NeedsNoShutdownWrite)
	err := datadir.InParallel(ctx, m.env, used, (*durable.State).PrepareCleanShutdown)
	if err == nil {
		err = d.FlushInactiveLogs(ctx, used, durable.SharedSyncFrom, nil)
		if err != nil && ctx.Err() == nil {
			err = d.Fail("sync the logs", err)
		}
	}
	if closeErr := datadir.InParallel(ctx, m.env, logs, closeFiles); closeErr != nil || err != nil {
		return cmp.Or(err, closeErr)
	}
	if err := d.StoreCheckpoints(); err != nil || !whole {
		return err
	}
	if err := d.Progress.Close(true); err != nil {
		return d.Fail("remove the progress file", err)
	}
	if err := d.Journal.Close(true); err != nil {
		return d.Fail("remove the journal", err)
	}
	if err := checkpoint.WriteCleanShutdown(m.opts.FS, d.Path, m.brokerEpoch.Load()); err != nil {
		return d.Fail("write the clean shutdown marker", err)
	}
	return nil
}

// hasBrokenLog reports whether a log in the directory could not be loaded.
func (m *Manager) hasBrokenLog(d *dataDir) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, failure := range m.broken {
		if failure.Dir == d.Path && !errors.Is(failure.Err, errAbsent) {
			return true
		}
	}
	return false
}

// SetFlushThreads sets how many logs of a data directory are flushed or closed at once. It cannot lower the
// built-in number.
func (m *Manager) SetFlushThreads(count int) { m.env.FlushThreads.Store(int64(count)) }

// FlushThreads returns the last value of SetFlushThreads, or 0.
func (m *Manager) FlushThreads() int { return int(m.env.FlushThreads.Load()) }
