package compress

import (
	"errors"
	"io"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/klauspost/compress/zstd"
)

// zstd is decompressed in bounded memory. A decoder must keep its most recent output, called the window. The frame header
// claims the size of that window, and the Java clients, at level 3, claim 2 MiB for every batch, however small. So the headers
// of the blocks are read first, which bound the output. A small output is decompressed as a whole, into memory that also serves as
// the window. A larger one is a stream with a ring buffer of the size of the frame's window. Frames with a larger window than
// zstdWindow (levels 20 to 22 of zstd) are always decompressed as a whole, up to the caller's limit.
// docs/decisions/0005-zstd-windows.md has the reasons.
const (
	zstdWindow    = 8 << 20 // the window of level 19
	zstdMaxWindow = 1 << 27 // the window of level 22, and the largest that zstd-jni reads
	zstdWholeSize = 2 << 20 // up to this output, no stream is used however small the window is
	zstdBlockSize = 128 << 10

	// zstdSlack is room behind the output. Without it, the library takes a slower path that copies exact lengths.
	zstdSlack = 64
)

var (
	zstdStreams freelist.List[*zstd.Decoder] // for Read, windows up to zstdWindow

	errZstdSize = errors.New("impossible frame content size")
)

// newZstdDecoder returns a decoder for DecodeAll, which the capacity of its destination limits, or one for streams.
func newZstdDecoder(isWhole bool) (*zstd.Decoder, error) {
	maxWindow := uint64(zstdWindow)
	if isWhole {
		maxWindow = zstdMaxWindow
	}
	return zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(1), // this also keeps the decoder from starting goroutines
		zstd.WithDecoderLowmem(true),
		zstd.WithDecodeBuffersBelow(0),
		zstd.WithDecodeAllCapLimit(isWhole),
		zstd.WithDecoderMaxMemory(maxWindow))
}

func zstdWindowOf(h *zstd.Header) uint64 {
	if h.SingleSegment {
		return h.FrameContentSize
	}
	return h.WindowSize
}

// isStreamed reports whether a stream needs less memory than an output of this size.
func (f zstdFrames) isStreamed(size int) bool {
	return f.window <= zstdWindow && size > max(f.window, zstdWholeSize)
}

// startZstd either decompresses all of r.src into r.out, or sets r.stream to a streaming decoder for it.
func (r *Reader) startZstd() error {
	if r.started {
		return io.EOF
	}
	r.started = true
	if len(r.src) == 0 {
		return errShort
	}
	var h zstd.Header
	if err := h.Decode(r.src); err != nil {
		return err
	}
	frames := measureZstd(r.src)
	switch {
	case h.FrameContentSize > uint64(r.left):
		return ErrTooLarge
	case h.FrameContentSize > uint64(frames.most):
		return errZstdSize
	case frames.window > zstdMaxWindow:
		return ErrTooLarge
	}
	size := min(frames.most, r.left)
	if frames.isStreamed(size) {
		return r.startZstdStream()
	}
	// The blocks may be far from full, so a very large buffer is allocated only after a smaller one has overflowed.
	if likely := frames.sizes(len(r.src)).Likely; size > likely && !h.HasFCS {
		if err := r.decompressZstdAtOnce(likely, frames.most); !errors.Is(err, ErrTooLarge) {
			return err
		}
	}
	return r.decompressZstdAtOnce(size, frames.most)
}

func (r *Reader) startZstdStream() (err error) {
	d := zstdStreams.Get()
	if d == nil {
		d, err = newZstdDecoder(false)
		if err != nil {
			return err
		}
	}
	r.in.Reset(r.src)
	r.stream = d
	return d.Reset(&r.in)
}

// decompressZstdAtOnce decompresses all of src into the block memory. It fails if the output is much larger than limit.
// most bounds the output of valid frames.
func (r *Reader) decompressZstdAtOnce(limit, most int) (err error) {
	d := r.whole
	if d == nil {
		d, err = newZstdDecoder(true)
		if err != nil {
			return err
		}
	}
	r.whole = nil // a decoder that panics is not used again
	out, err := d.DecodeAll(r.src, r.blockBuffer(limit + zstdSlack)[:0])
	r.whole = d
	if err != nil && limit < most {
		// The library can report a full destination as a damaged block. If that counted as damage, the caller would reject a valid
		// batch, and not try again with a higher limit.
		return ErrTooLarge
	}
	if err != nil {
		return mapZstdSizeError(err)
	}
	r.out = out
	return nil
}

// mapZstdSizeError maps zstd's size errors to ErrTooLarge.
func mapZstdSizeError(err error) error {
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, zstd.ErrWindowSizeExceeded) {
		return ErrTooLarge
	}
	return err
}

func (r *Reader) closeZstd() {
	if r.stream != nil {
		if r.stream.Reset(nil) == nil {
			zstdStreams.Put(r.stream)
		}
		r.stream = nil
	}
}

// zstdWriteWindow is the window size used for compression. It is the size that the reference zstd library uses at level 3.
const zstdWriteWindow = 2 << 20

var zstdEncoders [zstd.SpeedBestCompression + 1]freelist.List[*zstd.Encoder] // by speed

// zstdSpeed maps Kafka's levels to the library's four speeds: levels up to 2 are "fastest", 3 to 5 "default", 6 to 9 "better", and
// higher levels "best". It leaves out "ultra", which needs far more time and memory than a broker can give one batch.
func zstdSpeed(level int) zstd.EncoderLevel {
	if level == DefaultLevel {
		level = 3
	}
	return min(zstd.EncoderLevelFromZstd(level), zstd.SpeedBestCompression)
}

// appendZstd appends src, compressed with zstd, to dst.
func appendZstd(dst []byte, level int, src []byte) ([]byte, error) {
	if level < -131072 || level > 22 {
		return dst, levelError(Zstd, level)
	}
	speed := zstdSpeed(level)
	e := zstdEncoders[speed].Get()
	if e == nil {
		var err error
		e, err = zstd.NewWriter(nil,
			zstd.WithEncoderConcurrency(1),
			zstd.WithLowerEncoderMem(true),
			zstd.WithEncoderLevel(speed),
			zstd.WithEncoderCRC(false), // the batch has its own CRC
			zstd.WithWindowSize(zstdWriteWindow))
		if err != nil {
			return dst, err
		}
	}
	dst = e.EncodeAll(src, dst)
	zstdEncoders[speed].Put(e)
	return dst, nil
}
