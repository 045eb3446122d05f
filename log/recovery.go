package log

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// segmentRecovery checks the batches of a segment that a crash may have damaged. It completes the indexes, and removes no
// batch. Where the intact batches stop, it does the first of these that applies:
//
//  1. If the journal has the next batches, it writes them there.
//  2. If an intact batch follows, and no power cut explains the bytes before it, it notes them as damage and goes on behind them.
//  3. It ends. [logLoad.settleSegmentEnd] decides what becomes of the rest.
//
// The scan begins at the last offset index entry below the recovery point, and takes the largest timestamp before it from
// the time index. So on the disk, too, the time index must cover every such entry: it is synced before the offset index gets
// one, and emptied only after the offset index.
type segmentRecovery struct {
	load    *logLoad
	log     *Log
	segment *segment
	dir     string

	// Batches below either of these two bounds are known to be complete, so their checksums are not verified again.
	trustedOffset int64 // the recovery point
	trustedPos    int64 // file position from the progress note

	// knownEnd and knownSize come from the clean shutdown or from the progress note (see [progressFile]): the log end offset
	// was knownEnd when the segment had knownSize bytes. knownSize is 0 if nothing is known.
	knownEnd, knownSize int64
	// notedEpochs are the leader epochs of the progress note. They are right for the batches below trustedPos.
	notedEpochs LeaderEpochCache

	// limit is the base offset of the next segment, or the largest int64 if there is none. If this segment has batches at or
	// above limit, they were truncated before the next segment was created and a crash brought them back.
	limit int64

	// The results: the position and the offset at which the intact batches end, and what is wrong with the bytes there, if there are any.
	end, next int64
	badTail   error

	markers        bool // the scanned batches include transaction markers
	timesMayLack   bool // the time index may have lost entries for the batches before the scan
	timesDoubted   bool // the time index contradicts the batches
	indexedTrusted bool // the scan has added an offset index entry below trustedOffset

	// A sync has failed, so the content of the page cache may not be on the disk, and the kernel may never write it. If
	// rewrite is set, valid batches are therefore written again.
	rewrite bool

	buf []byte // a whole batch
}

