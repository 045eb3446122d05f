package network

import (
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

const (
	// receiveBuffersDivisor gives the part of the memory limit for receive buffers. It fits the tenth of a container that is outside
	// that limit.
	receiveBuffersDivisor = 16
	// minReceiveBuffer is the smallest share. It is a little more than each connection of Apache Kafka gets by default.
	minReceiveBuffer = 256 << 10
	// maxFixedReceiveBuffer is the share from which a buffer is left to the kernel.
	maxFixedReceiveBuffer = 2 << 20
	// nearRoundTrip is the round-trip time below which minReceiveBuffer is enough for more than 100 MB per second.
	nearRoundTrip = time.Millisecond
)

// receiveBuffers limits the kernel's memory for bytes that have arrived and have not been read. Control groups of version 2 count it.
//
// Linux lets the buffer of a fast sender grow to many megabytes. If the broker then falls behind, all these buffers fill up at once. So a
// near connection gets a fixed size when it begins to send in bulk, unless there are only a few such connections.
//
// A buffer is never made smaller. The kernel would drop bytes that the window has allowed already, and the sender would repeat them after
// ever longer pauses, up to minutes.
//
// A distant producer needs a large buffer, and a process can set only sizes up to net.core.rmem_max. So that buffer is left to the kernel.
// Instead, the pools leave room for what all buffers hold beyond limitBytes.
type receiveBuffers struct {
	limitBytes int64
	excess     *mempool.Account

	bulk, near atomic.Int64 // connections with receiveBuffer.isBulk, and with receiveBuffer.isNear
}

// share returns the size for the buffer of the nth near connection. Earlier connections keep their larger sizes, so limitBytes/n would
// be too much. With a quarter of that, the sizes add up to about limitBytes by the time that they reach the minimum.
func (all *receiveBuffers) share(n int64) int64 { return max(minReceiveBuffer, all.limitBytes/(4*n)) }

// receiveBuffer is what [receiveBuffers] knows of one connection. Only the reading goroutine changes it.
type receiveBuffer struct {
	uncheckedBytes int         // read since the last check
	isBulk         atomic.Bool // the client has sent much at once
	isNear         bool        // set only with isBulk
}

// noteReceived finds the bulk senders that send only small requests. With TLS no read is large, so it also looks at the buffer.
func (c *Conn) noteReceived(bytes int) {
	b := &c.receive
	if c.tcp == nil || b.isBulk.Load() {
		return
	}
	b.uncheckedBytes += bytes
	if b.uncheckedBytes < bufferSize {
		return
	}
	b.uncheckedBytes = 0
	if bytes >= bufferSize/2 || receiveBufferBytes(c.tcp) > minReceiveBuffer {
		c.markBulkSender()
	}
}

// markBulkSender counts the connection, and fixes the size of its buffer if it is near. It leaves socket.receive.buffer.bytes in force.
func (c *Conn) markBulkSender() {
	b, all := &c.receive, &c.server.receive
	if c.tcp == nil || b.isBulk.Load() {
		return
	}
	b.isBulk.Store(true)
	all.bulk.Add(1)
	b.isNear = c.listener.options.ReceiveBufferBytes <= 0 && hasRoundTripBelow(c.tcp, nearRoundTrip)
	if !b.isNear {
		return
	}
	place := all.near.Add(1)
	switch share := all.share(place); {
	case share >= maxFixedReceiveBuffer:
	case receiveBufferBytes(c.tcp) > minReceiveBuffer: // setting the share could cut it, also through net.core.rmem_max
		freezeReceiveBuffer(c.tcp)
	default:
		_ = c.tcp.SetReadBuffer(int(share / 2)) // Linux doubles the number; a closed socket needs no limit
	}
}

// releaseReceiveShare is called by the reading goroutine when it ends.
func (c *Conn) releaseReceiveShare() {
	if !c.receive.isBulk.Load() {
		return
	}
	c.server.receive.bulk.Add(-1)
	if c.receive.isNear {
		c.server.receive.near.Add(-1)
	}
}

// sweepReceiveBuffers counts what the buffers of bulk senders hold. It runs every second.
func (s *Server) sweepReceiveBuffers() {
	var bulk []*Conn
	if s.receive.bulk.Load() > 0 {
		s.mu.Lock()
		for c := range s.conns {
			if c.receive.isBulk.Load() {
				bulk = append(bulk, c)
			}
		}
		s.mu.Unlock()
	}
	var held int64
	for _, c := range bulk {
		held += unreadBytes(c.tcp)
	}
	s.receive.excess.Set(max(0, held-s.receive.limitBytes))
}
