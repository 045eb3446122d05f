package segment

import "errors"

// ErrStopScan is returned by the callback of [Set.ScanSegment] to end the scan without an error.
var ErrStopScan = errors.New("the scan is done")

// ScanSegment calls see for each batch of a segment that ends at or after offset.
func (set *Set) ScanSegment(s *Segment, offset int64, see func(*Scanner) error) error {
	if s.Size.Load() == 0 {
		return nil
	}
	o, err := set.Acquire(s, false)
	if err != nil {
		return err
	}
	defer o.File.Release()
	scan := PooledLongScanner()
	defer scan.Release()
	scan.Reset(o.File.Raw, o.Path, 0, s.Size.Load())
	if offset > s.BaseOffset {
		err = o.SeekScannerToOffset(scan, offset, scan.End)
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
	for _, s := range segments[max(0, segments.Floor(from)):] {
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
		for _, s := range segments[max(0, segments.Floor(r.From)):] {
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
	v, err := set.OpenVerifier(s)
	if err != nil {
		return err
	}
	defer v.Close()
	v.OnlyFinds = true
	if err := v.SeekOffset(r.From); err != nil {
		return err
	}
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

// FindDamageFromLocked verifies the log from offset to its end, and notes the damage.
func (set *Set) FindDamageFromLocked(offset int64) error {
	segments := set.Segments()
	for _, s := range segments[max(0, segments.Floor(offset)):] {
		if err := set.VerifySegmentLocked(s, offset, func(*Header) {}); err != nil {
			return err
		}
	}
	return nil
}

// VerifySegmentLocked verifies a segment from offset on. It notes the damage, and calls see for each intact batch.
func (set *Set) VerifySegmentLocked(s *Segment, offset int64, see func(*Header)) error {
	if s.Size.Load() == 0 {
		return nil
	}
	v, err := set.OpenVerifier(s)
	if err != nil {
		return err
	}
	defer v.Close()
	v.OnlyFinds = true
	err = v.SeekOffset(offset)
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
	o, err := set.Acquire(s, false)
	if err != nil {
		return 0, err
	}
	defer o.File.Release()
	e, _, err := o.LookupPosition(size - 1)
	if err != nil {
		return 0, err
	}
	scan := PooledScanner()
	defer scan.Release()
	scan.Reset(o.File.Raw, o.Path, int64(e.Value), size)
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
			disorder = OffsetConflictError(o.Path, &scan.Header, "the lowest possible is", next)
		}
		next = scan.Header.LastOffset + 1
	}
}
