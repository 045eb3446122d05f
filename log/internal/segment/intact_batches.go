package segment

import "errors"

// IntactBatches walks the intact batches of a segment, and skips all other bytes. It is for a repair and a replay, which must agree with
// the readers on which batches those are, so a [Verifier] judges them. It differs from a read in three ways: it reads zeros in the place of
// unreadable pages, it lists no damage, and it passes a batch whose only fault is its leader epoch.
type IntactBatches struct {
	Size, EndOffset int64 // of the segment
	IsActive        bool
	File            *SalvagedFile // nil if the segment is empty

	Header Header // before the first call of Next, it is an empty batch at the place where the walk begins
	Batch  []byte // valid until the next call of Next
	Err    error

	v *Verifier
}

// WalkIntactBatches begins a walk before the batch with offset. repaired are offsets that are still listed as damaged, although a repair
// has just written them. The caller must close the walk.
func (set *Set) WalkIntactBatches(s *Segment, offset int64, repaired OffsetRange) (_ *IntactBatches, err error) {
	w := &IntactBatches{}
	if w.Size, w.EndOffset, w.IsActive, err = set.boundsOf(s); w.Size == 0 || err != nil {
		return w, err
	}
	if w.v, err = set.OpenVerifier(s); err != nil {
		return nil, err
	}
	v := w.v
	w.Size, w.EndOffset, w.IsActive, w.File = v.Size, v.endOffset, v.isActive, set.Salvaged(v.Open)
	v.File, v.OnlyFinds, v.ignoresEpochs, v.repaired = w.File, true, true, repaired
	if err := v.SeekOffset(offset); err != nil {
		w.Close()
		return nil, err
	}
	w.Header.Pos, v.ReadTo = v.Pos, v.Size
	return w, nil
}

// Close releases the segment.
func (w *IntactBatches) Close() {
	if w.v != nil {
		w.v.Close()
	}
}

// MoveTo continues the walk at a position, where the offset next is expected.
func (w *IntactBatches) MoveTo(pos, next int64) { w.v.Pos, w.v.Next = pos, next }

// Next moves to the next intact batch, and reports whether there is one. If not, the caller checks w.Err.
func (w *IntactBatches) Next() bool {
	for w.v != nil && w.Err == nil {
		more, err := w.v.Advance(0)
		if errors.Is(err, ErrDamaged) {
			continue
		}
		if more {
			w.Header = w.v.Header
			w.Batch, err = w.v.appendBatch(w.Batch[:0], w.Header)
		}
		w.Err = err
		return more && err == nil
	}
	return false
}

// FindIntactBatch is for a start that has met a bad batch at pos, where it expected the offset next. It returns the first intact batch behind
// that one. If there is none, the position of the result is the size of the segment. limit is the base offset of the next segment, or the
// largest int64, because the log end offset is not known yet.
func (set *Set) FindIntactBatch(s *Segment, pos, next, limit int64) (Header, error) {
	v, err := set.OpenVerifier(s)
	if err != nil {
		return Header{}, err
	}
	defer v.Close()
	v.Next, v.endOffset = next, limit
	bad, _ := v.headerAt(pos) // zero if it has none
	return v.findIntactBatch(pos+1, bad)
}
