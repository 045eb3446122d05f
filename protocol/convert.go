package protocol

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/protocol/compress"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// nextBatch parses the header of the batch or message at the start of b and returns the bytes after it. The error is
// io.EOF if b does not hold a whole one. It checks magic and sizes in the same order as Apache Kafka. If b ends before
// a field that it checks, it returns io.EOF, not an error about that field.
func nextBatch(b []byte) (h RecordBatch, rest []byte, err error) {
	if len(b) < BatchLogOverhead {
		return h, nil, io.EOF
	}
	size := int32(binary.BigEndian.Uint32(b[batchLengthPos:]))
	if size < messageOverheadV0-BatchLogOverhead {
		return h, nil, ErrBatchLength
	}
	if len(b) <= BatchMagicPos {
		return h, nil, io.EOF
	}
	if b[BatchMagicPos] > 2 {
		return h, nil, ErrBatchMagic
	}
	if int(size) > len(b)-BatchLogOverhead {
		return h, nil, io.EOF
	}
	end := BatchLogOverhead + int(size)
	if b[BatchMagicPos] == 2 && end >= BatchOverhead {
		h, err = ParseRecordBatch(b[:end])
	} else {
		h, err = ParseBatch(b[:end])
	}
	if err != nil {
		return h, nil, err
	}
	return h, b[end:], nil
}

// DownConvert appends the batches to dst in the older format toMagic (0 or 1), for a client that does not know magic 2
// (Fetch v0 to v3). Batches that already have that magic or an older one are copied unchanged. A partial batch at the
// end, control batches and record headers are left out. The codec stays the same. Records below fromOffset are left
// out of uncompressed batches. A compressed batch is converted with all its records, or left out if all of them are
// below fromOffset.
//
// Older formats have no number for zstd, so a zstd batch is an UNSUPPORTED_COMPRESSION_TYPE error. If earlier batches have
// already produced output, DownConvert returns that output without an error, and the client gets the error on its next
// fetch.
func (u CodecUser) DownConvert(dst []byte, batches []byte, toMagic int8, fromOffset int64) (_ []byte, err error) {
	defer fault.Recover(&err)
	c := downConverter{user: u, buf: recordsBuffers.Get().(*RecordsBuffer)}
	defer recordsBuffers.Put(c.buf)
	c.buf.maxRecordBytes = 0
	start := len(dst)
	for {
		h, rest, err := nextBatch(batches)
		if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			return dst, nil
		}
		if err != nil {
			return dst[:start], err
		}
		if h.Magic <= toMagic {
			dst = append(dst, batches[:h.Size()]...)
		} else if !h.IsControl() {
			dst, err = c.convertBounded(dst, batches, &h, toMagic, fromOffset)
			if errors.Is(err, ErrUnsupportedCompressionType) && len(dst) > start {
				return dst, nil
			}
			if err != nil {
				return dst[:start], err
			}
		}
		batches = rest
	}
}

// DownConvert is [CodecUser.DownConvert] without a bound on the memory, for tests and tools.
func DownConvert(dst []byte, batches []byte, toMagic int8, fromOffset int64) ([]byte, error) {
	return CodecUser{}.DownConvert(dst, batches, toMagic, fromOffset)
}

// downConverter holds the buffers for down-conversion.
type downConverter struct {
	user CodecUser
	buf  *RecordsBuffer
	set  []byte // inner messages to compress
}

// convertBounded calls convert, for a compressed batch within the user's pool.
func (c *downConverter) convertBounded(dst, b []byte, h *RecordBatch, toMagic int8, fromOffset int64) ([]byte, error) {
	if h.Codec() == CodecZstd {
		return dst, Errorf(ErrUnsupportedCompressionType, "zstd batches cannot be down-converted to magic %d", toMagic)
	}
	if h.Codec() == CodecNone {
		return c.convert(dst, b, h, toMagic, fromOffset)
	}
	// A record can have as few as 7 bytes, and a message has far more overhead.
	setSize := func(size int) int { return size + min(max(int(h.RecordCount), 0), size/7)*messageOverheadV1 }
	cost := func(size int) codecCost {
		return codecCost{bytes: windowCost(h, false, size) + 2*setSize(size) + compress.WriterBytes(int8(h.Codec()), compress.DefaultLevel, size)}
	}
	err := c.buf.runBounded(c.user, measureRecords(b, h), cost, func(size int) (err error) {
		c.set = freelist.GetBytes(setSize(size))
		dst, err = c.convert(dst, b, h, toMagic, fromOffset)
		freelist.PutBytes(c.set)
		c.set = nil
		return err
	})
	return dst, err
}

