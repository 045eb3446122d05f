// Package endcopy keeps the last few kilobytes of segment files in memory, for the readers that follow the end of a log.
// The memory of all copies together is bounded. A [Buffer] is safe for concurrent use.
package endcopy

import (
	"sync"
	"sync/atomic"
)

const (
	copyBytes = 8 << 10
	maxCopies = 2048 // of all logs together, which makes 16 MiB
)

// Buffer holds a copy of the last bytes that were appended to a file, so that a reader at the end of the log needs no system
// call. A Buffer has no memory at first. It allocates some when a reader asks for a small range at the end of the file, and keeps
// it until the file is closed. A truncation closes the file, so the copy never outlives the bytes.
//
// Invariant: buf equals the bytes of the file that begin at the position start.
type Buffer struct {
	count *atomic.Int32 // how many buffers of the broker have allocated memory

	mu    sync.Mutex
	start int64
	buf   []byte // nil until a reader has asked for it
}

// New returns an empty buffer. All buffers of a broker must share count, which counts the buffers that have allocated memory.
func New(count *atomic.Int32) Buffer { return Buffer{count: count} }

// Add records that b has been written to the file at pos. If the buffer is full, it drops its older bytes.
func (t *Buffer) Add(pos int64, b []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.buf == nil || len(b) > copyBytes {
		t.start, t.buf = pos+int64(len(b)), t.buf[:0]
		return
	}
	if pos != t.start+int64(len(t.buf)) {
		t.start, t.buf = pos, t.buf[:0]
	}
	if len(t.buf)+len(b) > copyBytes {
		keep := min(len(t.buf), copyBytes/2, copyBytes-len(b))
		t.start, t.buf = pos-int64(keep), append(t.buf[:0], t.buf[len(t.buf)-keep:]...)
	}
	t.buf = append(t.buf, b...)
}

// AppendRange appends the size bytes at pos to dst and returns true, if the buffer contains them. Otherwise it returns dst
// unchanged and false, and the caller reads the file.
func (t *Buffer) AppendRange(dst []byte, pos, size int64) ([]byte, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if from := pos - t.start; from >= 0 && from+size <= int64(len(t.buf)) {
		return append(dst, t.buf[from:from+size]...), true
	}
	// A reader that asks for the end of the file will probably ask for the next append too, so begin to keep a copy.
	//
	// Check the count with Load before calling Add. Otherwise, once the limit is reached, all these reads would keep writing to a counter
	// that all logs share, and the processors would contend for it.
	wantsCopy := t.buf == nil && pos+size == t.start && size <= copyBytes
	if wantsCopy && t.count.Load() < maxCopies {
		if t.count.Add(1) <= maxCopies {
			t.buf = make([]byte, 0, copyBytes)
		} else {
			t.count.Add(-1)
		}
	}
	return dst, false
}

// Free is called when the file is closed.
func (t *Buffer) Free() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.buf != nil {
		t.buf = nil
		t.count.Add(-1)
	}
}
