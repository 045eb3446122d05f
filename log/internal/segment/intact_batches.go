package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DamageTolerantScan finds the batches with a valid checksum in one segment's file, also behind damaged parts.
type DamageTolerantScan struct {
	File vfs.File
	path string
	Size int64 // size of the file
	Pos  int64 // file position of the current batch
	Next int64 // offset of the next record wanted
	end  int64 // offset at which the segment ends

	window []byte
	at     int64 // file position of window[0]
}

const batchWalkWindow = 1 << 20

func (w *DamageTolerantScan) Reset(file vfs.File, path string, size, next, end int64) {
	*w = DamageTolerantScan{File: file, path: path, Size: size, Next: next, end: end, window: w.window[:0]}
}

// FindNextBatchStart finds the next position at which a batch may begin. After damaged bytes, every position must be tried.
func (w *DamageTolerantScan) FindNextBatchStart(pos int64) (int64, error) {
	const least = protocol.BatchMagicPos + 1
	for ; pos+least <= w.Size; pos++ {
		b, err := w.Bytes(pos, least)
		if err != nil {
			return pos, err
		}
		if offset := int64(binary.BigEndian.Uint64(b)); b[protocol.BatchMagicPos] > 2 || offset < w.Next || offset >= w.end {
			continue
		}
		if _, _, size, err := protocol.PeekBatch(b); err == nil && pos+int64(size) <= w.Size {
			return pos, nil
		}
	}
	return w.Size, nil
}

// VerifiedBatchAt returns the batch at pos and its last offset, after verifying the checksum.
func (w *DamageTolerantScan) VerifiedBatchAt(pos int64) (batch []byte, last int64, err error) {
	unsound := func(err error) error { return &CorruptBatchError{Path: w.path, Pos: pos, Err: err} }
	header, err := w.Bytes(pos, min(HeaderPeekSize, w.Size-pos))
	if err != nil {
		return nil, 0, err
	}
	h, err := ParseHeader(header, pos)
	if err != nil {
		return nil, 0, unsound(err)
	}
	if h.End() > w.Size || h.LastOffset >= w.end {
		return nil, 0, unsound(fmt.Errorf("%w: %d bytes up to offset %d", protocol.ErrBatchLength, h.Size, h.LastOffset))
	}
	if batch, err = w.Bytes(pos, h.Size); err != nil {
		return nil, 0, err
	}
	if err := protocol.CheckCRC(batch); err != nil {
		return nil, 0, unsound(err)
	}
	return batch, h.LastOffset, nil
}

// HeaderOrEndAt is for a look ahead, which leaves errors to the scan, and keeps the window. The end of the segment counts as a batch with
// the next offset.
func (w *DamageTolerantScan) HeaderOrEndAt(pos int64) (Header, bool) {
	if pos >= w.Size {
		return Header{Pos: pos, BaseOffset: w.end}, pos == w.Size
	}
	var b [HeaderPeekSize]byte
	n, _ := w.File.ReadAt(b[:min(HeaderPeekSize, w.Size-pos)], pos)
	h, err := ParseHeader(b[:n], pos)
	return h, err == nil
}

