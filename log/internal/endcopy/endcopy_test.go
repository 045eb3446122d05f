package endcopy

import (
	"bytes"
	"math/rand/v2"
	"sync/atomic"
	"testing"
)

func TestTailCopyIsMadeOnlyBelowTheLimit(t *testing.T) {
	var count atomic.Int32
	count.Store(maxCopies - 1)
	hasCopy := func(c *Buffer) bool {
		c.Add(0, []byte("a"))
		c.AppendRange(nil, 0, 1) // asks for a copy
		c.Add(1, []byte("b"))
		_, found := c.AppendRange(nil, 1, 1)
		return found
	}
	last, surplus := &Buffer{count: &count}, &Buffer{count: &count}
	if !hasCopy(last) || hasCopy(surplus) || count.Load() != maxCopies {
		t.Fatalf("the last copy is rejected or one more is made; the count is %d", count.Load())
	}
	last.Free()
	if !hasCopy(surplus) {
		t.Error("the place of a freed copy is not used")
	}
}

func TestTailCopyHasWhatTheFileHas(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	tail := Buffer{count: new(atomic.Int32)}
	var file []byte
	for range 5000 {
		b := make([]byte, 1+r.IntN([]int{500, 500, 500, 10_000}[r.IntN(4)]))
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		hadCopy := tail.buf != nil
		tail.Add(int64(len(file)), b)
		file = append(file, b...)
		if _, ok := tail.AppendRange(nil, int64(len(file)-len(b)), int64(len(b))); !ok && hadCopy && len(b) <= copyBytes {
			t.Fatalf("the last append of %d bytes is not in the copy", len(b))
		}
		from := max(0, len(file)-1-r.IntN(10_000))
		to := from + 1 + r.IntN(len(file)-from)
		if got, ok := tail.AppendRange(nil, int64(from), int64(to-from)); (ok && !bytes.Equal(got, file[from:to])) || cap(tail.buf) > copyBytes {
			t.Fatalf("bytes %d to %d of %d differ, or the copy has grown to %d bytes", from, to, len(file), cap(tail.buf))
		}
	}
	tail.Free()
	if tail.count.Load() != 0 {
		t.Errorf("%d copies are counted", tail.count.Load())
	}
}
