package compress

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/s2"
)

// The framing of xerial's snappy-java, which Kafka's Java clients write: a 16-byte header (8 bytes of magic, version 1,
// oldest compatible version 1), then snappy blocks, each preceded by its 4-byte big-endian length. Other clients write one
// raw snappy block.
const (
	xerialHeader    = "\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01"
	xerialMagicSize = 8
	xerialBlockSize = 32 << 10
)

// maxSnappyRatio is snappy's highest possible compression ratio: 64 bytes in 3, rounded up.
const maxSnappyRatio = 22

var errSnappyLength = errors.New("impossible block length")

func (r *Reader) fillSnappy() error {
	block, err := r.nextSnappyBlock()
	if err != nil {
		return err
	}
	return r.snappyBlock(block)
}

// nextSnappyBlock removes the next compressed block from the input, or returns io.EOF.
func (r *Reader) nextSnappyBlock() ([]byte, error) {
	if !r.started {
		r.started = true
		if len(r.src) >= len(xerialHeader) && string(r.src[:xerialMagicSize]) == xerialHeader[:xerialMagicSize] {
			r.xerial = true
			r.src = r.src[len(xerialHeader):]
		}
		if !r.xerial {
			src := r.src
			r.src = nil
			if len(src) == 0 {
				return nil, errShort
			}
			return src, nil
		}
	}
	for {
		if len(r.src) == 0 {
			return nil, io.EOF
		}
		if r.xerial && len(r.src) < 4 {
			return nil, errShort
		}
		size := int(binary.BigEndian.Uint32(r.src))
		// Streams may be concatenated. The next stream's header then appears in place of a block length.
		if len(r.src) >= len(xerialHeader) && string(r.src[:xerialMagicSize]) == xerialHeader[:xerialMagicSize] {
			r.src = r.src[len(xerialHeader):]
			continue
		}
		if size > len(r.src)-4 {
			return nil, errShort
		}
		block := r.src[4 : 4+size]
		r.src = r.src[4+size:]
		return block, nil
	}
}

func (r *Reader) snappyBlock(src []byte) error {
	size, err := s2.DecodedLen(src)
	if err != nil {
		return err
	}
	if size > r.left {
		return ErrTooLarge
	}
	if size > len(src)*maxSnappyRatio {
		return errSnappyLength
	}
	r.out, err = s2.Decode(r.blockBuffer(size), src)
	if err != nil {
		r.out = nil
	}
	return err
}

func appendSnappy(dst, src []byte) []byte {
	dst = append(dst, xerialHeader...)
	for len(src) > 0 {
		n := min(len(src), xerialBlockSize)
		dst = grow(dst, 4+s2.MaxEncodedLen(n))
		at := len(dst)
		block := s2.EncodeSnappy(dst[at+4:cap(dst)], src[:n])
		binary.BigEndian.PutUint32(dst[at:at+4], uint32(len(block)))
		dst = dst[:at+4+len(block)]
		src = src[n:]
	}
	return dst
}
