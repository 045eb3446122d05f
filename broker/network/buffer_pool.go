package network

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"
)

// bufferSize is the size of the buffer that a connection reads into while data arrives. An idle connection holds no
// buffer.
const bufferSize = 64 << 10

// smallBufferSize is the size of the buffers for reading and for answers when the pool is exhausted.
const smallBufferSize = 4 << 10

// maxBuffers limits how many buffers the connections of a server hold at a time: 64 MiB together.
const maxBuffers = 1024

// buffer is a pooled buffer of bufferSize bytes.
type buffer struct {
	bytes []byte
	pool  *bufferPool
}

var freeBuffers = sync.Pool{New: func() any { return &buffer{bytes: make([]byte, bufferSize)} }}

// bufferPool limits the number of buffers that a server's connections hold. A client that reads its responses needs a
// buffer only briefly. A client that keeps sending requests without reading responses can hold two or three indefinitely.
// When the pool is exhausted, connections allocate small read buffers and queue fewer responses.
type bufferPool struct{ left atomic.Int64 }

// get returns a buffer, or nil if the pool is exhausted.
func (p *bufferPool) get() *buffer {
	if p.left.Add(-1) < 0 {
		p.left.Add(1)
		return nil
	}
	b := freeBuffers.Get().(*buffer)
	b.pool = p
	return b
}

// isExhausted reports whether no buffer is left.
func (p *bufferPool) isExhausted() bool { return p.left.Load() <= 0 }

func (b *buffer) put() {
	b.pool.left.Add(1)
	b.pool = nil
	freeBuffers.Put(b)
}

// A frame that does not fit a buffer gets a larger one, whose size is a power of two. Sizes from 128 KiB to 8 MiB are
// pooled; larger buffers are allocated for one frame only.
const (
	minClassBits = 17
	maxClassBits = 23
)

// classes hold pointers to the first bytes of the buffers, because putting a slice into a sync.Pool allocates.
var classes [maxClassBits - minClassBits + 1]sync.Pool

// bufferCapacity returns the size of the buffer that GetBuffer(size) returns.
func bufferCapacity(size int) int {
	if class := max(bits.Len(uint(size-1)), minClassBits); class <= maxClassBits {
		return 1 << class
	}
	return size
}

// GetBuffer returns a buffer of at least size bytes, len(b) == cap(b).
func GetBuffer(size int) []byte {
	class := max(bits.Len(uint(size-1)), minClassBits)
	if class > maxClassBits {
		return make([]byte, size)
	}
	if first, ok := classes[class-minClassBits].Get().(*byte); ok {
		return unsafe.Slice(first, 1<<class)
	}
	return make([]byte, 1<<class)
}

// PutBuffer returns a buffer from GetBuffer to its pool.
func PutBuffer(b []byte) {
	b = b[:cap(b)]
	class := bits.Len(uint(len(b) - 1))
	if len(b) != 1<<class || class < minClassBits || class > maxClassBits {
		return
	}
	classes[class-minClassBits].Put(&b[0])
}
