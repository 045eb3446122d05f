package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// eachBatchReadSize is how many bytes [Log.EachBatch] reads at once.
const eachBatchReadSize = 512 << 10

// EachBatch calls fn for each batch up to the current end of the log, beginning with the batch that holds offset from. It is
// for data that the broker needs completely, like the state of a coordinator. It verifies and opens the batches, and stops at
// damage with a [DamageError]. The batch is valid until fn returns.
func (l *Log) EachBatch(from int64, fn func(batch []byte) error) error {
	return l.eachBatch(from, l.LogEndOffset(), (*Region).AppendOpened, fn)
}

// eachBatch is [Log.EachBatch] up to the offset stop. load appends the bytes of a region to a buffer.
func (l *Log) eachBatch(from, stop int64, load func(*Region, []byte) ([]byte, error), fn func(batch []byte) error) error {
	var buf []byte
	for from < stop {
		data, err := l.ReadVerified(max(from, l.LocalStartOffset()), eachBatchReadSize, UpToLogEnd)
		if outside, ok := errors.AsType[*OffsetOutOfRangeError](err); ok {
			if outside.Asked > outside.End {
				return nil // the log was truncated during the scan
			}
			continue // its start offset has risen
		}
		if err != nil || data.Region.Size() == 0 {
			return err
		}
		buf, err = load(&data.Region, buf[:0])
		data.Region.Release()
		if err != nil {
			return err
		}
		for rest := buf; len(rest) > 0; {
			offset, _, size, err := protocol.PeekBatch(rest)
			if err == nil && size > len(rest) {
				err = ErrTruncated
			}
			if err != nil || offset >= stop {
				return err
			}
			if err := fn(rest[:size]); err != nil {
				return err
			}
			rest = rest[size:]
		}
		from = data.NextOffset
	}
	return nil
}

// damageTolerantScan finds the batches with a valid checksum in one segment's file, also behind damaged parts.
type damageTolerantScan struct {
	file File
	path string
	size int64 // size of the file
	pos  int64 // file position of the current batch
	next int64 // offset of the next record wanted
	end  int64 // offset at which the segment ends

	window []byte
	at     int64 // file position of window[0]
}

const batchWalkWindow = 1 << 20

func (w *damageTolerantScan) reset(file File, path string, size, next, end int64) {
	*w = damageTolerantScan{file: file, path: path, size: size, next: next, end: end, window: w.window[:0]}
}

// findNextBatchStart finds the next position at which a batch may begin. After damaged bytes, every position must be tried.
func (w *damageTolerantScan) findNextBatchStart(pos int64) (int64, error) {
	const least = protocol.BatchMagicPos + 1
	for ; pos+least <= w.size; pos++ {
		b, err := w.bytes(pos, least)
		if err != nil {
			return pos, err
		}
		if offset := int64(binary.BigEndian.Uint64(b)); b[protocol.BatchMagicPos] > 2 || offset < w.next || offset >= w.end {
			continue
		}
		if _, _, size, err := protocol.PeekBatch(b); err == nil && pos+int64(size) <= w.size {
			return pos, nil
		}
	}
	return w.size, nil
}

// verifiedBatchAt returns the batch at pos and its last offset, after verifying the checksum.
func (w *damageTolerantScan) verifiedBatchAt(pos int64) (batch []byte, last int64, err error) {
	unsound := func(err error) error { return &CorruptBatchError{Path: w.path, Pos: pos, Err: err} }
	header, err := w.bytes(pos, min(headerPeekSize, w.size-pos))
	if err != nil {
		return nil, 0, err
	}
	h, err := parseBatchHeader(header, pos)
	if err != nil {
		return nil, 0, unsound(err)
	}
	if h.end() > w.size || h.lastOffset >= w.end {
		return nil, 0, unsound(fmt.Errorf("%w: %d bytes up to offset %d", protocol.ErrBatchLength, h.size, h.lastOffset))
	}
	if batch, err = w.bytes(pos, h.size); err != nil {
		return nil, 0, err
	}
	if err := protocol.CheckCRC(batch); err != nil {
		return nil, 0, unsound(err)
	}
	return batch, h.lastOffset, nil
}

// headerOrEndAt is for a look ahead, which leaves errors to the scan, and keeps the window. The end of the segment counts as a batch with
// the next offset.
func (w *damageTolerantScan) headerOrEndAt(pos int64) (batchHeader, bool) {
	if pos >= w.size {
		return batchHeader{pos: pos, baseOffset: w.end}, pos == w.size
	}
	var b [headerPeekSize]byte
	n, _ := w.file.ReadAt(b[:min(headerPeekSize, w.size-pos)], pos)
	h, err := parseBatchHeader(b[:n], pos)
	return h, err == nil
}

// bytes returns n bytes of the file, starting at pos. Unreadable bytes are zeros, so their batches fail the checksum.
func (w *damageTolerantScan) bytes(pos, n int64) ([]byte, error) {
	if from := pos - w.at; from >= 0 && from+n <= int64(len(w.window)) {
		return w.window[from : from+n], nil
	}
	size := min(max(n, batchWalkWindow), w.size-pos)
	if int64(cap(w.window)) < size {
		w.window = make([]byte, size)
	}
	w.window, w.at = w.window[:size], pos
	if read, _, err := vfs.ReadAround(w.file, w.window, pos); int64(read) < size {
		w.window = w.window[:0]
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	return w.window[:n], nil
}
