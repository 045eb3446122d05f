package recovery

import (
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// This file answers which segments a log should have. The evidence is the checkpoint's entries, which package segment describes with its rules for gaps,
// and the indexes that have outlasted their segments.

// kindOfGap describes the gap between the offset end, at which segment s ends, and the next segment, which begins at next.
func (r *logLoad) kindOfGap(s *segment.Segment, end, next int64) findingKind {
	isForbidden := r.GapsBelow >= 0 && next > r.gapsAllowedBelow()
	switch {
	case r.hasOrphanIn(end, next):
		return forbiddenGap
	case isForbidden && r.note == nil && end >= r.syncedEnd() && next <= r.DenseFrom:
		// A truncation lowers GapsBelow and the recovery point before it removes the later segments, so a kill can leave their gaps
		// behind. It has voided the progress note by then, and all such gaps lie below the dense offset.
		return gapOfTruncation
	case isForbidden:
		return forbiddenGap
	case r.TxnChecksums.HasBetween(end-1, next):
		return gapWithAborts
	case r.GapsBelow < 0 && next > r.RecoveryPoint && s.Size.Load() == 0 && !r.compacted && !r.files.Config().Compact:
		return emptyForeignSegment
	}
	return allowedGap
}

// gapsAllowedBelow returns the offset up to which a segment may begin after a gap.
func (r *logLoad) gapsAllowedBelow() int64 {
	return max(r.GapsBelow, min(r.RecoveryPoint, r.DenseFrom))
}

// hasOrphanIn reports whether an index or an entry of the inventory has outlasted a segment that began in the offsets [from, to).
func (r *logLoad) hasOrphanIn(from, to int64) bool {
	return slices.ContainsFunc(r.orphans, func(base int64) bool { return from <= base && base < to })
}

// isMissingSegmentLost decides about a segment that has no .log file. mayBeInTransit says that a roll or compaction may have been at work on
// it. So may retention, if it has renamed the file.
func (r *logLoad) isMissingSegmentLost(base int64, mayBeInTransit bool) bool {
	kind := missingSegment
	if mayBeInTransit || slices.Contains(r.deletedLogs, segment.FileName(base, segment.LogSuffix+segment.DeletedSuffix)) {
		kind = segmentInTransit
	}
	return r.judge(kind, base) == lost
}

// mayLackBatches reports whether the list of files alone suggests a loss between the beginning of segment s and the next segment. A start
// does not open the other old segments, so a gap behind them is found by the first reader or by the background check.
// That would be too late for a missing segment with aborts, because readers get the aborted records before they reach the gap.
func (r *logLoad) mayLackBatches(s *segment.Segment, next int64) bool {
	if r.TxnChecksums.HasBetween(s.BaseOffset, next) { // after a crash, compaction may have merged that segment into s
		if end, err := r.files.EndOfSegment(s); err != nil || (end < next && r.judge(r.kindOfGap(s, end, next), end) != harmless) {
			return true
		}
	}
	return r.hasOrphanIn(s.BaseOffset, next) || (s.Size.Load() == 0 && r.GapsBelow >= 0 && next > r.gapsAllowedBelow())
}

// denseOffset returns the DenseFrom of the log that is being loaded, also if the checkpoint has none.
func (r *logLoad) denseOffset() int64 {
	switch {
	case r.HasDenseFrom:
		return r.DenseFrom
	case r.GapsBelow < 0:
		return r.segments.Active().BaseOffset
	}
	return r.segments[max(r.segments.Floor(r.RecoveryPoint), 0)].BaseOffset // above the recovery point, GapsBelow covers all gaps
}

// findLostSegments adds the segments that should have batches to r.orphans, if they are empty, or are missing behind the first one.
func (r *logLoad) findLostSegments() error {
	r.findLostListedSegments()
	// The inventory lacks the segments of Apache Kafka, and those of the last pass of compaction before a crash. But the time index of a
	// closed segment has an entry only if the segment has batches. Above the recovery point, a power cut can have taken the batches.
	for i, s := range r.segments[:max(0, len(r.segments)-1)] {
		mayBeSynced := r.exit == Clean || !r.HasRecoveryPoint || r.segments[i+1].BaseOffset <= r.RecoveryPoint
		if s.Size.Load() > 0 || !mayBeSynced {
			continue
		}
		last, _, err := index.LastEntry(r.files.FS, s.Path(r.dir, segment.TimeIndexSuffix), index.TimeEntrySize)
		if err != nil {
			return err
		}
		if last.Key > 0 {
			r.orphans = append(r.orphans, s.BaseOffset)
		}
	}
	return nil
}

// findLostListedSegments is the part of findLostSegments that goes by the inventory in the checkpoint.
func (r *logLoad) findLostListedSegments() {
	if len(r.Inventory) == 0 || len(r.segments) == 0 {
		return
	}
	for _, base := range r.segments.Inventory(min(r.DenseFrom, r.RecoveryPoint)) {
		if _, isListed := slices.BinarySearch(r.Inventory, base); !isListed {
			return // the inventory is of other files, as when an operator has copied the directory from another replica
		}
	}
	for _, base := range r.Inventory {
		i := r.segments.Floor(base)
		if i < 0 || (r.segments[i].BaseOffset == base && r.segments[i].Size.Load() > 0) {
			continue
		}
		// Apache Kafka may have merged the segment, and have been killed before it wrote any checkpoint.
		if r.isMissingSegmentLost(base, false) {
			r.orphans = append(r.orphans, base)
		}
	}
}

// expectedStart returns the offset at which the first segment should begin. If isKnown is false, the log may have begun later.
func (r *logLoad) expectedStart() (start int64, isKnown bool) {
	start = max(r.LogStart, 0)
	// The leader epochs begin where the log began. A young log may have them only in its progress note.
	entries := r.epochs.Entries()
	isKnown = len(entries) > 0 && r.epochs.WasVerified()
	if len(entries) == 0 && r.note != nil {
		entries, isKnown = r.note.Epochs, len(r.note.Epochs) > 0
	}
	if isKnown {
		return max(start, entries[0].StartOffset), true
	}
	if len(entries) > 0 || len(r.segments) == 0 {
		return start, false
	}
	// After a crash it may have neither. Retention and a full truncation write the file of epochs, so a log without that file has deleted
	// nothing yet. Segments that were copied by hand lack the file too, but they come without a topic id, or after a clean shutdown.
	first := r.segments[0].BaseOffset
	wasNeverFlushed := r.exit != Clean && !r.hasEpochs && r.RecoveryPoint < first && !r.files.ProbableTopicID().IsZero()
	return start, wasNeverFlushed || (len(r.journaled) > 0 && r.journaled[0].Offset < first)
}

// mayRetentionHavePassed reports whether retention may have deleted the segments from the expected start on. After a crash, the epochs may
// lag behind retention. A file that retention has renamed shows that.
func (r *logLoad) mayRetentionHavePassed(start int64) bool {
	if len(r.deletedLogs) == 0 || len(r.segments) == 0 {
		return false
	}
	base, _, _ := segment.ParseFileName(r.deletedLogs[0])
	return max(base, start) < r.segments[0].BaseOffset && !r.isMissingSegmentLost(base, true)
}
