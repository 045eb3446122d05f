package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sort"
	"sync"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Verifier walks the batches of one segment, and tells the intact ones from damage. A checksum covers a batch from its
// attributes on. The four fields before the checksum are verified in other ways:
//
//	base offset    must not overlap a neighbor, or leave the segment
//	length, magic  a wrong one makes the checksum fail
//	leader epoch   must agree with the log's leader epochs
//
// An offset gap inside a segment is no damage by itself. Compaction leaves such gaps, and followers and mirrors copy them. If
// damage has changed a base offset in a log without gaps, the batch overlaps one of its neighbors. For a gap at the end of a
// segment, see gaps.go.
//
// The verifier lists the damage that it finds, see [Set.AddDamage]. Unless OnlyFinds is set, its user must not hold the log's lock.
type Verifier struct {
	set       *Set
	Open      *Handle
	seen      ReaderView  // the log before Size was loaded
	known     *DamageList // the log's damage at that moment
	Size      int64       // of the segment
	endOffset int64       // base offset of the next segment, or the log end offset
	isActive  bool
	OpensAll  bool // also decrypt each sealed batch, which authenticates its header
	OnlyFinds bool // list nothing, and return a DamageError for accepted losses too

	ignoresEpochs bool
	repaired      OffsetRange // see WalkIntactBatches

	Pos    int64       // where the next batch begins
	Next   int64       // the lowest offset that the next batch may have
	Header Header      // of the batch that was passed last
	Lost   []ByteRange // the damaged bytes that were passed

	epoch            int32 // the leader epoch that the log has for the offsets in epochOffsets; -1 if it has none
	epochOffsets     OffsetRange
	wasEpochDisputed bool // the batch that was passed last has another epoch than the log

	verifierWindow
}

// ByteRange is the positions of a file from the first up to, but not including, the second.
type ByteRange struct{ From, To int64 }

// verifierWindow holds a part of the file. A batch of any size passes through it in pieces, which stay in the CPU's cache between
// the read and the checksum.
type verifierWindow struct {
	File      vfs.File
	Alignment int64 // of the position and the length of a read; 1 without direct I/O
	ReadTo    int64 // the user will probably want the file up to here
	buf       []byte
	at        int64 // file position of buf[0]
	hasFailed bool  // a read has met an unreadable range
}

const (
	VerifierWindowSize = 128 << 10
	// MaxFaultSize is how many bytes one fault can make unreadable, with a margin. A search for the end of a larger range skips pages,
	// because each failed read can take seconds.
	MaxFaultSize = 4 << 20
	// MaxPassedIntervals is how many index intervals a walk may pass before it reaches its offset. More show that the index lacks entries.
	MaxPassedIntervals = 64
)

var (
	errBatchEpoch = errors.New("the leader epoch of the batch is not that of the log")
	// errBothDoubted says that a batch overlaps the following one, and that either of them may have the wrong base offset.
	errBothDoubted = fmt.Errorf("%w: two batches overlap", ErrBatchOffsets)

	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	verifiers  sync.Pool // of *Verifier
)

// ErrNoBatch says that no batch begins where one is expected.
var ErrNoBatch = &CorruptBatchError{Err: protocol.ErrBatchTruncated}

// OpenVerifier returns a verifier at the beginning of a segment. The caller must close it.
func (set *Set) OpenVerifier(s *Segment) (*Verifier, error) {
	seen, known := set.CaptureReaderView(), set.KnownDamage()
	size, endOffset, isActive, err := set.boundsOf(s)
	if err != nil {
		return nil, err
	}
	o, err := set.Acquire(s, false)
	if err != nil {
		return nil, err
	}
	v, isPooled := verifiers.Get().(*Verifier)
	if !isPooled {
		v = &Verifier{verifierWindow: verifierWindow{buf: make([]byte, 0, VerifierWindowSize)}}
	}
	*v = Verifier{set: set, Open: o, seen: seen, known: known, Size: size, endOffset: endOffset, isActive: isActive, Next: s.BaseOffset,
		verifierWindow: verifierWindow{File: o.File.Raw, Alignment: 1, buf: v.buf[:0]}}
	return v, nil
}

// OpenVerifierAt is [Set.OpenVerifier] followed by [Verifier.SeekOffset].
func (set *Set) OpenVerifierAt(s *Segment, offset int64) (*Verifier, error) {
	v, err := set.OpenVerifier(s)
	if err != nil {
		return nil, err
	}
	if err := v.SeekOffset(offset); err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}

