package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Header holds the fields of a batch or legacy message that are needed to scan a segment.
type Header struct {
	Pos        int64
	Size       int64
	BaseOffset int64 // the message's own (last inner) offset for magic 0 and 1
	LastOffset int64
	MaxTime    int64 // -1 for magic 0
	Epoch      int32 // -1 for magic 0 and 1
	Magic      int8
	isSealed   bool
}

// End returns the position behind the batch.
func (h *Header) End() int64 { return h.Pos + h.Size }

// OpenedSize returns the size of the batch as a client gets it, that is, after decryption.
func (h *Header) OpenedSize() int64 {
	if h.isSealed {
		return h.Size - protocol.SealOverhead
	}
	return h.Size
}

func (h *Header) isEmpty() bool { return h.Magic >= 2 && h.OpenedSize() == protocol.BatchOverhead }

// HeaderPeekSize is how many bytes of a batch ParseHeader needs, unless the batch is shorter.
const (
	HeaderPeekSize     = protocol.BatchOverhead
	legacyTimestampPos = 18
	ScanWindow         = 4096
	LongScanWindow     = 256 << 10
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

// IsCorruptBatch reports whether an error is or wraps a [CorruptBatchError].
func IsCorruptBatch(err error) bool { return errors.As(err, new(*CorruptBatchError)) }

// ErrBatchOffsets says that the offsets of a batch do not fit its place in the segment.
var ErrBatchOffsets = errors.New("the batch has impossible offsets")

// ErrUnreadable is the cause of a [CorruptBatchError] if the read of the batch has failed.
var ErrUnreadable = errors.New("the disk cannot read the data")

// OffsetConflictError returns the error for a batch whose offsets contradict another offset. The string argument describes that
// other offset, as in "the next segment begins at".
func OffsetConflictError(path string, h *Header, but string, offset int64) error {
	err := fmt.Errorf("%w: %d to %d, but %s %d", ErrBatchOffsets, h.BaseOffset, h.LastOffset, but, offset)
	return &CorruptBatchError{Path: path, Pos: h.Pos, Err: err}
}

// ParseHeader parses the header at the start of b. pos is the position of b in its file. b holds HeaderPeekSize
// bytes, or fewer at the end of the file.
func ParseHeader(b []byte, pos int64) (Header, error) {
	h, _, err := ParseFullHeader(b, pos)
	return h, err
}

// ParseFullHeader is like ParseHeader, but for a magic 2 batch it also returns all header fields in full.
func ParseFullHeader(b []byte, pos int64) (h Header, full protocol.RecordBatch, err error) {
	base, magic, size, err := protocol.PeekBatch(b)
	if err != nil {
		return h, full, err
	}
	h = Header{Pos: pos, Size: int64(size), BaseOffset: base, LastOffset: base, MaxTime: -1, Epoch: -1, Magic: magic}
	switch magic {
	case 0:
	case 1:
		if len(b) < legacyTimestampPos+8 {
			return h, full, protocol.ErrBatchTruncated
		}
		h.MaxTime = int64(binary.BigEndian.Uint64(b[legacyTimestampPos:]))
	case 2:
		if full, err = protocol.ParseRecordBatch(b); err != nil {
			return h, full, err
		}
		h.LastOffset, h.MaxTime, h.Epoch = full.LastOffset(), full.MaxTimestamp, full.LeaderEpoch
		h.isSealed = protocol.IsSealed(b)
	default:
		return h, full, fmt.Errorf("%w: %d", protocol.ErrBatchMagic, magic)
	}
	if base < 0 || h.LastOffset < base {
		return h, full, fmt.Errorf("%w: offsets %d to %d", protocol.ErrBatchLength, base, h.LastOffset)
	}
	return h, full, nil
}

// WholeBatches yields the header and the bytes of each batch in b, up to the first that is malformed or incomplete.
func WholeBatches(b []byte) iter.Seq2[Header, []byte] {
	return func(yield func(Header, []byte) bool) {
		for pos := int64(0); pos < int64(len(b)); {
			h, err := ParseHeader(b[pos:], pos)
			if err != nil || h.End() > int64(len(b)) || !yield(h, b[pos:h.End()]) {
				return
			}
			pos = h.End()
		}
	}
}

// Scanner walks the batch headers of a segment's file. It reads one window of the file at a time and skips the records
// where it can. Scanners are kept in pools so that their window buffers are reused.
type Scanner struct {
	Open   *Handle // the segment, if the scanner is from [Set.OpenScanner]
	file   vfs.File
	Path   string
	End    int64 // file position at which the batches end
	start  int64 // file position at which the scan started
	Next   int64 // where the next batch begins
	pool   *sync.Pool
	window []byte
	small  []byte // for CheckSmallBatch
	at     int64  // file position of window[0]
	filled int
	Whole  bool // the caller reads whole batches, not only their headers
	Header Header
	Batch  protocol.RecordBatch // the whole header, if Header.Magic is 2
}

// Reset starts a new scan of a file from pos to end. A batch must begin at pos.
func (s *Scanner) Reset(file vfs.File, path string, pos, end int64) {
	s.file, s.Path = file, path
	s.Restart(pos, end)
}

// Restart is [Scanner.Reset] for the same file.
func (s *Scanner) Restart(pos, end int64) {
	s.start, s.Next, s.End = pos, pos, end
	s.at, s.filled = 0, 0
	s.Header, s.Whole = Header{}, false
}

// NewScanner returns a scanner that reads window bytes at a time. Long scans use a larger window.
func NewScanner(window int) *Scanner { return &Scanner{window: make([]byte, window)} }

var scanners, longScanners sync.Pool

// PooledScanner returns a scanner for a few batches. The caller resets it before use, and releases it.
func PooledScanner() *Scanner { return takeScanner(&scanners, ScanWindow) }

// PooledLongScanner is [PooledScanner] for a scan of many batches.
func PooledLongScanner() *Scanner { return takeScanner(&longScanners, LongScanWindow) }

func takeScanner(pool *sync.Pool, window int) *Scanner {
	s, isPooled := pool.Get().(*Scanner)
	if !isPooled {
		s = NewScanner(window)
		s.pool = pool
	}
	return s
}

// OpenScanner opens a segment, and returns a scanner for a few batches that stands at its beginning. The caller must release the scanner.
func (set *Set) OpenScanner(s *Segment) (*Scanner, error) { return set.openScanner(s, PooledScanner) }

// OpenLongScanner is [Set.OpenScanner] for a scan of many batches.
func (set *Set) OpenLongScanner(s *Segment) (*Scanner, error) {
	return set.openScanner(s, PooledLongScanner)
}

func (set *Set) openScanner(s *Segment, take func() *Scanner) (*Scanner, error) {
	o, err := set.Acquire(s, false)
	if err != nil {
		return nil, err
	}
	scan := take()
	scan.Open = o
	scan.Reset(o.File.Raw, o.Path, 0, s.Size.Load())
	return scan, nil
}

// Release returns a pooled scanner, and releases the segment that it has opened.
func (s *Scanner) Release() {
	if s.Open != nil {
		s.Open.File.Release()
		s.Open = nil
	}
	s.pool.Put(s)
}

// BatchBytes returns the current batch. If the whole batch is in the window, the result points into the window. Otherwise the
// batch is read into buf, which grows as needed.
func (s *Scanner) BatchBytes(buf *[]byte) ([]byte, error) {
	h := &s.Header
	if h.Pos >= s.at && h.End() <= s.at+int64(s.filled) {
		return s.window[h.Pos-s.at:][:h.Size], nil
	}
	if int64(cap(*buf)) < h.Size {
		*buf = make([]byte, max(h.Size, 64<<10))
	}
	b := (*buf)[:h.Size]
	if _, err := readBatchBytes(s.file, s.Path, b, h.Pos, len(b)); err != nil {
		return nil, err
	}
	return b, nil
}

// CheckSmallBatch verifies the checksum of the current batch if it is small. It has then been read together with its header, so that
// costs little.
func (s *Scanner) CheckSmallBatch() error {
	if s.Header.Size > ScanWindow {
		return nil
	}
	batch, err := s.BatchBytes(&s.small)
	if err == nil && protocol.CheckCRC(batch) != nil {
		return &CorruptBatchError{Path: s.Path, Pos: s.Header.Pos, Err: protocol.ErrBatchCRC}
	}
	return err
}

// Scan moves to the next batch and reports whether there is one.
func (s *Scanner) Scan() (bool, error) {
	if s.Next >= s.End {
		return false, nil
	}
	b, err := s.PeekHeader(s.Next)
	if err != nil {
		return false, err
	}
	h, full, err := ParseFullHeader(b, s.Next)
	if err == nil && h.End() > s.End {
		err = protocol.ErrBatchTruncated
	}
	if err != nil {
		return false, &CorruptBatchError{Path: s.Path, Pos: s.Next, Err: err}
	}
	s.Header, s.Batch, s.Next = h, full, h.End()
	return true, nil
}

// PeekHeader returns enough bytes at pos for a header, or fewer at the end of the file.
func (s *Scanner) PeekHeader(pos int64) ([]byte, error) {
	want := min(HeaderPeekSize, s.End-pos)
	if pos < s.at || pos+want > s.at+int64(s.filled) {
		size := min(int64(len(s.window)), s.End-pos)
		if s.Header.Size > ScanWindow && !s.Whole {
			size = want // batches are large here, so a full window would not reach the next header
		}
		n, err := readBatchBytes(s.file, s.Path, s.window[:size], pos, int(want))
		if err != nil {
			s.filled = 0 // the read may have overwritten a part of the window
			return nil, err
		}
		s.at, s.filled = pos, n
	}
	from := pos - s.at
	return s.window[from:min(int64(s.filled), from+HeaderPeekSize)], nil
}

// AdvanceToOffset advances to the first batch whose last offset is at or above offset, and reports whether there is one.
func (s *Scanner) AdvanceToOffset(offset int64) (bool, error) {
	for {
		if ok, err := s.Scan(); !ok {
			return false, err
		}
		if s.Header.LastOffset >= offset {
			return true, nil
		}
	}
}

// readBatchBytes fills b from the position pos of a segment's file, and returns how many bytes it has got. If the file is too short for
// the first least bytes, or if they are unreadable, the error is a [CorruptBatchError].
func readBatchBytes(f vfs.File, path string, b []byte, pos int64, least int) (int, error) {
	n, err := f.ReadAt(b, pos)
	if n < least && least < len(b) && vfs.IsUnreadable(err) { // the bad range may lie in the bytes that are not needed
		n, err = f.ReadAt(b[:least], pos)
	}
	switch {
	case n >= least:
		return n, nil
	case err == nil, errors.Is(err, io.EOF):
		return n, &CorruptBatchError{Path: path, Pos: pos, Err: ErrShortRegion}
	case vfs.IsUnreadable(err):
		return n, &CorruptBatchError{Path: path, Pos: pos, Err: ErrUnreadable}
	}
	return n, err
}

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
