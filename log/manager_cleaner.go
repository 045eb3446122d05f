package log

import (
	"cmp"
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (m *Manager) makeCleaner() error {
	if m.opts.Cleaner == nil {
		return nil
	}
	o := *m.opts.Cleaner
	for _, d := range m.onlineDirs() {
		o.Dirs = append(o.Dirs, d.Path)
	}
	o.Logs = func(yield func(cleaner.Log) bool) {
		for _, l := range m.currentLogs() {
			if l.Err() == nil && !yield(replica.Cleanable(l)) {
				return
			}
		}
	}
	o.Logger = cmp.Or(o.Logger, m.opts.Logger)
	o.FS, o.Now, o.OnDirFailure = m.opts.FS, m.opts.Now, m.FailDir
	// A pass takes its log's segments out of the checkpoint; see segment.Set.Inventory. If they came back only with the periodic one, a start
	// after a crash could take a lost segment for a gap.
	o.OnIdle = m.RunCheckpoint
	o.ExpiryTime = m.opts.ExpiryTime
	c, err := cleaner.New(o)
	if err != nil {
		return err
	}
	c.RemovalLimits = m.node.RemovalLimits
	m.node.Cleaner = c
	for tp := range m.futures {
		m.node.Cleaner.PauseFor(tp) // see CreateFuture
	}
	for _, d := range m.onlineDirs() {
		m.correctCleanerCheckpoint(d)
	}
	return nil
}

// Cleaner returns the cleaner that compacts the logs, or nil if compaction is off.
func (m *Manager) Cleaner() *cleaner.Cleaner { return m.node.Cleaner }

// LimitRemovals sets the function that finds a limit for each query. The cleaner calls it without a lock, and only for a log that has
// an expired tombstone or marker. It may block until ctx ends. Without it, only delete.retention.ms keeps such records.
func (m *Manager) LimitRemovals(ask func(ctx context.Context, queries []RemovalQuery) []RemovalLimit) {
	m.node.AskRemovalLimit.Store(&ask)
}

// correctCleanerCheckpoint repairs the cleaner's checkpoint at startup. It removes the entries of logs that are not in the
// directory, and resets entries above their log's end offset to the log start offset. A crash during a deletion, a move or a
// truncation can leave such entries. If they stayed, new records below the stale offset would count as compacted. Tombstones
// among those records would then expire without having removed the older values of their keys.
func (m *Manager) correctCleanerCheckpoint(d *dataDir) {
	err := m.node.Cleaner.UpdateCheckpoints(d.Path, func(offsets map[protocol.TopicPartition]int64) (changed bool) {
		for tp, offset := range offsets {
			switch l, broken := m.logs[tp], m.broken[tp]; {
			case l == nil && broken != nil && broken.Dir == d.Path:
			case !d.has(l):
				delete(offsets, tp)
				changed = true
			case offset > l.LogEndOffset():
				offsets[tp], changed = l.LocalStartOffset(), true
			}
		}
		return changed
	})
	if err != nil {
		d.WarnRateLimited("write the cleaner's checkpoint", err)
	}
}

// RunCompaction compacts all logs that are due and returns when it is done. It is for tests that advance a fake clock.
// Producers in such tests do not use that clock, so their records would not trigger a roll. RunCompaction therefore first
// rolls each active segment that a record with the clock's current time would roll.
func (m *Manager) RunCompaction(ctx context.Context) error {
	if m.node.Cleaner == nil {
		return nil
	}
	var errs []error
	logs := m.currentAndFutureLogs()
	for _, l := range logs {
		if l.Config().Compact && !l.IsFuture() && !filesOf(l).IsEmpty() {
			errs = append(errs, replica.RollIfOld(l))
		}
	}
	// Each pass compacts one log. The loop is bounded because a log may stay due, for example under constant writes.
	for range 2*len(logs) + 1 {
		m.node.Cleaner.AwaitPasses()
		cleaned, err := m.node.Cleaner.CleanOnce(ctx)
		errs = append(errs, err)
		if waited := m.node.Cleaner.AwaitPasses(); !cleaned && !waited {
			break
		}
	}
	return errors.Join(errs...)
}
