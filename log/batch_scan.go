package log

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/protocol"
)

// batchHeader holds the fields of a batch or legacy message that are needed to scan a segment.
type batchHeader struct {
	pos        int64
	size       int64
	baseOffset int64 // the message's own (last inner) offset for magic 0 and 1
	lastOffset int64
	maxTime    int64 // -1 for magic 0
	epoch      int32 // -1 for magic 0 and 1
	magic      int8
	isSealed   bool
}

func (h *batchHeader) end() int64 { return h.pos + h.size }

// openedSize returns the size of the batch as a client gets it, that is, after decryption.
func (h *batchHeader) openedSize() int64 {
	if h.isSealed {
		return h.size - protocol.SealOverhead
	}
	return h.size
}

// headerPeekSize is how many bytes of a batch parseBatchHeader needs, unless the batch is shorter.
const (
	headerPeekSize     = protocol.BatchOverhead
	legacyTimestampPos = 18
	scanWindow         = 4096
	longScanWindow     = 256 << 10
)

// CorruptBatchError says that some bytes in a segment are not a valid batch. It unwraps to CORRUPT_MESSAGE.
type CorruptBatchError struct {
	Path string
	Pos  int64
	Err  error
}

func (e *CorruptBatchError) Error() string {
	return fmt.Sprintf("corrupt batch in %s at position %d: %v", e.Path, e.Pos, e.Err)
}

// Unwrap returns CORRUPT_MESSAGE and the cause.
func (e *CorruptBatchError) Unwrap() []error { return []error{protocol.ErrCorruptMessage, e.Err} }

// parseBatchHeader parses the header at the start of b. pos is the position of b in its file. b holds headerPeekSize
// bytes, or fewer at the end of the file.
func parseBatchHeader(b []byte, pos int64) (batchHeader, error) {
	h, _, err := parseFullHeader(b, pos)
	return h, err
}

// parseFullHeader is like parseBatchHeader, but for a magic 2 batch it also returns all header fields in full.
func parseFullHeader(b []byte, pos int64) (h batchHeader, full protocol.RecordBatch, err error) {
	base, magic, size, err := protocol.PeekBatch(b)
	if err != nil {
		return h, full, err
	}
	h = batchHeader{pos: pos, size: int64(size), baseOffset: base, lastOffset: base, maxTime: -1, epoch: -1, magic: magic}
	switch magic {
	case 0:
	case 1:
		if len(b) < legacyTimestampPos+8 {
			return h, full, protocol.ErrBatchTruncated
		}
		h.maxTime = int64(binary.BigEndian.Uint64(b[legacyTimestampPos:]))
	case 2:
		if full, err = protocol.ParseRecordBatch(b); err != nil {
			return h, full, err
		}
		h.lastOffset, h.maxTime, h.epoch = full.LastOffset(), full.MaxTimestamp, full.LeaderEpoch
		h.isSealed = protocol.IsSealed(b)
	default:
		return h, full, fmt.Errorf("%w: %d", protocol.ErrBatchMagic, magic)
	}
	if base < 0 || h.lastOffset < base {
		return h, full, fmt.Errorf("%w: offsets %d to %d", protocol.ErrBatchLength, base, h.lastOffset)
	}
	return h, full, nil
}

// batchScanner walks the batch headers of a segment's file. It reads one window of the file at a time and skips the records
// where it can. Scanners are kept in pools so that their window buffers are reused.
type batchScanner struct {
	file   File
	path   string
	end    int64 // file position at which the batches end
	start  int64 // file position at which the scan started
	next   int64 // where the next batch begins
	window []byte
	small  []byte // for checkSmallBatch
	at     int64  // file position of window[0]
	filled int
	whole  bool // the caller reads whole batches, not only their headers
	header batchHeader
	batch  protocol.RecordBatch // the whole header, if header.magic is 2
}

// reset starts a new scan from pos to end. A batch must begin at pos.
func (s *batchScanner) reset(file File, path string, pos, end int64) {
	s.file = file
	s.path = path
	s.start = pos
	s.next = pos
	s.end = end
	s.at = 0
	s.filled = 0
	s.header = batchHeader{}
	s.whole = false
}

// newBatchScanner returns a scanner that reads window bytes at a time. Long scans use a larger window.
func newBatchScanner(window int) *batchScanner { return &batchScanner{window: make([]byte, window)} }

