package log

import (
	"errors"
	"math"
	"os"

	"github.com/barnabas-broker/barnabas/log/internal/index"
)

// ReadLocal returns whole batches, starting with the one that contains offset. It returns at most about maxBytes, and stops at
// the limit that upTo selects. If the first batch is larger than maxBytes, it returns all of it when minOneBatch is set,
// and otherwise only its first maxBytes bytes, which is what old consumers expect. Aborted transactions are looked up only
// for UpToLastStable.
//
// If offset is between the limit and the log end offset, inclusive, the returned region is empty. If offset is above the
// log end offset or below [Log.LocalStartOffset], the error is an [OffsetOutOfRangeError]. [Log.ReadForClient] also reads
// the object store.
//
// The batches are verified, unless they are trusted (see trust.go). The region ends before any damage, and a read that begins at
// damage fails with a [DamageError].
func (l *Log) ReadLocal(offset int64, maxBytes int, upTo UpTo, minOneBatch bool) (FetchData, error) {
	return l.readLocal(readRequest{offset: offset, maxBytes: int64(maxBytes), upTo: upTo, minOneBatch: minOneBatch})
}

// ReadVerified is [Log.ReadLocal] with at least one batch, but it verifies trusted batches too. It is for readers that keep what
// they read, such as an upload.
func (l *Log) ReadVerified(offset int64, maxBytes int, upTo UpTo) (FetchData, error) {
	return l.readLocal(readRequest{offset: offset, maxBytes: int64(maxBytes), upTo: upTo, minOneBatch: true, trustsNothing: true})
}

// readRequest holds the arguments of a read.
type readRequest struct {
	offset        int64
	maxBytes      int64
	sizes         sizeRule
	upTo          UpTo
	minOneBatch   bool
	trustsNothing bool
}

// sizeRule says which size of an encrypted batch counts towards the maxBytes of a read. Encryption makes a batch larger by
// [protocol.SealOverhead].
type sizeRule bool

const (
	storedSizes sizeRule = false // the encrypted size, which is on the disk and which a follower gets
	openedSizes sizeRule = true  // the decrypted size, which a client gets
)

// readLocal implements [Log.ReadLocal]. A read takes no lock, so retention, compaction or a truncation can change the files while
// it runs. readLocal repeats a read that such a change may have disturbed.
func (l *Log) readLocal(q readRequest) (FetchData, error) {
	q.maxBytes = max(q.maxBytes, 0)
	for {
		seen := l.captureReaderView()
		data, err := l.read(q)
		if q.upTo == UpToLastStable && err == nil && (seen.truncating || l.truncations.Load() != seen.truncations) {
			// A truncation ran during the read, so retry. It may have removed an abort marker and its index entry after the
			// last stable offset was loaded, and the aborted records would then appear to be committed.
			data.Region.Release()
			err = errSegmentGone
		}
		if err == nil {
			return data, nil
		}
		if l.changedSince(seen, err) {
			continue
		}
		return data, l.fail("read", err)
	}
}

// readerView is the state of the log at the moment a lock-free read began. See changedSince.
type readerView struct {
	segments    *segmentList
	truncations uint32
	// truncating is set if a truncation was in progress. A truncation changes the two fields above first and shortens the files
	// afterwards, so those fields alone would not reveal it.
	truncating bool
}

func (l *Log) captureReaderView() readerView {
	return readerView{segments: l.segments.Load(), truncations: l.truncations.Load(), truncating: l.truncating.Load()}
}

// changedSince reports whether err may have been caused by a change to the log since v was taken: a segment was deleted
// before its file was opened, or batches were truncated while they were being read. If so, the reader should retry.
func (l *Log) changedSince(v readerView, err error) bool {
	var outOfRange *OffsetOutOfRangeError
	if errors.As(err, &outOfRange) {
		return false
	}
	if errors.Is(err, errSegmentGone) || v.truncating {
		// The goroutine that removes segments or truncates their files holds mu until it is done. Wait for that.
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.Err() == nil
	}
	return l.captureReaderView() != v && l.Err() == nil
}

