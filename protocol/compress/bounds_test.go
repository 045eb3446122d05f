package compress

import (
	"encoding/binary"
	"errors"
	"runtime"
	"strings"
	"testing"
)

const testMaxSize = 1 << 20

// Decoders elsewhere allocated the length that a block declares before they read the block,
// or copied from outside their buffers. Here each frame declares slightly more than it has,
// or than the caller allows: it is an error, and costs no more memory than the caller allows.
func TestDeclaredLengthsAreBounded(t *testing.T) {
	text := []byte(strings.Repeat("x", 100))
	xerial := func(size uint32, block ...byte) []byte {
		return append(binary.BigEndian.AppendUint32([]byte(xerialHeader), size), block...)
	}
	good, err := AppendCompress(nil, LZ4, 0, text)
	if err != nil {
		t.Fatal(err)
	}
	const lz4Header = 7 // magic, flags, block size, checksum
	lz4 := func(size uint32, block ...byte) []byte {
		b := binary.LittleEndian.AppendUint32(good[:lz4Header:lz4Header], size)
		return append(append(b, block...), 0, 0, 0, 0)
	}
	lz4Block := func(block ...byte) []byte { return lz4(uint32(len(block)), block...) }
	for _, tt := range []struct {
		name  string
		codec int8
		data  []byte
	}{
		{"snappy: block of one byte more than allowed", Snappy, append(binary.AppendUvarint(nil, testMaxSize+1), 0, 'x')},
		{"snappy: block larger than its input can be", Snappy, append(binary.AppendUvarint(nil, testMaxSize), 0, 'x')},
		{"snappy: chunk one byte longer than the data", Snappy, xerial(4, 1, 2, 3)},
		{"snappy: chunk length cut short", Snappy, append([]byte(xerialHeader), 0, 0)},
		{"lz4: block longer than the frame", LZ4, lz4(100, 'x')},
		{"lz4: match before the beginning", LZ4, lz4Block(0x10, 'x', 2, 0, 0)},
		{"lz4: fewer literals than declared", LZ4, lz4Block(0x20, 'x')},
		{"lz4: match cut short", LZ4, lz4Block(0x14, 'x', 1)},
		{"lz4: no literals after the token", LZ4, lz4Block(0x50)},
		{"zstd: content of one byte more than allowed", Zstd,
			append(binary.LittleEndian.AppendUint32([]byte{0x28, 0xb5, 0x2f, 0xfd, 0xa0}, testMaxSize+1), 9, 0, 0, 'x')},
		{"gzip: file name without an end", Gzip, append([]byte{0x1f, 0x8b, 8, 8, 0, 0, 0, 0, 0, 3}, text...)},
	} {
		checkRejectedWithinLimit(t, tt.name, tt.codec, tt.data)
	}
}

func TestDecompressionStopsAtTheLimit(t *testing.T) {
	for _, codec := range codecs[1:] {
		data, err := AppendCompress(nil, codec, 0, make([]byte, testMaxSize+1))
		if err != nil {
			t.Fatal(err)
		}
		checkRejectedWithinLimit(t, codecName(codec), codec, data)
	}
}

// checkRejectedWithinLimit decompresses data, which must fail and cost little more than
// testMaxSize bytes of memory.
func checkRejectedWithinLimit(t *testing.T, name string, codec int8, data []byte) {
	t.Helper()
	AppendDecompress(nil, codec, data, testMaxSize) // fills the pools of decoders
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	out, err := AppendDecompress(nil, codec, data, testMaxSize)
	runtime.ReadMemStats(&after)
	if err == nil || errors.Is(err, ErrCodec) || len(out) > testMaxSize {
		t.Errorf("%s: %d bytes, %v", name, len(out), err)
	}
	if cost := after.TotalAlloc - before.TotalAlloc; cost > 16*testMaxSize {
		t.Errorf("%s: allocated %d bytes", name, cost)
	}
}
