package compress

import (
	"bytes"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// zstd is decompressed in bounded memory. A decoder must keep its most recent output, called the window. The frame header
// claims the size of that window, and the Java clients, at level 3, claim 2 MiB for every batch, however small. So a frame
// is first decompressed as a whole, into memory that grows with the real output and serves as the window. If the output
// exceeds zstdWindow, decompression starts again, as a stream with a ring buffer of the size of the frame's window. Frames
// with a larger window than zstdWindow (levels 20 to 22 of zstd) are decompressed as a whole, up to the caller's limit. To
// bound memory, only two such frames with more than zstdWindow bytes of output are decompressed at a time.
// docs/decisions/0005-zstd-windows.md has the reasons.
const (
	zstdWindow    = 8 << 20 // the window of level 19
	zstdMaxWindow = 1 << 27 // the window of level 22, and the largest that zstd-jni reads

	// maxZstdRatio is how far zstd can compress at most: 128 KiB in a block of 4 bytes.
	maxZstdRatio = 1 << 15
)

// Pools of *zstd.Decoder.
var (
	// decompressZstdAtOnce holds decoders for DecodeAll. Its output can be limited only through the decoder's memory bound. So there
	// is a pool for each bound: 1 MiB, 2 MiB, 4 MiB and so on.
	zstdWhole   [8]sync.Pool
	zstdStreams sync.Pool // for Read, windows up to zstdWindow

	// zstdTurns is a semaphore with one slot for each frame that is decompressed whole to more than zstdWindow.
	zstdTurns = make(chan struct{}, 2)

	errZstdSize = errors.New("impossible frame content size")
)

func zstdDecoder(pool *sync.Pool, maxMemory uint64) (*zstd.Decoder, error) {
	if d, _ := pool.Get().(*zstd.Decoder); d != nil {
		return d, nil
	}
	return zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(1), // this also keeps the decoder from starting goroutines
		zstd.WithDecoderLowmem(true),
		zstd.WithDecodeBuffersBelow(0),
		zstd.WithDecoderMaxMemory(maxMemory))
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
	if h.FrameContentSize > uint64(r.left) {
		return ErrTooLarge
	}
	if h.FrameContentSize/maxZstdRatio > uint64(len(r.src)) {
		return errZstdSize
	}
	window := h.WindowSize
	if h.SingleSegment {
		window = h.FrameContentSize
	}
	switch {
	case window > zstdMaxWindow:
		return ErrTooLarge
	}
	err := r.decompressZstdAtOnce(min(r.left, zstdWindow), window)
	if !errors.Is(err, ErrTooLarge) || r.left <= zstdWindow {
		return err
	}
	if window > zstdWindow {
		zstdTurns <- struct{}{} // released by Close
		r.turn = true
		return r.decompressZstdAtOnce(r.left, window)
	}
	d, err := zstdDecoder(&zstdStreams, zstdWindow)
	if err != nil {
		return err
	}
	r.in.Reset(r.src)
	r.stream = d
	return d.Reset(&r.in)
}

// decompressZstdAtOnce decompresses all of src into the block memory. It fails if the output is much larger than limit. A decoder
// rejects a frame whose window is larger than the decoder's bound. To avoid that, decompressZstdAtOnce patches the header of such a
// frame to declare the bound as its window. This is safe, because a back-reference cannot reach further than the output,
// which the bound limits.
func (r *Reader) decompressZstdAtOnce(limit int, window uint64) error {
	class := 0
	for class < len(zstdWhole)-1 && limit > 1<<(20+class) {
		class++
	}
	pool := &zstdWhole[class]
	d, err := zstdDecoder(pool, 1<<(20+class))
	if err != nil {
		return err
	}
	src := r.src
	if window > 1<<(20+class) {
		src = bytes.Clone(src)
		src[5] = byte(10+class) << 3 // the window descriptor, after magic and flags: exponent minus 10
	}
	out, err := d.DecodeAll(src, r.blockBuffer(min(8*len(r.src), maxKeptBlock))[:0])
	pool.Put(d)
	if cap(out) > cap(r.block) {
		r.block = out[:cap(out)]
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
	if r.turn {
		r.block, r.turn = nil, false // drop the large block before another Reader can allocate one
		<-zstdTurns
	}
}

// zstdWriteWindow is the window size used for compression. It is the size that the reference zstd library uses at level 3.
const zstdWriteWindow = 2 << 20

var zstdEncoders [zstd.SpeedBestCompression + 1]sync.Pool // of *zstd.Encoder, by speed

// appendZstd appends src, compressed with zstd, to dst. It maps Kafka's levels to the library's four speeds: levels up to 2
// are "fastest", 3 to 5 "default", 6 to 9 "better", and higher levels "best".
func appendZstd(dst []byte, level int, src []byte) ([]byte, error) {
	if level == DefaultLevel {
		level = 3
	}
	if level < -131072 || level > 22 {
		return dst, levelError(Zstd, level)
	}
	speed := zstd.EncoderLevelFromZstd(level)
	e, _ := zstdEncoders[speed].Get().(*zstd.Encoder)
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