// read makes one attempt to read. The result comes from a single segment, even if maxBytes would allow more.
func (l *Log) read(q readRequest) (FetchData, error) {
	offset, upTo := q.offset, q.upTo
	data := FetchData{FirstOffset: offset, NextOffset: offset, HighWatermark: l.highWatermark.Load(), LastStableOffset: l.LastStableOffset()}
	// Load the segments after the last stable offset, so that they contain the markers of all transactions below that offset. An
	// older list could lack the segment with an abort marker, and the aborted records would appear to be committed.
	segments, end, activeSize := l.segmentsAndEnd()
	// Load this after the segments. Deletion raises the log start offset before it removes segments, so this value is
	// never older than the list.
	data.LogStartOffset = l.logStartOffset.Load()
	if err := l.Err(); err != nil {
		return data, err
	}
	if offset < data.LogStartOffset || offset > end || offset < segments[0].baseOffset {
		return data, &OffsetOutOfRangeError{Partition: l.partition, Asked: offset, LogStart: data.LogStartOffset, End: end}
	}
	limit := end
	switch upTo {
	case UpToHighWatermark:
		limit = min(data.HighWatermark, end)
	case UpToLastStable:
		limit = min(data.LastStableOffset, end)
	}
	if q.maxBytes == 0 && !q.minOneBatch {
		return data, nil
	}
	// Read up to the next range that is damaged or given up. If there is no batch before it, fail or go on behind it.
	for list := l.damage.Load(); q.offset < limit; {
		barrier, damage := list.firstFrom(q.offset)
		undecided := l.undecided.Load()
		if upTo == UpToLastStable {
			first, cause, err := l.firstUndecided(list, q.offset)
			if err != nil {
				return data, err
			}
			if first < barrier.From {
				barrier.From, damage = first, cause
			}
		}
		r := segmentRead{readRequest: q, log: l, limit: min(limit, barrier.From)}
		r.trustsNothing = q.trustsNothing || barrier.From < limit
		i, err := r.runOnSegments(segments, end, activeSize)
		switch {
		case err != nil:
			return data, err
		case r.region.Size() > 0:
			if upTo == UpToLastStable {
				// A transaction whose abort marker was given up must not be listed behind that marker. The consumer would never see the
				// marker, and would skip the producer's later records too. So the search begins at q.offset.
				data.AbortedTransactions, err = l.abortedBetween(segments, i, q.offset, r.nextOffset)
				if err == nil && (l.damage.Load() != list || l.undecided.Load() != undecided) {
					err = errSegmentGone // an index may have been rebuilt without batches that the old list has as intact
				}
				if err != nil {
					r.region.Release()
					return data, err
				}
			}
			data.Region, data.NextOffset, data.FirstBatchTooBig = r.region, r.nextOffset, r.firstTooBig
			return data, nil
		case barrier.From >= limit:
			return data, nil
		case damage != nil:
			return data, damage
		}
		q.offset = barrier.To
	}
	return data, nil
}

// segmentRead finds the region of one segment that serves a read.
type segmentRead struct {
	readRequest
	log     *Log
	limit   int64 // the offset at which the readable batches end
	segment *segment
	size    int64 // of the segment
	limited bool  // limit is inside this segment or at its end, and below the log end offset

	// end is the file position at which the readable batches end. Only readTrusted uses it.
	end    int64
	region Region
	// nextOffset begins as the offset that follows the readable part of the segment. If the region ends earlier, it is lowered to
	// the offset that follows the region.
	nextOffset  int64
	firstTooBig bool
}

// runOnSegments reads from the first segment that has a batch at or after r.offset, and returns its index. That is usually the
// segment that would hold the offset, but compaction may have removed the last batches of that segment.
func (r *segmentRead) runOnSegments(segments segmentList, logEndOffset, activeSize int64) (int, error) {
	if r.offset >= r.limit {
		return 0, nil
	}
	last := len(segments) - 1
	if r.limit < logEndOffset {
		last = segments.floor(r.limit)
	}
	for i := segments.floor(r.offset); i <= last; i++ {
		r.segment, r.size, r.nextOffset = segments[i], segments[i].size.Load(), r.limit
		r.limited = i == last && r.limit < logEndOffset
		isActive := i == len(segments)-1
		if isActive {
			r.size = activeSize
		} else if i < last {
			r.nextOffset = segments[i+1].baseOffset
		}
		if (isActive && r.size == 0) || r.segment.baseOffset >= r.limit {
			break
		}
		if err := r.run(); err != nil || r.region.Size() > 0 {
			return i, err
		}
	}
	return 0, nil
}

