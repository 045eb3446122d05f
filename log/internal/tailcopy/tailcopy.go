// Package tailcopy keeps the last few kilobytes of segment files in memory, for the readers that follow the end of a log.
// The memory of all copies together is bounded. A [Buffer] is safe for concurrent use.
package tailcopy

import (
	"sync"
	"sync/atomic"
)

const (
	tailCopyBytes = 8 << 10
	maxTailCopies = 2048 // of all logs together, which makes 16 MiB
)

// Buffer has the last bytes that were appended to a file, so that a reader at the tail needs no system call. A file gets one when
// a small range at its end is read, and keeps it until it is closed. A truncation closes the file.
//
// Invariant: buf is what the file has at the position start.
type Buffer struct {
	count *atomic.Int32 // of the copies of all logs

	mu    sync.Mutex
	start int64
	buf   []byte // nil until a reader has asked for it
}

// New returns an empty buffer. All buffers of a broker share count, the number of those that hold memory.
func New(count *atomic.Int32) Buffer { return Buffer{count: count} }

// Add notes that b has been written at pos.
func (t *Buffer) Add(pos int64, b []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.buf == nil || len(b) > tailCopyBytes {
		t.start, t.buf = pos+int64(len(b)), t.buf[:0]
		return
	}
	if pos != t.start+int64(len(t.buf)) {
		t.start, t.buf = pos, t.buf[:0]
	}
	if len(t.buf)+len(b) > tailCopyBytes {
		keep := min(len(t.buf), tailCopyBytes/2, tailCopyBytes-len(b))
		t.start, t.buf = pos-int64(keep), append(t.buf[:0], t.buf[len(t.buf)-keep:]...)
	}
	t.buf = append(t.buf, b...)
}

// AppendRange appends a range of the file to dst, and reports whether the copy had it.
func (t *Buffer) AppendRange(dst []byte, pos, size int64) ([]byte, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if from := pos - t.start; from >= 0 && from+size <= int64(len(t.buf)) {
		return append(dst, t.buf[from:from+size]...), true
	}
	// All logs share the count. At the limit it is only read, or each read of each log without a copy would write it.
	wantsCopy := t.buf == nil && pos+size == t.start && size <= tailCopyBytes
	if wantsCopy && t.count.Load() < maxTailCopies {
		if t.count.Add(1) <= maxTailCopies {
			t.buf = make([]byte, 0, tailCopyBytes)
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
