package protocol

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// Header is one key and value that a producer attached to a record. The key is UTF-8 and
// never null; a nil value is a null one.
type Header struct {
	Key   []byte
	Value []byte
}

// Record is one record of a batch, parsed. Its slices point into the batch or, if the batch was compressed, into a
// RecordsBuffer. A callback that gets a Record must not use the slices after it has returned.
type Record struct {
	Offset    int64
	Timestamp int64 // the batch's max timestamp if its type is LogAppendTime; -1 for magic 0
	Key       []byte
	Value     []byte // nil is null, a tombstone
	// Headers is read by AppendBatch and filled by ReadRecords. WalkRecords does not fill it: its callback must call AppendHeaders to
	// get the headers.
	Headers    []Header
	Sequence   int32 // -1 without a producer id
	Magic      int8  // in a malformed legacy message set, it may differ from the magic of the enclosing compressed message
	Attributes int8  // unused in magic 2
	SizeBytes  int32 // uncompressed size in the batch, including the length field

	// rawHeaders holds the record's headers as they are encoded in the batch, including their count. It has been validated, and is nil
	// if there are no headers. WalkRecords does not decode it into Headers, because a header of two bytes takes 48 bytes as a Header. A
	// small compressed batch could then take gigabytes.
	rawHeaders []byte
}

// AppendHeaders appends the headers of a Record from WalkRecords to dst. They point into the same memory as the record's
// other slices.
func (r *Record) AppendHeaders(dst []Header) []Header {
	if r.rawHeaders == nil {
		return dst
	}
	count, n := varint(r.rawHeaders)
	b := r.rawHeaders[n:]
	for range count {
		var header Header
		header.Key, b, _ = varbytes(b)
		header.Value, b, _ = varbytes(b)
		dst = append(dst, header)
	}
	return dst
}

// DefaultMaxDecompressedBytes is the limit on the decompressed size of the records of one batch, unless a caller sets
// another. It is as large as socket.request.max.bytes, the limit on uncompressed records. Kafka has no such limit
// before version 4.4.
const DefaultMaxDecompressedBytes = 100 << 20

// MaxDecompressedRecordBytes is the largest allowed value of max.decompressed.message.bytes, which limits one record of a
// compressed batch. It is also Kafka's default.
const MaxDecompressedRecordBytes = 1<<31 - 9

// The errors of [WalkRecords]. A producer gets UNKNOWN_SERVER_ERROR for ErrDecompress, as in Apache Kafka, and MESSAGE_TOO_LARGE for
// ErrDecompressedSize. It gets INVALID_RECORD for the other errors.
var (
	ErrRecord           = errors.New("record is malformed")
	ErrDecompress       = errors.New("records cannot be decompressed")
	ErrDecompressedSize = errors.New("records are larger than allowed when decompressed")

	// ErrDecompressedRecord means that one record is larger than ValidateSettings.MaxRecordBytes.
	ErrDecompressedRecord = errors.New("a record is larger than max.decompressed.message.bytes when decompressed")
)

// RecordsBuffer is the memory needed for a walk, that is, an iteration over the records of a batch. It holds the Record that is passed
// to callbacks, and the window: a buffer with the part of a compressed batch that is currently decompressed. The zero value is ready to
// use. One goroutine at a time may use it. If the buffer is reused, a walk allocates nothing.
type RecordsBuffer struct {
	// MaxDecompressedBytes bounds the decompressed size of one batch; 0 means
	// DefaultMaxDecompressedBytes.
	MaxDecompressedBytes int

	maxRecordBytes int // limit per record of a compressed batch, without its length field; 0 is none

	record Record
	window []byte
	spare  [1]byte
	reader recordReader

	// runBounded reserves memory for an estimated size of the decompressed records, and limits the walk to that size. If the estimate
	// was too low, it repeats the walk with a higher limit. These fields describe its current attempt.
	attemptBytes int  // the limit of the current attempt; if not 0, it replaces MaxDecompressedBytes
	isCut        bool // the decompressed records have exceeded the limit, so the walk was cut short
}