// run sets r.region to the batches at or after r.offset in the segment, if there are any.
func (r *segmentRead) run() error {
	period := r.log.manager.period()
	if !r.trustsNothing {
		// Old bytes can mislead the search for trusted ones, so it proves nothing by failing. The verifier decides then.
		nextOffset := r.nextOffset
		if r.readTrusted(period) && r.region.mayBeTrusted() {
			return nil
		}
		r.region.Release()
		r.nextOffset, r.firstTooBig = nextOffset, false
	}
	return r.readAndVerify(period)
}

// setRegion makes a range of the file the result.
func (r *segmentRead) setRegion(o *openSegment, pos, size int64) {
	o.file.refs.Add(1) // the caller has a reference, so the file is open
	r.region = Region{file: o.file, pos: pos, size: size}
	if r.log.Config().Cipher != nil {
		r.region.encrypted = o
	}
}

// readAndVerify reads and verifies as many batches as fit. Behind the first batch it just stops at anything doubtful, which the next
// read then examines.
func (r *segmentRead) readAndVerify(period int64) error {
	v, err := r.log.openVerifier(r.segment)
	if err != nil {
		return err
	}
	defer v.close()
	if err := v.seek(r.offset); err != nil {
		return err
	}
	if found, err := v.advance(r.offset); !found || v.header.lastOffset >= r.limit {
		return err
	}
	first := v.header
	if first.isEmpty() {
		r.log.noteEmptyBatch(first.lastOffset)
	}
	counted := func(h *batchHeader) int64 {
		if r.sizes == openedSizes {
			return h.openedSize()
		}
		return h.size
	}
	left := r.maxBytes - counted(&first)
	if left < 0 && !r.minOneBatch {
		r.firstTooBig, r.nextOffset = true, r.offset
		r.setRegion(v.open, first.pos, r.maxBytes)
		return nil
	}
	v.readTo = v.pos + min(left, v.size) + headerPeekSize
	for v.pos < v.size && left > 0 {
		h, err := v.headerAt(v.pos)
		if err != nil || counted(&h) > left || h.lastOffset >= r.limit || v.verify(h, false) != nil {
			break
		}
		if h.isEmpty() {
			r.log.noteEmptyBatch(h.lastOffset)
		}
		v.pass(h)
		left -= counted(&h)
	}
	r.nextOffset = v.next
	r.setRegion(v.open, first.pos, v.pos-first.pos)
	// A trusted read that reaches the end of a segment continues at the next segment. That is wrong if batches are missing before it.
	if v.pos < v.size || v.next == v.endOffset {
		v.open.noteChecked(period, byteRange{first.pos, v.pos})
	}
	return nil
}

// readTrusted finds the region by the index and a few headers, without reading the records. It reports false if the region is not
// trusted, or if no batch contains r.offset.
func (r *segmentRead) readTrusted(period int64) bool {
	l := r.log
	writtenFrom := r.segment.written.trustedFrom(period)
	if o := r.segment.open.Load(); writtenFrom >= r.size && (o == nil || o.checked.Load() == nil) {
		return false
	}
	o, err := l.acquireSegment(r.segment, false)
	if err != nil {
		return false
	}
	defer o.file.release()
	scan := l.manager.pooledScanner()
	defer l.manager.scanners.Put(scan)
	r.end = r.size
	if r.limited {
		if r.end, err = cachedLimitPosition(o, scan, r.limit, r.size, int(r.upTo)&1); err != nil {
			return false
		}
	}
	// Fast path: a consumer that keeps up asks for an offset at which a recent append has ended. If all later batches fit into
	// maxBytes, the region is known without reading the index or the file.
	if pos, ok := o.tail.positionOf(r.offset); ok && pos >= writtenFrom && pos < r.end && r.end-pos <= r.maxBytes {
		r.setRegion(o, pos, r.end-pos)
		return true
	}
	if o.seekScannerToOffset(scan, r.offset, r.end) != nil {
		return false
	}
	if found, _ := scan.advanceToOffset(r.offset); !found || scan.header.baseOffset > r.offset {
		return false
	}
	first := scan.header
	// The header behind the region gives r.nextOffset, so the batch there must be trusted too.
	isTrusted := func(end int64) bool {
		return first.pos >= writtenFrom || o.checked.Load().covers(period, byteRange{first.pos, min(end+1, r.size)})
	}
	if !isTrusted(first.end()) {
		return false
	}
	size := r.end - first.pos
	fitsOpened := l.Config().Cipher != nil && r.sizes == openedSizes && first.openedSize() <= r.maxBytes
	switch {
	case size <= r.maxBytes:
	case fitsOpened:
		size = r.openedBatchesSize(scan)
	default:
		size, err = r.wholeBatchesSize(o, scan, first)
	}
	if err != nil || !isTrusted(first.pos+size) {
		return false
	}
	r.setRegion(o, first.pos, size)
	return true
}