// batchBytes returns the current batch. If the whole batch is in the window, the result points into the window. Otherwise the
// batch is read into buf, which grows as needed.
func (s *batchScanner) batchBytes(buf *[]byte) ([]byte, error) {
	h := &s.header
	if h.pos >= s.at && h.end() <= s.at+int64(s.filled) {
		return s.window[h.pos-s.at:][:h.size], nil
	}
	if int64(cap(*buf)) < h.size {
		*buf = make([]byte, max(h.size, 64<<10))
	}
	b := (*buf)[:h.size]
	if _, err := readBatchBytes(s.file, s.path, b, h.pos, len(b)); err != nil {
		return nil, err
	}
	return b, nil
}

// checkSmallBatch verifies the checksum of the current batch if it is small. It has then been read together with its header, so that
// costs little.
func (s *batchScanner) checkSmallBatch() error {
	if s.header.size > scanWindow {
		return nil
	}
	batch, err := s.batchBytes(&s.small)
	if err == nil && protocol.CheckCRC(batch) != nil {
		return &CorruptBatchError{Path: s.path, Pos: s.header.pos, Err: protocol.ErrBatchCRC}
	}
	return err
}

// scan moves to the next batch and reports whether there is one.
func (s *batchScanner) scan() (bool, error) {
	if s.next >= s.end {
		return false, nil
	}
	b, err := s.peekHeader(s.next)
	if err != nil {
		return false, err
	}
	h, full, err := parseFullHeader(b, s.next)
	if err == nil && h.end() > s.end {
		err = protocol.ErrBatchTruncated
	}
	if err != nil {
		return false, &CorruptBatchError{Path: s.path, Pos: s.next, Err: err}
	}
	s.header, s.batch, s.next = h, full, h.end()
	return true, nil
}

// errStopScan is returned by the callback of [Log.scanSegment] to end the scan without an error.
var errStopScan = errors.New("the scan is done")

// scanSegment calls see for each batch of a segment that ends at or after offset.
func (l *Log) scanSegment(s *segment, offset int64, see func(*batchScanner) error) error {
	if s.size.Load() == 0 {
		return nil
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return err
	}
	defer o.file.release()
	scan := l.manager.longScanners.Get().(*batchScanner)
	defer l.manager.longScanners.Put(scan)
	scan.reset(o.file.f, o.path, 0, s.size.Load())
	if offset > s.baseOffset {
		err = o.seekScannerToOffset(scan, offset, scan.end)
	}
	for more := true; more && err == nil; {
		if more, err = scan.advanceToOffset(offset); more {
			err = see(scan)
		}
	}
	if err == errStopScan { //nolint:errorlint // only the bare sentinel is a success
		return nil
	}
	return err
}

// scanRange calls see for each batch that overlaps the offset range [from, to), with the segment that holds it.
func (l *Log) scanRange(segments segmentList, from, to int64, see func(*segment, *batchScanner) error) error {
	for _, s := range segments[max(0, segments.floor(from)):] {
		if max(s.baseOffset, from) >= to {
			break
		}
		err := l.scanSegment(s, from, func(scan *batchScanner) error {
			if scan.header.baseOffset >= to {
				return errStopScan
			}
			return see(s, scan)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// peekHeader returns enough bytes at pos for a header, or fewer at the end of the file.
func (s *batchScanner) peekHeader(pos int64) ([]byte, error) {
	want := min(headerPeekSize, s.end-pos)
	if pos < s.at || pos+want > s.at+int64(s.filled) {
		size := min(int64(len(s.window)), s.end-pos)
		if s.header.size > scanWindow && !s.whole {
			size = want // batches are large here, so a full window would not reach the next header
		}
		n, err := readBatchBytes(s.file, s.path, s.window[:size], pos, int(want))
		if err != nil {
			s.filled = 0 // the read may have overwritten a part of the window
			return nil, err
		}
		s.at, s.filled = pos, n
	}
	from := pos - s.at
	return s.window[from:min(int64(s.filled), from+headerPeekSize)], nil
}

// advanceToOffset advances to the first batch whose last offset is at or above offset, and reports whether there is one.
func (s *batchScanner) advanceToOffset(offset int64) (bool, error) {
	for {
		ok, err := s.scan()
		if !ok || err != nil {
			return false, err
		}
		if s.header.lastOffset >= offset {
			return true, nil
		}
	}
}

// findBatchPastLimit scans to the first batch that extends beyond the file position limit, and returns its position and base offset.
// ok is false if the scan reached the end of the file without finding such a batch.
func (s *batchScanner) findBatchPastLimit(limit int64) (pos, nextOffset int64, ok bool, err error) {
	for {
		more, err := s.scan()
		if err != nil {
			return 0, 0, false, err
		}
		if !more {
			return s.end, 0, false, nil
		}
		if s.header.end() > limit {
			return s.header.pos, s.header.baseOffset, true, nil
		}
	}
}
