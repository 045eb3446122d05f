package log

import (
	"context"
	"errors"
)

// RunCompaction compacts all logs that are due and returns when it is done. It is for tests that advance a fake clock.
// Producers in such tests do not use that clock, so their records would not trigger a roll. RunCompaction therefore first
// rolls each active segment that a record with the clock's current time would roll.
func (m *Manager) RunCompaction(ctx context.Context) error {
	if m.cleaner == nil {
		return nil
	}
	var errs []error
	logs := m.currentAndFutureLogs()
	for _, l := range logs {
		if l.config.Load().Compact && !l.IsFuture() && !l.isEmpty() {
			errs = append(errs, l.rollIfOld())
		}
	}
	// Each pass compacts one log. The loop is bounded because a log may stay due, for example under constant writes.
	for range 2*len(logs) + 1 {
		m.cleaner.awaitPasses()
		cleaned, err := m.cleaner.CleanOnce(ctx)
		errs = append(errs, err)
		if waited := m.cleaner.awaitPasses(); !cleaned && !waited {
			break
		}
	}
	return errors.Join(errs...)
}

func (l *Log) rollIfOld() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Err() != nil || l.segments.Load().active().size.Load() == 0 {
		return nil
	}
	nowMs, end := l.manager.nowMs(), l.logEndOffset.Load()
	if _, err := l.segmentForAppendLocked(l.config.Load(), 0, end, end, nowMs, nowMs); err != nil {
		return l.fail("roll a segment", err)
	}
	return nil
}

// awaitPasses waits until no log is being worked on, and reports whether one was.
func (c *Cleaner) awaitPasses() (waited bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.isBusyLocked() {
		waited = true
		c.changed.Wait()
	}
	return waited
}

func (c *Cleaner) isBusyLocked() bool {
	for _, s := range c.partitions {
		if s.busy {
			return true
		}
	}
	return false
}
