package recovery

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// segmentRecovery checks the batches of a segment that a crash may have damaged. It completes the indexes, and removes no
// batch. Where the intact batches stop, it does the first of these that applies:
//
//  1. If the journal has the next batches, it writes them there.
//  2. If an intact batch follows, and no power cut explains the bytes before it, it lists them as damage and goes on behind them.
//  3. It ends. [logLoad.settleSegmentEnd] decides what becomes of the rest.
//
// The scan begins at the last offset index entry below the recovery point, and takes the largest timestamp before it from
// the time index. So on the disk, too, the time index must cover every such entry: it is synced before the offset index gets
// one, and emptied only after the offset index.
type segmentRecovery struct {
	*logLoad
	segment *segment.Segment

	// trustedPos is a file position from the progress note. The batches below it, and those below the recovery point, are known to be complete.
	// They are called trusted, and their checksums are not verified again.
	trustedPos int64

	// knownEnd and knownSize come from the clean shutdown or from the progress note: the log end offset
	// was knownEnd when the segment had knownSize bytes. knownSize is 0 if nothing is known.
	knownEnd, knownSize int64
	// noteEpochs are the leader epochs of the progress note. They are right for the batches below trustedPos.
	noteEpochs checkpoint.EpochCache

	// limit is the base offset of the next segment, or the largest int64 if there is none. If this segment has batches at or
	// above limit, they were truncated before the next segment was created and a crash brought them back.
	limit int64

	// The results: the position and the offset at which the intact batches end, and what is wrong with the bytes there, if there are any.
	end, next int64
	badBytes  error

	markers        bool // the scanned batches include transaction markers
	timesMayLack   bool // the time index may have lost entries for the batches before the scan
	timesDoubted   bool // the time index contradicts the batches
	indexedTrusted bool // the scan has added an offset index entry below the recovery point

	// A sync has failed, so the content of the page cache may not be on the disk, and the kernel may never write it. If
	// rewrite is set, valid batches are therefore written again.
	rewrite bool

	buf []byte // a whole batch
}

func (r *segmentRecovery) run() error {
	s := r.segment
	o, err := r.files.Acquire(s, true)
	if err != nil {
		return err
	}
	defer o.File.Release()
	x, err := r.keepValidIndexEntries()
	if err != nil {
		return err
	}
	from := int64(0)
	if e, ok := x.Offsets.Last(); ok {
		from = int64(e.Value)
	}
	if e, ok := x.Times.Last(); ok {
		confirmed, err := o.ConfirmsTimeIndexEntry(e)
		o.Cache.Reset() // the index file is not complete yet
		if err != nil && !segment.IsCorruptBatch(err) {
			return err
		}
		if !confirmed {
			r.timesDoubted = true
			if err := r.discardIndexes(x); err != nil {
				return err
			}
			from = 0
		}
	}
	if r.timesMayLack && from > 0 {
		err := r.scanTimestampsBefore(from)
		o.Cache.Reset()
		if err != nil && !segment.IsCorruptBatch(err) {
			return err
		}
	}
	err = r.scan(o, x, from)
	if err != nil && from > 0 && errors.Is(err, errUnsoundIndex) {
		// The index and the batch that it points to disagree. Discard the indexes and scan the whole segment.
		if err = r.discardIndexes(x); err == nil {
			err = r.scan(o, x, 0)
		}
	}
	if err != nil {
		return err
	}
	if r.end == 0 {
		s.FirstTimestamp = segment.TimestampUnknown
	}
	// Add a time index entry for the largest timestamp, as when a segment is closed.
	x.MaybeAppendTimeEntry(s)
	o.Indexes.Store(x)
	if r.indexedTrusted {
		writeErr := x.Times.Write()
		syncErr := vfs.SyncIfExists(r.files.FS, s.Path(r.dir, segment.TimeIndexSuffix))
		err = cmp.Or(writeErr, syncErr)
	}
	if err == nil {
		err = o.WriteIndexes()
	}
	if err != nil && (!vfs.IsDiskFull(err) || vfs.IsDiskError(err)) {
		return err // a full disk is tolerated: lookups work with an incomplete index
	}
	o.Indexes.Store(nil)
	return nil
}

