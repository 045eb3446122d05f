package quota

import (
	"sync"
	"time"
)

// Copying measures the rate at which a broker copies throttled replicas, in one direction (KIP-73).
type Copying struct {
	mu     sync.Mutex
	window window
	began  time.Time
}

// NewCopying returns a Copying that measures over count samples of the given duration.
func NewCopying(count int, size time.Duration) *Copying {
	return &Copying{window: newWindow(count, size.Milliseconds())}
}

// Record counts bytes that were copied.
func (c *Copying) Record(bytes int64, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.window.record(c.ms(now), float64(bytes))
}

// Wait returns how long copying must pause for the rate to drop to bytesPerSecond, or 0 if the rate is not above that.
func (c *Copying) Wait(bytesPerSecond int64, now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	ms := c.ms(now)
	rate, over := c.window.rate(ms)
	if rate <= float64(bytesPerSecond) {
		return 0
	}
	if bytesPerSecond <= 0 {
		return time.Duration(over) * time.Millisecond
	}
	return time.Duration(max(1, c.window.throttle(ms, float64(bytesPerSecond)))) * time.Millisecond
}

func (c *Copying) ms(now time.Time) int64 {
	if c.began.IsZero() {
		c.began = now
	}
	return now.Sub(c.began).Milliseconds()
}

// Even limits a rate without bursts. [Copying] follows Apache Kafka, where the bytes of ten seconds may come at once. The zero
// value is ready to use, and its methods may be called from any goroutine. All rates must be positive.
type Even struct {
	mu   sync.Mutex
	owed float64 // bytes that the rate has not paid for yet; slightly negative after a pause
	at   time.Time
}

// evenCredit is how much of a pause is made up for afterwards, so that late timers do not lower the rate.
const evenCredit = 20 * time.Millisecond

// Record counts bytes that were copied.
func (e *Even) Record(bytes, bytesPerSecond int64, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.payLocked(float64(bytesPerSecond), now)
	e.owed += float64(bytes)
}

// Wait returns how long copying must pause, which is at most an hour, or 0 if it may go on.
func (e *Even) Wait(bytesPerSecond int64, now time.Time) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.payLocked(float64(bytesPerSecond), now)
	return time.Duration(min(max(0, e.owed)/float64(bytesPerSecond), time.Hour.Seconds()) * float64(time.Second))
}

func (e *Even) payLocked(rate float64, now time.Time) {
	if now.After(e.at) {
		e.owed, e.at = max(e.owed-rate*now.Sub(e.at).Seconds(), -rate*evenCredit.Seconds()), now
	}
}
