package durable

import "testing"

// BenchmarkSharedSyncQueue puts a log into the queue of those whose writers wait for a sync.
func BenchmarkSharedSyncQueue(b *testing.B) {
	s, l := new(syncer), new(State)
	s.isCollecting = true // so no round begins
	for b.Loop() {
		s.enqueue(l)
		s.queue = s.queue[:0]
	}
}
