package protocol

import (
	"errors"
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// nextCompressed parses the next record of a compressed batch. It refills the window of decompressed bytes, and grows it if
// needed.
func (buf *RecordsBuffer) nextCompressed() error {
	if err := buf.ensureAvailable(maxVarintBytes); err != nil {
		return err
	}
	size, n := varint(buf.reader.rest)
	if n <= 0 || size < 0 {
		return errRecordSize
	}
	if buf.maxRecordBytes > 0 && int(size) > buf.maxRecordBytes {
		return ErrDecompressedRecord
	}
	whole := n + int(size)
	if buf.reader.skim && whole > len(buf.window) {
		return buf.skipLargeRecord(n, int(size))
	}
	if err := buf.ensureAvailable(whole); err != nil {
		return err
	}
	n, err := buf.parseRecord(buf.reader.rest)
	if err != nil {
		return err
	}
	buf.reader.rest = buf.reader.rest[n:]
	return nil
}

// ensureAvailable makes at least n bytes available in the window, if the batch has that many. The window grows with the bytes
// that are really decompressed, not with the length that a record claims.
func (buf *RecordsBuffer) ensureAvailable(n int) error {
	r := &buf.reader
	if len(r.rest) >= n || r.source == nil {
		return nil
	}
	have := copy(buf.window, r.rest)
	for have < n {
		if have == len(buf.window) {
			// The record does not fit. Do not grow the window to n at once, because n comes from the record's length field, which may
			// be false. But take large steps, of up to eight times the size, because each step leaves the old window as garbage.
			size := min(max(n, 2*have), 8*have, max(buf.maxDecompressed(), have)+1)
			larger := append(freelist.GetBytes(size), buf.window...)[:size]
			freelist.PutBytes(buf.window)
			buf.window = larger
		}
		got, err := r.source.Read(buf.window[have:])
		have += got
		if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			break
		}
		if err != nil {
			r.rest = buf.window[:have]
			return buf.decompressError(err)
		}
	}
	r.rest = buf.window[:have]
	return nil
}

func (buf *RecordsBuffer) decompressError(err error) error {
	if errors.Is(err, compress.ErrTooLarge) {
		buf.isCut = true
		return ErrDecompressedSize
	}
	return fmt.Errorf("%w: %w", ErrDecompress, err)
}

// skipLargeRecord skips a record that is larger than the window. The record begins with a length field, which takes n bytes and holds
// the value size. In buf.record, skipLargeRecord sets the offset, the timestamp and the other numbers, but no value and no headers. Key
// only shows whether the key is null.
func (buf *RecordsBuffer) skipLargeRecord(n, size int) error {
	rec := &buf.record
	buf.reader.rest = buf.reader.rest[n:]
	left := size
	field := func() (int32, error) {
		if err := buf.ensureAvailable(maxVarintBytes); err != nil {
			return 0, err
		}
		v, n := varint(buf.reader.rest)
		if n <= 0 || n > left {
			return 0, errRecordShort
		}
		buf.reader.rest = buf.reader.rest[n:]
		left -= n
		return v, nil
	}
	skip := func(n int32) error {
		if n <= 0 {
			return nil
		}
		if int(n) > left {
			return errRecordShort
		}
		left -= int(n)
		return buf.skip(int(n))
	}

	if err := buf.ensureAvailable(1 + maxVarlongBytes); err != nil {
		return err
	}
	if len(buf.reader.rest) < 2 {
		return errRecordShort
	}
	rec.Attributes = int8(buf.reader.rest[0])
	timestampDelta, n := uvarlong(buf.reader.rest[1:])
	if n == 0 {
		return errRecordShort
	}
	buf.reader.rest = buf.reader.rest[1+n:]
	left -= 1 + n
	offsetDelta, err := field()
	if err != nil {
		return err
	}
	buf.resolveDeltas(decodeZigzag64(timestampDelta), offsetDelta, size)
	rec.Key, rec.Value, rec.rawHeaders = nil, nil, nil
	for i := range 2 {
		length, err := field()
		if err != nil {
			return err
		}
		if i == 0 && length >= 0 {
			rec.Key = notNull
		}
		if err := skip(length); err != nil {
			return err
		}
	}
	headers, err := field()
	if err != nil {
		return err
	}
	if headers < 0 || int(headers) > left/2 {
		return errRecordHeaders
	}
	for range headers {
		for i := range 2 {
			length, err := field()
			if err != nil {
				return err
			}
			if i == 0 && length < 0 {
				return errRecordHeaders
			}
			if err := skip(length); err != nil {
				return err
			}
		}
	}
	if left != 0 {
		return errRecordLong
	}
	return nil
}

// notNull is a non-nil placeholder for a key that was skipped.
var notNull = []byte{}

// skip steps over n decompressed bytes.
func (buf *RecordsBuffer) skip(n int) error {
	for n > 0 {
		if err := buf.ensureAvailable(1); err != nil {
			return err
		}
		step := min(n, len(buf.reader.rest))
		if step == 0 {
			return errRecordShort
		}
		buf.reader.rest = buf.reader.rest[step:]
		n -= step
	}
	return nil
}
