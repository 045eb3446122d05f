package segment

import (
	"errors"

	"github.com/barnabas-broker/barnabas/log/internal/index"
)

// FindTruncationPoint returns the offset and the size to truncate a segment to. The offset is normally the given one. If that lies in damage or
// just after it, FindTruncationPoint returns the end of the last intact batch.
func (set *Set) FindTruncationPoint(s *Segment, offset int64) (end, size int64, err error) {
	if offset == s.BaseOffset || s.Size.Load() == 0 {
		return offset, 0, nil
	}
	v, err := set.OpenVerifier(s)
	if err != nil {
		return 0, 0, err
	}
	defer v.Close()
	v.OnlyFinds = true
	if err := v.SeekOffset(offset - 1); err != nil {
		return 0, 0, err
	}
	// The walk begins one offset early, because damage that ends at offset would become the log's end.
	for from := offset - 1; ; from = offset {
		found, err := v.Advance(from)
		if damage, ok := errors.AsType[*DamageError](err); ok {
			size = v.Size
			if n := len(v.Lost); n > 0 && v.Lost[n-1].To == v.Pos {
				size = v.Lost[n-1].From
			}
			return min(offset, damage.From), size, nil
		}
		switch {
		case !found:
			return offset, v.Size, err
		case v.Header.LastOffset >= offset:
			return offset, v.Header.Pos, nil
		}
	}
}

// TruncateSegmentLocked truncates the files of the last segment that remains, and prepares it for appends. The transaction index keeps
// its entries for a hole, which lies between the offsets intactEnd and end.
func (set *Set) TruncateSegmentLocked(s *Segment, pos, intactEnd, end int64) error {
	o, x, err := set.OpenForAppendLocked(s)
	if err != nil {
		return err
	}
	if err := truncateIndexes(x, s, intactEnd); err != nil {
		return err
	}
	if aborts := s.TxnIndex.Load(); aborts != nil {
		if err := aborts.TruncateTo(end); err != nil {
			return err
		}
	}
	if err := o.File.Raw.Truncate(pos); err != nil {
		return err
	}
	s.bytesSinceIndex, s.HasUnreadableEnd = 0, false
	if pos == 0 {
		s.FirstTimestamp, s.Created = TimestampUnknown, set.NowMs()
	}
	if err := set.rescanMaxTimestampLocked(s, x, o); err != nil {
		return err
	}
	// The positions cached with the open segment are wrong now. Closing it drops them.
	return set.CloseSegmentLocked(s)
}

// truncateIndexes removes the entries for offset and above.
func truncateIndexes(x *Indexes, s *Segment, offset int64) error {
	relative := offset - s.BaseOffset
	if err := x.Offsets.TruncateAbove(relative-1, false); err != nil {
		return err
	}
	if err := x.Times.TruncateAbove(relative-1, true); err != nil {
		return err
	}
	x.LastTime = index.Entry{Key: NoTimestamp}
	if e, ok := x.Times.Last(); ok {
		x.LastTime = e
	}
	return nil
}

// rescanMaxTimestampLocked recomputes the largest timestamp after a truncation. It is either the timestamp of the newest
// time index entry or that of a later batch.
func (set *Set) rescanMaxTimestampLocked(s *Segment, x *Indexes, o *Handle) error {
	largest, at := x.LastTime.Key, s.BaseOffset+int64(x.LastTime.Value)
	e, _, err := o.ignoreUnreadableIndex(x.Offsets.Lookup(int64(x.LastTime.Value), false))
	if err != nil {
		return err
	}
	later, laterAt, err := o.largestTimestampFrom(int64(e.Value), false)
	if IsCorruptBatch(err) {
		later, err = max(later, set.NowMs()), nil // the batches behind the damage may be that young
	}
	if err != nil {
		return err
	}
	if later > largest {
		largest, at = later, laterAt
	}
	s.MaxTimestamp.Store(largest)
	s.MaxTimestampOffset = at
	return nil
}
