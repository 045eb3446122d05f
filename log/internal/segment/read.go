package segment

import (
	"math"
	"sync"
	"time"
)

// UpTo selects the offset at which a read or a search by timestamp stops.
type UpTo int8

const (
	// UpToHighWatermark is for read_uncommitted consumers.
	UpToHighWatermark UpTo = iota
	// UpToLastStable is for read_committed consumers.
	UpToLastStable
	// UpToLogEnd is for followers, and for readers within the broker.
	UpToLogEnd
)

// ReadRequest holds the arguments of a read.
type ReadRequest struct {
	Offset        int64
	MaxBytes      int64
	Sizes         sizeRule
	UpTo          UpTo
	MinOneBatch   bool
	TrustsNothing bool
}

// sizeRule says which size of an encrypted batch counts towards the MaxBytes of a read. Encryption makes a batch larger by
// [protocol.SealOverhead].
type sizeRule bool

const (
	storedSizes sizeRule = false // the encrypted size, which is on the disk and which a follower gets
	OpenedSizes sizeRule = true  // the decrypted size, which a client gets
)

// ReaderView is the state of the log at the moment a lock-free read began. A reader compares it with the log afterwards.
type ReaderView struct {
	Segments    *List
	Truncations uint32
	// Truncating is set if a truncation was in progress. A truncation changes the two fields above first and shortens the files
	// afterwards, so those fields alone would not reveal it.
	Truncating bool
}

// CaptureReaderView is called before a read loads anything else of the log.
func (set *Set) CaptureReaderView() ReaderView {
	return ReaderView{Segments: set.segments.Load(), Truncations: set.Truncations.Load(), Truncating: set.Truncating.Load()}
}

// Read finds the region of one segment that serves a read.
type Read struct {
	ReadRequest
	Set     *Set
	Limit   int64 // the offset at which the readable batches end
	segment *Segment
	size    int64 // of the segment
	limited bool  // Limit is inside this segment or at its end, and below the log end offset

	// end is the file position at which the readable batches end. Only readTrusted uses it.
	end    int64
	Region Region
	// NextOffset begins as the offset that follows the readable part of the segment. If the region ends earlier, it is lowered to
	// the offset that follows the region.
	NextOffset  int64
	FirstTooBig bool
}

// RunOnSegments reads from the first segment that has a batch at or after r.Offset, and returns its index. That is usually the
// segment that would hold the offset, but compaction may have removed the last batches of that segment.
func (r *Read) RunOnSegments(segments List, logEndOffset, activeSize int64) (int, error) {
	if r.Offset >= r.Limit {
		return 0, nil
	}
	last := len(segments) - 1
	if r.Limit < logEndOffset {
		last = segments.Floor(r.Limit)
	}
	for i := segments.Floor(r.Offset); i <= last; i++ {
		r.segment, r.size, r.NextOffset = segments[i], segments[i].Size.Load(), r.Limit
		r.limited = i == last && r.Limit < logEndOffset
		isActive := i == len(segments)-1
		if isActive {
			r.size = activeSize
		} else if i < last {
			r.NextOffset = segments[i+1].BaseOffset
		}
		if (isActive && r.size == 0) || r.segment.BaseOffset >= r.Limit {
			break
		}
		if err := r.run(); err != nil || r.Region.Size() > 0 {
			return i, err
		}
	}
	return 0, nil
}

// run sets r.Region to the batches at or after r.Offset in the segment, if there are any.
func (r *Read) run() error {
	period := r.Set.Period()
	if !r.TrustsNothing {
		// Old bytes can mislead the search for trusted ones, so it proves nothing by failing. The verifier decides then.
		nextOffset := r.NextOffset
		if r.readTrusted(period) && r.Region.mayBeTrusted() {
			return nil
		}
		r.Region.Release()
		r.NextOffset, r.FirstTooBig = nextOffset, false
	}
	return r.readAndVerify(period)
}

// readAndVerify reads and verifies as many batches as fit. Behind the first batch it just stops at anything doubtful, which the next
// read then examines.
func (r *Read) readAndVerify(period int64) error {
	v, err := r.Set.OpenVerifierAt(r.segment, r.Offset)
	if err != nil {
		return err
	}
	defer v.Close()
	if found, err := v.Advance(r.Offset); !found || v.Header.LastOffset >= r.Limit {
		return err
	}
	first := v.Header
	if first.isEmpty() {
		r.Set.MarkEmptyBatch(first.LastOffset)
	}
	counted := func(h *Header) int64 {
		if r.Sizes == OpenedSizes {
			return h.OpenedSize()
		}
		return h.Size
	}
	left := r.MaxBytes - counted(&first)
	if left < 0 && !r.MinOneBatch {
		r.FirstTooBig, r.NextOffset = true, r.Offset
		r.Region = v.Open.Region(first.Pos, r.MaxBytes)
		return nil
	}
	v.ReadTo = v.Pos + min(left, v.Size) + HeaderPeekSize
	for v.Pos < v.Size && left > 0 {
		h, err := v.headerAt(v.Pos)
		if err != nil || counted(&h) > left || h.LastOffset >= r.Limit || v.verify(h, false) != nil {
			break
		}
		if h.isEmpty() {
			r.Set.MarkEmptyBatch(h.LastOffset)
		}
		v.pass(h)
		left -= counted(&h)
	}
	r.NextOffset = v.Next
	r.Region = v.Open.Region(first.Pos, v.Pos-first.Pos)
	// A trusted read that reaches the end of a segment continues at the next segment. That is wrong if batches are missing before it.
	if v.Pos < v.Size || v.Next == v.endOffset {
		v.Open.markChecked(period, ByteRange{first.Pos, v.Pos})
	}
	return nil
}

