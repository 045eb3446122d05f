package replica

import "github.com/barnabas-broker/barnabas/log/internal/datadir"

// datadir.CompactionBounds returns the log's bounds.
func (l *Log) CompactionBounds() datadir.CompactionBounds {
	b := datadir.CompactionBounds{CleanBelow: max(l.disk.CleanBelow.Load(), l.LocalStartOffset()), RemovedBelow: l.disk.RemovedBelow.Load()}
	if c := l.node.Cleaner; c != nil {
		if checkpoint, _ := c.Checkpoint(l.DataDir(), l.files.Partition); checkpoint <= l.LogEndOffset() {
			b.CleanBelow = max(b.CleanBelow, checkpoint)
		}
	}
	return b
}

// BoundsForCopy returns the bounds for a follower that begins to copy this log. RemovedBelow does not rise afterwards until
// the cleaner has asked the replicas anew, that follower among them.
func (l *Log) BoundsForCopy() datadir.CompactionBounds {
	l.files.Mu.Lock()
	l.copiesBegun.Add(1)
	l.files.Mu.Unlock()
	return l.CompactionBounds()
}

// IsPartialCopy reports whether the log has yet to reach the offset up to which its source was compacted.
func (l *Log) IsPartialCopy() bool { return l.LogEndOffset() < l.disk.CleanBelow.Load() }

// InheritBounds prepares a follower's log for records from a log with the given bounds. [Log.SyncBounds] must succeed before
// they are appended. leaderEpoch is as for [Log.TruncateTo].
func (l *Log) InheritBounds(source datadir.CompactionBounds, leaderEpoch int32) error {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return err
	}
	before, end := l.disk.StoredBounds(), l.LogEndOffset()
	next := before
	if end == l.LocalStartOffset() {
		next.CleanBelow = source.CleanBelow
	} else {
		next.CleanBelow = min(before.CleanBelow, max(source.CleanBelow, end))
	}
	if end < source.RemovedBelow {
		next.RemovedBelow = max(before.RemovedBelow, source.RemovedBelow)
	}
	if next != before {
		l.disk.SetBounds(next)
	}
	return nil
}

// EndPartialCopy is called before a log gets records from another source than a replica. An unclean election can bring that
// about in the middle of a copy, and the inherited bounds say nothing about the new records.
func (l *Log) EndPartialCopy() error {
	if !l.IsPartialCopy() {
		return nil
	}
	before := l.disk.StoredBounds()
	l.disk.SetBounds(datadir.CompactionBounds{CleanBelow: l.LogEndOffset(), RemovedBelow: min(before.RemovedBelow, l.LogEndOffset())})
	err := l.SyncBounds()
	if err != nil {
		l.disk.SetBounds(before) // the next call writes them again
	}
	return err
}

// SyncBounds makes the bounds durable. The logs of a data directory share one write.
func (l *Log) SyncBounds() error { return l.files.DataDir.RecoveryPoints.StoreIfStaleOrFail() }

// Covers reports whether this log, which is the new copy, has each record of a stale log, or a record that cancels it. Offsets alone cannot
// show that, because the newer value of a key may lie anywhere in the leader's log. isDurable says that it would also do so after a power cut.
func (l *Log) Covers(stale datadir.OldLog) (isCovered, isDurable bool) {
	bounds := l.disk.StoredBounds()
	isCovered = stale.IsReplaced() && !l.disk.EndsBelowBounds() && l.DivergingOffset(stale.LastEpoch, stale.EndOffset) >= stale.EndOffset
	return isCovered, l.DurableOffset() >= max(stale.EndOffset, bounds.CleanBelow, bounds.RemovedBelow)
}

// RequestCompaction makes the log due for compaction, whatever its dirty ratio, until it is compacted up to offset.
func (l *Log) RequestCompaction(offset int64) {
	if c := l.node.Cleaner; c != nil && offset > 0 {
		c.Request(l.files.Partition, offset, l.LogEndOffset())
	}
}
