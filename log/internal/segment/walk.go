package segment

import "errors"

// ErrStopScan is returned by the callback of [Set.ScanSegment] to end the scan without an error.
var ErrStopScan = errors.New("the scan is done")

// ScanSegment calls see for each batch of a segment that ends at or after offset.
func (set *Set) ScanSegment(s *Segment, offset int64, see func(*Scanner) error) error {
	if s.Size.Load() == 0 {
		return nil
	}
	scan, err := set.OpenLongScanner(s)
	if err != nil {
		return err
	}
	defer scan.Release()
	if offset > s.BaseOffset {
		err = scan.Open.SeekScannerToOffset(scan, offset, scan.End)
	}
	for more := true; more && err == nil; {
		if more, err = scan.AdvanceToOffset(offset); more {
			err = see(scan)
		}
	}
	if err == ErrStopScan { //nolint:errorlint // only the bare sentinel is a success
		return nil
	}
	return err
}

// ScanRange calls see for each batch that overlaps the offset range [from, to), with the segment that holds it.
func (set *Set) ScanRange(segments List, from, to int64, see func(*Segment, *Scanner) error) error {
	for _, s := range segments.From(from) {
		if max(s.BaseOffset, from) >= to {
			break
		}
		err := set.ScanSegment(s, from, func(scan *Scanner) error {
			if scan.Header.BaseOffset >= to {
				return ErrStopScan
			}
			return see(s, scan)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ScanAroundHoles is like [Set.ScanRange], but leaves out the known damage and the accepted losses.
func (set *Set) ScanAroundHoles(segments List, from, to int64, see func(*Segment, *Scanner) error) error {
	list := set.KnownDamage()
	if list == nil {
		return set.ScanRange(segments, from, to, see)
	}
	intact := []OffsetRange{{from, to}}
	for _, d := range list.Damaged {
		intact = WithoutRange(intact, OffsetRange{d.From, d.To})
	}
	for _, accepted := range list.Accepted {
		intact = WithoutRange(intact, accepted)
	}
	for _, r := range intact {
		for _, s := range segments.From(r.From) {
			if max(s.BaseOffset, r.From) >= r.To {
				break
			}
			if err := set.scanIntactRange(s, r, see); err != nil {
				return err
			}
		}
	}
	return nil
}

// scanIntactRange calls see for the batches of a segment that have the offsets of r. The index may lead into the hole before them, so a
// verifier finds the first one.
func (set *Set) scanIntactRange(s *Segment, r OffsetRange, see func(*Segment, *Scanner) error) error {
	if s.Size.Load() == 0 {
		return nil
	}
	v, err := set.OpenVerifierAt(s, r.From)
	if err != nil {
		return err
	}
	defer v.Close()
	v.OnlyFinds = true
	found, err := v.Advance(r.From)
	if damage, isDamaged := errors.AsType[*DamageError](err); isDamaged {
		if damage.From >= r.To {
			return nil
		}
		return v.corrupt(v.Pos, errors.New(damage.Cause)) // it is not in the list yet
	}
	if !found {
		return err
	}
	scan := PooledLongScanner()
	defer scan.Release()
	scan.Reset(v.File, v.Open.Path, v.Header.Pos, v.Size)
	for {
		if more, err := scan.Scan(); !more || scan.Header.BaseOffset >= r.To {
			return err
		}
		// The header behind the range is bad.
		if err := see(s, scan); err != nil || scan.Header.LastOffset+1 >= r.To {
			return err
		}
	}
}

// VerifyBatchAt verifies the batch of a segment that has offset, and lists any damage there.
func (set *Set) VerifyBatchAt(s *Segment, offset int64) error {
	v, err := set.OpenVerifierAt(s, offset)
	if err == nil {
		_, err = v.Advance(offset)
		v.Close()
	}
	return err
}

// FindDamageFromLocked verifies the log from offset to its end, and lists the damage.
func (set *Set) FindDamageFromLocked(offset int64) error {
	for _, s := range set.Segments().From(offset) {
		if err := set.VerifySegmentLocked(s, offset, func(*Header) {}); err != nil {
			return err
		}
	}
	return nil
}

// VerifySegmentLocked verifies a segment from offset on. It lists the damage, and calls see for each intact batch.
func (set *Set) VerifySegmentLocked(s *Segment, offset int64, see func(*Header)) error {
	if s.Size.Load() == 0 {
		return nil
	}
	v, err := set.OpenVerifierAt(s, offset)
	if err != nil {
		return err
	}
	defer v.Close()
	v.OnlyFinds = true
	for more := true; more && err == nil; {
		more, err = v.Advance(offset)
		if more {
			see(&v.Header)
		} else if damage, isDamaged := errors.AsType[*DamageError](err); isDamaged {
			more, err = true, set.AddDamage(damage.Damage)
		}
	}
	return err
}

// EndOfSegment returns the offset after the last batch of a segment that was closed cleanly, with the help of its index. A
// [CorruptBatchError] means that the segment is damaged. If the error wraps ErrBatchOffsets, the offset is returned as well,
// and is correct unless the last batch is the damaged one.
func (set *Set) EndOfSegment(s *Segment) (int64, error) {
	size := s.Size.Load()
	if size == 0 {
		return s.BaseOffset, nil
	}
	scan, err := set.OpenScanner(s)
	if err != nil {
		return 0, err
	}
	defer scan.Release()
	e, _, err := scan.Open.LookupPosition(size - 1)
	if err != nil {
		return 0, err
	}
	scan.Restart(int64(e.Value), size)
	next := s.BaseOffset
	var disorder error
	for {
		ok, err := scan.Scan()
		if err != nil {
			return 0, err
		}
		if !ok {
			return next, disorder
		}
		if scan.Header.BaseOffset < next && disorder == nil {
			disorder = OffsetConflictError(scan.Path, &scan.Header, "the lowest possible is", next)
		}
		next = scan.Header.LastOffset + 1
	}
}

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
