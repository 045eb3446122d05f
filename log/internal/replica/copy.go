package replica

import (
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/repair"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// ReadCopy reads about MaxBytes of the wanted offsets for the repair of another replica. The batches may be encrypted or uncommitted,
// so only a broker may get them.
func (l *Log) ReadCopy(wanted segment.OffsetRange, maxBytes int) (repair.Copy, error) {
	for {
		seen, cleanBelow := l.files.CaptureReaderView(), l.CompactionBounds().CleanBelow
		if err := l.Err(); err != nil {
			return repair.Copy{}, err
		}
		end := l.LogEndOffset()
		c := repair.Copy{Has: segment.OffsetRange{From: max(wanted.From, l.LocalStartOffset()), To: min(wanted.To, end)}, HighWatermark: l.HighWatermark()}
		if wanted.From >= end && l.isOnlyInStaleLog(wanted) {
			return repair.Copy{}, errOnlyInStaleLog
		}
		runs := l.files.WithoutHoles([]segment.OffsetRange{c.Has})
		if len(runs) == 0 || runs[0].From >= runs[0].To {
			return repair.Copy{}, nil
		}
		c.Has = runs[0]
		data, err := l.ReadVerified(c.Has.From, maxBytes, segment.UpToLogEnd)
		if errors.Is(err, segment.ErrDamaged) && !slices.Equal(runs, l.files.WithoutHoles(runs)) {
			continue // the read has found new damage, and the replica may still have other offsets
		}
		if later, ok := errors.AsType[*segment.DamageError](err); ok && later.From >= c.Has.To {
			err = nil // there is no batch before it
		}
		if err == nil {
			c.Batches, err = data.Region.AppendStored(nil)
			c.Next = min(data.NextOffset, c.Has.To)
			if data.Region.Size() == 0 {
				c.Next = c.Has.To // compaction has removed all that follows
			}
			data.Region.Release()
		}
		if err != nil {
			return repair.Copy{}, err
		}
		c.Batches = repair.BatchesBelow(c.Batches, c.Next)
		c.AnchorOffset = min(wanted.To, end-1)
		c.AnchorEpoch = l.EpochForOffset(c.AnchorOffset)
		c.LastOffset, c.LastEpoch = end-1, l.EpochForOffset(end-1)
		// Compaction may run during the read. A CleanBelow that is too low is safe, and so is a RemovedBelow that is too high.
		c.Bounds = datadir.CompactionBounds{CleanBelow: cleanBelow, RemovedBelow: min(l.CompactionBounds().RemovedBelow, end)}
		if seen.Truncating || l.files.Truncations.Load() != seen.Truncations {
			return repair.Copy{}, segment.ErrGone // the batches and the anchor may be from different histories
		}
		return c, nil
	}
}

var errOnlyInStaleLog = errors.New("it is being copied again, and only its old log has these offsets")

// isOnlyInStaleLog reports whether some offsets, which the log lacks, are in the old log of a replica that is being copied again. That
// log is not open. But if the replica denied having them, an operator could give up their last copy.
func (l *Log) isOnlyInStaleLog(lacked segment.OffsetRange) bool {
	return slices.ContainsFunc(l.node.OldLogs.Of(datadir.Stale, l.TopicID(), l.files.Partition), func(s datadir.OldLog) bool {
		return !s.IsReplaced() && max(s.StartOffset, lacked.From) < min(s.HighWatermark, lacked.To)
	})
}
