package quota

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"
)

// meterShards is the number of counters among which a ReplicationMeter spreads its writes.
const meterShards = 16

// ReplicationMeter measures the rate at which a broker copies throttled replicas, in one direction (KIP-73). It is safe for concurrent
// use.
//
// All throttled replicas share one meter, so they would contend for a lock in Record. Therefore Record adds the bytes to one of several
// atomic counters, and takes the lock only once per millisecond, to move them to the window. See docs/internals/locks.md.
type ReplicationMeter struct {
	began     atomic.Pointer[time.Time] // the time of the first call of Record or Wait
	pendingMs atomic.Int64              // the millisecond in which the pending bytes were recorded; written with mu held
	pending   [meterShards]struct {
		_     cpu.CacheLinePad
		bytes atomic.Int64 // recorded, but not yet moved to the window
	}
	_ cpu.CacheLinePad

	mu     sync.Mutex
	window rateWindow
}

// NewReplicationMeter returns a ReplicationMeter that measures over count samples of the given duration.
func NewReplicationMeter(count int, size time.Duration) *ReplicationMeter {
	return &ReplicationMeter{window: newWindow(count, size.Milliseconds())}
}

// Record counts bytes that were copied.
func (c *ReplicationMeter) Record(bytes int64, now time.Time) {
	if ms := c.elapsedMs(now); ms > c.pendingMs.Load() {
		c.mu.Lock()
		c.collectLocked(ms)
		c.mu.Unlock()
	}
	c.pending[rand.N(meterShards)].bytes.Add(bytes)
}

// collectLocked moves the pending bytes to the window. Bytes that are recorded afterwards belong to the millisecond ms.
func (c *ReplicationMeter) collectLocked(ms int64) {
	sum := int64(0)
	for i := range c.pending {
		sum += c.pending[i].bytes.Swap(0)
	}
	if sum > 0 {
		c.window.record(c.pendingMs.Load(), float64(sum))
	}
	c.pendingMs.Store(max(ms, c.pendingMs.Load()))
}

// Wait returns how long copying must pause for the rate to drop to bytesPerSecond, or 0 if the rate is not above that.
func (c *ReplicationMeter) Wait(bytesPerSecond int64, now time.Time) time.Duration {
	ms := c.elapsedMs(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.collectLocked(ms)
	rate, over := c.window.rate(ms)
	if rate <= float64(bytesPerSecond) {
		return 0
	}
	if bytesPerSecond <= 0 {
		return time.Duration(over) * time.Millisecond
	}
	return time.Duration(max(1, c.window.throttleMs(ms, float64(bytesPerSecond)))) * time.Millisecond
}

func (c *ReplicationMeter) elapsedMs(now time.Time) int64 {
	if c.began.Load() == nil {
		c.began.CompareAndSwap(nil, new(now))
	}
	return now.Sub(*c.began.Load()).Milliseconds()
}