func (r *segmentRecovery) run(epochs *LeaderEpochCache) error {
	l, s := r.log, r.segment
	o, err := l.acquireSegment(s, true)
	if err != nil {
		return err
	}
	defer o.file.release()
	x, err := r.keepValidIndexEntries()
	if err != nil {
		return err
	}
	from := int64(0)
	if e, ok := x.offsets.Last(); ok {
		from = int64(e.Value)
	}
	if e, ok := x.times.Last(); ok {
		confirmed, err := o.confirmsTimeIndexEntry(e)
		o.cache.Reset() // the index file is not complete yet
		if err != nil && !isCorruptBatch(err) {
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
		o.cache.Reset()
		if err != nil && !isCorruptBatch(err) {
			return err
		}
	}
	err = r.scan(o, x, epochs, from)
	if err != nil && from > 0 && errors.Is(err, errUnsoundIndex) {
		// The index and the batch that it points to disagree. Discard the indexes and scan the whole segment.
		if err = r.discardIndexes(x); err == nil {
			err = r.scan(o, x, epochs, 0)
		}
	}
	if err != nil {
		return err
	}
	if r.end == 0 {
		s.firstTimestamp = timestampUnknown
	}
	// Add a time index entry for the largest timestamp, as when a segment is closed.
	x.maybeAppendTimeEntry(s)
	o.indexes.Store(x)
	if r.indexedTrusted {
		writeErr := x.times.Write()
		syncErr := syncIfExists(l.fs(), s.path(r.dir, timeIndexSuffix))
		err = cmp.Or(writeErr, syncErr)
	}
	if err == nil {
		err = o.writeIndexes()
	}
	if err != nil && (!vfs.IsDiskFull(err) || vfs.IsDiskError(err)) {
		return err // a full disk is tolerated: lookups work with an incomplete index
	}
	o.indexes.Store(nil)
	return nil
}

// keepValidIndexEntries reads the index files up to the first entry that cannot be right or that points to batches which must
// be checked again, and drops the rest.
func (r *segmentRecovery) keepValidIndexEntries() (*activeIndexes, error) {
	fsys, s := r.log.fs(), r.segment
	trusted := func(e index.Entry) bool {
		return e.Value > 0 && (int64(e.Value) < r.trustedPos || s.baseOffset+e.Key < r.trustedOffset) && int64(e.Value) < s.size.Load()
	}
	offsets, _, err := index.ValidPrefix(fsys, s.path(r.dir, indexSuffix), index.OffsetEntrySize, trusted)
	if err != nil {
		return nil, err
	}
	var last int64 = -1
	if n := len(offsets); n > 0 {
		last = offsets[n-1].Key
	}
	times, hasMore, err := index.ValidPrefix(fsys, s.path(r.dir, timeIndexSuffix), index.TimeEntrySize, func(e index.Entry) bool { return int64(e.Value) <= last })
	if err != nil {
		return nil, err
	}
	r.timesMayLack = len(times) == 0 || (hasMore && int64(times[len(times)-1].Value) < last)
	x := &activeIndexes{}
	if x.offsets, err = index.TruncateAndOpen(fsys, s.path(r.dir, indexSuffix), index.OffsetEntrySize, len(offsets)); err != nil {
		return nil, err
	}
	if x.times, err = index.TruncateAndOpen(fsys, s.path(r.dir, timeIndexSuffix), index.TimeEntrySize, len(times)); err != nil {
		return nil, err
	}
	x.offsets.WriteAfter(x.times)
	r.resetMaxTimestamp(x)
	if e, ok := x.times.Last(); ok {
		x.lastTime = e
		s.maxTimestamp.Store(e.Key)
		s.maxTimestampOffset = s.baseOffset + int64(e.Value)
	}
	return x, nil
}

// discardIndexes empties both indexes, the offset index first.
func (r *segmentRecovery) discardIndexes(x *activeIndexes) error {
	truncateErr := x.offsets.Truncate(0)
	syncErr := syncIfExists(r.log.fs(), r.segment.path(r.dir, indexSuffix))
	if err := cmp.Or(truncateErr, syncErr); err != nil {
		return err
	}
	r.resetMaxTimestamp(x)
	return x.times.Truncate(0)
}

// resetMaxTimestamp resets the segment's largest timestamp, so that the next scan recomputes it.
func (r *segmentRecovery) resetMaxTimestamp(x *activeIndexes) {
	x.lastTime = index.Entry{Key: noTimestamp}
	r.segment.maxTimestamp.Store(noTimestamp)
	r.segment.maxTimestampOffset = r.segment.baseOffset
}

// errUnsoundIndex says that an index entry points to where no batch begins, or to a batch with other offsets.
var errUnsoundIndex = errors.New("index entry points to no batch")

// errBatchOffsets says that the offsets of a batch do not fit its place in the segment.
var errBatchOffsets = errors.New("the batch has impossible offsets")

// errOverlap says that a batch is in order with its neighbors, but has offsets of the next segment.
var errOverlap = errors.New("the batch has offsets of the next segment")

// scan reads batches from the file position from on, and sets the results.
func (r *segmentRecovery) scan(o *openSegment, x *activeIndexes, epochs *LeaderEpochCache, from int64) error {
	l, s := r.log, r.segment
	scan := l.manager.longScanners.Get().(*batchScanner)
	defer l.manager.longScanners.Put(scan)
	interval := l.config.Load().IndexInterval
	scan.reset(o.file.f, o.path, from, s.size.Load())
	lastIndexed, triedJournalAt := from, int64(-1)
	r.end, r.next, r.badTail = from, s.baseOffset, nil
	for {
		pos := scan.next
		ok, err := scan.scan()
		h := scan.header
		isFirst := from > 0 && pos == from
		if ok && isFirst {
			// The batch before this one was not read, so only the index can confirm the offsets.
			if e, _ := x.offsets.Last(); s.baseOffset+e.Key != h.lastOffset {
				return errUnsoundIndex
			}
			r.next = max(r.next, h.baseOffset)
		}
		if ok {
			err = r.checkBatch(o, scan, r.next)
		}
		if diskErr := l.checkDiskIfUnreadable(err); diskErr != nil {
			return diskErr
		}
		corrupt, isCorrupt := errors.AsType[*CorruptBatchError](err)
		switch {
		case isCorrupt && isFirst:
			return fmt.Errorf("%w: %w", errUnsoundIndex, err)
		case err != nil && !isCorrupt:
			return err
		case (isCorrupt || !ok) && triedJournalAt < r.end:
			triedJournalAt = r.end
			if err := r.load.restoreFromJournal(o, r.end, r.next, r.limit); err != nil {
				return err
			}
			scan.reset(o.file.f, o.path, r.end, s.size.Load())
			continue
		case isCorrupt:
			r.badTail = cmp.Or(r.badTail, corrupt.Err)
			if pos, err = r.findResumption(o, pos); err != nil {
				return err
			}
			scan.reset(o.file.f, o.path, pos, s.size.Load())
			continue
		case !ok:
			return nil
		}
		if err := r.noteTimestamp(scan); err != nil {
			return err
		}
		if r.badTail != nil {
			if err := r.load.noteHole(s, r.next, h.baseOffset, r.badTail); err != nil {
				return err
			}
		}
		if h.pos-lastIndexed > interval || r.badTail != nil {
			key := h.lastOffset
			if r.badTail != nil {
				key = h.baseOffset // a search for any offset of this batch must begin behind the bad bytes
			}
			x.offsets.Append(index.Entry{Key: key - s.baseOffset, Value: uint32(h.pos)})
			x.maybeAppendTimeEntry(s)
			lastIndexed = h.pos
			r.indexedTrusted = r.indexedTrusted || key < r.trustedOffset
		}
		r.markers = r.markers || (h.magic >= 2 && scan.batch.IsControl())
		// Below the recovery point the epoch file is complete. It overrules the header if it has a checksum.
		if !epochs.WasVerified() || h.lastOffset >= r.trustedOffset {
			epochs.NoteRecovered(r.epochOf(&h), h.baseOffset)
		}
		r.end, r.next, r.badTail = h.end(), h.lastOffset+1, nil
	}
}

// findResumption returns the position at which the scan goes on after the bad batch at pos. That is the size of the segment if no
// intact batch follows, or if the bad batch begins a tail that was never synced.
func (r *segmentRecovery) findResumption(o *openSegment, pos int64) (int64, error) {
	bad, size := pos, r.segment.size.Load()
	if r.load.mayBeTorn(r.next) {
		return size, nil
	}
	var walk damageTolerantScan
	walk.reset(o.file.f, o.path, size, r.next, r.limit)
	header, err := walk.bytes(pos, min(headerPeekSize, size-pos))
	if err != nil {
		return 0, err
	}
	// The value of a record can be a batch itself, and a search byte by byte would find that. So the length in the header counts first.
	if h, err := parseBatchHeader(header, pos); err == nil {
		isInterruptedWrite := h.end() > size && r.load.hasRecoveryPoint && r.next >= r.load.syncedEnd() && pos >= r.trustedPos
		if isInterruptedWrite {
			return size, nil
		}
		if h.end() < size && errors.Is(r.badTail, protocol.ErrBatchCRC) {
			if b, _, err := walk.verifiedBatchAt(h.end()); err == nil && int64(binary.BigEndian.Uint64(b)) == h.lastOffset+1 {
				pos = h.end() - 1
			}
		}
		// The neighbor may have a wrong base offset too. If the scan went on there, the intact batches behind it would seem to overlap it.
		if later, isShifted := endOfShiftedBatches(h, r.next, walk.headerOrEndAt); isShifted {
			pos = later.pos - 1
		}
	}
	for {
		if pos, err = walk.findNextBatchStart(pos + 1); err != nil || pos == size {
			return size, err
		}
		b, _, err := walk.verifiedBatchAt(pos)
		if err == nil {
			return r.load.restoreBefore(o, bad, pos, r.next, int64(binary.BigEndian.Uint64(b)))
		} else if !isCorruptBatch(err) {
			return 0, err
		}
	}
}

// scanTimestampsBefore notes the timestamps of the batches between the last time index entry and pos.
func (r *segmentRecovery) scanTimestampsBefore(pos int64) error {
	return r.log.scanSegment(r.segment, r.segment.maxTimestampOffset, func(scan *batchScanner) error {
		if scan.header.pos >= pos {
			return errStopScan
		}
		return r.noteTimestamp(scan)
	})
}

// noteTimestamp raises the segment's largest timestamp to that of the scanner's batch.
func (r *segmentRecovery) noteTimestamp(scan *batchScanner) error {
	timestamp, err := r.log.batchTimestamp(r.segment, scan, r.timesDoubted)
	if errors.Is(err, errUnreadable) { // as for a wrong checksum
		timestamp, err = r.log.lastModified(r.segment)
	}
	if s := r.segment; err == nil && timestamp > s.maxTimestamp.Load() {
		s.maxTimestamp.Store(timestamp)
		s.maxTimestampOffset = scan.header.lastOffset
	}
	return err
}

// epochOf returns the leader epoch of a batch. The journal and the progress note overrule the header, because only their epochs are
// covered by a checksum.
func (r *segmentRecovery) epochOf(h *batchHeader) int32 {
	if epoch, ok := r.load.journaledEpochOf(h); ok {
		return epoch
	}
	if noted := r.notedEpochs.EpochForOffset(h.baseOffset); noted >= 0 && h.epoch >= 0 && h.end() <= r.trustedPos {
		return noted
	}
	return h.epoch
}

// checkBatch returns a [CorruptBatchError] if a batch is damaged or its offsets are impossible. next is the offset after the
// batch before it.
func (r *segmentRecovery) checkBatch(o *openSegment, scan *batchScanner, next int64) error {
	h := &scan.header
	switch {
	case h.baseOffset < next:
		return offsetConflictError(o.path, h, "the lowest possible is", next)
	case !r.segment.canHoldOffset(h.lastOffset):
		return offsetConflictError(o.path, h, "the segment begins at", r.segment.baseOffset)
	case h.lastOffset >= r.limit:
		if _, err := r.checkAgainstNextBatch(scan, next); err != nil {
			return err // the base offset is damaged; batches left by a truncation would be in order
		}
		return &CorruptBatchError{Path: o.path, Pos: h.pos, Err: fmt.Errorf("%w: %w", errBatchOffsets, errOverlap)}
	}
	if err := r.checkAgainstJournal(scan, next); err != nil {
		return err
	}
	trusted := h.end() <= r.trustedPos || h.lastOffset < r.trustedOffset
	if !trusted {
		scan.whole = true // all following batches need their checksum verified too
		b, err := r.verifyChecksum(scan)
		if err == nil && r.rewrite {
			_, err = o.file.f.WriteAt(b, h.pos)
		}
		if err != nil {
			return err
		}
	}
	doubted, err := r.checkAgainstNextBatch(scan, next)
	// The transaction index may be rebuilt from the markers, so a damaged marker must be known before that, however old it is.
	isControl := h.magic >= 2 && scan.batch.IsControl()
	if trusted && (doubted || (isControl && err == nil)) {
		_, err = r.verifyChecksum(scan)
	}
	return err
}

// checkAgainstJournal returns an error if a batch follows a gap, and the journal has the same batch at the beginning of that gap. Its
// base offset is then damaged. If no intact batch follows, nothing else shows that, and its records would take the offsets of others.
func (r *segmentRecovery) checkAgainstJournal(scan *batchScanner, next int64) error {
	h := &scan.header
	if _, isJournaled := r.load.journaledEpochs[next]; !isJournaled || h.baseOffset == next || r.badTail != nil || !r.load.mayRestoreAt(next) {
		return nil
	}
	b, err := scan.batchBytes(&r.buf)
	if err != nil {
		return err
	}
	const baseOffsetSize = 8
	lost := findLostBatches(r.load.journaled, next, r.limit)
	if len(lost.batches) > 0 && bytes.Equal(lost.batches[0][baseOffsetSize:], b[baseOffsetSize:]) {
		return offsetConflictError(scan.path, h, "the journal has it at", next)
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
func (r *segmentRecovery) checkAgainstNextBatch(scan *batchScanner, next int64) (doubted bool, err error) {
	h := &scan.header
	endWithoutGap := next + (h.lastOffset - h.baseOffset + 1)
	if h.end() == r.knownSize {
		if endWithoutGap <= r.knownEnd && r.knownEnd <= h.lastOffset {
			return false, offsetConflictError(scan.path, h, "the log ended at", r.knownEnd)
		}
		return h.lastOffset+1 != r.knownEnd, nil
	}
	if h.end() == scan.end {
		// A sync always ends with a batch, so it cannot have ended in a gap. In an older segment, compaction may have removed that batch.
		synced, isLast := r.load.syncedEnd(), r.segment == r.load.segments.active()
		if isLast && r.badTail == nil && h.magic >= 2 && r.load.gapsBelow >= 0 && next < synced && synced <= h.lastOffset && next < h.baseOffset {
			return false, offsetConflictError(scan.path, h, "the log was synced up to", synced)
		}
		return false, nil
	}
	b, err := scan.peekHeader(h.end())
	if errors.Is(err, errUnreadable) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	following, err := parseBatchHeader(b, h.end())
	if err != nil || following.end() > scan.end {
		return true, nil
	}
	if h.baseOffset > next && following.baseOffset == endWithoutGap {
		return false, offsetConflictError(scan.path, h, "the next batch begins at", following.baseOffset)
	}
	if h.baseOffset > next && r.badTail == nil && !r.log.Config().Compact { // a compacted log has too many gaps for this look ahead
		if later, isShifted := endOfShiftedBatches(*h, next, scan.headerAhead); isShifted {
			return false, offsetConflictError(scan.path, h, "a later batch begins at", later.baseOffset)
		}
	}
	return following.baseOffset <= h.lastOffset, nil
}

// verifyChecksum reads the scanner's current batch and verifies its checksum.
func (r *segmentRecovery) verifyChecksum(scan *batchScanner) ([]byte, error) {
	b, err := scan.batchBytes(&r.buf)
	if err != nil {
		return nil, err
	}
	if err := protocol.CheckCRC(b); err != nil {
		return nil, &CorruptBatchError{Path: scan.path, Pos: scan.header.pos, Err: err}
	}
	return b, nil
}

// offsetConflictError returns the error for a batch whose offsets contradict another offset. The string argument describes that
// other offset, as in "the next segment begins at".
func offsetConflictError(path string, h *batchHeader, but string, offset int64) error {
	err := fmt.Errorf("%w: %d to %d, but %s %d", errBatchOffsets, h.baseOffset, h.lastOffset, but, offset)
	return &CorruptBatchError{Path: path, Pos: h.pos, Err: err}
}

// endOfSegment returns the offset after the last batch of a segment that was closed cleanly, with the help of its index. A
// [CorruptBatchError] means that the segment is damaged. If the error wraps errBatchOffsets, the offset is returned as well,
// and is correct unless the last batch is the damaged one.
func (l *Log) endOfSegment(s *segment) (int64, error) {
	size := s.size.Load()
	if size == 0 {
		return s.baseOffset, nil
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return 0, err
	}
	defer o.file.release()
	e, _, err := o.lookupPosition(size - 1)
	if err != nil {
		return 0, err
	}
	scan := l.manager.pooledScanner()
	defer l.manager.scanners.Put(scan)
	scan.reset(o.file.f, o.path, int64(e.Value), size)
	next := s.baseOffset
	var disorder error
	for {
		ok, err := scan.scan()
		if err != nil {
			return 0, err
		}
		if !ok {
			return next, disorder
		}
		if scan.header.baseOffset < next && disorder == nil {
			disorder = offsetConflictError(o.path, &scan.header, "the lowest possible is", next)
		}
		next = scan.header.lastOffset + 1
	}
}

// replayProducers applies the batches between two offsets to the producers' state, as when they were appended. It also
// adds the aborted transactions that the transaction indexes lack, and drops the expired producers that exceed Manager.historyLimit.
func (l *Log) replayProducers(p *producer.StateManager, segments segmentList, from, end int64) error {
	const largestControlBatch = 1 << 20 // a marker takes 78 bytes
	var index missingTxnAppender
	var buf []byte
	limit := l.manager.historyLimit()
	apply := func(s *segment, h *protocol.RecordBatch, control []byte) error {
		if index.to.segment != s {
			index = missingTxnAppender{to: txnAppender{l, s}}
		}
		if _, _, err := p.Prepare(OriginReplication, h, control); err != nil {
			return &CorruptBatchError{Path: s.path(l.Dir(), logSuffix), Err: err}
		}
		err := p.Commit(h.NextOffset(), &index)
		p.NoteHistory(p.EndOffset(), limit)
		return err
	}
	defer l.noteUnreplayed(from, end)
	next := from
	err := l.scanAroundHoles(segments, from, end, func(s *segment, scan *batchScanner) (err error) {
		// A damaged header would make the state miss a batch, and a retry of that batch would be stored again. A gap is a sign of that.
		if scan.header.magic >= 2 && scan.header.baseOffset > next {
			return errNoBatch
		}
		if err := scan.checkSmallBatch(); err != nil {
			return err
		}
		if scan.header.magic >= 2 && scan.batch.HasProducerID() {
			var control []byte
			if scan.batch.IsControl() {
				if scan.header.size > largestControlBatch {
					return &CorruptBatchError{Path: scan.path, Pos: scan.header.pos, Err: protocol.ErrBatchLength}
				}
				if control, err = scan.batchBytes(&buf); err != nil {
					return err
				}
			}
			if err := apply(s, &scan.batch, control); err != nil {
				return err
			}
		}
		next = scan.header.lastOffset + 1
		return nil
	})
	if !isCorruptBatch(err) && (err != nil || next >= end) {
		return err
	}
	// A log that cannot be loaded cannot be repaired either. So the replay goes on behind the damage, and the repair corrects the state.
	return l.scanProducerBatches(segments, next, end, apply)
}

// missingTxnAppender appends aborted transactions to a transaction index, and compares those that it already contains. After a crash,
// the newest entries have no stored checksum, so nothing else would notice their damage.
type missingTxnAppender struct {
	to     txnAppender
	known  bool
	listed []AbortedTxn
	last   int64
}

// AppendAbortedTxn implements [AbortedTxnAppender].
func (a *missingTxnAppender) AppendAbortedTxn(t AbortedTxn) (err error) {
	x := a.to.segment.txnIndex.Load()
	if !a.known {
		a.known, a.last = true, -1
		if x != nil {
			a.listed, err = x.All()
		}
		if errors.Is(err, index.ErrCorruptTxnIndex) {
			x.MarkCorrupt() // its next reader rebuilds it
		} else if err != nil {
			return err
		} else if n := len(a.listed); n > 0 {
			a.last = a.listed[n-1].LastOffset
		}
	}
	// A replay that has passed a hole or compacted batches knows less than the index.
	isComparable := a.to.log.damage.Load() == nil && t.LastOffset >= a.to.log.denseOffset()
	if t.LastOffset <= a.last && isComparable && !isListed(a.listed, t) {
		x.MarkCorrupt()
	}
	if t.LastOffset <= a.last {
		return nil
	}
	a.last = t.LastOffset
	return a.to.AppendAbortedTxn(t)
}

// isListed reports whether the entries of a transaction index have t. A last stable offset that is too low is harmless.
func isListed(entries []AbortedTxn, t AbortedTxn) bool {
	i, found := slices.BinarySearchFunc(entries, t.LastOffset, func(e AbortedTxn, marker int64) int { return cmp.Compare(e.LastOffset, marker) })
	return found && entries[i].ProducerID == t.ProducerID && entries[i].FirstOffset == t.FirstOffset &&
		min(entries[i].LastStableOffset, t.LastOffset+1) <= t.LastStableOffset
}
