package log

// maxShiftedBatches is how many neighbors with wrong base offsets are told from batches that follow a gap. It bounds the cost of a gap.
const maxShiftedBatches = 4

// endOfShiftedBatches is for a batch h that should begin at the offset next, and does not, or is damaged. No checksum covers a base offset,
// and two wrong ones can confirm each other. But if a later batch begins exactly where it would if the batches from h on had no gap, then
// those batches have the offsets in between, whatever their headers say. An intact log with gaps has no such batch.
//
// It returns the header of that batch. headerAt returns false if a position has no header.
func endOfShiftedBatches(h batchHeader, next int64, headerAt func(pos int64) (batchHeader, bool)) (batchHeader, bool) {
	for range maxShiftedBatches {
		next += h.lastOffset - h.baseOffset + 1
		var ok bool
		if h, ok = headerAt(h.end()); !ok || h.baseOffset == next {
			return h, ok
		}
	}
	return batchHeader{}, false
}

// headerAhead is for a look ahead, which leaves errors to the scan.
func (s *batchScanner) headerAhead(pos int64) (batchHeader, bool) {
	if pos >= s.end {
		return batchHeader{}, false
	}
	b, err := s.peekHeader(pos)
	if err != nil {
		return batchHeader{}, false
	}
	h, err := parseBatchHeader(b, pos)
	return h, err == nil
}
