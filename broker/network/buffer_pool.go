package network

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/cpu"
)

// bufferSize is the size of the buffer that a connection reads into while data arrives. An idle connection holds no
// buffer.
const bufferSize = 64 << 10

// smallBufferSize is the size of the buffers for reading and for responses when the pool is exhausted.
const smallBufferSize = 4 << 10

// buffer is a pooled buffer of bufferSize bytes.
type buffer struct {
	bytes []byte
	shard *bufferShard // the shard that counts it
}

var freeBuffers = sync.Pool{New: func() any { return &buffer{bytes: make([]byte, bufferSize)} }}

// bufferPool limits the number of buffers that a server's connections hold. A client that reads its responses needs a
// buffer only briefly. A client that keeps sending requests without reading responses can hold two or three indefinitely.
// When the pool is exhausted, connections allocate small read buffers and queue fewer responses.
//
// The count is split into shards. A connection takes from its own shard, and from the others when that one is empty.
type bufferPool struct {
	shards [shardCount]bufferShard
	_      cpu.CacheLinePad
}

type bufferShard struct {
	_    cpu.CacheLinePad
	left atomic.Int64
}

// setLeft spreads the given number of free buffers over the shards.
func (p *bufferPool) setLeft(count int64) {
	for i := range int64(shardCount) {
		p.shards[i].left.Store((count + i) / shardCount)
	}
}

// left returns the number of free buffers.
func (p *bufferPool) left() (count int64) {
	for i := range p.shards {
		count += p.shards[i].left.Load()
	}
	return count
}

// get returns a buffer for a connection of the given shard, or nil if the pool is exhausted.
func (p *bufferPool) get(own int) *buffer {
	for {
		shard := p.shardWithRoom(own)
		if shard == nil {
			return nil
		}
		if shard.left.Add(-1) >= 0 {
			b := freeBuffers.Get().(*buffer)
			b.shard = shard
			return b
		}
		shard.left.Add(1) // another connection has taken the last one
	}
}

// isExhausted reports whether no buffer is left in any shard. The argument is the index of the connection's shard. The search begins
// there, so it usually reads only one counter.
func (p *bufferPool) isExhausted(own int) bool { return p.shardWithRoom(own) == nil }

// shardWithRoom returns a shard that has a buffer left, or nil. The search begins at the given index.
func (p *bufferPool) shardWithRoom(own int) *bufferShard {
	for i := range shardCount {
		if shard := &p.shards[(own+i)%shardCount]; shard.left.Load() > 0 {
			return shard
		}
	}
	return nil
}

func (b *buffer) put() {
	b.shard.left.Add(1)
	b.shard = nil
	freeBuffers.Put(b)
}

// A frame that does not fit a buffer gets a larger one, whose size is a power of two. Sizes from 128 KiB to 8 MiB are
// pooled; larger buffers are allocated for one frame only.
const (
	minClassBits = 17
	maxClassBits = 23
)

// classes has one pool for each buffer size. A pool holds a pointer to the first byte of each buffer instead of a slice, because putting
// a slice into a sync.Pool allocates.
var classes [maxClassBits - minClassBits + 1]sync.Pool

// bufferCapacity returns the size of the buffer that GetBuffer(size) returns.
func bufferCapacity(size int) int {
	if class := max(bits.Len(uint(size-1)), minClassBits); class <= maxClassBits {
		return 1 << class
	}
	return size
}

// GetBuffer returns a buffer of at least size bytes, whose length equals its capacity. The buffer may contain old data. GetBuffer does not
// count against any memory limit. It is safe for concurrent use.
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

// PutBuffer returns a buffer to the pools of [GetBuffer]. The caller must not use the buffer afterwards. PutBuffer ignores a buffer whose
// capacity is not one of the pooled sizes.
func PutBuffer(b []byte) {
	b = b[:cap(b)]
	class := bits.Len(uint(len(b) - 1))
	if len(b) != 1<<class || class < minClassBits || class > maxClassBits {
		return
	}
	classes[class-minClassBits].Put(&b[0])
}