// Bytes returns n bytes of the file, starting at pos. Unreadable bytes are zeros, so their batches fail the checksum.
func (w *DamageTolerantScan) Bytes(pos, n int64) ([]byte, error) {
	if from := pos - w.at; from >= 0 && from+n <= int64(len(w.window)) {
		return w.window[from : from+n], nil
	}
	size := min(max(n, batchWalkWindow), w.Size-pos)
	if int64(cap(w.window)) < size {
		w.window = make([]byte, size)
	}
	w.window, w.at = w.window[:size], pos
	if read, _, err := vfs.ReadAround(w.File, w.window, pos); int64(read) < size {
		w.window = w.window[:0]
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	return w.window[:n], nil
}

// IntactBatches walks the intact batches of a segment, and skips all other bytes.
type IntactBatches struct {
	Open   *Handle // nil if the segment is empty
	Scan   DamageTolerantScan
	Header Header
	Batch  []byte // valid until the next call of next
	Err    error
}

// WalkIntactBatches begins a walk at or before the batch with offset. The segment has size bytes, and ends at the offset limit.
// The caller must close the walk.
func (set *Set) WalkIntactBatches(s *Segment, size, limit, offset int64) (*IntactBatches, error) {
	w := &IntactBatches{}
	if size == 0 {
		return w, nil
	}
	var err error
	if w.Open, err = set.Acquire(s, false); err != nil {
		return nil, err
	}
	info, err := w.Open.File.Raw.Stat()
	if err != nil {
		w.Close()
		return nil, err
	}
	w.Scan.Reset(set.Salvaged(w.Open), w.Open.Path, min(size, info.Size()), s.BaseOffset, limit)
	// The index has no checksum, and its entry may point into damage. It counts only if it leads to the intact batch that it names.
	for target := offset; target > s.BaseOffset; {
		e, _, err := w.Open.lookupOffset(target)
		if err != nil || e.Value == 0 {
			break
		}
		if int64(e.Value) < w.Scan.Size {
			batch, last, err := w.Scan.VerifiedBatchAt(int64(e.Value))
			if h, _ := ParseHeader(batch, 0); err == nil && s.BaseOffset <= h.BaseOffset && last <= min(offset, s.BaseOffset+e.Key) {
				w.Scan.Pos, w.Scan.Next = int64(e.Value), h.BaseOffset
				break
			}
		}
		target = min(target, s.BaseOffset+e.Key) - 1
	}
	return w, nil
}

func (w *IntactBatches) Close() {
	if w.Open != nil {
		w.Open.File.Release()
	}
}

// Next moves to the next intact batch, and reports whether there is one. If not, the caller checks w.err.
func (w *IntactBatches) Next() bool {
	s := &w.Scan
	for start := s.Pos; w.Err == nil && s.Pos < s.Size; {
		batch, _, err := s.VerifiedBatchAt(s.Pos)
		if IsCorruptBatch(err) {
			s.Pos, w.Err = s.FindNextBatchStart(s.Pos + 1)
			continue
		}
		if err == nil {
			w.Header, err = ParseHeader(batch, s.Pos)
		}
		w.Err = err
		if err != nil {
			break
		}
		s.Pos = w.Header.End()
		if w.Header.BaseOffset != s.Next && w.Header.Pos == start { // behind bad bytes, the batch may begin at any offset
			if following, isShifted := EndOfShiftedBatches(w.Header, s.Next, s.HeaderOrEndAt); isShifted {
				s.Pos = following.Pos
				continue
			}
		}
		if w.Header.BaseOffset >= s.Next && !w.hasRaisedOffset() {
			w.Batch, s.Next = batch, w.Header.LastOffset+1
			return true
		}
	}
	return false
}

// hasRaisedOffset reports whether the present batch overlaps the following one, and would fit into the gap before itself. No checksum covers
// a base offset.
func (w *IntactBatches) hasRaisedOffset() bool {
	h, s := &w.Header, &w.Scan
	if h.BaseOffset == s.Next || h.End() >= s.Size {
		return false
	}
	following, ok := s.HeaderOrEndAt(h.End())
	return ok && following.BaseOffset <= h.LastOffset && following.BaseOffset > s.Next+h.LastOffset-h.BaseOffset
}

// HasBatchAt reports whether an intact batch with a base offset begins at pos, or the segment ends there and at that offset.
func (w *IntactBatches) HasBatchAt(pos, offset int64) bool {
	h, ok := w.Scan.HeaderOrEndAt(pos)
	if !ok || h.BaseOffset != offset || pos == w.Scan.Size {
		return ok && h.BaseOffset == offset
	}
	_, _, err := w.Scan.VerifiedBatchAt(pos)
	return err == nil
}
