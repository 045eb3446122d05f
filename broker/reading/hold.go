package reading

import (
	"sync"
	"time"
)

// holds measures how long the broker has made a connection wait. A "hold" is the time in which a request waits for the broker itself, for
// example for the metadata store. The heartbeats of a group's member may be queued behind that request, so the member's session is
// extended by this time. If holds overlap, the time counts only once.
type holds struct {
	mu    sync.Mutex    // no other lock is taken while it is held
	count int           // the number of holds in progress
	since time.Time     // when count last rose from 0
	total time.Duration // the time of all holds up to the moment when count last fell to 0
}

// BeginHold records that a request has begun to wait for the broker, and so delays the heartbeats behind it.
func (c *Conn) BeginHold() {
	h := &c.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.count == 0 {
		h.since = time.Now()
	}
	h.count++
}

// EndHold records the end of such a wait. It must be called once for each call of [Conn.BeginHold].
func (c *Conn) EndHold() {
	h := &c.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	h.count--
	if h.count == 0 {
		h.total += time.Since(h.since)
	}
}

// Held returns the total time in which the connection has had a hold, including a hold in progress. It returns 0 if c is nil.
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