// keepValidIndexEntries reads the index files up to the first entry that cannot be right or that points to batches which must
// be checked again, and drops the rest.
func (r *segmentRecovery) keepValidIndexEntries() (*segment.Indexes, error) {
	fsys, s := r.files.FS, r.segment
	trusted := func(e index.Entry) bool {
		return e.Value > 0 && (int64(e.Value) < r.trustedPos || s.BaseOffset+e.Key < r.RecoveryPoint) && int64(e.Value) < s.Size.Load()
	}
	offsets, _, err := index.ValidPrefix(fsys, s.Path(r.dir, segment.IndexSuffix), index.OffsetEntrySize, trusted)
	if err != nil {
		return nil, err
	}
	var last int64 = -1
	if n := len(offsets); n > 0 {
		last = offsets[n-1].Key
	}
	isCovered := func(e index.Entry) bool { return int64(e.Value) <= last }
	times, hasMore, err := index.ValidPrefix(fsys, s.Path(r.dir, segment.TimeIndexSuffix), index.TimeEntrySize, isCovered)
	if err != nil {
		return nil, err
	}
	r.timesMayLack = len(times) == 0 || (hasMore && int64(times[len(times)-1].Value) < last)
	x := &segment.Indexes{}
	if x.Offsets, err = index.TruncateAndOpen(fsys, s.Path(r.dir, segment.IndexSuffix), index.OffsetEntrySize, len(offsets)); err != nil {
		return nil, err
	}
	if x.Times, err = index.TruncateAndOpen(fsys, s.Path(r.dir, segment.TimeIndexSuffix), index.TimeEntrySize, len(times)); err != nil {
		return nil, err
	}
	x.Offsets.WriteAfter(x.Times)
	r.resetMaxTimestamp(x)
	if e, ok := x.Times.Last(); ok {
		x.LastTime = e
		s.MaxTimestamp.Store(e.Key)
		s.MaxTimestampOffset = s.BaseOffset + int64(e.Value)
	}
	return x, nil
}

// discardIndexes empties both indexes, the offset index first.
func (r *segmentRecovery) discardIndexes(x *segment.Indexes) error {
	truncateErr := x.Offsets.Truncate(0)
	syncErr := vfs.SyncIfExists(r.files.FS, r.segment.Path(r.dir, segment.IndexSuffix))
	if err := cmp.Or(truncateErr, syncErr); err != nil {
		return err
	}
	r.resetMaxTimestamp(x)
	return x.Times.Truncate(0)
}

// resetMaxTimestamp resets the segment's largest timestamp, so that the next scan recomputes it.
func (r *segmentRecovery) resetMaxTimestamp(x *segment.Indexes) {
	x.LastTime = index.Entry{Key: segment.NoTimestamp}
	r.segment.MaxTimestamp.Store(segment.NoTimestamp)
	r.segment.MaxTimestampOffset = r.segment.BaseOffset
}

// errUnsoundIndex says that an index entry points to where no batch begins, or to a batch with other offsets.
var errUnsoundIndex = errors.New("index entry points to no batch")

// errOverlap says that a batch is in order with its neighbors, but has offsets of the next segment.
var errOverlap = errors.New("the batch has offsets of the next segment")

// scan reads batches from the file position from on, and sets the results.
func (r *segmentRecovery) scan(o *segment.Handle, x *segment.Indexes, from int64) error {
	s := r.segment
	scan := segment.PooledLongScanner()
	defer scan.Release()
	interval := r.files.Config().IndexInterval
	scan.Reset(o.File.Raw, o.Path, from, s.Size.Load())
	lastIndexed, triedJournalAt := from, int64(-1)
	r.end, r.next, r.badBytes = from, s.BaseOffset, nil
	for {
		pos := scan.Next
		ok, err := scan.Scan()
		h := scan.Header
		isFirst := from > 0 && pos == from
		if ok && isFirst {
			// The batch before this one was not read, so only the index can confirm the offsets.
			if e, _ := x.Offsets.Last(); s.BaseOffset+e.Key != h.LastOffset {
				return errUnsoundIndex
			}
			r.next = max(r.next, h.BaseOffset)
		}
		if ok {
			err = r.checkBatch(o, scan, r.next)
		}
		if diskErr := r.files.CheckDiskIfUnreadable(err); diskErr != nil {
			return diskErr
		}
		corrupt, isCorrupt := errors.AsType[*segment.CorruptBatchError](err)
		switch {
		case isCorrupt && isFirst:
			return fmt.Errorf("%w: %w", errUnsoundIndex, err)
		case err != nil && !isCorrupt:
			return err
		case (isCorrupt || !ok) && triedJournalAt < r.end:
			triedJournalAt = r.end
			if err := r.restoreFromJournal(o, r.end, r.next, r.limit); err != nil {
				return err
			}
			scan.Reset(o.File.Raw, o.Path, r.end, s.Size.Load())
			continue
		case isCorrupt:
			r.badBytes = cmp.Or(r.badBytes, corrupt.Err)
			if pos, err = r.findResumption(o, scan, pos); err != nil {
				return err
			}
			scan.Reset(o.File.Raw, o.Path, pos, s.Size.Load())
			continue
		case !ok:
			return nil
		}
		if err := r.raiseTimestamp(scan); err != nil {
			return err
		}
		if r.badBytes != nil {
			if err := r.addHole(s, r.next, h.BaseOffset, r.badBytes); err != nil {
				return err
			}
		}
		if h.Pos-lastIndexed > interval || r.badBytes != nil {
			key := h.LastOffset
			if r.badBytes != nil {
				key = h.BaseOffset // a search for any offset of this batch must begin behind the bad bytes
			}
			x.Offsets.Append(index.Entry{Key: key - s.BaseOffset, Value: uint32(h.Pos)})
			x.MaybeAppendTimeEntry(s)
			lastIndexed = h.Pos
			r.indexedTrusted = r.indexedTrusted || key < r.RecoveryPoint
		}
		r.markers = r.markers || (h.Magic >= 2 && scan.Batch.IsControl())
		// Below the recovery point the epoch file is complete. It overrules the header if it has a checksum.
		if !r.epochs.WasVerified() || h.LastOffset >= r.RecoveryPoint {
			r.epochs.AssignRecovered(r.epochOf(&h), h.BaseOffset)
		}
		r.end, r.next, r.badBytes = h.End(), h.LastOffset+1, nil
	}
}

