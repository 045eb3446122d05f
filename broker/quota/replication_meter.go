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

// SmoothLimiter limits a rate without bursts. [ReplicationMeter] follows Apache Kafka, where the bytes of ten seconds may come at once. The zero
// value is ready to use, and its methods may be called from any goroutine. All rates must be positive.
type SmoothLimiter struct {
	mu   sync.Mutex
	owed float64 // bytes that the rate has not paid for yet; slightly negative after a pause
	at   time.Time
}

// evenCredit is how much of a pause is made up for afterwards, so that late timers do not lower the rate.
const evenCredit = 20 * time.Millisecond

// Record counts bytes that were copied.
func (e *SmoothLimiter) Record(bytes, bytesPerSecond int64, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.refillLocked(float64(bytesPerSecond), now)
	e.owed += float64(bytes)
}

// Wait returns how long copying must pause, which is at most an hour, or 0 if it may go on.
func (e *SmoothLimiter) Wait(bytesPerSecond int64, now time.Time) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.refillLocked(float64(bytesPerSecond), now)
	return time.Duration(min(max(0, e.owed)/float64(bytesPerSecond), time.Hour.Seconds()) * float64(time.Second))
}

func (e *SmoothLimiter) refillLocked(rate float64, now time.Time) {
	if now.After(e.at) {
		e.owed, e.at = max(e.owed-rate*now.Sub(e.at).Seconds(), -rate*evenCredit.Seconds()), now
	}
}