// firstWindowSize is the initial size of RecordsBuffer.window. The window grows if a record does not fit.
const firstWindowSize = 64 << 10

// recordsBuffers is a pool of *RecordsBuffer. A buffer releases its window before it is put back.
var recordsBuffers = sync.Pool{New: func() any { return new(RecordsBuffer) }}

// WalkRecords calls fn for each record of the batch at the start of b, and decompresses the batch if necessary. h is the batch's
// header, from ParseRecordBatch or, for any magic, from ParseBatch. fn gets the same Record each time. If fn returns an error,
// the walk ends and returns that error unchanged. buf may be nil, and must not be in use by an outer walk.
//
// Every length is checked before it is used, but CRCs are not checked. A compressed magic 2 batch is decompressed piece by piece,
// so the memory needed depends on its largest record, not on the whole batch. A compressed legacy message set is decompressed as
// a whole, up to the limit of buf. This function does not count that memory in any pool, so code that serves a request must use
// [CodecUser.WalkRecords] instead.
func WalkRecords(b []byte, h *RecordBatch, buf *RecordsBuffer, fn func(*Record) error) error {
	if buf == nil {
		buf = recordsBuffers.Get().(*RecordsBuffer)
		buf.maxRecordBytes = 0
		defer recordsBuffers.Put(buf)
		defer buf.releaseWindow()
	}
	return buf.walk(b, h, false, fn)
}

func (buf *RecordsBuffer) walk(b []byte, h *RecordBatch, skim bool, fn func(*Record) error) error {
	if err := buf.beginWalk(b, h, skim); err != nil {
		return err
	}
	defer buf.endWalk()
	for {
		more, err := buf.next()
		if err != nil {
			return err
		}
		if !more {
			return nil
		}
		if err := fn(&buf.record); err != nil {
			return err
		}
	}
}

// ReadRecords returns copies of all records of the batch at the start of b, of any magic. It is for tests and tools;
// use WalkRecords where speed matters.
func ReadRecords(b []byte) ([]Record, error) {
	h, err := ParseBatch(b)
	if err != nil {
		return nil, err
	}
	var records []Record
	err = WalkRecords(b, &h, nil, func(r *Record) error {
		one := *r
		one.Key, one.Value, one.rawHeaders = bytes.Clone(r.Key), bytes.Clone(r.Value), nil
		one.Headers = r.AppendHeaders(nil)
		for i := range one.Headers {
			header := &one.Headers[i]
			header.Key, header.Value = bytes.Clone(header.Key), bytes.Clone(header.Value)
		}
		records = append(records, one)
		return nil
	})
	return records, err
}

// recordReader is the state of a walk through one batch. It is part of RecordsBuffer, so that a walk allocates
// nothing.
type recordReader struct {
	header RecordBatch
	left   int32            // number of records not yet read
	rest   []byte           // bytes not yet parsed; points into the batch or, if compressed, the window
	source *compress.Reader // the decompressor that refills the window; nil if the batch is not compressed
	skim   bool             // keys, values and headers are stepped over, not kept
	legacy legacyReader     // for magic 0 and 1
}

// beginWalk starts a walk.
//
// If skim is true, the caller needs no keys, values or headers. The walk then skips the content of a compressed record that is larger
// than the window, so that the window never grows. For a skipped record, Value is nil and there are no headers. Key is nil if the key
// is null, and empty otherwise.
func (buf *RecordsBuffer) beginWalk(b []byte, h *RecordBatch, skim bool) error {
	r := &buf.reader
	*r = recordReader{header: *h, skim: skim}
	if h.Size() > len(b) || h.Size() < 0 {
		return ErrBatchTruncated
	}
	if h.Magic < 2 {
		return buf.beginLegacy(b[:h.Size()])
	}
	if h.Magic > 2 {
		return fmt.Errorf("%w: %d", ErrBatchMagic, h.Magic)
	}
	if h.Size() < BatchOverhead {
		return ErrBatchLength
	}
	if h.RecordCount < 0 {
		return fmt.Errorf("%w: batch has a record count of %d", ErrRecord, h.RecordCount)
	}
	r.left = h.RecordCount
	r.rest = b[BatchOverhead:h.Size()]
	if r.left == 0 || h.Codec() == CodecNone {
		return nil
	}
	// The records of an encrypted batch cannot be read here. The exception is a control batch, whose records are not encrypted.
	if h.Codec() == CodecSealed {
		if !h.IsControl() || len(r.rest) < SealOverhead {
			return buf.decompressError(ErrSealed)
		}
		r.rest = r.rest[:len(r.rest)-SealOverhead]
		return nil
	}
	source, err := compress.NewReader(int8(h.Codec()), r.rest, buf.maxDecompressed())
	if err != nil {
		return buf.decompressError(err)
	}
	r.source = source
	r.rest = nil
	if buf.window == nil {
		buf.window = freelist.GetBytes(firstWindowSize)[:firstWindowSize]
	}
	return nil
}

