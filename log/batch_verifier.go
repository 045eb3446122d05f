package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sort"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// batchVerifier walks the batches of one segment, and tells the intact ones from damage. A checksum covers a batch from its
// attributes on. The four fields before the checksum are verified in other ways:
//
//	base offset    must not overlap a neighbor, or leave the segment
//	length, magic  a wrong one makes the checksum fail
//	leader epoch   must agree with the log's leader epochs
//
// An offset gap inside a segment is no damage by itself. Compaction leaves such gaps, and followers and mirrors copy them. If
// damage has changed a base offset in a log without gaps, the batch overlaps one of its neighbors. For a gap at the end of a
// segment, see dense.go.
//
// The verifier notes the damage that it finds, see [Log.noteDamage]. Unless onlyFinds is set, its user must not hold the log's lock.
type batchVerifier struct {
	log       *Log
	open      *openSegment
	seen      readerView  // the log before size was loaded
	known     *damageList // the log's damage at that moment
	size      int64       // of the segment
	endOffset int64       // base offset of the next segment, or the log end offset
	isActive  bool
	opensAll  bool // also decrypt each sealed batch, which authenticates its header
	onlyFinds bool // note nothing, and return a DamageError for accepted losses too

	pos    int64       // where the next batch begins
	next   int64       // the lowest offset that the next batch may have
	header batchHeader // of the batch that was passed last
	lost   []byteRange // the damaged bytes that were passed

	epoch            int32 // the leader epoch that the log has for the offsets in epochOffsets; -1 if it has none
	epochOffsets     OffsetRange
	wasEpochDisputed bool // the batch that was passed last has another epoch than the log

	verifierWindow
}

// byteRange is the positions of a file from the first up to, but not including, the second.
type byteRange struct{ from, to int64 }

// verifierWindow holds a part of the file. A batch of any size passes through it in pieces, which stay in the CPU's cache between
// the read and the checksum.
type verifierWindow struct {
	file      File
	alignment int64 // of the position and the length of a read; 1 without direct I/O
	readTo    int64 // the user will probably want the file up to here
	buf       []byte
	at        int64 // file position of buf[0]
	hasFailed bool  // a read has met an unreadable range
}

const (
	verifierWindowSize = 128 << 10
	pageSize           = vfs.PageSize
	// maxFaultSize is how many bytes one fault can make unreadable, with a margin. A search for the end of a larger range skips pages,
	// because each failed read can take seconds.
	maxFaultSize = 4 << 20
	// maxPassedIntervals is how many index intervals a walk may pass before it reaches its offset. More show that the index lacks entries.
	maxPassedIntervals = 64
)