// Close releases the segment. The verifier must not be used afterwards.
func (v *Verifier) Close() {
	v.Open.File.Release()
	*v = Verifier{verifierWindow: verifierWindow{buf: v.buf}}
	verifiers.Put(v)
}

// SeekOffset moves a new verifier to a batch that ends below offset, so that the batch with offset can be compared with the one before it.
func (v *Verifier) SeekOffset(offset int64) error {
	if offset <= v.Next {
		return nil
	}
	e, _, err := v.Open.lookupOffset(offset - 1)
	if err != nil {
		return err
	}
	return v.seekBack(int64(e.Value), offset)
}

// seekBack moves to the last index entry at or before pos that the segment confirms, and whose batch ends below offset. The entry
// or its batch may be damaged, so seekBack goes back in growing steps, at worst to the beginning of the segment.
func (v *Verifier) seekBack(pos, offset int64) error {
	for step := int64(1); pos > 0; step *= 8 {
		e, _, err := v.Open.LookupPosition(pos)
		if err != nil {
			return err
		}
		pos = min(pos, int64(e.Value))
		if pos == 0 {
			break
		}
		h, err := v.headerAt(pos)
		if err != nil && !IsCorruptBatch(err) {
			return err
		}
		if err == nil && h.BaseOffset >= v.Next && h.LastOffset < offset && v.isConfirmedEntry(h, e.Key) {
			v.Pos, v.Next = pos, h.BaseOffset
			return nil
		}
		pos -= step
	}
	return nil
}

// isConfirmedEntry reports whether h is the true header of a batch, given the key of the index entry that points to it. Apache Kafka
// writes one entry for several batches, so the key need not be the batch's own.
func (v *Verifier) isConfirmedEntry(h Header, key int64) bool {
	if h.LastOffset == v.Open.Segment.BaseOffset+key || v.isFollowedWithoutGap(h) {
		return true
	}
	following, err := v.headerAt(h.End())
	return err == nil && v.ExpectsGaps(h) && following.BaseOffset > h.LastOffset && v.verifyChecksum(h) == nil
}

func (v *Verifier) isFollowedWithoutGap(h Header) bool {
	if h.End() == v.Size {
		return h.LastOffset+1 == v.endOffset
	}
	following, err := v.headerAt(h.End())
	return err == nil && following.BaseOffset == h.LastOffset+1
}

// ExpectsGaps reports whether gaps are common around a batch. A compressed legacy message has only its last offset in its header.
func (v *Verifier) ExpectsGaps(h Header) bool {
	cfg := v.set.Config()
	return h.Magic < 2 || cfg.Compact || cfg.Mirror || v.Next < v.set.DenseOffset()
}