// findResumption returns the position at which the scan goes on after the bad batch at pos. That is the size of the segment if no
// intact batch follows, or if the bad batch begins a tail that was never synced.
func (r *segmentRecovery) findResumption(o *segment.Handle, scan *segment.Scanner, pos int64) (int64, error) {
	size := r.segment.Size.Load()
	// If the last write is incomplete, nothing follows it. A search could still find a batch, because the value of a record can be one.
	h, hasHeader := scan.HeaderAhead(pos)
	isInterruptedWrite := hasHeader && h.End() > size && r.HasRecoveryPoint && r.next >= r.syncedEnd() && pos >= r.trustedPos
	if isInterruptedWrite || r.judge(badBatch, r.next) == torn {
		return size, nil
	}
	intact, err := r.files.FindIntactBatch(r.segment, pos, r.next, r.limit)
	if err != nil || intact.Pos == size {
		return size, err
	}
	return r.restoreBefore(o, pos, intact.Pos, r.next, intact.BaseOffset)
}

// scanTimestampsBefore raises the segment's largest timestamp to that of the batches between the last time index entry and pos.
func (r *segmentRecovery) scanTimestampsBefore(pos int64) error {
	return r.files.ScanSegment(r.segment, r.segment.MaxTimestampOffset, func(scan *segment.Scanner) error {
		if scan.Header.Pos >= pos {
			return segment.ErrStopScan
		}
		return r.raiseTimestamp(scan)
	})
}

// raiseTimestamp raises the segment's largest timestamp to that of the scanner's batch.
func (r *segmentRecovery) raiseTimestamp(scan *segment.Scanner) error {
	timestamp, err := r.files.BatchTimestamp(r.segment, scan, r.timesDoubted)
	if errors.Is(err, segment.ErrUnreadable) { // as for a wrong checksum
		timestamp, err = r.files.LastModified(r.segment)
	}
	if s := r.segment; err == nil && timestamp > s.MaxTimestamp.Load() {
		s.MaxTimestamp.Store(timestamp)
		s.MaxTimestampOffset = scan.Header.LastOffset
	}
	return err
}

// epochOf returns the leader epoch of a batch. The progress note overrules the header as the journal does.
func (r *segmentRecovery) epochOf(h *segment.Header) int32 {
	if epoch := r.noteEpochs.EpochForOffset(h.BaseOffset); epoch >= 0 && h.Epoch >= 0 && h.End() <= r.trustedPos {
		return r.journaledEpochOr(h, epoch)
	}
	return r.journaledEpochOr(h, h.Epoch)
}

// checkBatch returns a [segment.CorruptBatchError] if a batch is damaged or its offsets are impossible. next is the offset after the
// batch before it.
func (r *segmentRecovery) checkBatch(o *segment.Handle, scan *segment.Scanner, next int64) error {
	h := &scan.Header
	switch {
	case h.BaseOffset < next:
		return segment.OffsetConflictError(o.Path, h, "the lowest possible is", next)
	case !r.segment.CanHoldOffset(h.LastOffset):
		return segment.OffsetConflictError(o.Path, h, "the segment begins at", r.segment.BaseOffset)
	case h.BaseOffset > next && r.hasOrphanIn(next+1, h.LastOffset+1):
		return segment.OffsetConflictError(o.Path, h, "a lost segment has those offsets, and this one had reached", next)
	case h.LastOffset >= r.limit:
		if _, err := r.checkAgainstNextBatch(scan, next); err != nil {
			return err // the base offset is damaged; batches left by a truncation would be in order
		}
		return &segment.CorruptBatchError{Path: o.Path, Pos: h.Pos, Err: fmt.Errorf("%w: %w", segment.ErrBatchOffsets, errOverlap)}
	}
	if err := r.checkAgainstJournal(scan, next); err != nil {
		return err
	}
	trusted := h.End() <= r.trustedPos || h.LastOffset < r.RecoveryPoint
	if !trusted {
		scan.Whole = true // all following batches need their checksum verified too
		b, err := r.verifyChecksum(scan)
		if err == nil && r.rewrite {
			_, err = o.File.Raw.WriteAt(b, h.Pos)
		}
		if err != nil {
			return err
		}
	}
	doubted, err := r.checkAgainstNextBatch(scan, next)
	// The transaction index may be rebuilt from the markers, so a damaged marker must be known before that, however old it is.
	isControl := h.Magic >= 2 && scan.Batch.IsControl()
	if trusted && (doubted || (isControl && err == nil)) {
		_, err = r.verifyChecksum(scan)
	}
	return err
}