func (buf *RecordsBuffer) maxDecompressed() int {
	if buf.attemptBytes > 0 {
		return buf.attemptBytes
	}
	if buf.MaxDecompressedBytes > 0 {
		return buf.MaxDecompressedBytes
	}
	return DefaultMaxDecompressedBytes
}

// endWalk releases the decompressor, and drops the references to the batch.
func (buf *RecordsBuffer) endWalk() {
	if buf.reader.source != nil {
		buf.reader.source.Close()
	}
	buf.reader = recordReader{}
	buf.record = Record{}
}

// next parses the next record into buf.record, or returns false if there is none left. When it parses the last record, it also
// checks that no bytes follow.
func (buf *RecordsBuffer) next() (bool, error) {
	r := &buf.reader
	if r.header.Magic < 2 {
		return buf.nextLegacy()
	}
	if r.left == 0 {
		return false, nil
	}
	if r.source == nil {
		n, err := buf.parseRecord(r.rest)
		if err != nil {
			return false, err
		}
		r.rest = r.rest[n:]
	} else if err := buf.nextCompressed(); err != nil {
		return false, err
	}
	r.left--
	if r.left == 0 {
		return true, buf.checkNothingLeft()
	}
	return true, nil
}

func (buf *RecordsBuffer) checkNothingLeft() error {
	r := &buf.reader
	if r.source != nil && len(r.rest) == 0 {
		// Read into buf.spare, so as not to overwrite the record just parsed, which may be in the window.
		for {
			n, err := r.source.Read(buf.spare[:])
			if n > 0 {
				break
			}
			if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
				return nil
			}
			if err != nil {
				return buf.decompressError(err)
			}
		}
	} else if len(r.rest) == 0 {
		return nil
	}
	return fmt.Errorf("%w: bytes after the last of %d records", ErrRecord, r.header.RecordCount)
}

var (
	errRecordSize    = fmt.Errorf("%w: impossible size", ErrRecord)
	errRecordShort   = fmt.Errorf("%w: cut short", ErrRecord)
	errRecordLong    = fmt.Errorf("%w: size and content differ", ErrRecord)
	errRecordHeaders = fmt.Errorf("%w: impossible headers", ErrRecord)
)

