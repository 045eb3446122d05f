package network

import (
	"sync"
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
	// receiveBufferStep is how much the kernel can add to a buffer in one read. The sender fills that before the broker can react, so a
	// smaller share is set in advance.
	receiveBufferStep = 2 << 20
	// nearRoundTrip is the round-trip time below which minReceiveBuffer is enough for more than 100 MB per second.
	nearRoundTrip = time.Millisecond
)

// receiveBuffers limits the kernel's memory for bytes that have arrived and have not been read. Control groups of version 2 count it.
//
// Linux lets the buffer of a fast sender grow to many megabytes. If the broker then falls behind, all these buffers fill up at once. So
// the near bulk senders share limitBytes equally. While they are few, a buffer is left to the kernel until it exceeds its share.
//
// A distant producer needs a large buffer. The kernel could not be made to grow it again after a cut, and a process can set only sizes
// up to net.core.rmem_max. So such a buffer is never cut. Instead, the pools leave room for what all buffers hold beyond limitBytes.
type receiveBuffers struct {
	limitBytes int64
	excess     *mempool.Account

	bulk, near atomic.Int64 // connections with receiveBuffer.isBulk, and with receiveBuffer.isNear
}

// receiveBuffer is what [receiveBuffers] knows of one connection.
type receiveBuffer struct {
	uncheckedBytes int         // read since the last check; used by the reading goroutine alone
	isBulk         atomic.Bool // the client has begun a large request, or the buffer has exceeded minReceiveBuffer
	isNear         bool        // constant once isBulk is set

	mu         sync.Mutex // a leaf
	fixedBytes int64      // the size that the broker has set; 0 while the kernel chooses
}

// noteReceived checks the receive buffer from time to time. The kernel grows it within milliseconds, so sweepReceiveBuffers alone would
// come too late for producers that begin together.
func (c *Conn) noteReceived(bytes int) {
	b := &c.receive
	b.uncheckedBytes += bytes
	if b.uncheckedBytes < minReceiveBuffer {
		return
	}
	b.uncheckedBytes = 0
	if c.tcp != nil && !b.isBulk.Load() && receiveBufferBytes(c.tcp) > minReceiveBuffer { // by many small requests
		c.markBulkSender()
	}
	c.applyReceiveShare()
}

// markBulkSender gives the connection a share, unless socket.receive.buffer.bytes is set. Only the reading goroutine calls it.
func (c *Conn) markBulkSender() {
	b, all := &c.receive, &c.server.receive
	if b.isBulk.Load() || c.tcp == nil || c.listener.options.ReceiveBufferBytes > 0 {
		return
	}
	b.isNear = hasRoundTripBelow(c.tcp, nearRoundTrip)
	if b.isNear {
		all.near.Add(1)
	}
	all.bulk.Add(1)
	b.isBulk.Store(true)
	c.applyReceiveShare()
}

// applyReceiveShare gives a near connection its present share.
func (c *Conn) applyReceiveShare() {
	b, all := &c.receive, &c.server.receive
	if !b.isBulk.Load() || !b.isNear {
		return
	}
	share := max(minReceiveBuffer, all.limitBytes/max(1, all.near.Load()))
	b.mu.Lock()
	defer b.mu.Unlock()
	isLeftToKernel := b.fixedBytes == 0 && share >= receiveBufferStep && receiveBufferBytes(c.tcp) <= share
	if isLeftToKernel || share == b.fixedBytes {
		return
	}
	b.fixedBytes = share
	_ = c.tcp.SetReadBuffer(int(min(share/2, 1<<30))) // Linux doubles the number; a closed socket needs no limit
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

// sweepReceiveBuffers applies the shares also to connections that are not being read, and counts what the buffers hold. It runs every
// second.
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
		c.applyReceiveShare()
		held += unreadBytes(c.tcp)
	}
	s.receive.excess.Set(max(0, held-s.receive.limitBytes))
}