// wholeBatchesSize returns the total size of the whole batches that fit into maxBytes, starting with the batch first. If that batch
// alone is too large, it returns its full size when minOneBatch is set, and otherwise maxBytes.
func (r *segmentRead) wholeBatchesSize(o *openSegment, scan *batchScanner, first batchHeader) (int64, error) {
	if first.size > r.maxBytes {
		r.nextOffset = first.lastOffset + 1
		if r.minOneBatch {
			return first.size, nil
		}
		r.firstTooBig = true
		r.nextOffset = r.offset
		return r.maxBytes, nil
	}
	// Use the offset index to skip ahead to near the size limit, unless only a short scan is needed anyway.
	limit := first.pos + r.maxBytes
	if limit-first.end() > scanWindow {
		e, _, err := o.lookupPosition(limit)
		if err != nil {
			return 0, err
		}
		if int64(e.Value) > first.end() {
			scan.reset(o.file.f, o.path, int64(e.Value), r.end)
			scan.header.size = first.size // hint for the scanner: neighboring batches tend to have similar sizes
		}
	}
	pos, nextOffset, ok, err := scan.findBatchPastLimit(limit)
	if err != nil && scan.start > first.pos {
		// The index may be wrong, so scan again from the first batch.
		scan.reset(o.file.f, o.path, first.pos, r.end)
		pos, nextOffset, ok, err = scan.findBatchPastLimit(limit)
	}
	if err != nil {
		return 0, err
	}
	if ok {
		r.nextOffset = nextOffset
	}
	return pos - first.pos, nil
}

// openedBatchesSize returns the stored size of the batches whose decrypted sizes fit into maxBytes. The scanner must be at the
// first batch, and that batch must fit. The function scans every header: the decrypted size of a range depends on the number of
// batches in it, which the index does not record.
func (r *segmentRead) openedBatchesSize(scan *batchScanner) (size int64) {
	for left := r.maxBytes; scan.header.openedSize() <= left; {
		last := scan.header
		left -= last.openedSize()
		size += last.size
		more, err := scan.scan()
		if err != nil {
			r.nextOffset = last.lastOffset + 1 // the next read gets the error
		}
		if !more {
			return size
		}
	}
	r.nextOffset = scan.header.baseOffset
	return size
}

// cachedLimitPosition returns the file position of the first batch whose last offset is at or above limit, or end if there is no
// such batch. Many reads have the same limit, so the last result is cached in o.limits[slot]. Slot 0 is for the high watermark,
// and slot 1 for the last stable offset. A negative slot bypasses that cache.
func cachedLimitPosition(o *openSegment, scan *batchScanner, limit, end int64, slot int) (int64, error) {
	if pos, ok := o.tail.positionOf(limit); ok && pos <= end {
		return pos, nil
	}
	if slot >= 0 {
		if pos, ok := o.limits[slot].load(limit); ok && pos <= end {
			return pos, nil
		}
	}
	if err := o.seekScannerToOffset(scan, limit, end); err != nil {
		return 0, err
	}
	found, err := scan.advanceToOffset(limit)
	if err != nil {
		return 0, err
	}
	pos := end
	if found {
		pos = scan.header.pos
	}
	if slot >= 0 {
		o.limits[slot].store(limit, pos)
	}
	return pos, nil
}

// abortedBetween returns the aborted transactions that overlap the offset range [first, end). segments[place] is the
// segment from which the first batch of that range was read.
func (l *Log) abortedBetween(segments segmentList, place int, first, end int64) ([]AbortedTransaction, error) {
	txns, err := l.collectAborted(segments[place:], first, end)
	if err != nil || len(txns) == 0 {
		return nil, err
	}
	aborted := make([]AbortedTransaction, len(txns))
	for i, t := range txns {
		aborted[i] = AbortedTransaction{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset}
	}
	return aborted, nil
}

