package compress

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"slices"
	"testing"
)

// claimsWindow is a frame of a window that is stored in its sixth byte, with blocks that
// each stand for a run of one byte.
func claimsWindow(exponent byte, runs ...int) []byte {
	out := []byte{0x28, 0xb5, 0x2f, 0xfd, 0x00, (exponent - 10) << 3}
	for i, n := range runs {
		header := uint32(n<<3 | 1<<1)
		if i == len(runs)-1 {
			header |= 1
		}
		out = append(out, byte(header), byte(header>>8), byte(header>>16), 'x')
	}
	return out
}

// Java's level 22 claims a window of 128 MiB for a batch of ten bytes. Such a frame is read,
// and the memory follows its content.
func TestClaimedZstdWindowIsNotAllocated(t *testing.T) {
	for exponent := byte(20); exponent <= 27; exponent++ {
		data := claimsWindow(exponent, 3, 4, 3)
		if len(data) > 20 {
			t.Fatalf("the frame has %d bytes", len(data))
		}
		want := []byte("xxxxxxxxxx")
		if got, err := AppendDecompress(nil, Zstd, data, 100<<20); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("window 2^%d: %q, %v", exponent, got, err)
		}
		runtime.GC() // and with it what the pools hold
		runtime.GC()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got, err := AppendDecompress(nil, Zstd, data, 100<<20)
		runtime.ReadMemStats(&after)
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("window 2^%d: %q, %v", exponent, got, err)
		}
		if cost := after.TotalAlloc - before.TotalAlloc; cost > 1<<20 {
			t.Errorf("window 2^%d: cost %d bytes", exponent, cost)
		}
	}
	if _, err := AppendDecompress(nil, Zstd, claimsWindow(28, 3), 100<<20); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a window that Apache does not read either: %v", err)
	}
}

func fullRuns(size int) []int { return slices.Repeat([]int{zstdBlockSize}, size/zstdBlockSize) }

// The memory that a caller reserves by Measure must cover what the Reader allocates.
func TestReaderStaysWithinItsMeasure(t *testing.T) {
	inputs := map[string][]byte{"a large window": claimsWindow(27, fullRuns(10<<20)...), "a stream": claimsWindow(21, fullRuns(5<<20)...)}
	for name, data := range inputs {
		sizes := Measure(Zstd, data)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r, err := NewReader(Zstd, data, sizes.Most)
		if err != nil {
			t.Fatal(err)
		}
		n, err := io.Copy(io.Discard, r)
		r.Close()
		runtime.ReadMemStats(&after)
		if int(n) != sizes.Most || err != nil {
			t.Errorf("%s: %d of %d bytes, %v", name, n, sizes.Most, err)
		}
		// The attempt with the likely size leaves its buffer as garbage.
		if cost := int(after.TotalAlloc - before.TotalAlloc); cost > 4*sizes.ReaderBytes(sizes.Most) || name == "a stream" && cost > 3<<20 {
			t.Errorf("%s: allocated %d bytes, and measured %d", name, cost, sizes.ReaderBytes(sizes.Most))
		}
		if _, err := AppendDecompress(nil, Zstd, data, sizes.Most-1); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := AppendDecompress(nil, Zstd, data[:len(data)-2], 100<<20); err == nil {
			t.Errorf("%s: a frame that is cut short was read", name)
		}
	}
}

func TestLikelySizeCoversOrdinaryData(t *testing.T) {
	for _, size := range []int{1, 20_000, 300_000, 3 << 20} {
		for _, codec := range codecs {
			data, err := AppendCompress(nil, codec, DefaultLevel, bytes.Repeat([]byte("0123456789"), size)[:size])
			if err != nil {
				t.Fatal(err)
			}
			if s := Measure(codec, data); s.Likely < size || s.Likely > size+zstdBlockSize || s.Most < s.Likely {
				t.Errorf("%s, %d bytes: %+v", codecName(codec), size, s)
			}
			for cut := range min(len(data), 40) {
				Measure(codec, data[:cut])
			}
		}
	}
}
