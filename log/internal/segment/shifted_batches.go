package segment

// maxShiftedBatches is how many neighbors with wrong base offsets are told from batches that follow a gap. It bounds the cost of a gap.
const maxShiftedBatches = 4

// EndOfShiftedBatches is for a batch h that should begin at the offset next, and does not, or is damaged. No checksum covers a base offset,
// and two wrong ones can confirm each other. But if a later batch begins exactly where it would if the batches from h on had no gap, then
// those batches have the offsets in between, whatever their headers say. An intact log with gaps has no such batch.
//
// It returns the header of that batch. headerAt returns false if a position has no header.
func EndOfShiftedBatches(h Header, next int64, headerAt func(pos int64) (Header, bool)) (Header, bool) {
	for range maxShiftedBatches {
		next += h.LastOffset - h.BaseOffset + 1
		var ok bool
		if h, ok = headerAt(h.End()); !ok || h.BaseOffset == next {
			return h, ok
		}
	}
	return Header{}, false
}

// HeaderAhead is for a look ahead, which leaves errors to the scan.
func (s *Scanner) HeaderAhead(pos int64) (Header, bool) {
	if pos >= s.End {
		return Header{}, false
	}
	b, err := s.PeekHeader(pos)
	if err != nil {
		return Header{}, false
	}
	h, err := ParseHeader(b, pos)
	return h, err == nil
}
