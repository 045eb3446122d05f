package log

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// cut is the part of one segment that a repair replaces: all bytes between the intact batches around the repaired offsets.
type cut struct {
	segment     *segment
	size, limit int64 // the size of the segment, and the offset at which it ends
	start, end  int64 // file positions
	hasBadBytes bool
	span        OffsetRange // the offsets that the bad bytes may have held
}

// verifyNeighbors returns [ErrRepairOutdated] if the damage reaches further than the replacement, and notes that. A segment that has become
// shorter leaves no bad bytes. The copy would close its end, and the offsets before the copy would pass for a gap.
func (r *replacement) verifyNeighbors() error {
	l, known := r.log, r.log.damage.Load()
	for _, offset := range []int64{r.from - 1, r.to} {
		segments := *l.segments.Load()
		if offset < l.LocalStartOffset() || offset >= l.LogEndOffset() {
			continue
		}
		v, err := l.openVerifier(segments[max(segments.floor(offset), 0)])
		if err != nil {
			return err
		}
		if err = v.seek(offset); err == nil {
			_, err = v.advance(offset)
		}
		v.close()
		if err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
	}
	if l.damage.Load() != known {
		return ErrRepairOutdated
	}
	return nil
}

// findCuts returns the cuts of all segments that overlap the replacement.
func (r *replacement) findCuts() (cuts []cut, err error) {
	l := r.log
	segments, end, activeSize := l.segmentsAndEnd()
	first := segments.floor(r.from)
	if first < 0 || r.to > end {
		return nil, ErrRepairOutdated
	}
	for i := first; i < len(segments) && segments[i].baseOffset < r.to; i++ {
		c := cut{segment: segments[i], size: activeSize, limit: end}
		if i < len(segments)-1 {
			c.size, c.limit = c.segment.size.Load(), segments[i+1].baseOffset
		}
		if err := r.locate(&c); err != nil {
			return nil, err
		}
		// A neighbor may have been damaged since the range was noted. If we removed its bytes, it would look like a gap.
		span := OffsetRange{max(c.span.From, l.LocalStartOffset()), c.span.To}
		if unknown := l.withoutHoles(withoutRange([]OffsetRange{span}, OffsetRange{r.from, r.to})); c.hasBadBytes && len(unknown) > 0 {
			return nil, errors.Join(ErrRepairOutdated, l.noteBadBytes(c.segment, span))
		}
		cuts = append(cuts, c)
	}
	return cuts, nil
}

// leavesBadBytes reports whether the bad bytes of a cut may also be those of offsets outside the replacement.
func (r *replacement) leavesBadBytes(c cut) bool {
	return c.hasBadBytes && (max(c.span.From, r.log.LocalStartOffset()) < r.from || c.span.To > r.to)
}

func (l *Log) noteBadBytes(s *segment, offsets OffsetRange) error {
	return l.noteDamage(Damage{From: offsets.From, To: offsets.To, File: s.path(l.Dir(), logSuffix), Cause: "a repair has found no intact batch there"})
}

func (r *replacement) locate(c *cut) error {
	walk, err := r.log.walkIntactBatches(c.segment, c.size, c.limit, r.from-1)
	if err != nil {
		return err
	}
	defer walk.close()
	c.start, c.end = walk.scan.pos, c.size
	pos, next := c.start, c.segment.baseOffset // what follows the last intact batch
	passBadBytes := func(following int64) {
		if !c.hasBadBytes {
			c.span.From = next
		}
		c.hasBadBytes, c.span.To = true, following
	}
	followsIntact := c.segment.baseOffset == r.from // no offset lies between c.start and the copy
	for walk.next() {
		h := &walk.header
		switch {
		case h.lastOffset < r.from:
			c.start, followsIntact = h.end(), h.lastOffset+1 == r.from
		case pos < h.pos && h.magic < 2:
			first, _ := firstOffsetAndCount(walk.batch, h.lastOffset)
			passBadBytes(first)
		case pos < h.pos:
			passBadBytes(h.baseOffset)
		}
		if h.baseOffset >= r.to {
			c.end = h.pos
			break
		}
		pos, next = h.end(), h.lastOffset+1
	}
	if c.end == c.size && pos < c.size {
		passBadBytes(c.limit)
	}
	// Wrong base offsets can mislead the walk. The repair would then keep a damaged batch under the offsets of another, or remove an intact
	// one. But the size of a copy without gaps tells where its batches have ended.
	if end := c.start + r.size; end != c.end && followsIntact && r.gapCount == 0 && walk.hasBatchAt(end, r.to) {
		c.end, c.hasBadBytes, c.span = end, true, OffsetRange{r.from, r.to}
	}
	return walk.err
}

