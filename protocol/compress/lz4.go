package compress

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/pierrec/lz4/v4"
)

// lz4Frame has the fields of an lz4 frame header. Kafka uses the lz4 frame format 1.5.1 with two restrictions that its
// clients rely on: blocks are independent, and there is no dictionary. One frame holds a batch. Bytes after its end
// mark are ignored.
type lz4Frame struct {
	maxBlock        int
	blockChecksum   bool
	contentChecksum bool
}

const (
	lz4Magic           = 0x184d2204
	lz4Uncompressed    = 1 << 31 // bit of a block's length: the block is stored as it is
	lz4FlagVersion     = 1 << 6
	lz4FlagIndependent = 1 << 5
	lz4FlagBlockSum    = 1 << 4
	lz4FlagContentSize = 1 << 3
	lz4FlagContentSum  = 1 << 2
	lz4BlockSize64KiB  = 4 << 4
	lz4WriteBlockSize  = 64 << 10

	// maxLZ4Ratio is lz4's highest possible compression ratio: each byte of a match length adds at most 255 bytes.
	maxLZ4Ratio = 255
)

var (
	errLZ4Magic    = errors.New("not an lz4 frame")
	errLZ4Flags    = errors.New("unsupported frame flags")
	errLZ4Header   = errors.New("frame header checksum does not match")
	errLZ4Block    = errors.New("block is larger than the frame allows")
	errLZ4Checksum = errors.New("block checksum does not match")
)

func (r *Reader) fillLZ4() error {
	if !r.started {
		if err := r.lz4Header(); err != nil {
			return err
		}
		r.started = true
	}
	if len(r.src) < 4 {
		return errShort
	}
	word := binary.LittleEndian.Uint32(r.src)
	r.src = r.src[4:]
	size := int(word &^ lz4Uncompressed)
	if size == 0 {
		if r.lz4.contentChecksum && len(r.src) < 4 {
			return errShort
		}
		return io.EOF
	}
	if size > r.lz4.maxBlock {
		return errLZ4Block
	}
	if size > len(r.src) {
		return errShort
	}
	block := r.src[:size]
	r.src = r.src[size:]
	if r.lz4.blockChecksum {
		if len(r.src) < 4 {
			return errShort
		}
		if xxh32(block) != binary.LittleEndian.Uint32(r.src) {
			return errLZ4Checksum
		}
		r.src = r.src[4:]
	}
	if word&lz4Uncompressed != 0 {
		r.out = block
		return nil
	}
	// A block does not say how large its output is, and some producers allow 4 MiB for every batch. So the memory grows only
	// while the output does not fit. The library reports that as it reports a damaged block.
	most := min(r.lz4.maxBlock, size*maxLZ4Ratio+16)
	for room := max(cap(r.block), 4*size, lz4WriteBlockSize); ; room *= 2 {
		buf := r.blockBuffer(min(room, most))
		n, err := lz4.UncompressBlock(block, buf)
		if err == nil {
			r.out = buf[:n]
		}
		if err == nil || room >= most {
			return err
		}
		if room > r.left {
			// The block is damaged, or needs a larger buffer than the caller's limit allows. A higher limit would show which.
			return ErrTooLarge
		}
	}
}

func (r *Reader) lz4Header() error {
	if len(r.src) < 7 {
		return errShort
	}
	if binary.LittleEndian.Uint32(r.src) != lz4Magic {
		return errLZ4Magic
	}
	flags, bd := r.src[4], r.src[5]
	if flags>>6 != 1 || flags&lz4FlagIndependent == 0 || flags&3 != 0 {
		return errLZ4Flags
	}
	if bd&0x8f != 0 || bd>>4 < 4 {
		return errLZ4Flags
	}
	r.lz4 = lz4Frame{
		maxBlock:        1 << (2*(bd>>4) + 8),
		blockChecksum:   flags&lz4FlagBlockSum != 0,
		contentChecksum: flags&lz4FlagContentSum != 0,
	}
	end := 6
	if flags&lz4FlagContentSize != 0 {
		end += 8
	}
	if len(r.src) < end+1 {
		return errShort
	}
	// For magic 0 messages, Kafka wrongly included the frame's magic number in this checksum. Kafka's readers therefore
	// ignore the checksum in such messages, and so does this one.
	if r.codec != LZ4Legacy && r.src[end] != byte(xxh32(r.src[4:end])>>8) {
		return errLZ4Header
	}
	r.src = r.src[end+1:]
	return nil
}

var (
	lz4Fast freelist.List[*lz4.Compressor]
	lz4High freelist.List[*lz4.CompressorHC]
)

// lz4Level maps a high-compression level of lz4-java to a level of our lz4 library.
func lz4Level(level int) lz4.CompressionLevel {
	levels := [...]lz4.CompressionLevel{lz4.Level1, lz4.Level2, lz4.Level3, lz4.Level4, lz4.Level5,
		lz4.Level6, lz4.Level7, lz4.Level8, lz4.Level9}
	return levels[min(level, len(levels))-1]
}

// appendLZ4 writes the same frame as Kafka's Java clients: 64 KiB blocks, and no checksums except the header's. As in those
// clients, level 9, the default, selects the fast compressor. All other levels select the high-compression one, which has 17
// levels in lz4-java and 9 in our library.
func appendLZ4(dst []byte, codec int8, level int, src []byte) ([]byte, error) {
	if level == DefaultLevel {
		level = 9
	}
	if level < 1 || level > 17 {
		return dst, levelError(LZ4, level)
	}
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(dst, lz4Magic)
	dst = append(dst, lz4FlagVersion|lz4FlagIndependent, lz4BlockSize64KiB)
	summed := dst[at+4:]
	if codec == LZ4Legacy {
		summed = dst[at:]
	}
	dst = append(dst, byte(xxh32(summed)>>8))

	var fast *lz4.Compressor
	var high *lz4.CompressorHC
	if level == 9 {
		fast = lz4Fast.Get()
		if fast == nil {
			fast = new(lz4.Compressor)
		}
		defer lz4Fast.Put(fast)
	} else {
		high = lz4High.Get()
		if high == nil {
			high = new(lz4.CompressorHC)
		}
		high.Level = lz4Level(level)
		defer lz4High.Put(high)
	}
	for len(src) > 0 {
		n := min(len(src), lz4WriteBlockSize)
		dst = grow(dst, 4+lz4.CompressBlockBound(n))
		at := len(dst)
		room := dst[at+4 : at+4+lz4.CompressBlockBound(n)]
		var size int
		var err error
		if fast != nil {
			size, err = fast.CompressBlock(src[:n], room)
		} else {
			size, err = high.CompressBlock(src[:n], room)
		}
		if err != nil {
			return dst, fmt.Errorf("lz4: %w", err)
		}
		word := uint32(size)
		if size == 0 || size >= n {
			size = copy(room, src[:n])
			word = uint32(n) | lz4Uncompressed
		}
		binary.LittleEndian.PutUint32(dst[at:at+4], word)
		dst = dst[:at+4+size]
		src = src[n:]
	}
	return binary.LittleEndian.AppendUint32(dst, 0), nil
}
