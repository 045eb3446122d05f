package network

import "time"

// Mute keeps new requests of the connection from starting for the duration d. Quotas use it to throttle clients. It never shortens an
// earlier mute. It is safe for concurrent use.
func (c *Conn) Mute(d time.Duration) {
	until := int64(time.Since(c.server.started) + d)
	for {
		have := c.mutedUntil.Load()
		if have >= until || c.mutedUntil.CompareAndSwap(have, until) {
			return
		}
	}
}

// waitWhileMuted sends the responses that are ready, and waits until the connection may be read. The reading goroutine calls it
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
			c.resumedAt = time.Now()
			c.markActive()
			return nil
		}
		// A muted connection is not idle, so the idle timeout should not close it.
		c.markActive()
		if _, err := c.waitUpTo(min(left, time.Minute), func() bool { return false }); err != nil {
			return err
		}
	}
}