var (
	errBatchEpoch = errors.New("the leader epoch of the batch is not that of the log")
	// errBothDoubted says that a batch overlaps the following one, and that either of them may have the wrong base offset.
	errBothDoubted = fmt.Errorf("%w: two batches overlap", errBatchOffsets)

	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// openVerifier returns a verifier at the beginning of a segment. The caller must close it.
func (l *Log) openVerifier(s *segment) (*batchVerifier, error) {
	seen, known := l.captureReaderView(), l.damage.Load()
	segments, endOffset, size := l.segmentsAndEnd()
	i := segments.floor(s.baseOffset)
	if i < 0 || segments[i] != s {
		return nil, errSegmentGone
	}
	isActive := i == len(segments)-1
	if !isActive {
		endOffset, size = segments[i+1].baseOffset, s.size.Load()
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return nil, err
	}
	v, isPooled := l.manager.verifiers.Get().(*batchVerifier)
	if !isPooled {
		v = &batchVerifier{verifierWindow: verifierWindow{buf: make([]byte, 0, verifierWindowSize)}}
	}
	*v = batchVerifier{log: l, open: o, seen: seen, known: known, size: size, endOffset: endOffset, isActive: isActive, next: s.baseOffset,
		verifierWindow: verifierWindow{file: o.file.f, alignment: 1, buf: v.buf[:0]}}
	return v, nil
}

func (v *batchVerifier) close() {
	m := v.log.manager
	v.open.file.release()
	*v = batchVerifier{verifierWindow: verifierWindow{buf: v.buf}}
	m.verifiers.Put(v)
}

// seek moves a new verifier to a batch that ends below offset, so that the batch with offset can be compared with the one before it.
func (v *batchVerifier) seek(offset int64) error {
	if offset <= v.next {
		return nil
	}
	e, _, err := v.open.lookupOffset(offset - 1)
	if err != nil {
		return err
	}
	return v.seekBack(int64(e.Value), offset)
}

// seekBack moves to the last index entry at or before pos that the segment confirms, and whose batch ends below offset. The entry
// or its batch may be damaged, so seekBack goes back in growing steps, at worst to the beginning of the segment.
func (v *batchVerifier) seekBack(pos, offset int64) error {
	for step := int64(1); pos > 0; step *= 8 {
		e, _, err := v.open.lookupPosition(pos)
		if err != nil {
			return err
		}
		pos = min(pos, int64(e.Value))
		if pos == 0 {
			break
		}
		h, err := v.headerAt(pos)
		if err != nil && !isCorruptBatch(err) {
			return err
		}
		if err == nil && h.baseOffset >= v.next && h.lastOffset < offset && v.isConfirmedEntry(h, e.Key) {
			v.pos, v.next = pos, h.baseOffset
			return nil
		}
		pos -= step
	}
	return nil
}

// isConfirmedEntry reports whether h is the true header of a batch, given the key of the index entry that points to it. Apache Kafka
// writes one entry for several batches, so the key need not be the batch's own.
func (v *batchVerifier) isConfirmedEntry(h batchHeader, key int64) bool {
	if h.lastOffset == v.open.segment.baseOffset+key || v.isFollowedWithoutGap(h) {
		return true
	}
	following, err := v.headerAt(h.end())
	return err == nil && v.expectsGaps(h) && following.baseOffset > h.lastOffset && v.verifyChecksum(h) == nil
}

func (v *batchVerifier) isFollowedWithoutGap(h batchHeader) bool {
	if h.end() == v.size {
		return h.lastOffset+1 == v.endOffset
	}
	following, err := v.headerAt(h.end())
	return err == nil && following.baseOffset == h.lastOffset+1
}

// expectsGaps reports whether gaps are common around a batch. A compressed legacy message has only its last offset in its header.
func (v *batchVerifier) expectsGaps(h batchHeader) bool {
	cfg := v.log.Config()
	return h.magic < 2 || cfg.Compact || cfg.Mirror || v.next < v.log.denseOffset()
}

// advance moves to the next intact batch that ends at or after offset, and reports whether the segment has one. That batch is then
// v.header. If damage at or after offset comes first, the error is a [DamageError], and a further call goes on behind the damage.
// A loss that has been accepted is passed silently.
func (v *batchVerifier) advance(offset int64) (bool, error) {
	for passed := int64(0); v.pos < v.size; {
		h, err := v.headerAt(v.pos)
		isBefore := err == nil && h.lastOffset < offset
		// The following batch confirms the offsets and the length of an earlier one, so its records need not be read.
		if isBefore && (h.baseOffset == v.next || (h.baseOffset > v.next && v.expectsGaps(h))) && v.isFollowedWithoutGap(h) {
			v.pass(h)
			interval := max(v.log.Config().IndexInterval, pageSize)
			passed += min(h.size, interval)
			if passed/interval > maxPassedIntervals {
				v.open.doubtIndexes("it lacks entries")
			}
			continue
		}
		if err == nil {
			// In an encrypted topic, a lowered base offset must not make the reader pass the batch.
			err = v.verify(h, v.opensAll || isBefore)
		}
		if err != nil {
			if err := v.passDamage(err, offset); err != nil {
				return false, err
			}
			continue
		}
		v.pass(h)
		if !isBefore {
			return true, nil
		}
	}
	return false, v.verifyEnd(offset)
}

func (v *batchVerifier) pass(h batchHeader) {
	v.header, v.pos, v.next = h, h.end(), h.lastOffset+1
	v.wasEpochDisputed = v.isEpochDisputed(h)
}

// verify returns a [CorruptBatchError] if the batch at v.pos is damaged.
func (v *batchVerifier) verify(h batchHeader, opens bool) error {
	if err := v.verifyChecksum(h); err != nil {
		return err
	}
	if err := v.verifyOffsets(h); err != nil {
		return err
	}
	if err := v.verifyEpoch(h); err != nil || !opens {
		return err
	}
	return v.verifySeal(h)
}

func (v *batchVerifier) verifyChecksum(h batchHeader) error {
	b, err := v.bytesAt(h.pos, protocol.BatchMagicPos+5, h.end()+headerPeekSize)
	if err != nil {
		return err
	}
	table, stored, pos := castagnoli, binary.BigEndian.Uint32(b[protocol.BatchMagicPos+1:]), h.pos+protocol.BatchMagicPos+5
	if h.magic < 2 {
		table, stored, pos = crc32.IEEETable, binary.BigEndian.Uint32(b[protocol.BatchMagicPos-4:]), h.pos+protocol.BatchMagicPos
	}
	var sum uint32
	for pos < h.end() {
		if b, err = v.bytesAt(pos, 1, h.end()+headerPeekSize); err != nil {
			return err
		}
		b = b[:min(int64(len(b)), h.end()-pos)]
		sum = crc32.Update(sum, table, b)
		pos += int64(len(b))
	}
	if sum != stored {
		return v.corrupt(h.pos, protocol.ErrBatchCRC)
	}
	return nil
}

func (v *batchVerifier) verifyOffsets(h batchHeader) error {
	if h.baseOffset < v.next || h.lastOffset >= v.endOffset {
		return v.corrupt(h.pos, fmt.Errorf("%w: %d to %d, not within %d to %d", errBatchOffsets, h.baseOffset, h.lastOffset, v.next, v.endOffset-1))
	}
	switch {
	case h.baseOffset == v.next:
		return nil
	case !v.expectsGaps(h):
		return v.verifyAfterRareGap(h)
	case v.isBetweenHoles(h):
		return nil
	}
	// A gap lies before the batch. If damage has raised the base offset, only the following batch shows that.
	following, err := v.headerAt(h.end())
	switch {
	case isCorruptBatch(err):
		return nil
	case err != nil:
		return err
	case following.baseOffset > h.lastOffset:
		return nil
	case following.baseOffset <= v.next+h.lastOffset-h.baseOffset:
		return nil // this batch fits nowhere before the following one, so that one is wrong
	}
	return v.corrupt(h.pos, errBothDoubted)
}

// verifyAfterRareGap is for a batch behind a gap, in a log that has gaps only if it has copied them from a formerly compacted one. More
// likely, damage has raised the base offset. The following batch may be damaged too, so it is not enough that the two do not overlap. The
// batches must go on in order until one continues another, or the segment ends where it should.
func (v *batchVerifier) verifyAfterRareGap(first batchHeader) error {
	if _, isShifted := endOfShiftedBatches(first, v.next, v.headerOrEndAt); isShifted {
		return v.corrupt(first.pos, fmt.Errorf("%w: it begins at %d instead of %d", errBatchOffsets, first.baseOffset, v.next))
	}
	if v.isBetweenHoles(first) {
		return nil
	}
	const maxGaps = 8 // bounds the cost if each batch follows a gap
	for h, gaps := first, 1; gaps <= maxGaps; gaps++ {
		following, err := v.headerAt(h.end())
		switch {
		case h.end() == v.size && (v.isActive || h.lastOffset+1 == v.endOffset), err == nil && following.baseOffset == h.lastOffset+1:
			return nil
		case err != nil && !isCorruptBatch(err):
			return err
		case err != nil, following.baseOffset <= h.lastOffset, following.lastOffset >= v.endOffset:
			return v.corrupt(first.pos, fmt.Errorf("%w: %d to %d follow a gap, and the next batches do not confirm them", errBatchOffsets,
				first.baseOffset, first.lastOffset))
		}
		h = following
	}
	return nil
}

// verifyEpoch rejects a batch that alone contradicts the log's leader epochs. If a neighbor does so too, the epochs are probably
// incomplete, as they can be in a directory of Apache Kafka.
func (v *batchVerifier) verifyEpoch(h batchHeader) error {
	if h.epoch < -1 { // a start that has taken the epochs from the batches has none to compare this one with
		return v.corrupt(h.pos, fmt.Errorf("%w: it is %d", errBatchEpoch, h.epoch))
	}
	if !v.isEpochDisputed(h) || v.wasEpochDisputed {
		return nil
	}
	expected := v.epoch
	// A neighbor with a wrong base offset would be compared with the epoch of other offsets.
	following, err := v.headerAt(h.end())
	isInOrder := following.baseOffset == h.lastOffset+1 || (following.baseOffset > h.lastOffset && v.expectsGaps(h))
	if err == nil && isInOrder && v.isEpochDisputed(following) {
		return nil
	}
	return v.corrupt(h.pos, fmt.Errorf("%w: %d instead of %d", errBatchEpoch, h.epoch, expected))
}

func (v *batchVerifier) isEpochDisputed(h batchHeader) bool {
	if h.epoch == -1 {
		return false
	}
	if h.baseOffset < v.epochOffsets.From || h.baseOffset >= v.epochOffsets.To {
		var entries []EpochEntry
		if c := v.log.epochs.Load(); c != nil {
			entries = c.Entries()
		}
		i := sort.Search(len(entries), func(i int) bool { return entries[i].StartOffset > h.baseOffset })
		v.epoch, v.epochOffsets = -1, OffsetRange{To: math.MaxInt64}
		if i > 0 {
			v.epoch, v.epochOffsets.From = entries[i-1].Epoch, entries[i-1].StartOffset
		}
		if i < len(entries) {
			v.epochOffsets.To = entries[i].StartOffset
		}
		// Epochs never fall. A start that has believed a raised epoch in the first batch has dropped its entry at the next batch.
		if i == 0 && len(entries) > 0 && h.epoch > entries[0].Epoch {
			v.epoch, v.epochOffsets = entries[0].Epoch, OffsetRange{}
		}
	}
	return v.epoch >= 0 && v.epoch != h.epoch
}

// verifySeal decrypts a batch of an encrypted topic. A key that this broker lacks is no damage.
func (v *batchVerifier) verifySeal(h batchHeader) error {
	cfg := v.log.Config()
	if cfg.Cipher == nil {
		return nil
	}
	stored := make([]byte, 0, h.size)
	for pos := h.pos; pos < h.end(); pos = h.pos + int64(len(stored)) {
		b, err := v.bytesAt(pos, 1, h.end())
		if err != nil {
			return err
		}
		stored = append(stored, b[:min(int64(len(b)), h.end()-pos)]...)
	}
	_, err := cfg.appendOpened(stored[:0], stored, v.log.partition.Partition)
	if err == nil || errors.As(err, new(*keys.UnknownKeyError)) {
		return nil
	}
	return v.corrupt(h.pos, err)
}

// verifyEnd is called behind the last batch. It reports the offsets up to the next segment as missing, if they should be there.
func (v *batchVerifier) verifyEnd(offset int64) error {
	missing := OffsetRange{v.next, v.endOffset}
	if v.isActive || missing.From >= missing.To {
		return nil
	}
	v.next = v.endOffset
	if v.endOffset <= v.log.denseOffset() {
		// Compaction may have left the gap. But it writes a new index too, which has no entries behind the end of the file.
		e, slot, err := v.open.lookupOffset(v.endOffset - 1)
		if err != nil || slot < 0 || e.Value == 0 || int64(e.Value) < v.size || v.open.segment.baseOffset+e.Key < missing.From {
			return err
		}
	}
	cause := "the segment ends too early, or the next one is missing"
	return v.report(Damage{From: missing.From, To: missing.To, Cause: cause, IsMissing: true}, offset)
}

// passDamage moves behind the damage at v.pos, which has caused the given error, and reports it. It returns any other error as it is.
func (v *batchVerifier) passDamage(cause error, offset int64) error {
	corrupt, isCorrupt := errors.AsType[*CorruptBatchError](cause)
	if !isCorrupt {
		return cause
	}
	if err := v.log.checkDiskIfUnreadable(cause); err != nil {
		return err
	}
	from := v.pos + 1
	bad, err := v.headerAt(v.pos)
	if err == nil && errors.Is(cause, errBothDoubted) {
		from = bad.end() + 1
	}
	h, err := v.findIntactBatch(from, bad)
	if err != nil {
		return err
	}
	d := Damage{From: v.next, To: h.baseOffset, IsMissing: errors.Is(cause, errShortRegion), Cause: fmt.Sprintf("at position %d: %v", v.pos, corrupt.Err)}
	v.lost = append(v.lost, byteRange{v.pos, h.pos})
	v.pos, v.next, v.wasEpochDisputed = h.pos, h.baseOffset, false
	return v.report(d, offset)
}

// findIntactBatch returns the first intact batch at or after pos. If there is none, the result has the position and the offset of the
// segment's end. bad is the header of the damaged batch, or zero if it has none.
func (v *batchVerifier) findIntactBatch(pos int64, bad batchHeader) (batchHeader, error) {
	// Usually the length is right. Trying it first also passes batches that the damaged one has as the values of its records.
	if bad.size > 0 {
		if h, isDense := endOfShiftedBatches(bad, v.next, v.headerOrEndAt); isDense && h.pos >= pos {
			if _, ok, err := v.resumesAt(h.pos, bad); err != nil || ok || h.pos == v.size {
				return h, err
			}
		}
	}
	const least = protocol.BatchMagicPos + 1
	for start := pos; pos+least <= v.size; {
		b, err := v.bytesAt(pos, least, v.size)
		if errors.Is(err, errUnreadable) {
			pos += max(pos-start-maxFaultSize, 0) / 16
			pos += pageSize - pos%pageSize
			continue
		} else if errors.Is(err, errShortRegion) {
			break
		} else if err != nil {
			return batchHeader{}, err
		}
		for ; len(b) >= least; b, pos = b[1:], pos+1 {
			base := int64(binary.BigEndian.Uint64(b))
			if b[protocol.BatchMagicPos] <= 2 && base >= v.next && base < v.endOffset && binary.BigEndian.Uint32(b[8:]) != 0 {
				break
			}
		}
		if len(b) >= least {
			if h, ok, err := v.resumesAt(pos, bad); ok || err != nil {
				return h, err
			}
			pos++
		}
	}
	return batchHeader{pos: v.size, baseOffset: v.endOffset}, nil
}

// resumesAt reports whether an intact batch begins at pos. No intact batch lies before it, so something else must confirm its base
// offset: the following batch, or what is left of the damaged one.
func (v *batchVerifier) resumesAt(pos int64, bad batchHeader) (h batchHeader, ok bool, err error) {
	h, err = v.headerAt(pos)
	if err == nil && h.baseOffset >= v.next && h.lastOffset < v.endOffset {
		ok = v.isFollowedWithoutGap(h) || (bad.size > 0 && bad.end() == pos && bad.lastOffset+1 == h.baseOffset) || v.isBetweenHoles(h)
		// Zeros can end inside a header, and lower its base offset. So the damaged batch must have room before this one.
		if !ok && v.expectsGaps(h) && h.baseOffset > v.next {
			following, err := v.headerAt(h.end())
			mayEndEarly := v.isActive || v.endOffset <= v.log.denseOffset()
			ok = (h.end() == v.size && mayEndEarly) || (err == nil && following.baseOffset > h.lastOffset)
		}
	}
	if ok {
		err = v.verifyChecksum(h)
	}
	if isCorruptBatch(err) {
		return h, false, nil
	}
	return h, ok, err
}

// isBetweenHoles reports whether a batch fills exactly the offsets between two known holes, as it does if a repair has got only this batch.
func (v *batchVerifier) isBetweenHoles(h batchHeader) bool {
	intact := v.log.withoutHoles([]OffsetRange{{h.baseOffset - 1, h.lastOffset + 2}})
	return slices.Equal(intact, []OffsetRange{{h.baseOffset, h.lastOffset + 1}})
}

// report notes damage. It returns a [DamageError] if the damage keeps a reader from reading on from offset.
func (v *batchVerifier) report(d Damage, offset int64) error {
	l := v.log
	d.File = v.open.segment.path(l.Dir(), logSuffix)
	if v.onlyFinds {
		if d.To <= max(offset, d.From) {
			return nil
		}
		return &DamageError{Damage: d}
	}
	if err := v.noteUnlessChanged(d); err != nil {
		return err
	}
	if list := v.known; list != nil {
		i := slices.IndexFunc(list.Damaged, func(known Damage) bool { return known.To > max(offset, d.From) && known.From < d.To })
		if i >= 0 {
			return list.errorFor(i)
		}
	}
	return nil
}

// noteUnlessChanged notes damage, unless a truncation, compaction or a repair has changed the log during the walk. The bytes may
// then only have seemed to be damaged, and the caller must begin again.
func (v *batchVerifier) noteUnlessChanged(d Damage) error {
	l := v.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Err(); err != nil {
		return err
	}
	if v.seen.truncating || v.seen.truncations != l.truncations.Load() || v.open.segment.gone.Load() || v.known != l.damage.Load() {
		return errSegmentGone
	}
	var err error
	if d.To > l.logStartOffset.Load() {
		err = l.noteDamage(d)
	}
	v.known = l.damage.Load()
	if vfs.IsDiskError(err) {
		return err // more than a sector has failed
	}
	return nil
}

func (v *batchVerifier) corrupt(pos int64, err error) error {
	return &CorruptBatchError{Path: v.open.path, Pos: pos, Err: err}
}

// headerAt parses the header at pos. If the bytes there cannot be a batch of this segment, the error is a [CorruptBatchError].
func (v *batchVerifier) headerAt(pos int64) (batchHeader, error) {
	if pos >= v.size {
		return batchHeader{}, errNoBatch
	}
	b, err := v.bytesAt(pos, min(headerPeekSize, v.size-pos), pos+scanWindow)
	if err != nil {
		return batchHeader{}, err
	}
	h, err := parseBatchHeader(b, pos)
	if err == nil && h.end() > v.size {
		err = protocol.ErrBatchTruncated
	}
	if err != nil {
		return batchHeader{}, v.corrupt(pos, err)
	}
	return h, nil
}

// headerOrEndAt is for a look ahead, which leaves errors to the walk. The end of the segment counts as a batch with the next offset.
func (v *batchVerifier) headerOrEndAt(pos int64) (batchHeader, bool) {
	if pos == v.size {
		return batchHeader{pos: pos, baseOffset: v.endOffset}, true
	}
	h, err := v.headerAt(pos)
	return h, err == nil
}

var errNoBatch = &CorruptBatchError{Err: protocol.ErrBatchTruncated}

// bytesAt returns the bytes that the window has from pos on, which are no fewer than least. If it has to read, it reads up to the
// position wanted or v.readTo. If the file is too short or has a bad sector there, the error is a [CorruptBatchError].
func (v *batchVerifier) bytesAt(pos, least, wanted int64) ([]byte, error) {
	for pos < v.at || pos+least > v.at+int64(len(v.buf)) {
		end := min(max(wanted, v.readTo, pos+least), v.size)
		if v.hasFailed {
			end = min(end, (pos+least+pageSize-1)/pageSize*pageSize) // a larger read could fail because of a sector that is not needed
		}
		v.at = pos - pos%v.alignment
		length := (end - v.at + v.alignment - 1) / v.alignment * v.alignment
		n, err := v.file.ReadAt(v.buf[:min(length, verifierWindowSize)], v.at)
		v.buf = v.buf[:min(int64(n), v.size-v.at)]
		switch {
		case pos+least <= v.at+int64(len(v.buf)):
		case err == nil, errors.Is(err, io.EOF):
			return nil, v.corrupt(pos, fmt.Errorf("%w: it has fewer than %d bytes", errShortRegion, pos+least))
		case errors.Is(err, syscall.EINVAL) && v.alignment > 1:
			v.file, v.alignment = v.open.file.f, 1 // the file system has no direct I/O, or needs larger blocks
		case !vfs.IsUnreadable(err):
			return nil, err
		case v.hasFailed:
			return nil, v.corrupt(pos, errUnreadable)
		default:
			v.hasFailed = true
		}
	}
	return v.buf[pos-v.at:], nil
}
