package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// Producer holds the fields that an idempotent producer sets in a batch.
type Producer struct {
	ID           int64
	Epoch        int16
	BaseSequence int32 // -1 in control batches
}

// BatchOptions are the header fields of a batch to build.
type BatchOptions struct {
	BaseOffset      int64
	LeaderEpoch     int32
	Codec           Codec
	Level           int           // compression level, as in Kafka; 0 selects the codec's default
	TimestampType   TimestampType // LogAppendTime puts LogAppendTimeMs into the header
	LogAppendTimeMs int64
	Producer        *Producer // nil for none
	Transactional   bool
	Control         bool
	DeleteHorizonMs int64 // when compaction may drop the tombstones; 0 for none
	AnyTimestamp    bool  // accept negative timestamps, which an existing log may contain
}

// Errors of building batches: the format cannot hold the offset or timestamp of a record.
var (
	ErrBuildOffset    = errors.New("offset is not above the one before, or too far above the base offset")
	ErrBuildTimestamp = errors.New("timestamp is negative")
)

// BatchBuilder writes one magic 2 batch at a time. The zero value is ready for Reset; it
// keeps its scratch memory from batch to batch. One goroutine at a time may use it.
type BatchBuilder struct {
	opts  BatchOptions
	dst   []byte // ends with the batch: space for the header, then the records unless compressed
	start int    // where in dst the batch starts

	scratch       []byte // records to be compressed
	count         int32
	lastOffset    int64 // last offset of the batch; below the base offset while the batch is empty
	baseTimestamp int64
	maxTimestamp  int64
}

// Reset starts a batch that Finish will append to dst.
func (w *BatchBuilder) Reset(dst []byte, opts BatchOptions) {
	w.opts = opts
	w.start = len(dst)
	w.dst = append(dst, make([]byte, BatchOverhead)...)
	w.scratch = w.scratch[:0]
	w.count = 0
	w.lastOffset = opts.BaseOffset - 1
	w.baseTimestamp = -1
	w.maxTimestamp = -1
}

// Append adds a record at the next offset.
func (w *BatchBuilder) Append(timestamp int64, key, value []byte, headers ...Header) error {
	return w.AppendAt(w.lastOffset+1, timestamp, key, value, headers)
}

// AppendAt adds a record at the given offset, which must be greater than the previous one.
func (w *BatchBuilder) AppendAt(offset, timestamp int64, key, value []byte, headers []Header) error {
	return w.append(offset, timestamp, key, value, headers, nil)
}

// AppendWalked adds a record from WalkRecords, with its headers. The offset must be greater than the previous one.
func (w *BatchBuilder) AppendWalked(offset int64, r *Record) error {
	return w.append(offset, r.Timestamp, r.Key, r.Value, nil, r.rawHeaders)
}

// append adds a record with either parsed headers or the encoded rawHeaders of an existing record.
func (w *BatchBuilder) append(offset, timestamp int64, key, value []byte, headers []Header, rawHeaders []byte) error {
	delta := offset - w.opts.BaseOffset
	if offset <= w.lastOffset || delta < 0 || delta > math.MaxInt32 || w.count == math.MaxInt32 {
		return fmt.Errorf("%w: %d after %d, base offset %d", ErrBuildOffset, offset, w.lastOffset, w.opts.BaseOffset)
	}
	if timestamp < -1 && !w.opts.AnyTimestamp {
		return fmt.Errorf("%w: %d", ErrBuildTimestamp, timestamp)
	}
	if w.count == 0 {
		w.baseTimestamp = timestamp
		if w.opts.DeleteHorizonMs > 0 {
			w.baseTimestamp = w.opts.DeleteHorizonMs
		}
	}
	if w.opts.Codec == CodecNone {
		w.dst = appendRecord(w.dst, int32(delta), timestamp-w.baseTimestamp, key, value, headers, rawHeaders)
	} else {
		w.scratch = appendRecord(w.scratch, int32(delta), timestamp-w.baseTimestamp, key, value, headers, rawHeaders)
	}
	w.count++
	w.lastOffset = offset
	w.maxTimestamp = max(w.maxTimestamp, timestamp)
	return nil
}

// appendRecord appends a record in the format described at parseRecord. If rawHeaders is not nil, it is used instead of
// headers.
func appendRecord(b []byte, offsetDelta int32, timestampDelta int64, key, value []byte, headers []Header, rawHeaders []byte) []byte {
	size := 1 + varlongSize(timestampDelta) + varintSize(offsetDelta) + varbytesSize(key) + varbytesSize(value)
	if rawHeaders != nil {
		size += len(rawHeaders)
	} else {
		size += varintSize(int32(len(headers)))
		for i := range headers {
			size += varintSize(int32(len(headers[i].Key))) + len(headers[i].Key) + varbytesSize(headers[i].Value)
		}
	}
	b = slices.Grow(b, maxVarintBytes+size)
	b = appendVarint(b, int32(size))
	b = append(b, 0)
	b = appendVarlong(b, timestampDelta)
	b = appendVarint(b, offsetDelta)
	b = appendVarbytes(b, key)
	b = appendVarbytes(b, value)
	if rawHeaders != nil {
		return append(b, rawHeaders...)
	}
	b = appendVarint(b, int32(len(headers)))
	for i := range headers {
		b = appendVarint(b, int32(len(headers[i].Key))) // never null
		b = append(b, headers[i].Key...)
		b = appendVarbytes(b, headers[i].Value)
	}
	return b
}