// Advance moves to the next intact batch that ends at or after offset, and reports whether the segment has one. That batch is then
// v.Header. If damage at or after offset comes first, the error is a [DamageError], and a further call goes on behind the damage.
// A loss that has been accepted is passed silently.
func (v *Verifier) Advance(offset int64) (bool, error) {
	for passed := int64(0); v.Pos < v.Size; {
		h, err := v.headerAt(v.Pos)
		isBefore := err == nil && h.LastOffset < offset
		// The following batch confirms the offsets and the length of an earlier one, so its records need not be read.
		if isBefore && (h.BaseOffset == v.Next || (h.BaseOffset > v.Next && v.ExpectsGaps(h))) && v.isFollowedWithoutGap(h) {
			v.pass(h)
			interval := max(v.set.Config().IndexInterval, vfs.PageSize)
			passed += min(h.Size, interval)
			if passed/interval > MaxPassedIntervals {
				v.Open.doubtIndexes("it lacks entries")
			}
			continue
		}
		if err == nil {
			// In an encrypted topic, a lowered base offset must not make the reader pass the batch.
			err = v.verify(h, v.OpensAll || isBefore)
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

func (v *Verifier) pass(h Header) {
	v.Header, v.Pos, v.Next = h, h.End(), h.LastOffset+1
	v.wasEpochDisputed = v.isEpochDisputed(h)
}

// verify returns a [CorruptBatchError] if the batch at v.Pos is damaged.
func (v *Verifier) verify(h Header, opens bool) error {
	if err := v.verifyChecksum(h); err != nil {
		return err
	}
	if err := v.verifyOffsets(h); err != nil || v.ignoresEpochs {
		return err
	}
	if err := v.verifyEpoch(h); err != nil || !opens {
		return err
	}
	return v.verifySeal(h)
}

func (v *Verifier) verifyChecksum(h Header) error {
	b, err := v.bytesAt(h.Pos, protocol.BatchMagicPos+5, h.End()+HeaderPeekSize)
	if err != nil {
		return err
	}
	table, stored, pos := castagnoli, binary.BigEndian.Uint32(b[protocol.BatchMagicPos+1:]), h.Pos+protocol.BatchMagicPos+5
	if h.Magic < 2 {
		table, stored, pos = crc32.IEEETable, binary.BigEndian.Uint32(b[protocol.BatchMagicPos-4:]), h.Pos+protocol.BatchMagicPos
	}
	var sum uint32
	for pos < h.End() {
		if b, err = v.bytesAt(pos, 1, h.End()+HeaderPeekSize); err != nil {
			return err
		}
		b = b[:min(int64(len(b)), h.End()-pos)]
		sum = crc32.Update(sum, table, b)
		pos += int64(len(b))
	}
	if sum != stored {
		return v.corrupt(h.Pos, protocol.ErrBatchCRC)
	}
	return nil
}

func (v *Verifier) verifyOffsets(h Header) error {
	if h.BaseOffset < v.Next || h.LastOffset >= v.endOffset {
		return v.corrupt(h.Pos, fmt.Errorf("%w: %d to %d, not within %d to %d", ErrBatchOffsets, h.BaseOffset, h.LastOffset, v.Next, v.endOffset-1))
	}
	switch {
	case h.BaseOffset == v.Next:
		return nil
	case !v.ExpectsGaps(h):
		return v.verifyAfterRareGap(h)
	case v.isBetweenHoles(h):
		return nil
	}
	// A gap lies before the batch. If damage has raised the base offset, only the following batch shows that.
	following, err := v.headerAt(h.End())
	switch {
	case IsCorruptBatch(err):
		return nil
	case err != nil:
		return err
	case following.BaseOffset > h.LastOffset:
		return nil
	case following.BaseOffset <= v.Next+h.LastOffset-h.BaseOffset:
		return nil // this batch fits nowhere before the following one, so that one is wrong
	}
	return v.corrupt(h.Pos, errBothDoubted)
}

// verifyAfterRareGap is for a batch behind a gap, in a log that has gaps only if it has copied them from a formerly compacted one. More
// likely, damage has raised the base offset. The following batch may be damaged too, so it is not enough that the two do not overlap. The
// batches must go on in order until one continues another, or the segment ends where it should.
func (v *Verifier) verifyAfterRareGap(first Header) error {
	if _, isShifted := EndOfShiftedBatches(first, v.Next, v.headerOrEndAt); isShifted {
		return v.corrupt(first.Pos, fmt.Errorf("%w: it begins at %d instead of %d", ErrBatchOffsets, first.BaseOffset, v.Next))
	}
	if v.isBetweenHoles(first) {
		return nil
	}
	const maxGaps = 8 // bounds the cost if each batch follows a gap
	for h, gaps := first, 1; gaps <= maxGaps; gaps++ {
		following, err := v.headerAt(h.End())
		switch {
		case h.End() == v.Size && (v.isActive || h.LastOffset+1 == v.endOffset):
			return nil
		case err == nil && following.BaseOffset == h.LastOffset+1:
			return v.verifyChecksum(following) // a damaged batch confirms nothing
		case err != nil && !IsCorruptBatch(err):
			return err
		case err != nil, following.BaseOffset <= h.LastOffset, following.LastOffset >= v.endOffset:
			return v.corrupt(first.Pos, fmt.Errorf("%w: %d to %d follow a gap, and the next batches do not confirm them", ErrBatchOffsets,
				first.BaseOffset, first.LastOffset))
		}
		h = following
	}
	return nil
}

// verifyEpoch rejects a batch that alone contradicts the log's leader epochs. If a neighbor does so too, the epochs are probably
// incomplete, as they can be in a directory of Apache Kafka.
func (v *Verifier) verifyEpoch(h Header) error {
	if h.Epoch < -1 { // a start that has taken the epochs from the batches has none to compare this one with
		return v.corrupt(h.Pos, fmt.Errorf("%w: it is %d", errBatchEpoch, h.Epoch))
	}
	if !v.isEpochDisputed(h) || v.wasEpochDisputed {
		return nil
	}
	expected := v.epoch
	// A neighbor with a wrong base offset would be compared with the epoch of other offsets.
	following, err := v.headerAt(h.End())
	isInOrder := following.BaseOffset == h.LastOffset+1 || (following.BaseOffset > h.LastOffset && following.LastOffset < v.endOffset && v.ExpectsGaps(h))
	if err == nil && isInOrder && v.isEpochDisputed(following) {
		return nil
	}
	return v.corrupt(h.Pos, fmt.Errorf("%w: %d instead of %d", errBatchEpoch, h.Epoch, expected))
}

func (v *Verifier) isEpochDisputed(h Header) bool {
	if h.Epoch == -1 {
		return false
	}
	if h.BaseOffset < v.epochOffsets.From || h.BaseOffset >= v.epochOffsets.To {
		var entries []checkpoint.EpochEntry
		if c := v.set.Epochs.Load(); c != nil {
			entries = c.Entries()
		}
		i := sort.Search(len(entries), func(i int) bool { return entries[i].StartOffset > h.BaseOffset })
		v.epoch, v.epochOffsets = -1, OffsetRange{To: math.MaxInt64}
		if i > 0 {
			v.epoch, v.epochOffsets.From = entries[i-1].Epoch, entries[i-1].StartOffset
		}
		if i < len(entries) {
			v.epochOffsets.To = entries[i].StartOffset
		}
		// Epochs never fall. A start that has believed a raised epoch in the first batch has dropped its entry at the next batch.
		if i == 0 && len(entries) > 0 && h.Epoch > entries[0].Epoch {
			v.epoch, v.epochOffsets = entries[0].Epoch, OffsetRange{}
		}
	}
	return v.epoch >= 0 && v.epoch != h.Epoch
}

// verifySeal decrypts a batch of an encrypted topic. A key that this broker lacks is no damage.
func (v *Verifier) verifySeal(h Header) error {
	cfg := v.set.Config()
	if cfg.Cipher == nil {
		return nil
	}
	stored, err := v.appendBatch(nil, h)
	if err != nil {
		return err
	}
	_, err = cfg.AppendOpened(stored[:0], stored, v.set.Partition.Partition)
	if err == nil || errors.As(err, new(*keys.UnknownKeyError)) {
		return nil
	}
	return v.corrupt(h.Pos, err)
}

// appendBatch appends the stored bytes of a batch to dst.
func (v *Verifier) appendBatch(dst []byte, h Header) ([]byte, error) {
	dst = slices.Grow(dst, int(h.Size))
	for pos := h.Pos; pos < h.End(); {
		b, err := v.bytesAt(pos, 1, h.End())
		if err != nil {
			return dst, err
		}
		b = b[:min(int64(len(b)), h.End()-pos)]
		dst, pos = append(dst, b...), pos+int64(len(b))
	}
	return dst, nil
}

// verifyEnd is called behind the last batch. It reports the offsets up to the next segment as missing, if they should be there.
func (v *Verifier) verifyEnd(offset int64) error {
	missing := OffsetRange{v.Next, v.endOffset}
	if v.isActive || missing.From >= missing.To {
		return nil
	}
	v.Next = v.endOffset
	if v.endOffset <= v.set.DenseOffset() {
		// Compaction may have left the gap. But it writes a new index too, which has no entries behind the end of the file.
		e, slot, err := v.Open.lookupOffset(v.endOffset - 1)
		if err != nil || slot < 0 || e.Value == 0 || int64(e.Value) < v.Size || v.Open.Segment.BaseOffset+e.Key < missing.From {
			return err
		}
	}
	cause := "the segment ends too early, or the next one is missing"
	return v.report(Damage{From: missing.From, To: missing.To, Cause: cause, IsMissing: true}, offset)
}

// passDamage moves behind the damage at v.Pos, which has caused the given error, and reports it. It returns any other error as it is.
func (v *Verifier) passDamage(cause error, offset int64) error {
	corrupt, isCorrupt := errors.AsType[*CorruptBatchError](cause)
	if !isCorrupt {
		return cause
	}
	if err := v.set.CheckDiskIfUnreadable(cause); err != nil {
		return err
	}
	from := v.Pos + 1
	bad, err := v.headerAt(v.Pos)
	if err == nil && errors.Is(cause, errBothDoubted) {
		from = bad.End() + 1
	}
	h, err := v.findIntactBatch(from, bad)
	if err != nil {
		return err
	}
	d := Damage{From: v.Next, To: h.BaseOffset, IsMissing: errors.Is(cause, ErrShortRegion), Cause: fmt.Sprintf("at position %d: %v", v.Pos, corrupt.Err)}
	v.Lost = append(v.Lost, ByteRange{v.Pos, h.Pos})
	v.Pos, v.Next, v.wasEpochDisputed = h.Pos, h.BaseOffset, false
	return v.report(d, offset)
}

// findIntactBatch returns the first intact batch at or after pos. If there is none, the result has the position and the offset of the
// segment's end. bad is the header of the damaged batch, or zero if it has none.
func (v *Verifier) findIntactBatch(pos int64, bad Header) (Header, error) {
	// Usually the length is right. Trying it first also passes batches that the damaged one has as the values of its records.
	if bad.Size > 0 {
		if h, isDense := EndOfShiftedBatches(bad, v.Next, v.headerOrEndAt); isDense && h.Pos >= pos {
			if _, ok, err := v.resumesAt(h.Pos, bad); err != nil || ok || h.Pos == v.Size {
				return h, err
			}
		}
	}
	const least = protocol.BatchMagicPos + 1
	for start := pos; pos+least <= v.Size; {
		b, err := v.bytesAt(pos, least, v.Size)
		if errors.Is(err, ErrUnreadable) {
			pos += max(pos-start-MaxFaultSize, 0) / 16
			pos += vfs.PageSize - pos%vfs.PageSize
			continue
		} else if errors.Is(err, ErrShortRegion) {
			break
		} else if err != nil {
			return Header{}, err
		}
		for ; len(b) >= least; b, pos = b[1:], pos+1 {
			base := int64(binary.BigEndian.Uint64(b))
			if b[protocol.BatchMagicPos] <= 2 && base >= v.Next && base < v.endOffset && binary.BigEndian.Uint32(b[8:]) != 0 {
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
	return Header{Pos: v.Size, BaseOffset: v.endOffset}, nil
}

// resumesAt reports whether an intact batch begins at pos. No intact batch lies before it, so something else must confirm its base
// offset: the following batch, or what is left of the damaged one.
func (v *Verifier) resumesAt(pos int64, bad Header) (h Header, ok bool, err error) {
	h, err = v.headerAt(pos)
	if err == nil && h.BaseOffset >= v.Next && h.LastOffset < v.endOffset {
		ok = v.isFollowedWithoutGap(h) || (bad.Size > 0 && bad.End() == pos && bad.LastOffset+1 == h.BaseOffset)
		// While a start looks for the end of the log, nothing can confirm its last batch. If we gave that batch up, it would be cut off.
		if _, hasNext := v.headerOrEndAt(h.End()); v.endOffset == math.MaxInt64 && (h.End() == v.Size || !hasNext) {
			ok = true
		}
		// Zeros can end inside a header, and lower its base offset. So the damaged batch must have room before this one.
		if !ok && v.ExpectsGaps(h) && h.BaseOffset > v.Next {
			following, err := v.headerAt(h.End())
			mayEndEarly := v.isActive || v.endOffset <= v.set.DenseOffset()
			ok = (h.End() == v.Size && mayEndEarly) || (err == nil && following.BaseOffset > h.LastOffset)
		}
		// Repairs of both neighbors leave their bad bytes around the batch. It then has exactly the offsets that the intact ones leave open.
		if before := v.Next; !ok && h.BaseOffset == before && v.verifyChecksum(h) == nil {
			v.Next = h.LastOffset + 1
			following, err := v.findIntactBatch(h.End(), Header{})
			ok, v.Next = err == nil && following.BaseOffset == v.Next, before
		}
	}
	if ok {
		err = v.verifyChecksum(h)
	}
	if IsCorruptBatch(err) {
		return h, false, nil
	}
	return h, ok, err
}

// isBetweenHoles reports whether a batch fills exactly the offsets between two known holes, as the marker in an accepted loss does.
// A wrong base offset can fit there by chance. The batch then overlaps the following one, unless that has no header.
func (v *Verifier) isBetweenHoles(h Header) bool {
	if following, err := v.headerAt(h.End()); err == nil && following.BaseOffset <= h.LastOffset {
		return false
	}
	own := OffsetRange{h.BaseOffset, h.LastOffset + 1}
	intact := v.set.WithoutHoles([]OffsetRange{{h.BaseOffset - 1, h.LastOffset + 2}})
	return own == v.repaired || slices.Equal(intact, []OffsetRange{own})
}

// report lists damage. It returns a [DamageError] if the damage keeps a reader from reading on from offset.
func (v *Verifier) report(d Damage, offset int64) error {
	set := v.set
	d.File = v.Open.Segment.Path(set.Dir(), LogSuffix)
	if v.OnlyFinds {
		if d.To <= max(offset, d.From) {
			return nil
		}
		return &DamageError{Damage: d}
	}
	if err := v.addUnlessChanged(d); err != nil {
		return err
	}
	if list := v.known; list != nil && d.From < d.To { // bad bytes between two consecutive offsets stop no one
		i := slices.IndexFunc(list.Damaged, func(known Damage) bool { return known.To > max(offset, d.From) && known.From < d.To })
		if i >= 0 {
			return list.ErrorFor(i)
		}
	}
	return nil
}

// addUnlessChanged lists damage, unless a truncation, compaction or a repair has changed the log during the walk. The bytes may
// then only have seemed to be damaged, and the caller must begin again.
func (v *Verifier) addUnlessChanged(d Damage) error {
	set := v.set
	set.Mu.Lock()
	defer set.Mu.Unlock()
	if err := set.Err(); err != nil {
		return err
	}
	if v.seen.Truncating || v.seen.Truncations != set.Truncations.Load() || v.Open.Segment.Gone.Load() || v.known != set.KnownDamage() {
		return ErrGone
	}
	var err error
	if d.To > set.LocalStartOffset() {
		err = set.AddDamage(d)
	}
	v.known = set.KnownDamage()
	if vfs.IsDiskError(err) {
		return err // more than a sector has failed
	}
	return nil
}

func (v *Verifier) corrupt(pos int64, err error) error {
	return &CorruptBatchError{Path: v.Open.Path, Pos: pos, Err: err}
}

// headerAt parses the header at pos. If the bytes there cannot be a batch of this segment, the error is a [CorruptBatchError].
func (v *Verifier) headerAt(pos int64) (Header, error) {
	if pos >= v.Size {
		return Header{}, ErrNoBatch
	}
	b, err := v.bytesAt(pos, min(HeaderPeekSize, v.Size-pos), pos+ScanWindow)
	if err != nil {
		return Header{}, err
	}
	h, err := ParseHeader(b, pos)
	if err == nil && h.End() > v.Size {
		err = protocol.ErrBatchTruncated
	}
	if err != nil {
		return Header{}, v.corrupt(pos, err)
	}
	return h, nil
}

// headerOrEndAt is for a look ahead, which leaves errors to the walk. The end of the segment counts as a batch with the next offset.
func (v *Verifier) headerOrEndAt(pos int64) (Header, bool) {
	if pos == v.Size {
		return Header{Pos: pos, BaseOffset: v.endOffset}, true
	}
	h, err := v.headerAt(pos)
	return h, err == nil
}

// bytesAt returns the bytes that the window has from pos on, which are no fewer than least. If it has to read, it reads up to the
// position wanted or v.ReadTo. If the file is too short or has a bad sector there, the error is a [CorruptBatchError].
func (v *Verifier) bytesAt(pos, least, wanted int64) ([]byte, error) {
	for pos < v.at || pos+least > v.at+int64(len(v.buf)) {
		end := min(max(wanted, v.ReadTo, pos+least), v.Size)
		if v.hasFailed {
			end = min(end, (pos+least+vfs.PageSize-1)/vfs.PageSize*vfs.PageSize) // a larger read could fail because of a sector that is not needed
		}
		v.at = pos - pos%v.Alignment
		length := (end - v.at + v.Alignment - 1) / v.Alignment * v.Alignment
		n, err := v.File.ReadAt(v.buf[:min(length, VerifierWindowSize)], v.at)
		v.buf = v.buf[:min(int64(n), v.Size-v.at)]
		switch {
		case pos+least <= v.at+int64(len(v.buf)):
		case err == nil, errors.Is(err, io.EOF):
			return nil, v.corrupt(pos, fmt.Errorf("%w: it has fewer than %d bytes", ErrShortRegion, pos+least))
		case errors.Is(err, syscall.EINVAL) && v.Alignment > 1:
			v.File, v.Alignment = v.Open.File.Raw, 1 // the file system has no direct I/O, or needs larger blocks
		case !vfs.IsUnreadable(err):
			return nil, err
		case v.hasFailed:
			return nil, v.corrupt(pos, ErrUnreadable)
		default:
			v.hasFailed = true
		}
	}
	return v.buf[pos-v.at:], nil
}
