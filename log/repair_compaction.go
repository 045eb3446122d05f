package log

import (
	"errors"
	"math"
	"slices"
)

// Each replica compacts its own log, so a copy may have records that this log has removed, and lack others that it still has. Most of
// these differences are harmless. This file is about those that separate a record from the tombstone or the marker that decides on it.

// reconcileCompaction makes sure that the copy fits between the batches around it. It may copy further offsets. If the copy has to begin
// at an earlier offset, it returns that offset, and otherwise r.from.
func (r *replacement) reconcileCompaction(cuts []cut) (from int64, err error) {
	l := r.log
	old, isWhole, err := r.readDamagedHeaders(cuts)
	if err != nil {
		return 0, err
	}
	if isSame, err := r.hasRecordsOf(old); err != nil || (isSame && isWhole) {
		return r.from, err
	}
	if !r.isCompacted() {
		if r.firstGap == (OffsetRange{}) || l.Config().Mirror {
			return r.from, nil
		}
		if err := r.checkGaps(old); err != nil {
			return 0, err
		}
	}
	// A follower inherits bounds only while its topic is compacted. So if that has ended, either log may lack any committed marker.
	own := l.CompactionBounds()
	ownMarkersFrom, sourceMarkersFrom := own.RemovedBelow, int64(0)
	if !l.Config().Compact {
		ownMarkersFrom, sourceMarkersFrom = max(own.RemovedBelow, l.LastStableOffset()), math.MaxInt64
	}
	if err := r.fitLaterRecords(own.RemovedBelow, ownMarkersFrom); err != nil {
		return 0, err
	}
	// The copy may also lack a tombstone or a marker for a record that this log has before the range. It then begins before those records.
	removedBelow := min(r.bounds.RemovedBelow, r.lastGapEnd)
	if start := l.LocalStartOffset(); r.from > start {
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
	suspect := OffsetRange{max(r.to, r.bounds.CleanBelow), tombstonesFrom}
	mayLackMarker := len(r.openTxns) > 0 && r.to < markersFrom
	if markersFrom > r.log.LogEndOffset() && (mayLackMarker || suspect.From < suspect.To) {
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
			err = r.copyUpTo(suspect.To, false)
		}
		if err == nil {
			err = r.copyUpTo(markersFrom, true)
		}
	}
	r.isWidened = wasWidened || err != nil
	return err
}

// endOfLastGap returns the offset after the last one among offsets for which the log has no intact record, or offsets.From.
func (l *Log) endOfLastGap(offsets OffsetRange) (end int64, _ error) {
	end, next := offsets.From, offsets.From
	if offsets.From >= offsets.To {
		return end, nil
	}
	known := l.damage.Load()
	err := l.scanAroundHoles(*l.segments.Load(), offsets.From, offsets.To, func(_ *segment, scan *batchScanner) error {
		h := &scan.header
		if h.magic < 2 || int64(scan.batch.RecordCount) <= h.lastOffset-h.baseOffset {
			end = h.lastOffset + 1
		} else if h.baseOffset > next {
			end = h.baseOffset
		}
		next = h.lastOffset + 1
		return nil
	})
	if isCorruptBatch(err) {
		return offsets.To, nil
	}
	if next < offsets.To {
		end = offsets.To
	}
	if err == nil && l.damage.Load() != known {
		err = ErrRepairOutdated
	}
	return min(end, offsets.To), err
}

// batchCount is the offsets of a batch, and how many of them have a record.
type batchCount struct {
	OffsetRange
	records int32
}

// readDamagedHeaders follows the headers in the bytes that the copy replaces, as far as they are plausible. It reports whether they
// account for all of these bytes.
func (r *replacement) readDamagedHeaders(cuts []cut) (old []batchCount, isWhole bool, _ error) {
	isWhole = len(cuts) == 1
	for _, c := range cuts {
		if c.start == c.end {
			continue
		}
		o, err := r.log.acquireSegment(c.segment, false)
		if err != nil {
			return nil, false, err
		}
		file, pos := r.log.salvaged(o), c.start
		for b := make([]byte, headerPeekSize); pos < c.end; {
			if err = readOrZeros(file, b, pos); err != nil {
				break
			}
			h, full, parseErr := parseFullHeader(b, pos)
			if parseErr != nil || h.magic < 2 {
				break
			}
			old, pos = append(old, batchCount{OffsetRange{h.baseOffset, h.lastOffset + 1}, full.RecordCount}), h.end()
		}
		o.file.release()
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
		if more, err := scan.scan(); !more {
			return err == nil && len(old) == 0, err
		}
		h := &scan.header
		if len(old) == 0 || h.magic < 2 || old[0] != (batchCount{OffsetRange{h.baseOffset, h.lastOffset + 1}, scan.batch.RecordCount}) {
			return false, nil
		}
	}
}

// isCompacted reports whether compaction may have changed the range, here or at the source.
func (r *replacement) isCompacted() bool {
	l := r.log
	return l.Config().Compact || max(l.CompactionBounds().CleanBelow, r.bounds.CleanBelow) > max(r.from, l.LocalStartOffset())
}

// inheritBounds makes the log's bounds true for the copy, and stores them, before the copy becomes a part of the log.
func (r *replacement) inheritBounds(removedBelow int64) error {
	l := r.log
	cleanBelow := max(r.from, r.bounds.CleanBelow)
	if r.size == 0 {
		cleanBelow = math.MaxInt64
	}
	if c := l.manager.cleaner; c != nil {
		if err := c.TruncateCheckpoint(l.DataDir(), l.partition, cleanBelow); err != nil {
			return err
		}
	}
	l.mu.Lock()
	b := l.storedBounds()
	b.CleanBelow = min(b.CleanBelow, cleanBelow)
	if removedBelow > r.from {
		b.RemovedBelow = max(b.RemovedBelow, removedBelow)
	}
	l.setBounds(b)
	l.mu.Unlock()
	return l.SyncBounds()
}