// convert appends the records of one batch as legacy messages.
func (c *downConverter) convert(dst, b []byte, h *RecordBatch, toMagic int8, fromOffset int64) ([]byte, error) {
	codec := h.Codec()
	attributes := byte(0)
	if toMagic == 1 && h.TimestampType() == LogAppendTime {
		attributes = attrTimestampType
	}
	if err := c.buf.beginWalk(b, h, false); err != nil {
		return dst, err
	}
	defer c.buf.endWalk()

	set := c.set[:0]
	count := 0
	baseOffset, lastOffset, maxTimestamp := int64(0), int64(0), int64(-1)
	for {
		more, err := c.buf.next()
		if err != nil {
			return dst, err
		}
		if !more {
			break
		}
		r := &c.buf.record
		if codec == CodecNone {
			if r.Offset >= fromOffset {
				dst = appendMessage(dst, toMagic, attributes, r.Offset, r.Timestamp, r.Key, r.Value)
			}
			continue
		}
		if count == 0 {
			baseOffset = r.Offset
		}
		count++
		lastOffset = r.Offset
		maxTimestamp = max(maxTimestamp, r.Timestamp)
		inner := r.Offset
		if toMagic == 1 {
			inner -= baseOffset
		}
		set = appendMessage(set, toMagic, attributes, inner, r.Timestamp, r.Key, r.Value)
	}
	if codec == CodecNone {
		return dst, nil
	}
	c.set = set
	if count == 0 || lastOffset < fromOffset {
		return dst, nil // compaction has removed all records at or after fromOffset
	}
	// A compressed set is stored as the value of one wrapper message. Write the wrapper with an empty value, append the
	// compressed value, and then correct the sizes.
	start := len(dst)
	dst = appendMessage(dst, toMagic, attributes|byte(codec), lastOffset, maxTimestamp, nil, []byte{})
	value := len(dst)
	dst, err := compress.AppendCompress(dst, compressCodec(toMagic, codec), compress.DefaultLevel, set)
	if err != nil {
		return dst[:start], err
	}
	binary.BigEndian.PutUint32(dst[value-4:], uint32(len(dst)-value))
	finishMessage(dst[start:])
	return dst, nil
}

// appendMessage appends one legacy message.
func appendMessage(b []byte, magic int8, attributes byte, offset, timestamp int64, key, value []byte) []byte {
	start := len(b)
	be := binary.BigEndian
	b = be.AppendUint64(b, uint64(offset))
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0) // size and CRC, filled in by finishMessage
	b = append(b, byte(magic), attributes)
	if magic == 1 {
		b = be.AppendUint64(b, uint64(timestamp))
	}
	b = appendSizedBytes(b, key)
	b = appendSizedBytes(b, value)
	finishMessage(b[start:])
	return b
}

// finishMessage sets the size and the CRC of the message in b.
func finishMessage(b []byte) {
	binary.BigEndian.PutUint32(b[batchLengthPos:], uint32(len(b)-BatchLogOverhead))
	binary.BigEndian.PutUint32(b[messageCRCPos:], crc32.ChecksumIEEE(b[BatchMagicPos:]))
}

func appendSizedBytes(b, v []byte) []byte {
	if v == nil {
		return binary.BigEndian.AppendUint32(b, ^uint32(0))
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(v)))
	return append(b, v...)
}

// AppendMessage appends one legacy message of magic 0 or 1 to b, as an old client would
// write it: for tests and tools.
func AppendMessage(b []byte, magic int8, offset, timestamp int64, key, value []byte) []byte {
	return appendMessage(b, magic, 0, offset, timestamp, key, value)
}
