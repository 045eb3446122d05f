package network

import (
	"net"
	"time"
)

// Mute stops the reading of requests from the connection for the duration d. Quotas use it to throttle clients.
func (c *Conn) Mute(d time.Duration) {
	until := int64(time.Since(c.server.started) + d)
	for {
		have := c.mutedUntil.Load()
		if have >= until || c.mutedUntil.CompareAndSwap(have, until) {
			return
		}
	}
}

// waitWhileMuted sends the answers that are ready, and waits until the connection may be read. The reading goroutine calls it
// before it begins a request.
func (c *Conn) waitWhileMuted() error {
	if err := c.flush(); err != nil {
		return err
	}
	for {
		until := c.mutedUntil.Load()
		left := time.Duration(until) - time.Since(c.server.started)
		if left <= 0 {
			c.mutedUntil.CompareAndSwap(until, 0)
			c.markActive()
			return nil
		}
		c.markActive()
		c.mu.Lock()
		over := time.AfterFunc(min(left, time.Minute), func() { // mu is held, so the broadcast cannot precede Wait
			c.mu.Lock()
			c.room.Broadcast()
			c.mu.Unlock()
		})
		if !c.closed {
			c.room.Wait()
		}
		closed := c.closed
		c.mu.Unlock()
		over.Stop()
		if closed {
			return net.ErrClosed
		}
	}
}
