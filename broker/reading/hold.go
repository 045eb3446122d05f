package reading

import (
	"sync"
	"time"
)

// holds measures for how long the broker has made a connection wait. Holds that overlap count once.
type holds struct {
	mu    sync.Mutex // a leaf
	count int
	since time.Time     // when count last rose from 0
	total time.Duration // before that
}

// BeginHold notes that a request waits for the broker, and so delays the heartbeats behind it.
func (c *Conn) BeginHold() {
	h := &c.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.count == 0 {
		h.since = time.Now()
	}
	h.count++
}

// EndHold follows each BeginHold.
func (c *Conn) EndHold() {
	h := &c.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	h.count--
	if h.count == 0 {
		h.total += time.Since(h.since)
	}
}

// Held returns the length of all holds until now, or 0 for nil.
func (c *Conn) Held() time.Duration {
	if c == nil {
		return 0
	}
	h := &c.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.count > 0 {
		return h.total + time.Since(h.since)
	}
	return h.total
}
