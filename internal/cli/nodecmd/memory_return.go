package nodecmd

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	memoryCheck  = 5 * time.Second
	memoryToKeep = 8 << 20 // unused heap memory up to this size does not justify a forced collection
	memoryPause  = 24      // number of checks to skip after a release: two minutes, the period of Go's forced collections
)

// memoryReturner returns memory to the operating system after a period of load. Go's runtime keeps enough memory for the
// heap goal that its last garbage collection set, and in an idle process the next collection comes only after two minutes.
type memoryReturner struct {
	seen uint64 // number of collections at the time of the last check
	rest int    // checks until memory may be returned again
}

// releaseMemoryPeriodically periodically releases unused memory to the operating system, until ctx ends.
func releaseMemoryPeriodically(ctx context.Context) {
	ticker := time.NewTicker(memoryCheck)
	defer ticker.Stop()
	var r memoryReturner
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			r.check()
		}
	}
}

func (r *memoryReturner) check() {
	collections, live, held := heapState()
	if !r.isDue(collections, live, held) {
		return
	}
	runtime.GC() // buffers in a sync.Pool survive one collection, so collect twice
	debug.FreeOSMemory()
	r.seen, _, _ = heapState()
	r.rest = memoryPause
}

// isDue reports whether memory should be returned now. Three conditions must hold: there has been no collection since the last
// check, which indicates little load; less than half of the memory held is live; and the last return was at least
// memoryPause checks ago.
func (r *memoryReturner) isDue(collections, live, held uint64) bool {
	calm := collections == r.seen
	r.seen = collections
	if r.rest > 0 {
		r.rest--
		return false
	}
	return calm && held > 2*live+memoryToKeep
}

// heapState returns the number of garbage collections so far, the bytes that the last collection found live, and the bytes
// of operating system memory that the heap holds.
func heapState() (collections, live, held uint64) {
	samples := []metrics.Sample{
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(samples)
	for _, s := range samples[2:] {
		held += s.Value.Uint64()
	}
	return samples[0].Value.Uint64(), samples[1].Value.Uint64(), held
}