// readTrusted finds the region by the index and a few headers, without reading the records. It reports false if the region is not
// trusted, or if no batch contains r.Offset.
func (r *Read) readTrusted(period int64) bool {
	writtenFrom := r.segment.Written.TrustedFrom(period)
	if o := r.segment.Open.Load(); writtenFrom >= r.size && (o == nil || o.checked.Load() == nil) {
		return false
	}
	scan, err := r.Set.OpenScanner(r.segment)
	if err != nil {
		return false
	}
	defer scan.Release()
	o := scan.Open
	r.end = r.size
	if r.limited {
		if r.end, err = cachedLimitPosition(scan, r.Limit, r.size, int(r.UpTo)&1); err != nil {
			return false
		}
	}
	// Fast path: a consumer that keeps up asks for an offset at which a recent append has ended. If all later batches fit into
	// MaxBytes, the region is known without reading the index or the file.
	if pos, ok := o.ends.positionOf(r.Offset); ok && pos >= writtenFrom && pos < r.end && r.end-pos <= r.MaxBytes {
		r.Region = o.Region(pos, r.end-pos)
		return true
	}
	if o.SeekScannerToOffset(scan, r.Offset, r.end) != nil {
		return false
	}
	if found, _ := scan.AdvanceToOffset(r.Offset); !found || scan.Header.BaseOffset > r.Offset {
		return false
	}
	first := scan.Header
	// The header behind the region gives r.NextOffset, so the batch there must be trusted too.
	isTrusted := func(end int64) bool {
		return first.Pos >= writtenFrom || o.checked.Load().covers(period, ByteRange{first.Pos, min(end+1, r.size)})
	}
	if !isTrusted(first.End()) {
		return false
	}
	size := r.end - first.Pos
	fitsOpened := r.Set.Config().Cipher != nil && r.Sizes == OpenedSizes && first.OpenedSize() <= r.MaxBytes
	switch {
	case size <= r.MaxBytes:
	case fitsOpened:
		size = r.openedBatchesSize(scan)
	default:
		size, err = r.wholeBatchesSize(scan, first)
	}
	if err != nil || !isTrusted(first.Pos+size) {
		return false
	}
	r.Region = o.Region(first.Pos, size)
	return true
}

// wholeBatchesSize returns the total size of the whole batches that fit into MaxBytes, starting with the batch first. If that batch
// alone is too large, it returns its full size when MinOneBatch is set, and otherwise MaxBytes.
func (r *Read) wholeBatchesSize(scan *Scanner, first Header) (int64, error) {
	if first.Size > r.MaxBytes {
		r.NextOffset = first.LastOffset + 1
		if r.MinOneBatch {
			return first.Size, nil
		}
		r.FirstTooBig = true
		r.NextOffset = r.Offset
		return r.MaxBytes, nil
	}
	// Use the offset index to skip ahead to near the size limit, unless only a short scan is needed anyway.
	limit := first.Pos + r.MaxBytes
	if limit-first.End() > ScanWindow {
		e, _, err := scan.Open.LookupPosition(limit)
		if err != nil {
			return 0, err
		}
		if int64(e.Value) > first.End() {
			scan.Restart(int64(e.Value), r.end)
			scan.Header.Size = first.Size // hint for the scanner: neighboring batches tend to have similar sizes
		}
	}
	pos, err := r.findBatchPastLimit(scan, limit)
	if err != nil && scan.start > first.Pos {
		// The index may be wrong, so scan again from the first batch.
		scan.Restart(first.Pos, r.end)
		pos, err = r.findBatchPastLimit(scan, limit)
	}
	if err != nil {
		return 0, err
	}
	return pos - first.Pos, nil
}

// findBatchPastLimit scans to the first batch that extends beyond the file position limit. It returns the position of that batch, and
// lowers r.NextOffset to its base offset. Without such a batch, it returns the end of the scan.
func (r *Read) findBatchPastLimit(scan *Scanner, limit int64) (int64, error) {
	for {
		if more, err := scan.Scan(); !more {
			return scan.End, err
		}
		if scan.Header.End() > limit {
			r.NextOffset = scan.Header.BaseOffset
			return scan.Header.Pos, nil
		}
	}
}

