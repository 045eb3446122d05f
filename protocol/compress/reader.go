package compress

import (
	"bytes"
	"errors"
	"io"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/protocol/fault"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// Reader decompresses the records of one batch piece by piece. Get one from NewReader
// and give it back with Close.
type Reader struct {
	codec int8
	src   []byte // input not yet consumed
	left  int    // how many more bytes of output are allowed
	err   error  // the error that Read returns after it has returned all bytes of r.out
	out   []byte // decompressed bytes not yet read; points into r.block or into the input
	block []byte // memory for one decompressed block, kept between uses

	started bool // the frame header has been read
	xerial  bool // snappy comes in xerial framing
	lz4     lz4Frame

	in     bytes.Reader
	gzip   *gzip.Reader
	stream *zstd.Decoder

	// Decoders that are kept from an earlier use of this Reader, or nil.
	idleGzip *gzip.Reader
	whole    *zstd.Decoder // for DecodeAll
}

var readers freelist.List[*Reader]

// maxKeptBlock is the largest block buffer that a Reader keeps after Close. It is enough for small batches.
const maxKeptBlock = 256 << 10

// NewReader returns a Reader that decompresses src, which must not change until Close. The Reader produces at most maxSize
// bytes.
func NewReader(codec int8, src []byte, maxSize int) (*Reader, error) {
	switch codec {
	case None, Gzip, Snappy, LZ4, LZ4Legacy, Zstd:
	default:
		return nil, ErrCodec
	}
	r := readers.Get()
	if r == nil {
		r = new(Reader)
	}
	r.codec, r.src, r.left = codec, src, maxSize
	return r, nil
}

// Read implements io.Reader. Errors other than io.EOF wrap ErrCorrupt or are ErrTooLarge.
func (r *Reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for len(r.out) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		if r.gzip != nil {
			return r.chargeOutput(r.readGzip(p))
		}
		if r.stream != nil {
			return r.chargeOutput(r.stream.Read(p))
		}
		if err := r.nextBlock(); err != nil {
			if err != io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
				err = corruptError(r.codec, err)
			}
			r.err = err
		}
		if len(r.out) > r.left {
			r.out, r.err = nil, ErrTooLarge
		}
		r.left -= len(r.out)
	}
	n := copy(p, r.out)
	r.out = r.out[n:]
	return n, nil
}

// chargeOutput charges n bytes, which were read directly into the caller's buffer, against the output limit.
func (r *Reader) chargeOutput(n int, err error) (int, error) {
	if n > r.left {
		r.err = ErrTooLarge
		return 0, r.err
	}
	r.left -= n
	if err != nil {
		if err != io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			err = corruptError(r.codec, mapZstdSizeError(err))
		}
		r.err = err
	}
	if n > 0 {
		return n, nil
	}
	return 0, err
}

// nextBlock decompresses the next block into r.out, or returns io.EOF.
func (r *Reader) nextBlock() error {
	switch r.codec {
	case None:
		if r.started {
			return io.EOF
		}
		r.started = true
		r.out = r.src
		return nil
	case Gzip:
		return r.startGzip()
	case Snappy:
		return r.fillSnappy()
	case LZ4, LZ4Legacy:
		return r.fillLZ4()
	default:
		return r.startZstd()
	}
}

// blockBuffer returns the Reader's block memory with room for size bytes.
func (r *Reader) blockBuffer(size int) []byte {
	if cap(r.block) < size {
		freelist.PutBytes(r.block)
		r.block = freelist.GetBytes(size)
	}
	return r.block[:size]
}

// Close releases the Reader for reuse by NewReader. The caller must not use it afterwards.
func (r *Reader) Close() {
	r.closeZstd()
	block := r.block
	if cap(block) > maxKeptBlock {
		freelist.PutBytes(block)
		block = nil
	}
	r.in.Reset(nil)
	*r = Reader{block: block, in: r.in, idleGzip: r.idleGzip, whole: r.whole}
	readers.Put(r)
}

// AppendDecompress decompresses src and appends the output, at most maxSize bytes, to dst. On an error it returns dst with
// the output produced so far.
func AppendDecompress(dst []byte, codec int8, src []byte, maxSize int) (_ []byte, err error) {
	defer fault.Recover(&err)
	r, err := NewReader(codec, src, maxSize)
	if err != nil {
		return dst, err
	}
	defer r.Close()
	for {
		if cap(dst)-len(dst) < 512 {
			dst = append(dst, make([]byte, max(4096, min(cap(dst), 4<<20)))...)[:len(dst)]
		}
		n, err := r.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			return dst, nil
		}
		if err != nil {
			return dst, err
		}
	}
}

var errShort = errors.New("input ends early")
