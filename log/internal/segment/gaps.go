package segment

import (
	"math"
	"slices"
)

// This file says which segments a log should have, and so whether a gap between two segments is a loss. Package recovery applies it.
//
// A segment's base offset is the offset that follows the last batch of the previous segment. This holds even if the segment's own
// first batch has a higher offset, which can happen on a follower of a compacted log or after a truncation into the middle of a batch.
// So if a segment ends below the base offset of the next, a file is short or missing. For example, a power cut can remove all of an
// unsynced segment, or its tail exactly at a batch boundary, and yet keep the next segment.
//
// But some gaps are no losses. The topic's settings do not tell which, because the topic may have been compacted earlier. So the
// recovery point checkpoint has three entries for a log:
//
//   - DenseFrom. Compaction leaves gaps only below it. They also lie below the recovery point, because everything up to there is
//     synced before compaction begins.
//   - GapsBelow. A few other gaps can lie above the recovery point, but only below this offset. The higher of the two entries is
//     the dense offset: a gap before a segment is damage only if that segment begins above the dense offset.
//   - The inventory. Below the dense offset, a missing segment would look like a gap that compaction has left. So the segments
//     there are listed, and a start takes one that is missing or empty for a loss.
//
// The checkpoint's checksum covers these entries. If one were damaged, gaps that are no losses would seem to be losses.
//
// Apache Kafka, and earlier versions of this program, name a segment after its first batch, and compact batches that are not synced. They
// drop our entries when they write the checkpoint (see [checkpoint.File]). If only DenseFrom is lacking, a start accepts the gaps below the
// recovery point. If the checksum is lacking too, it cannot know whether a gap is a loss, and accepts it, except for an empty segment that
// compaction cannot have left. The same holds for a log that is not in the checkpoint. Such a log has been moved here by hand, because a
// creation and a start add their logs to the checkpoint before the first append.

// DenseOffset returns the offset above which a gap between two segments is damage.
func (set *Set) DenseOffset() int64 { return max(set.DenseFrom.Load(), set.GapsBelow.Load()) }

// NextSegmentBaseLocked returns the base offset for a new segment that follows the active one and must be able to hold offsets up
// to lastOffset.
func (set *Set) NextSegmentBaseLocked(firstOffset, lastOffset int64) (int64, error) {
	end := set.LogEndOffset()
	if base := set.BatchesEndLocked(); set.Missing >= 0 && lastOffset-base <= math.MaxInt32 {
		return base, nil
	}
	// The offsets are too far apart for one segment, or the active segment is damaged.
	base := max(firstOffset, end)
	set.GapsBelow.Store(base)
	return base, set.DataDir.RecoveryPoints.Store()
}

// AllowGapsBelow raises the dense offset. It is durable with the next recovery point checkpoint.
func (set *Set) AllowGapsBelow(offset int64) {
	for before := set.DenseFrom.Load(); before < offset; before = set.DenseFrom.Load() {
		if set.DenseFrom.CompareAndSwap(before, offset) {
			set.DataDir.RecoveryPoints.MarkStale()
		}
	}
}

// AllowCompactionBelow raises the dense offset for a pass of the cleaner. It first verifies that the segments below offset end where
// they should, because a missing segment would afterwards pass for a gap that compaction has left.
func (set *Set) AllowCompactionBelow(offset int64) error {
	segments := set.Segments().From(set.DenseOffset())
	for i := 0; i+1 < len(segments) && segments[i+1].BaseOffset <= offset; i++ {
		if err := set.VerifyBatchAt(segments[i], max(segments[i+1].BaseOffset-1, set.LocalStartOffset())); err != nil {
			return err
		}
	}
	set.AllowGapsBelow(offset)
	return nil
}

// AllowRepairedGaps is called after a repair of the offsets [from, to). If a segment still ends with a gap there, the source of the
// repair has that gap too, for example because it is compacted further. It would otherwise be repaired again and again.
func (set *Set) AllowRepairedGaps(from, to int64) {
	if to == math.MaxInt64 {
		return // a truncation
	}
	segments := set.Segments().From(from)
	for i := 0; i+1 < len(segments) && segments[i+1].BaseOffset <= to; i++ {
		if end, err := set.EndOfSegment(segments[i]); err == nil && from <= end && end < segments[i+1].BaseOffset {
			set.AllowGapsBelow(segments[i+1].BaseOffset)
		}
	}
}

// Inventory returns the base offsets of the segments that have batches and begin below limit.
func (segments List) Inventory(limit int64) (bases []int64) {
	for _, s := range segments {
		if s.BaseOffset >= limit {
			break
		}
		if s.Size.Load() > 0 {
			bases = append(bases, s.BaseOffset)
		}
	}
	return bases
}

// Inventory returns the segments that a checkpoint with the given recovery point lists.
//
// Invariant: the log never removes a listed segment from between two others. That costs no sync of its own:
//
//   - Compaction writes the checkpoint before each pass. From then until the end of the pass, the log has no inventory.
//   - A truncation first lowers the recovery point in the checkpoint, and only segments below that point are listed.
//   - Retention removes the oldest segments, which a start judges without the inventory.
//   - A repair or a split keeps the base offset of each segment.
func (set *Set) Inventory(recoveryPoint int64) []int64 {
	// The flag is read before the segments. Otherwise they could be those from the middle of a pass that has just ended.
	if set.IsCompacting.Load() || len(set.Segments()) == 1 {
		return nil
	}
	segments, limit := set.Segments(), min(set.DenseOffset(), recoveryPoint)
	bases := segments.Inventory(limit)
	// A segment that damage has emptied stays listed until its repair. Otherwise only the list of damage would tell it from a gap.
	for _, d := range set.Damage() {
		if i := segments.Floor(d.From); i >= 0 && d.From < limit && segments[i].BaseOffset == d.From && segments[i].Size.Load() == 0 {
			bases = append(bases, d.From)
		}
	}
	slices.Sort(bases)
	return bases
}

// EndCompaction ends the pass for which IsCompacting was set. The next recovery point checkpoint lists the segments again.
func (set *Set) EndCompaction() {
	set.IsCompacting.Store(false)
	set.DataDir.RecoveryPoints.MarkStale()
}