// parseRecord parses the record at the start of b into buf.record and returns its size.
//
//	length          varint, of everything after itself
//	attributes      1
//	timestamp delta varlong
//	offset delta    varint
//	key length      varint, -1 is null; key
//	value length    varint, -1 is null; value
//	header count    varint; per header key length, key, value length (-1 is null), value
//
// This function runs for every record of every produced batch. The compiler does not inline uvarint, so its common case, a
// single byte, is inlined by hand.
func (buf *RecordsBuffer) parseRecord(b []byte) (int, error) {
	size, n := uint32(0), 1
	if len(b) > 0 && b[0] < 0x80 {
		size = uint32(b[0])
	} else {
		size, n = multiByteUvarint(b)
	}
	// The lengths in this function stay zigzag-encoded: the lowest bit is the sign, and a length that is not negative is in the other
	// bits. So an odd number stands for a negative length. That is invalid for the record's size, and means null for the key and the
	// value.
	if n == 0 || size&1 != 0 || size < 2 {
		return 0, errRecordSize
	}
	body := int(size >> 1)
	if body > len(b)-n {
		return 0, errRecordShort
	}
	whole := n + body
	b = b[n:whole]

	rec := &buf.record
	rec.Attributes = int8(b[0])
	b = b[1:]
	var timestampDelta uint64
	n = 1
	if len(b) > 0 && b[0] < 0x80 {
		timestampDelta = uint64(b[0])
	} else {
		timestampDelta, n = multiByteUvarlong(b)
	}
	if n == 0 {
		return 0, errRecordShort
	}
	b = b[n:]
	var offsetDelta uint32
	n = 1
	if len(b) > 0 && b[0] < 0x80 {
		offsetDelta = uint32(b[0])
	} else {
		offsetDelta, n = multiByteUvarint(b)
	}
	if n == 0 {
		return 0, errRecordShort
	}
	b = b[n:]
	buf.resolveDeltas(decodeZigzag64(timestampDelta), decodeZigzag(offsetDelta), whole)

	// Read the key and the value. This is varbytes, inlined twice by hand.
	var keySize uint32
	n = 1
	if len(b) > 0 && b[0] < 0x80 {
		keySize = uint32(b[0])
	} else {
		keySize, n = multiByteUvarint(b)
	}
	if n == 0 {
		return 0, errRecordShort
	}
	b = b[n:]
	if keySize&1 != 0 {
		rec.Key = nil
	} else if int(keySize>>1) > len(b) {
		return 0, errRecordShort
	} else {
		rec.Key = b[: keySize>>1 : keySize>>1]
		b = b[keySize>>1:]
	}
	var valueSize uint32
	n = 1
	if len(b) > 0 && b[0] < 0x80 {
		valueSize = uint32(b[0])
	} else {
		valueSize, n = multiByteUvarint(b)
	}
	if n == 0 {
		return 0, errRecordShort
	}
	b = b[n:]
	if valueSize&1 != 0 {
		rec.Value = nil
	} else if int(valueSize>>1) > len(b) {
		return 0, errRecordShort
	} else {
		rec.Value = b[: valueSize>>1 : valueSize>>1]
		b = b[valueSize>>1:]
	}

	if rec.rawHeaders != nil {
		rec.rawHeaders = nil
	}
	if len(b) == 1 && b[0] == 0 {
		return whole, nil
	}
	rest, err := checkHeaders(b)
	if err != nil {
		return 0, err
	}
	if len(rest) != 0 {
		return 0, errRecordLong
	}
	rec.rawHeaders = b
	return whole, nil
}

// resolveDeltas fills in the fields of the record that follow from its deltas and the batch header.
func (buf *RecordsBuffer) resolveDeltas(timestampDelta int64, offsetDelta int32, size int) {
	h, rec := &buf.reader.header, &buf.record
	rec.Magic = 2
	rec.SizeBytes = int32(size)
	rec.Offset = h.BaseOffset + int64(offsetDelta)
	if h.Attributes&attrTimestampType != 0 {
		rec.Timestamp = h.MaxTimestamp
	} else {
		rec.Timestamp = h.BaseTimestamp + timestampDelta
	}
	rec.Sequence = -1
	if h.BaseSequence >= 0 {
		rec.Sequence = IncrementSequence(h.BaseSequence, offsetDelta)
	}
}

// checkHeaders steps over the headers at the start of b.
func checkHeaders(b []byte) ([]byte, error) {
	count, n := varint(b)
	if n <= 0 {
		return nil, errRecordShort
	}
	b = b[n:]
	// A header takes two bytes at least.
	if count < 0 || int(count) > len(b)/2 {
		return nil, errRecordHeaders
	}
	for range count {
		var key []byte
		var ok bool
		if key, b, ok = varbytes(b); !ok || key == nil {
			return nil, errRecordHeaders
		}
		if _, b, ok = varbytes(b); !ok {
			return nil, errRecordHeaders
		}
	}
	return b, nil
}
