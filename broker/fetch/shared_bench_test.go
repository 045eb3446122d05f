package fetch

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// BenchmarkSharedSessions finds the session of a request among 1,000.
func BenchmarkSharedSessions(b *testing.B) {
	s := newSessionCache(1000, mempool.Fixed(1<<30))
	var last *session
	for range 1000 {
		last = createFor(s, "alice", here, noFollower, 1)
	}
	b.ReportAllocs()
	for b.Loop() {
		if s.get(last.id, last.owner) == nil {
			b.Fatal("the session is not found")
		}
	}
}
