package network

import (
	"sync/atomic"
	"time"
)

// slowRequestWindow is the time over which the arrival rate of a partially received request is measured. If the rate is below
// minRequestRate, the connection is closed. The window is longer than the request timeout of clients, and most clients start that timeout
// when they send the first byte. So the client has usually given up before the connection is closed.
const slowRequestWindow = time.Minute

// minRequestRate is the minimum rate, in bytes per second, at which a request must arrive during a slowRequestWindow.
const minRequestRate = 512

// maxResponseStall is how long a client may go without reading any bytes of a response before its connection is closed.
const maxResponseStall = 10 * time.Minute

// receiveRateMeter measures how fast the rest of a partially received request arrives. Only time spent waiting for the client
// counts. Time in which the broker does not read, for example because the connection is muted, is excluded. Times are in
// seconds of Server.coarseNow.
type receiveRateMeter struct {
	// since is the start of the window while the broker is waiting for the client, and otherwise 0. sweepConnections reads
	// it.
	since atomic.Int64

	// Used by the reading goroutine alone.
	start int64 // the start of the window, or 0; markWaiting moves it forward, to exclude time in which the broker did not read
	left  int64 // when the broker last stopped waiting
	bytes int   // bytes that have arrived in the window
}

// markWaiting marks that the broker now waits for the rest of a request.
func (p *receiveRateMeter) markWaiting(now int64) {
	if p.start == 0 {
		p.start, p.bytes = now, 0
	} else {
		p.start += now - p.left
	}
	p.since.Store(p.start)
}

// countReceived counts n bytes that have arrived. It reports whether the current window now has enough bytes, in which case a new
// window begins.
func (p *receiveRateMeter) countReceived(now int64, n, enough int) bool {
	p.since.Store(0)
	p.left = now
	p.bytes += n
	if p.bytes < enough {
		return false
	}
	p.start = 0
	return true
}

// markComplete marks that the request has arrived completely.
func (p *receiveRateMeter) markComplete() { p.start = 0 }

// tooSlow reports whether the broker has waited for a whole slowRequestWindow without receiving enough bytes.
func (p *receiveRateMeter) tooSlow(now int64) bool {
	since := p.since.Load()
	return since != 0 && now-since > int64(slowRequestWindow/time.Second)
}

// sweepConnections closes three kinds of connections: those that were idle for connections.max.idle.ms, those whose
// request arrives too slowly, and those whose client does not read its responses.
func (s *Server) sweepConnections(now int64) {
	settings := s.settings.Load()
	idle, stall := int64(settings.ConnectionsMaxIdle/time.Second), int64(maxResponseStall/time.Second)
	var idlers, slow, stalled []*Conn
	s.mu.Lock()
	for c := range s.conns {
		switch {
		case c.receiveRate.tooSlow(now) && !c.hasUnreadInput():
			slow = append(slow, c)
		case c.stalledFor(now) > stall:
			stalled = append(stalled, c)
		case settings.ConnectionsMaxIdle >= 0 && c.lastActive.Load() < now-idle:
			idlers = append(idlers, c)
		}
	}
	s.mu.Unlock()
	for _, c := range idlers {
		c.logger().Debug("closing an idle connection")
		c.close()
	}
	for _, c := range slow {
		s.Metrics.SlowRequests.Add(1)
		c.logger().Info("closing a connection: less than 512 bytes per second of a request have arrived")
		c.close()
	}
	for _, c := range stalled {
		s.Metrics.StalledResponses.Add(1)
		c.logger().Info("closing a connection: the client has read no part of a response for 10 minutes")
		c.close()
	}
}

// hasUnreadInput reports whether the reading goroutine is still in a read although the socket has bytes for it. If the broker is short of
// CPU time, a goroutine can wait for seconds before it runs again. The client then looks slow, but is not the cause of the delay. We can
// see the difference only by asking the kernel.
func (c *Conn) hasUnreadInput() bool { return c.isReading.Load() && c.tcp != nil && isReadable(c.tcp) }

// isWaitingForClient reports whether the broker waits at this moment for the client to send more bytes, or to read its responses.
func (c *Conn) isWaitingForClient() bool {
	if c.isReading.Load() && !c.hasUnreadInput() {
		return true
	}
	c.mu.Lock()
	isWriting := c.writing
	c.mu.Unlock()
	return isWriting && (c.tcp == nil || !isWritable(c.tcp))
}

// stalledFor returns for how many seconds the client has read nothing of what is being sent.
func (c *Conn) stalledFor(now int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.writing {
		return 0
	}
	return now - c.lastWriteProgress
}

// noteWriteProgress records that the client has read some of what is being sent.
func (c *Conn) noteWriteProgress() {
	c.mu.Lock()
	c.lastWriteProgress = c.server.coarseNow.Load()
	c.mu.Unlock()
	c.markActive() // a client that reads slowly is not idle
}