// isOriginalOf reports whether the copy has the very bytes that the damage has changed. It then fits whatever compaction has done.
func (r *replacement) isOriginalOf(cuts []cut) (bool, error) {
	c := cuts[0]
	if len(cuts) > 1 || c.end-c.start != r.size || r.size == 0 {
		return false, nil
	}
	if r.gapCount == 0 {
		return true, nil // the source has every record, and this log cannot have had fewer in as many bytes
	}
	// Two logs that are compacted differently can have the same size by chance. But if either the checksum of a batch or all that it
	// covers has survived, that identifies the batch.
	o, err := r.log.acquireSegment(c.segment, false)
	if err != nil {
		return false, err
	}
	defer o.file.release()
	var buf, old []byte
	file := r.log.salvaged(o)
	for scan := r.batches(); ; {
		if more, err := scan.scan(); !more {
			return err == nil, err
		}
		batch, err := scan.batchBytes(&buf)
		if err != nil {
			return false, err
		}
		old = slices.Grow(old[:0], len(batch))[:len(batch)]
		if err := readOrZeros(file, old, c.start+scan.header.pos); err != nil {
			return false, err
		}
		crcPos := protocol.BatchMagicPos + 1
		if scan.header.magic < 2 {
			crcPos = protocol.BatchMagicPos - 4
		}
		if !bytes.Equal(old[crcPos:][:4], batch[crcPos:][:4]) && !bytes.Equal(old[crcPos+4:], batch[crcPos+4:]) {
			return false, nil
		}
	}
}

// readOrZeros fills b from a file that damage may have shortened.
func readOrZeros(f File, b []byte, pos int64) error {
	n, err := f.ReadAt(b, pos)
	clear(b[n:])
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// intactBatches walks the intact batches of a segment, and skips all other bytes.
type intactBatches struct {
	open   *openSegment // nil if the segment is empty
	scan   damageTolerantScan
	header batchHeader
	batch  []byte // valid until the next call of next
	err    error
}

// walkIntactBatches begins a walk at or before the batch with offset. The segment has size bytes, and ends at the offset limit.
// The caller must close the walk.
func (l *Log) walkIntactBatches(s *segment, size, limit, offset int64) (*intactBatches, error) {
	w := &intactBatches{}
	if size == 0 {
		return w, nil
	}
	var err error
	if w.open, err = l.acquireSegment(s, false); err != nil {
		return nil, err
	}
	info, err := w.open.file.f.Stat()
	if err != nil {
		w.close()
		return nil, err
	}
	w.scan.reset(l.salvaged(w.open), w.open.path, min(size, info.Size()), s.baseOffset, limit)
	// The index has no checksum, and its entry may point into damage. It counts only if it leads to the intact batch that it names.
	for target := offset; target > s.baseOffset; {
		e, _, err := w.open.lookupOffset(target)
		if err != nil || e.Value == 0 {
			break
		}
		if int64(e.Value) < w.scan.size {
			batch, last, err := w.scan.verifiedBatchAt(int64(e.Value))
			if h, _ := parseBatchHeader(batch, 0); err == nil && s.baseOffset <= h.baseOffset && last <= min(offset, s.baseOffset+e.Key) {
				w.scan.pos, w.scan.next = int64(e.Value), h.baseOffset
				break
			}
		}
		target = min(target, s.baseOffset+e.Key) - 1
	}
	return w, nil
}

func (w *intactBatches) close() {
	if w.open != nil {
		w.open.file.release()
	}
}

// next moves to the next intact batch, and reports whether there is one. If not, the caller checks w.err.
func (w *intactBatches) next() bool {
	s := &w.scan
	for start := s.pos; w.err == nil && s.pos < s.size; {
		batch, _, err := s.verifiedBatchAt(s.pos)
		if isCorruptBatch(err) {
			s.pos, w.err = s.findNextBatchStart(s.pos + 1)
			continue
		}
		if err == nil {
			w.header, err = parseBatchHeader(batch, s.pos)
		}
		w.err = err
		if err != nil {
			break
		}
		s.pos = w.header.end()
		if w.header.baseOffset != s.next && w.header.pos == start { // behind bad bytes, the batch may begin at any offset
			if following, isShifted := endOfShiftedBatches(w.header, s.next, s.headerOrEndAt); isShifted {
				s.pos = following.pos
				continue
			}
		}
		if w.header.baseOffset >= s.next && !w.hasRaisedOffset() {
			w.batch, s.next = batch, w.header.lastOffset+1
			return true
		}
	}
	return false
}

// hasRaisedOffset reports whether the present batch overlaps the following one, and would fit into the gap before itself. No checksum covers
// a base offset.
func (w *intactBatches) hasRaisedOffset() bool {
	h, s := &w.header, &w.scan
	if h.baseOffset == s.next || h.end() >= s.size {
		return false
	}
	following, ok := s.headerOrEndAt(h.end())
	return ok && following.baseOffset <= h.lastOffset && following.baseOffset > s.next+h.lastOffset-h.baseOffset
}

// hasBatchAt reports whether an intact batch with a base offset begins at pos, or the segment ends there and at that offset.
func (w *intactBatches) hasBatchAt(pos, offset int64) bool {
	h, ok := w.scan.headerOrEndAt(pos)
	if !ok || h.baseOffset != offset || pos == w.scan.size {
		return ok && h.baseOffset == offset
	}
	_, _, err := w.scan.verifiedBatchAt(pos)
	return err == nil
}
