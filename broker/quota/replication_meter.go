package quota

import (
	"sync"
	"time"
)

// ReplicationMeter measures the rate at which a broker copies throttled replicas, in one direction (KIP-73).
type ReplicationMeter struct {
	mu     sync.Mutex
	window rateWindow
	began  time.Time
}

// NewReplicationMeter returns a ReplicationMeter that measures over count samples of the given duration.
func NewReplicationMeter(count int, size time.Duration) *ReplicationMeter {
	return &ReplicationMeter{window: newWindow(count, size.Milliseconds())}
}

// Record counts bytes that were copied.
func (c *ReplicationMeter) Record(bytes int64, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.window.record(c.elapsedMs(now), float64(bytes))
}

// Wait returns how long copying must pause for the rate to drop to bytesPerSecond, or 0 if the rate is not above that.
func (c *ReplicationMeter) Wait(bytesPerSecond int64, now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	ms := c.elapsedMs(now)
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
	if c.began.IsZero() {
		c.began = now
	}
	return now.Sub(c.began).Milliseconds()
}