// checkAgainstJournal returns an error if a batch follows a gap, and the journal has the same batch at the beginning of that gap. Its
// base offset is then damaged. If no intact batch follows, nothing else shows that, and its records would take the offsets of others.
func (r *segmentRecovery) checkAgainstJournal(scan *segment.Scanner, next int64) error {
	h := &scan.Header
	if _, isJournaled := r.journaledEpochs[next]; !isJournaled || h.BaseOffset == next || r.badBytes != nil || !r.mayRestoreAt(next) {
		return nil
	}
	b, err := scan.BatchBytes(&r.buf)
	if err != nil {
		return err
	}
	const baseOffsetSize = 8
	lost := journal.FindLostBatches(r.journaled, next, r.limit)
	if len(lost.Batches) > 0 && bytes.Equal(lost.Batches[0][baseOffsetSize:], b[baseOffsetSize:]) {
		return segment.OffsetConflictError(scan.Path, h, "the journal has it at", next)
	}
	return nil
}

// checkAgainstNextBatch compares a batch with what follows it. This finds two kinds of damage that would otherwise be missed: a
// wrong base offset, which the checksum does not cover, and a wrong length in a trusted batch, whose checksum is not
// verified. The result doubted means that the length may be wrong.
//
// An offset gap before the batch does not prove damage: compaction leaves gaps, and the header of a compressed legacy
// message has only its last offset. The batch's offsets count as too high only if the next batch, or the known end of the
// log, shows that they belong inside that gap.
func (r *segmentRecovery) checkAgainstNextBatch(scan *segment.Scanner, next int64) (doubted bool, err error) {
	h := &scan.Header
	endWithoutGap := next + (h.LastOffset - h.BaseOffset + 1)
	if h.End() == r.knownSize {
		if endWithoutGap <= r.knownEnd && r.knownEnd <= h.LastOffset {
			return false, segment.OffsetConflictError(scan.Path, h, "the log ended at", r.knownEnd)
		}
		return h.LastOffset+1 != r.knownEnd, nil
	}
	if h.End() == scan.End {
		// A sync always ends with a batch, so it cannot have ended in a gap. In an older segment, compaction may have removed that batch.
		synced, isLast := r.syncedEnd(), r.segment == r.segments.Active()
		if isLast && r.badBytes == nil && h.Magic >= 2 && r.GapsBelow >= 0 && next < synced && synced <= h.LastOffset && next < h.BaseOffset {
			return false, segment.OffsetConflictError(scan.Path, h, "the log was synced up to", synced)
		}
		return false, nil
	}
	b, err := scan.PeekHeader(h.End())
	if errors.Is(err, segment.ErrUnreadable) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	following, err := segment.ParseHeader(b, h.End())
	if err != nil || following.End() > scan.End {
		return true, nil
	}
	if h.BaseOffset > next && following.BaseOffset == endWithoutGap {
		return false, segment.OffsetConflictError(scan.Path, h, "the next batch begins at", following.BaseOffset)
	}
	if h.BaseOffset > next && r.badBytes == nil && !r.files.Config().Compact { // a compacted log has too many gaps for this look ahead
		if later, isShifted := segment.EndOfShiftedBatches(*h, next, scan.HeaderAhead); isShifted {
			return false, segment.OffsetConflictError(scan.Path, h, "a later batch begins at", later.BaseOffset)
		}
	}
	return following.BaseOffset <= h.LastOffset, nil
}

// verifyChecksum reads the scanner's current batch and verifies its checksum.
func (r *segmentRecovery) verifyChecksum(scan *segment.Scanner) ([]byte, error) {
	b, err := scan.BatchBytes(&r.buf)
	if err != nil {
		return nil, err
	}
	if err := protocol.CheckCRC(b); err != nil {
		return nil, &segment.CorruptBatchError{Path: scan.Path, Pos: scan.Header.Pos, Err: err}
	}
	return b, nil
}