// Count is the number of records so far.
func (w *BatchBuilder) Count() int { return int(w.count) }

// Size returns the size of the batch if it were finished now without compression.
func (w *BatchBuilder) Size() int { return len(w.dst) - w.start + len(w.scratch) }

// SetLastOffset sets the last offset of the batch to a value beyond its last record. Compaction uses it to keep a batch's
// original last offset after removing records from its end.
func (w *BatchBuilder) SetLastOffset(offset int64) { w.lastOffset = max(w.lastOffset, offset) }

// Finish compresses, writes the header, and returns dst with the batch appended. Without
// records it returns dst as it was; AppendEmptyBatch writes empty batches.
func (w *BatchBuilder) Finish() ([]byte, error) {
	dst := w.dst
	w.dst = nil
	if w.count == 0 {
		return dst[:w.start], nil
	}
	if w.opts.Codec != CodecNone {
		var err error
		dst, err = compress.AppendCompress(dst, int8(w.opts.Codec), w.opts.Level, w.scratch)
		if err != nil {
			return dst[:w.start], err
		}
	}
	if len(dst)-w.start > math.MaxInt32 {
		return dst[:w.start], ErrBatchLength
	}
	if w.lastOffset-w.opts.BaseOffset > math.MaxInt32 {
		return dst[:w.start], ErrBuildOffset
	}
	h := w.header(len(dst) - w.start)
	h.putHeader(dst[w.start:])
	return dst, nil
}

func (w *BatchBuilder) header(size int) RecordBatch {
	h := RecordBatch{
		BaseOffset:      w.opts.BaseOffset,
		Length:          int32(size - BatchLogOverhead),
		LeaderEpoch:     w.opts.LeaderEpoch,
		Magic:           2,
		Attributes:      int16(w.opts.Codec),
		LastOffsetDelta: int32(w.lastOffset - w.opts.BaseOffset),
		BaseTimestamp:   w.baseTimestamp,
		MaxTimestamp:    w.maxTimestamp,
		ProducerID:      -1,
		ProducerEpoch:   -1,
		BaseSequence:    -1,
		RecordCount:     w.count,
	}
	if w.opts.TimestampType == LogAppendTime {
		h.Attributes |= attrTimestampType
		h.MaxTimestamp = w.opts.LogAppendTimeMs
	}
	if w.opts.Transactional {
		h.Attributes |= attrTransactional
	}
	if w.opts.Control {
		h.Attributes |= attrControl
	}
	if w.opts.DeleteHorizonMs > 0 {
		h.Attributes |= attrDeleteHorizon
	}
	if p := w.opts.Producer; p != nil {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence = p.ID, p.Epoch, p.BaseSequence
	}
	return h
}

// putHeader writes h at the start of b, which holds the whole batch. It computes the CRC and stores it in both h and b.
func (h *RecordBatch) putHeader(b []byte) {
	h.AppendHeader(b[:0])
	h.CRC = BatchCRC(b)
	binary.BigEndian.PutUint32(b[batchCRCPos:], h.CRC)
}

// AppendBatch appends one batch with the given records to dst. Their offsets are counted from opts.BaseOffset. Only
// Timestamp, Key, Value and Headers of the records are used.
func AppendBatch(dst []byte, opts BatchOptions, records ...Record) ([]byte, error) {
	var w BatchBuilder
	w.Reset(dst, opts)
	for i := range records {
		r := &records[i]
		if err := w.Append(r.Timestamp, r.Key, r.Value, r.Headers...); err != nil {
			return dst, err
		}
	}
	return w.Finish()
}

// AppendEmptyBatch appends a batch without records that keeps the offsets, producer, epoch and max timestamp of h.
// Compaction replaces a producer's last batch with such a batch, so that the producer's sequence number is not lost.
func AppendEmptyBatch(dst []byte, h *RecordBatch) []byte {
	empty := *h
	empty.Length = BatchOverhead - BatchLogOverhead
	empty.Magic = 2
	empty.Attributes &= attrTimestampType | attrTransactional | attrControl
	empty.BaseTimestamp = -1
	empty.RecordCount = 0
	start := len(dst)
	dst = append(dst, make([]byte, BatchOverhead)...)
	empty.putHeader(dst[start:])
	return dst
}
