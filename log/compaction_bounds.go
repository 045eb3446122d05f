package log

import (
	"math"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// CompactionBounds says what compaction has done to a log, on this broker or on those from which the log was copied. Replicas
// compare their bounds, so that none keeps a record and misses the tombstone or marker that cancels it.
//
// The bounds are entries of the recovery point checkpoint, under its checksum. If they are lost, a start assumes the worst.
type CompactionBounds struct {
	// CleanBelow: the log has no record that a tombstone or an abort below this offset cancels. It is above the log end
	// offset while the log is an incomplete copy of a compacted one. A value that is too low is safe.
	CleanBelow int64
	// RemovedBelow: the log may lack tombstones and transaction markers below this offset. A value that is too high is safe.
	RemovedBelow int64
}

// Names of the checkpoint entries; the topic name follows.
const (
	cleanPrefix   = checkpoint.OwnPrefix + "clean-below:"
	removedPrefix = checkpoint.OwnPrefix + "removed-below:"
)

// unknownRemoval is the RemovedBelow of a log whose bounds are lost, until the log is loaded.
const unknownRemoval = math.MaxInt64

// CompactionBounds returns the log's bounds.
func (l *Log) CompactionBounds() CompactionBounds {
	b := CompactionBounds{CleanBelow: max(l.cleanBelow.Load(), l.LocalStartOffset()), RemovedBelow: l.removedBelow.Load()}
	if c := l.manager.cleaner; c != nil {
		if checkpoint, _ := c.Checkpoint(l.DataDir(), l.partition); checkpoint <= l.LogEndOffset() {
			b.CleanBelow = max(b.CleanBelow, checkpoint)
		}
	}
	return b
}

// BoundsForCopy returns the bounds for a follower that begins to copy this log. RemovedBelow does not rise afterwards until
// the cleaner has asked the replicas anew, that follower among them.
func (l *Log) BoundsForCopy() CompactionBounds {
	l.mu.Lock()
	l.copiesBegun.Add(1)
	l.mu.Unlock()
	return l.CompactionBounds()
}

// IsPartialCopy reports whether the log has yet to reach the offset up to which its source was compacted.
func (l *Log) IsPartialCopy() bool { return l.LogEndOffset() < l.cleanBelow.Load() }

// InheritBounds prepares a follower's log for records from a log with the given bounds. [Log.SyncBounds] must succeed before
// they are appended. leaderEpoch is as for [Log.TruncateTo].
func (l *Log) InheritBounds(source CompactionBounds, leaderEpoch int32) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return err
	}
	before, end := l.storedBounds(), l.LogEndOffset()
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
		l.setBounds(next)
	}
	return nil
}

// EndPartialCopy is called before a log gets records from another source than a replica. An unclean election can bring that
// about in the middle of a copy, and the inherited bounds say nothing about the new records.
func (l *Log) EndPartialCopy() error {
	if !l.IsPartialCopy() {
		return nil
	}
	before := l.storedBounds()
	l.setBounds(CompactionBounds{CleanBelow: l.LogEndOffset(), RemovedBelow: min(before.RemovedBelow, l.LogEndOffset())})
	err := l.SyncBounds()
	if err != nil {
		l.setBounds(before) // the next call writes them again
	}
	return err
}

// SyncBounds makes the bounds durable. The logs of a data directory share one write.
func (l *Log) SyncBounds() error { return l.location.Load().dir.recoveryPoints.writeIfStaleOrFail() }

// storedBounds returns the bounds without what the cleaner's checkpoint adds.
func (l *Log) storedBounds() CompactionBounds {
	return CompactionBounds{CleanBelow: l.cleanBelow.Load(), RemovedBelow: l.removedBelow.Load()}
}

func (l *Log) setBounds(b CompactionBounds) {
	l.cleanBelow.Store(b.CleanBelow)
	l.removedBelow.Store(b.RemovedBelow)
	l.location.Load().dir.recoveryPoints.changed.Store(true)
}

// loadBounds sets the bounds of a log that has just been loaded.
func (l *Log) loadBounds(b CompactionBounds) {
	if b.RemovedBelow == unknownRemoval {
		// Compaction touches only committed records. The high watermark may be lost too, but the active segment is never compacted.
		b.RemovedBelow = max(l.HighWatermark(), l.segments.Load().active().baseOffset)
	}
	l.cleanBelow.Store(b.CleanBelow)
	l.removedBelow.Store(b.RemovedBelow)
}

// appendEntries appends the checkpoint entries of the bounds that lie above the first offset of a log.
func (b CompactionBounds) appendEntries(entries []checkpoint.PartitionOffset, tp protocol.TopicPartition, firstOffset int64) []checkpoint.PartitionOffset {
	if b.CleanBelow > firstOffset {
		entries = append(entries, checkpoint.PartitionOffset{Partition: withPrefix(cleanPrefix, tp), Offset: b.CleanBelow})
	}
	if b.RemovedBelow > firstOffset {
		entries = append(entries, checkpoint.PartitionOffset{Partition: withPrefix(removedPrefix, tp), Offset: b.RemovedBelow})
	}
	return entries
}

// boundsOf returns the bounds that the checkpoint has for a log. They are unknown if the file is damaged, if another program has
// written it, or if it does not list the log.
func (r *dirLoad) boundsOf(tp protocol.TopicPartition) CompactionBounds {
	if _, listed := r.recoveryPoints[tp]; r.own == nil || !listed {
		return CompactionBounds{RemovedBelow: unknownRemoval}
	}
	return CompactionBounds{CleanBelow: r.own[withPrefix(cleanPrefix, tp)], RemovedBelow: r.own[withPrefix(removedPrefix, tp)]}
}
