package repair

import (
	"errors"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Each replica compacts its own log, so a copy may have records that this log has removed, and lack others that it still has. Most of
// these differences are harmless. This file is about those that separate a record from the tombstone or the marker that decides on it.

// reconcileCompaction makes sure that the copy fits between the batches around it. It may copy further offsets. If the copy has to begin
// at an earlier offset, it returns that offset, and otherwise r.from.
func (r *replacement) reconcileCompaction(extents []extent) (from int64, err error) {
	l := r.log
	old, isWhole, err := r.readDamagedHeaders(extents)
	if err != nil {
		return 0, err
	}
	if isSame, err := r.hasRecordsOf(old); err != nil || (isSame && isWhole) {
		return r.from, err
	}
	if !r.isCompacted() {
		if r.firstGap == (segment.OffsetRange{}) || l.Files.Config().Mirror {
			return r.from, nil
		}
		if err := r.checkGaps(old); err != nil {
			return 0, err
		}
	}
	// A follower inherits bounds only while its topic is compacted. So if that has ended, either log may lack any committed marker.
	own := l.Host.CompactionBounds()
	ownMarkersFrom, sourceMarkersFrom := own.RemovedBelow, int64(0)
	if !l.Files.Config().Compact {
		ownMarkersFrom, sourceMarkersFrom = max(own.RemovedBelow, l.Producers.LastStableOffset()), math.MaxInt64
	}
	if err := r.fitLaterRecords(own.RemovedBelow, ownMarkersFrom); err != nil {
		return 0, err
	}
	// The copy may also lack a tombstone or a marker for a record that this log has before the range. It then begins before those records.
	removedBelow := min(r.bounds.RemovedBelow, r.lastGapEnd)
	if start := l.Files.LocalStartOffset(); r.from > start {
		if removedBelow > max(r.from, own.CleanBelow) {
			return start, nil
		}
		if max(removedBelow, min(sourceMarkersFrom, r.lastGapEnd)) > r.from {
			first, err := r.firstTxnWithoutMarker()
			if err != nil || first < r.from {
				return max(first, start), err
			}
		}
	}
	return r.from, r.inheritBounds(removedBelow)
}

// checkGaps returns an error if the gaps of the copy may be losses at the source, in a log whose settings and bounds show no compaction.
// If we copied such a gap, we would hide the loss, and not ask the other replicas. old has the headers of the damaged batches.
//
// But the topic may have been compacted earlier, and a log that was copied since then does not know that. A lost file leaves one gap
// between whole batches, so any other pattern is the work of compaction. A single gap is believed only if no source has records there,
// if the source checks its files for losses, and if this log shows no batch there either.
func (r *replacement) checkGaps(old []batchCount) error {
	gap := r.firstGap
	if r.gapCount > 1 {
		return nil
	}
	hadBatch := slices.ContainsFunc(old, func(b batchCount) bool { return b.From < gap.To && gap.From < b.To })
	isBelievable := !hadBatch && !r.mayHideLoss
	if isBelievable && r.isLastResort() {
		return nil
	}
	noCopy := r.lacksError(gap)
	noCopy.HasLastResort = isBelievable
	return noCopy
}

// fitLaterRecords deals with the tombstones and the markers that this log may have removed behind the range, below the given offsets.
//
// If the source still has a value that such a tombstone deletes, the key would be back. If it has a batch of a transaction whose marker
// is gone here, that transaction would never end. So the copy goes on until it includes those tombstones and markers.
func (r *replacement) fitLaterRecords(tombstonesFrom, markersFrom int64) error {
	if r.size == 0 {
		return nil
	}
	// The source has applied the tombstones below its CleanBelow, and this log can lack a later one only where it has a gap.
	suspect := segment.OffsetRange{From: max(r.to, r.bounds.CleanBelow), To: tombstonesFrom}
	mayLackMarker := len(r.openTxns) > 0 && r.to < markersFrom
	if markersFrom > r.log.Files.LogEndOffset() && (mayLackMarker || suspect.From < suspect.To) {
		return errors.New("this replica has to catch up with its leader first")
	}
	var err error
	if suspect.To, err = r.log.endOfLastGap(suspect); err != nil || (suspect.From >= suspect.To && !mayLackMarker) {
		return err
	}
	wasWidened := r.isWidened
	r.isWidened = true
	if r.isLastResort() {
		err = r.prune(suspect, markersFrom)
	} else {
		if suspect.From < suspect.To {
			err = r.CopyUpTo(suspect.To, false)
		}
		if err == nil {
			err = r.CopyUpTo(markersFrom, true)
		}
	}
	r.isWidened = wasWidened || err != nil
	return err
}

// endOfLastGap returns the offset after the last one among offsets for which the log has no intact record, or offsets.From.
func (l *Target) endOfLastGap(offsets segment.OffsetRange) (end int64, _ error) {
	end, next := offsets.From, offsets.From
	if offsets.From >= offsets.To {
		return end, nil
	}
	known := l.Files.KnownDamage()
	err := l.Files.ScanAroundHoles(l.Files.Segments(), offsets.From, offsets.To, func(_ *segment.Segment, scan *segment.Scanner) error {
		h := &scan.Header
		if h.Magic < 2 || int64(scan.Batch.RecordCount) <= h.LastOffset-h.BaseOffset {
			end = h.LastOffset + 1
		} else if h.BaseOffset > next {
			end = h.BaseOffset
		}
		next = h.LastOffset + 1
		return nil
	})
	if segment.IsCorruptBatch(err) {
		return offsets.To, nil
	}
	if next < offsets.To {
		end = offsets.To
	}
	if err == nil && l.Files.KnownDamage() != known {
		err = ErrRepairOutdated
	}
	return min(end, offsets.To), err
}

// batchCount is the offsets of a batch, and how many of them have a record.
type batchCount struct {
	segment.OffsetRange
	records int32
}

// readDamagedHeaders follows the headers in the bytes that the copy replaces, as far as they are plausible. It reports whether they
// account for all of these bytes.
func (r *replacement) readDamagedHeaders(extents []extent) (old []batchCount, isWhole bool, _ error) {
	isWhole = len(extents) == 1
	for _, c := range extents {
		if c.start == c.end {
			continue
		}
		o, err := r.log.Files.Acquire(c.segment, false)
		if err != nil {
			return nil, false, err
		}
		file, pos := r.log.Files.Salvaged(o), c.start
		for b := make([]byte, segment.HeaderPeekSize); pos < c.end; {
			if err = vfs.ReadOrZeros(file, b, pos); err != nil {
				break
			}
			h, full, parseErr := segment.ParseFullHeader(b, pos)
			if parseErr != nil || h.Magic < 2 {
				break
			}
			old, pos = append(old, batchCount{segment.OffsetRange{From: h.BaseOffset, To: h.LastOffset + 1}, full.RecordCount}), h.End()
		}
		o.File.Release()
		if err != nil {
			return nil, false, err
		}
		isWhole = isWhole && pos == c.end && c.hasBadBytes
	}
	return old, isWhole, nil
}

// hasRecordsOf reports whether the copy has the same batches as old, with as many records in each.
//
// A cleaner that is further has removed all that one behind it has, so these are the same records, and they fit as the damaged ones did.
// Their bytes can still differ: each cleaner writes a delete horizon from its own clock, and compresses and encrypts anew.
func (r *replacement) hasRecordsOf(old []batchCount) (bool, error) {
	if r.size == 0 {
		return false, nil
	}
	for scan := r.batches(); ; old = old[1:] {
		if more, err := scan.Scan(); !more {
			return err == nil && len(old) == 0, err
		}
		h := &scan.Header
		if len(old) == 0 || h.Magic < 2 || old[0] != (batchCount{segment.OffsetRange{From: h.BaseOffset, To: h.LastOffset + 1}, scan.Batch.RecordCount}) {
			return false, nil
		}
	}
}

// isCompacted reports whether compaction may have changed the range, here or at the source.
func (r *replacement) isCompacted() bool {
	l := r.log
	return l.Files.Config().Compact || max(l.Host.CompactionBounds().CleanBelow, r.bounds.CleanBelow) > max(r.from, l.Files.LocalStartOffset())
}

// inheritBounds makes the log's bounds true for the copy, and stores them, before the copy becomes a part of the log.
func (r *replacement) inheritBounds(removedBelow int64) error {
	l := r.log
	cleanBelow := max(r.from, r.bounds.CleanBelow)
	if r.size == 0 {
		cleanBelow = math.MaxInt64
	}
	if c := l.Cleaner; c != nil {
		if err := c.TruncateCheckpoint(l.Files.DataDir.Path, l.Files.Partition, cleanBelow); err != nil {
			return err
		}
	}
	l.Files.Mu.Lock()
	b := l.Disk.StoredBounds()
	b.CleanBelow = min(b.CleanBelow, cleanBelow)
	if removedBelow > r.from {
		b.RemovedBelow = max(b.RemovedBelow, removedBelow)
	}
	l.Disk.SetBounds(b)
	l.Files.Mu.Unlock()
	return l.Files.DataDir.RecoveryPoints.StoreIfStaleOrFail()
}
