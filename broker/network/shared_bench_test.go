package network

import (
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// These benchmarks measure what connections share, from one goroutine. docs/internals/locks.md computes limits from them.

// BenchmarkSharedBuffers takes a buffer, checks for a shortage and returns the buffer, as a read of a request does.
func BenchmarkSharedBuffers(b *testing.B) {
	s := New(Options{})
	defer s.Close()
	for b.Loop() {
		buffer := s.buffers.get(1)
		s.buffers.isExhausted(1)
		buffer.put()
	}
}

// BenchmarkSharedWriters counts the start and the end of a goroutine that writes a response.
func BenchmarkSharedWriters(b *testing.B) {
	var writers sync.WaitGroup
	for b.Loop() {
		writers.Add(1)
		writers.Done()
	}
}

// BenchmarkSharedAPIMetrics counts the start and the end of a request.
func BenchmarkSharedAPIMetrics(b *testing.B) {
	m, r := new(Metrics), &Request{Received: time.Now()}
	for b.Loop() {
		m.countStart(r)
		var finished finishedRequests
		finished.add(m, r)
		finished.flushToMetrics(m)
	}
}

// BenchmarkSharedCounter adds to one counter, such as that of the bytes that were produced.
func BenchmarkSharedCounter(b *testing.B) {
	m := new(Metrics)
	for b.Loop() {
		m.SendfileBytes.Add(1)
	}
}

// BenchmarkSharedMemoryPool reserves and releases the memory of a large request.
func BenchmarkSharedMemoryPool(b *testing.B) {
	p := newMemoryPool(mempool.New(64 << 30).Open(mempool.Decoded))
	for b.Loop() {
		p.acquire(MaxUnreservedBytes)
		p.Release(MaxUnreservedBytes)
	}
}

// BenchmarkSharedConvertedMemory reserves and releases the memory of decrypted records.
func BenchmarkSharedConvertedMemory(b *testing.B) {
	s := New(Options{})
	defer s.Close()
	r := &Request{Conn: &Conn{server: s}}
	r.Conn.session.Store(&Session{Listener: new(Listener)})
	for b.Loop() {
		r.ReserveConverted(8 << 10)
		r.HoldConverted(0)
	}
}
