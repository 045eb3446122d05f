package compress

import (
	"encoding/binary"
	"math"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// Sizes is what the framing of compressed data says about its content. It lets a caller reserve memory before it decompresses.
// The data may be damaged or forged, so only the limit of a [Reader] makes a size true.
type Sizes struct {
	Likely int // the content of ordinary producers is no larger
	Most   int // no valid content is larger

	inputBytes int
	blockBytes int // how much of the content a Reader holds at a time
	stateBytes int // the memory of the library's decoder
}

// minLikely is so small that a lower figure would save no memory.
const minLikely = 16 << 10

// Measure returns the sizes of compressed data. It reads only the headers of its blocks.
func Measure(codec int8, src []byte) Sizes {
	s := Sizes{Likely: len(src), Most: len(src)}
	switch codec {
	case Gzip:
		s = measureGzip(src)
	case Snappy:
		s = measureSnappy(src)
	case LZ4, LZ4Legacy:
		s = measureLZ4(src)
	case Zstd:
		s = measureZstd(src).sizes(len(src))
	}
	s.Likely = max(min(s.Likely, s.Most), minLikely)
	s.Most = max(s.Most, s.Likely)
	s.inputBytes = len(src)
	return s
}

// NextLimit returns the limit for the next attempt to decompress the data. exceeded is the limit that the content has exceeded in the
// previous attempt, or 0 before the first.
//
// Callers allocate buffers of the size of the limit, and both estimates can be far too high for valid data. For example, Most is
// 1,032 times the input for gzip, and an lz4 producer that flushes often writes blocks that are far from full. If an attempt took
// such an estimate, a batch of 100 KB could allocate 100 MB. So the first limit is a modest multiple of the input, and each later one
// is a small multiple of what the content is known to exceed.
func (s Sizes) NextLimit(exceeded int) int {
	const firstRatio, minFirst, growth = 32, 1 << 20, 4
	next := max(firstRatio*s.inputBytes, minFirst, growth*exceeded)
	switch {
	case exceeded < s.Likely:
		return min(next, s.Likely)
	case exceeded < s.Most:
		return min(next, s.Most)
	}
	return math.MaxInt // the data is damaged; only an attempt without a limit tells the caller so
}

// ReaderBytes returns about how much memory a [Reader] of the data holds, if its limit is maxSize.
func (s Sizes) ReaderBytes(maxSize int) int { return s.stateBytes + min(s.blockBytes, maxSize) }

// WriterBytes returns about how much memory [AppendCompress] needs for size bytes, without its input and its output.
func WriterBytes(codec int8, level, size int) int {
	switch codec {
	case None, Snappy:
		return 0
	case Zstd:
		tables := [...]int{zstd.SpeedFastest: 1 << 20, zstd.SpeedDefault: 2 << 20, zstd.SpeedBetterCompression: 5 << 20, zstd.SpeedBestCompression: 35 << 20}
		if size <= zstdBlockSize { // a single block needs no history
			return tables[zstdSpeed(level)]
		}
		return tables[zstdSpeed(level)] + zstdWriteWindow + zstdBlockSize
	}
	return 1200 << 10 // gzip, and the high compression of lz4
}

// measureGzip takes the size with which a gzip member ends. That is too low if there are several members.
func measureGzip(src []byte) Sizes {
	const maxRatio = 1032 // 258 bytes in 2 bits
	s := Sizes{Most: len(src) * maxRatio, stateBytes: 64 << 10}
	if len(src) >= 4 {
		s.Likely = int(binary.LittleEndian.Uint32(src[len(src)-4:]))
	}
	return s
}

func measureSnappy(src []byte) (s Sizes) {
	r := Reader{src: src}
	for {
		block, err := r.nextSnappyBlock()
		if err != nil {
			return s
		}
		size, _ := s2.DecodedLen(block) // 0 after an error, which the Reader reports
		size = min(size, len(block)*maxSnappyRatio)
		s.Likely, s.Most, s.blockBytes = s.Likely+size, s.Most+size, max(s.blockBytes, size)
	}
}

// measureLZ4 has to guess, because a block does not state its size. All blocks but the last are full as a rule. Some producers allow
// 4 MiB for a block however small their batch is, so the last one counts by its compressed size.
func measureLZ4(src []byte) (s Sizes) {
	const likelyRatio = 32
	r := Reader{codec: LZ4Legacy, src: src}
	if r.lz4Header() != nil {
		return s
	}
	for len(r.src) >= 4 {
		size := int(binary.LittleEndian.Uint32(r.src) &^ lz4Uncompressed)
		next := 4 + size
		if r.lz4.blockChecksum {
			next += 4
		}
		if size == 0 || next > len(r.src) {
			break
		}
		most := min(r.lz4.maxBlock, size*maxLZ4Ratio+16)
		s.Likely = s.Most + min(most, max(size*likelyRatio, lz4WriteBlockSize))
		s.Most, s.blockBytes = s.Most+most, max(s.blockBytes, most)
		r.src = r.src[next:]
	}
	return s
}

// zstdFrames describes all frames of an input, up to the first damage.
type zstdFrames struct {
	most   int // bounds the content
	window int // the largest one
}

func measureZstd(src []byte) (f zstdFrames) {
	for len(src) > 0 {
		var h zstd.Header
		if h.Decode(src) != nil {
			break
		}
		src = src[h.HeaderSize:]
		if h.Skippable {
			src = src[min(len(src), int(h.SkippableSize)):]
			continue
		}
		var most int
		most, src = skipZstdBlocks(src)
		if h.HasFCS {
			most = int(min(uint64(most), h.FrameContentSize))
		}
		if h.HasCheckSum {
			src = src[min(len(src), 4):]
		}
		f.most += most
		f.window = max(f.window, int(min(zstdWindowOf(&h), zstdMaxWindow+1)))
	}
	return f
}

// skipZstdBlocks steps over the blocks of one frame, and returns a bound on their content. Each begins with three bytes: a bit for the
// last block, two bits for its type, and its size (RFC 8878, 3.1.1.2).
func skipZstdBlocks(src []byte) (most int, rest []byte) {
	const raw, run = 0, 1
	for isLast := false; !isLast && len(src) >= 3; {
		header := int(src[0]) | int(src[1])<<8 | int(src[2])<<16
		stored, content := header>>3, zstdBlockSize
		switch header >> 1 & 3 {
		case raw:
			content = stored
		case run:
			stored, content = 1, stored
		}
		most += content
		isLast, src = header&1 != 0, src[min(len(src), 3+stored):]
	}
	return most, src
}

// sizes returns a likely size that may be far below the bound. The bound counts each block as full, but a producer that flushes after
// each record writes many blocks that are nearly empty.
func (f zstdFrames) sizes(inputSize int) Sizes {
	s := Sizes{Likely: max(zstdWindow, 32*inputSize), Most: f.most, blockBytes: f.most, stateBytes: 512 << 10}
	if f.isStreamed(f.most) {
		s.blockBytes = max(f.window+2*zstdBlockSize, zstdWholeSize)
	}
	return s
}
