package network

import (
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

const (
	// receiveBuffersDivisor sets receiveBuffers.limitBytes to 1/receiveBuffersDivisor of the node's memory limit. That memory comes on top
	// of the node's limit. It fits because the node's limit leaves a tenth of a container's memory unused.
	receiveBuffersDivisor = 16
	// minReceiveBuffer is the smallest result of receiveBuffers.share. It is a little more than each connection of Apache Kafka gets by
	// default.
	minReceiveBuffer = 256 << 10
	// maxFixedReceiveBuffer is a threshold for receiveBuffers.share. If a connection's share is at least this large, the kernel continues
	// to choose the size of its buffer.
	maxFixedReceiveBuffer = 2 << 20
	// nearRoundTrip is the round-trip time below which minReceiveBuffer is enough for more than 100 MB per second.
	nearRoundTrip = time.Millisecond
)

// receiveBuffers limits the memory of the sockets' receive buffers, in which the kernel keeps bytes that the broker has not read yet. With
// cgroups v2, that memory counts against the container's limit. Two terms are used here. A bulk sender is a connection that has sent many
// bytes at once. A near connection is a bulk sender whose round-trip time is below nearRoundTrip.
//
// Linux lets the buffer of a fast sender grow to many megabytes. If the broker then falls behind, all these buffers fill up at once. A near
// connection does not need so large a buffer. So its buffer gets a fixed size, unless there are only a few near connections.
//
// A buffer is never made smaller. The kernel would then drop bytes that the TCP window has already allowed, and the sender would retransmit
// them after ever longer pauses, up to minutes.
//
// A bulk sender that is not near needs a large buffer, but a process can set only sizes up to net.core.rmem_max. So we let the kernel
// choose the size of that buffer. If all buffers together hold more than limitBytes, the excess is charged to the node's memory budget,
// which leaves less for the other pools.
type receiveBuffers struct {
	limitBytes int64
	excess     *mempool.Account

	bulk, near atomic.Int64 // the numbers of bulk senders and of near connections
}

// share returns the size for the buffer of the nth near connection. An equal share, limitBytes/n, would be too much, because the earlier
// connections keep their larger buffers. So the result is a quarter of an equal share. All buffers then add up to about limitBytes when the
// result has fallen to minReceiveBuffer.
func (all *receiveBuffers) share(n int64) int64 { return max(minReceiveBuffer, all.limitBytes/(4*n)) }

// receiveBuffer is the state of one connection in [receiveBuffers]. Only the reading goroutine changes it.
type receiveBuffer struct {
	uncheckedBytes int         // read since the last check
	isBulk         atomic.Bool // the client has sent much at once
	isNear         bool        // set only with isBulk
}

// noteReceived is called after each read. It detects bulk senders that send many small requests; makeRoom detects those that send large
// requests. A connection counts as a bulk sender if one read returns many bytes. With TLS that never happens, so a connection also counts
// if the kernel has grown its receive buffer.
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

// markBulkSender counts the connection as a bulk sender, and gives its receive buffer a fixed size if the connection is near. If
// socket.receive.buffer.bytes is set, the buffer keeps that size.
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
	case receiveBufferBytes(c.tcp) > minReceiveBuffer:
		// The kernel has grown the buffer already. Setting a size could shrink it, because the share or net.core.rmem_max may be smaller.
		// So we only stop further growth.
		freezeReceiveBuffer(c.tcp)
	default:
		_ = c.tcp.SetReadBuffer(int(share / 2)) // Linux doubles the number; an error means that the socket is closed
	}
}

// releaseReceiveShare undoes the counting of markBulkSender. The reading goroutine calls it when it ends.
func (c *Conn) releaseReceiveShare() {
	if !c.receive.isBulk.Load() {
		return
	}
	c.server.receive.bulk.Add(-1)
	if c.receive.isNear {
		c.server.receive.near.Add(-1)
	}
}

// sweepReceiveBuffers adds up the unread bytes in the sockets of bulk senders, and charges the part above limitBytes to the memory budget.
// It runs every second.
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