// collectAborted searches the transaction indexes of segments for aborted transactions that overlap the offsets [first, end). A
// transaction is listed in the segment of its abort marker, so the search can continue in segments after end.
//
// It rebuilds a damaged index, so the caller must not hold l.mu. It knows nothing of undecided transactions, see [Log.AbortedTxnsIn].
func (l *Log) collectAborted(segments segmentList, first, end int64) ([]AbortedTxn, error) {
	var txns []AbortedTxn
	for _, s := range segments {
		x := s.txnIndex.Load()
		if x == nil {
			continue
		}
		more, done, err := x.CollectAbortedTxns(txns, first, end)
		if errors.Is(err, index.ErrCorruptTxnIndex) {
			if err = l.rebuildTxnIndex(s, x); err == nil {
				x = s.txnIndex.Load()
				more, done, err = x.CollectAbortedTxns(txns, first, end)
			}
		}
		if s.gone.Load() || s.txnIndex.Load() != x {
			// The segment or its index was deleted or replaced. The file just read may be the index of its compacted replacement, which
			// omits the transactions that compaction removed.
			return nil, errSegmentGone
		}
		if l.closed.Load() {
			// The log's directory may have been renamed. The index file would then be missing.
			return nil, ErrClosed
		}
		if errors.Is(err, index.ErrCorruptTxnIndex) {
			return nil, &StorageError{Dir: l.DataDir(), Op: "rebuild a transaction index", Err: err, Temporary: true}
		}
		txns = more
		if err != nil || done {
			return txns, err
		}
	}
	return txns, nil
}

// BytesFrom returns the total number of bytes that can be read between offset and the limit that upTo selects. Callers use it to decide
// whether a waiting fetch can be completed. It does no I/O while offset is at the limit.
//
// It returns [EnoughBytes] if waiting would be useless, which happens in two cases. The first is that a read would fail. The second is that
// offset is in an earlier segment than the limit: a read stops at the end of its segment, so new records would not make it larger.
func (l *Log) BytesFrom(offset int64, upTo UpTo) int64 {
	for {
		seen := l.captureReaderView()
		n, err := l.bytesFrom(offset, upTo)
		if err == nil {
			return n
		}
		if !l.changedSince(seen, err) {
			return EnoughBytes
		}
	}
}

// EnoughBytes is returned by [Log.BytesFrom] if a fetch has nothing to wait for.
const EnoughBytes = math.MaxInt64

func (l *Log) bytesFrom(offset int64, upTo UpTo) (int64, error) {
	segments, end, activeSize := l.segmentsAndEnd()
	limit := end
	switch upTo {
	case UpToHighWatermark:
		limit = min(l.highWatermark.Load(), end)
	case UpToLastStable:
		limit = min(l.LastStableOffset(), end)
	}
	offset = l.damage.Load().passAccepted(offset)
	if offset >= limit {
		return 0, nil
	}
	offset = max(offset, l.logStartOffset.Load())
	first, last := segments.floor(offset), segments.floor(limit)
	if first < 0 {
		return 0, os.ErrNotExist // the log has just been truncated
	}
	var n int64
	for i := first; i <= last; i++ {
		s := segments[i]
		size := s.size.Load()
		if i == len(segments)-1 {
			size = activeSize
		}
		if i == last && limit < end {
			pos, err := l.positionOf(s, limit, size, int(upTo)&1)
			if err != nil {
				return 0, err
			}
			size = pos
		}
		if i == first && offset > s.baseOffset {
			pos, err := l.positionOf(s, offset, size, -1)
			if err != nil {
				return 0, err
			}
			size -= min(pos, size)
		}
		if i < last && size > 0 {
			return EnoughBytes, nil
		}
		n += size
	}
	return n, nil
}

// positionOf returns the position at which the batch that holds offset begins in a segment, or size if no batch does.
func (l *Log) positionOf(s *segment, offset, size int64, slot int) (int64, error) {
	if size == 0 || offset <= s.baseOffset {
		return 0, nil
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return 0, err
	}
	defer o.file.release()
	scan := l.manager.pooledScanner()
	defer l.manager.scanners.Put(scan)
	return cachedLimitPosition(o, scan, offset, size, slot)
}
