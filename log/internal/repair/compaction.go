package repair

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/offsetmap"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each replica compacts its own log, so a copy may have records that this log has removed, and lack others that it still has. Most of
// these differences are harmless. This file is about those that separate a record from the tombstone or the marker that decides on it.

// reconcileCompaction makes sure that the copy fits between the batches around it. It may copy further offsets. If the copy has to begin
// at an earlier offset, it returns that offset, and otherwise r.from.
func (r *replacement) reconcileCompaction(extents []extent) (from int64, err error) {
	old, isWhole, err := r.readDamagedHeaders(extents)
	if err != nil {
		return 0, err
	}
	if isSame, err := r.hasRecordsOf(old); err != nil || (isSame && isWhole) {
		return r.from, err
	}
	if !r.isCompacted() {
		if r.firstGap == (segment.OffsetRange{}) || r.Files.Config().Mirror {
			return r.from, nil
		}
		if err := r.checkGaps(old); err != nil {
			return 0, err
		}
	}
	// A follower inherits bounds only while its topic is compacted. So if that has ended, either log may lack any committed marker.
	own := r.Host.CompactionBounds()
	ownMarkersFrom, sourceMarkersFrom := own.RemovedBelow, int64(0)
	if !r.Files.Config().Compact {
		ownMarkersFrom, sourceMarkersFrom = max(own.RemovedBelow, r.Producers.LastStableOffset()), math.MaxInt64
	}
	if err := r.fitLaterRecords(own.RemovedBelow, ownMarkersFrom); err != nil {
		return 0, err
	}
	// The copy may also lack a tombstone or a marker for a record that this log has before the range. It then begins before those records.
	removedBelow := min(r.bounds.RemovedBelow, r.lastGapEnd)
	if start := r.Files.LocalStartOffset(); r.from > start {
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
	if markersFrom > r.Files.LogEndOffset() && (mayLackMarker || suspect.From < suspect.To) {
		return errors.New("this replica has to catch up with its leader first")
	}
	var err error
	if suspect.To, err = r.endOfLastGap(suspect); err != nil || (suspect.From >= suspect.To && !mayLackMarker) {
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
		o, err := r.Files.Acquire(c.segment, false)
		if err != nil {
			return nil, false, err
		}
		file, pos := r.Files.Salvaged(o), c.start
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
	return r.Files.Config().Compact || max(r.Host.CompactionBounds().CleanBelow, r.bounds.CleanBelow) > max(r.from, r.Files.LocalStartOffset())
}

// inheritBounds makes the log's bounds true for the copy, and stores them, before the copy becomes a part of the log.
func (r *replacement) inheritBounds(removedBelow int64) error {
	cleanBelow := max(r.from, r.bounds.CleanBelow)
	if r.size == 0 {
		cleanBelow = math.MaxInt64
	}
	if err := r.Cleaner.TruncateCheckpoint(r.Files.DataDir.Path, r.Files.Partition, cleanBelow); err != nil {
		return err
	}
	r.Files.Mu.Lock()
	b := r.Disk.StoredBounds()
	b.CleanBelow = min(b.CleanBelow, cleanBelow)
	if removedBelow > r.from {
		b.RemovedBelow = max(b.RemovedBelow, removedBelow)
	}
	r.Disk.SetBounds(b)
	r.Files.Mu.Unlock()
	return r.Files.DataDir.RecoveryPoints.StoreIfStaleOrFail()
}

// A copy that may bring back deleted or aborted records is usually extended up to their tombstones and markers. That needs a source that
// is intact all the way. If that source needs this log in the same way for damage of its own, neither is ever repaired. So as a last
// resort the copy is pruned instead: it loses the records that this log's cleaner had removed for a reason that is gone here.
//
// A tombstone that this log has removed, and that is damaged at each source, is lost. Its key comes back, as after an accepted loss.

// maxPruneMapSize bounds the memory for the keys of tombstones. It is enough for more than a million.
const maxPruneMapSize = 32 << 20

// prune copies the range again, without the values that a tombstone among the suspect offsets deletes, and without the transactions
// whose markers this log has removed below markersFrom.
func (r *replacement) prune(suspect segment.OffsetRange, markersFrom int64) error {
	ended, err := r.findEndedTxns(markersFrom)
	if err != nil {
		return err
	}
	var seed [16]byte
	rand.Read(seed[:])
	tombstones := offsetmap.New(maxPruneMapSize, 0.9, seed)
	for _, read := range r.allSources {
		if err := r.collectTombstones(read, suspect, tombstones); err != nil {
			return err
		}
	}
	pruner := cleaner.NewPruner(r.Host.Cleanable(), tombstones, r.Files.NowMs())
	read := r.read
	r.read = func(wanted segment.OffsetRange) (Copy, error) {
		c, err := read(wanted)
		if err != nil {
			return c, err
		}
		var output []byte
		done, _, err := cleaner.EachBatch(c.Batches, func(h *protocol.RecordBatch, batch []byte) (err error) {
			first, hasEnded := ended[h.ProducerID]
			switch err = protocol.CheckCRC(batch); {
			case err != nil, hasEnded && h.IsTransactional() && h.BaseOffset >= first:
			case h.IsControl() || tombstones.Len() == 0:
				output = append(output, batch...)
			default:
				output, err = pruner.Append(output, h, batch)
			}
			return err
		})
		if err != nil || done < len(c.Batches) {
			return c, errors.Join(ErrRepairOutdated, err) // the same batches were intact a moment ago
		}
		c.Batches = output
		return c, nil
	}
	bounds := r.bounds
	r.copyFacts, r.next = newCopyFacts(), r.from
	r.bounds, r.hasBounds = bounds, true
	return r.CopyUpTo(r.to, false)
}

// findEndedTxns returns those of r.openTxns whose marker this log has removed, which it does only when no record of them is needed.
func (r *replacement) findEndedTxns(markersFrom int64) (ended map[int64]int64, _ error) {
	open := maps.Clone(r.openTxns)
	ended = map[int64]int64{}
	if len(open) == 0 {
		return ended, nil
	}
	see := func(h *protocol.RecordBatch, _ []byte) error {
		if first, isOpen := open[h.ProducerID]; isOpen && h.IsControl() {
			marker := segment.OffsetRange{From: h.BaseOffset, To: h.BaseOffset + 1}
			end, err := r.endOfLastGap(marker)
			if err != nil {
				return err
			}
			// If the marker is damaged here, its own repair decides.
			if end > marker.From && len(r.Files.WithoutHoles([]segment.OffsetRange{marker})) > 0 {
				ended[h.ProducerID] = first
			}
			delete(open, h.ProducerID)
		}
		if len(open) == 0 {
			return segment.ErrStopScan
		}
		return nil
	}
	// Where the source has nothing, this log has to show the markers itself. It can only as far as it has removed nothing there: the next
	// marker of a producer could be that of its next transaction, with another outcome.
	passHole := func(hole segment.OffsetRange) error {
		next := hole.From
		err := r.Files.ScanAroundHoles(r.Files.Segments(), hole.From, hole.To, func(_ *segment.Segment, scan *segment.Scanner) error {
			if scan.Header.BaseOffset > r.Files.KnownDamage().PassAccepted(next) || len(open) == 0 {
				return segment.ErrStopScan
			}
			next = scan.Header.LastOffset + 1
			if scan.Header.Magic >= 2 && scan.Batch.IsControl() {
				delete(open, scan.Batch.ProducerID)
			}
			return nil
		})
		switch {
		case err != nil && !errors.Is(err, segment.ErrStopScan):
			return err
		case len(open) == 0:
			return segment.ErrStopScan
		case r.Files.KnownDamage().PassAccepted(next) < hole.To:
			return &NoCopyError{Reason: fmt.Sprintf("it lacks offset %d, where a transaction of the copy may end", next)}
		}
		return nil
	}
	return ended, r.scanSource(r.read, segment.OffsetRange{From: r.to, To: markersFrom}, see, passHole)
}

// collectTombstones adds the committed tombstones that a source has among the suspect offsets. A source of another history adds none.
func (r *replacement) collectTombstones(read CopyReader, suspect segment.OffsetRange, tombstones *offsetmap.Map) error {
	if suspect.From >= suspect.To {
		return nil
	}
	var opener segment.BatchOpener
	var records protocol.RecordsBuffer
	pending := map[int64][][]byte{} // the keys of open transactions, by producer id
	put := func(key []byte) error {
		if !tombstones.Put(key, r.to) {
			return &NoCopyError{Reason: "it has too many tombstones"}
		}
		return nil
	}
	see := func(h *protocol.RecordBatch, batch []byte) error {
		switch {
		case h.BaseOffset >= suspect.To && len(pending) == 0:
			return segment.ErrStopScan
		case h.IsControl():
			keys := pending[h.ProducerID]
			delete(pending, h.ProducerID)
			for i := 0; i < len(keys) && h.RecordCount > 0 && !isAbortMarker(h, batch); i++ {
				if err := put(keys[i]); err != nil {
					return err
				}
			}
			return nil
		case h.BaseOffset >= suspect.To, h.Magic >= 2 && h.RecordCount <= 0:
			return nil
		}
		h, batch, err := opener.Open(r.Files.Config(), r.Files.Partition.Partition, h, batch)
		if err != nil {
			return err
		}
		return protocol.WalkRecords(batch, h, &records, func(record *protocol.Record) error {
			switch {
			case record.Key == nil || record.Value != nil:
			case h.IsTransactional():
				pending[h.ProducerID] = append(pending[h.ProducerID], slices.Clone(record.Key))
			default:
				return put(record.Key)
			}
			return nil
		})
	}
	passHole := func(segment.OffsetRange) error {
		clear(pending) // their markers may be in the hole
		return nil
	}
	return r.scanSource(read, segment.OffsetRange{From: suspect.From, To: max(suspect.To, r.Files.HighWatermark())}, see, passHole)
}

// scanSource calls see for the intact batches that a source has among offsets, and passHole for the offsets that it lacks or has from
// another history. Either may end the scan with segment.ErrStopScan.
func (r *replacement) scanSource(read CopyReader, offsets segment.OffsetRange, see cleaner.BatchVisitor, passHole func(segment.OffsetRange) error) (err error) {
	for next := offsets.From; next < offsets.To && err == nil; {
		var c Copy
		if c, err = read(segment.OffsetRange{From: next, To: offsets.To}); err != nil {
			return err
		}
		if c.Has.From >= c.Has.To || c.Next <= next || r.checkHistory(&c, offsets.To) != nil {
			c = Copy{Has: segment.OffsetRange{From: offsets.To, To: offsets.To}, Next: offsets.To}
		}
		if c.Has.From > next {
			err = passHole(segment.OffsetRange{From: next, To: c.Has.From})
			next = c.Has.From
		}
		for rest := c.Batches; len(rest) > 0 && err == nil; {
			h, badErr := segment.ParseHeader(rest, 0)
			var full protocol.RecordBatch
			if badErr == nil {
				full, badErr = protocol.ParseBatch(rest)
			}
			isInPlace := h.Size <= int64(len(rest)) && h.LastOffset >= next && h.BaseOffset < c.Next
			if badErr != nil || !isInPlace || protocol.CheckCRC(rest[:h.Size]) != nil {
				c.Next = min(endOfBadBatch(&h, next), offsets.To)
				err = passHole(segment.OffsetRange{From: next, To: c.Next})
				break
			}
			err = see(&full, rest[:h.Size])
			next, rest = h.LastOffset+1, rest[h.Size:]
		}
		next = max(next, c.Next)
	}
	if errors.Is(err, segment.ErrStopScan) {
		return nil
	}
	return err
}