// openedBatchesSize returns the stored size of the batches whose decrypted sizes fit into MaxBytes. The scanner must be at the
// first batch, and that batch must fit. The function scans every header: the decrypted size of a range depends on the number of
// batches in it, which the index does not record.
func (r *Read) openedBatchesSize(scan *Scanner) (size int64) {
	for left := r.MaxBytes; scan.Header.OpenedSize() <= left; {
		last := scan.Header
		left -= last.OpenedSize()
		size += last.Size
		more, err := scan.Scan()
		if err != nil {
			r.NextOffset = last.LastOffset + 1 // the next read gets the error
		}
		if !more {
			return size
		}
	}
	r.NextOffset = scan.Header.BaseOffset
	return size
}

// cachedLimitPosition returns the file position of the first batch whose last offset is at or above limit, or end if there is no
// such batch. Many reads have the same limit, so the last result is cached in Handle.limits[slot]. Slot 0 is for the high watermark,
// and slot 1 for the last stable offset. A negative slot bypasses that cache.
func cachedLimitPosition(scan *Scanner, limit, end int64, slot int) (int64, error) {
	o := scan.Open
	if pos, ok := o.ends.positionOf(limit); ok && pos <= end {
		return pos, nil
	}
	if slot >= 0 {
		if pos, ok := o.limits[slot].load(limit); ok && pos <= end {
			return pos, nil
		}
	}
	if err := o.SeekScannerToOffset(scan, limit, end); err != nil {
		return 0, err
	}
	found, err := scan.AdvanceToOffset(limit)
	if err != nil {
		return 0, err
	}
	pos := end
	if found {
		pos = scan.Header.Pos
	}
	if slot >= 0 {
		o.limits[slot].store(limit, pos)
	}
	return pos, nil
}

// PositionOf returns the position at which the batch that holds offset begins in a segment, or size if no batch does.
func (set *Set) PositionOf(s *Segment, offset, size int64, slot int) (int64, error) {
	if size == 0 || offset <= s.BaseOffset {
		return 0, nil
	}
	scan, err := set.OpenScanner(s)
	if err != nil {
		return 0, err
	}
	defer scan.Release()
	return cachedLimitPosition(scan, offset, size, slot)
}

// A read verifies batches before it returns them, unless they are trusted: this process has written or verified them within the last
// two minutes. Such bytes are normally still in the page cache, and readers at the end of a log get only such bytes.
//
// Time is counted in periods of one minute, and bytes are trusted in the period of their write or check and in the next one. So
// trust needs no timer, and an append only compares a number.
const TrustPeriod = time.Minute

// Period returns the number of the present period. It never falls while the clock is monotonic.
func (shared *Shared) Period() int64 {
	return int64(shared.Now().Sub(shared.opened) / TrustPeriod)
}

// recentWrites has the position of a segment's first append in each of the last two periods. All later bytes were written after
// that append, also if the segment was truncated in between. Readers need no lock.
type recentWrites [2]offsetPosition

// add is called with the log's lock held, before the append is visible.
func (w *recentWrites) add(period, pos int64) {
	if _, isKnown := w[period&1].load(period); !isKnown {
		w[period&1].store(period, pos)
	}
}

// TrustedFrom returns the position from which on the segment is trusted, or the largest int64.
func (w *recentWrites) TrustedFrom(period int64) int64 {
	from := int64(math.MaxInt64)
	for p := period - 1; p <= period; p++ {
		if pos, ok := w[p&1].load(p); ok {
			from = min(from, pos)
		}
	}
	return from
}

// recentChecks remembers which ranges of a segment's file reads have verified. Several consumers that replay the same records then
// pay for one check.
type recentChecks struct {
	mu     sync.Mutex
	oldest int
	checks [8]struct {
		ByteRange
		period int64
	}
}

func (o *Handle) markChecked(period int64, r ByteRange) {
	if o.checked.Load() == nil {
		o.checked.CompareAndSwap(nil, new(recentChecks))
	}
	c := o.checked.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.checks {
		if known := &c.checks[i]; known.period == period && known.To > 0 && known.From <= r.To && r.From <= known.To {
			known.From, known.To = min(known.From, r.From), max(known.To, r.To)
			return
		}
	}
	c.checks[c.oldest].ByteRange, c.checks[c.oldest].period = r, period
	c.oldest = (c.oldest + 1) % len(c.checks)
}

// covers reports whether all of r was verified in the given period or the one before. c may be nil.
func (c *recentChecks) covers(period int64, r ByteRange) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for hasMoved := true; hasMoved && r.From < r.To; {
		hasMoved = false
		for _, known := range c.checks {
			isRecent := known.period == period || known.period == period-1
			if isRecent && known.From <= r.From && r.From < known.To {
				r.From, hasMoved = known.To, true
			}
		}
	}
	return r.From >= r.To
}
