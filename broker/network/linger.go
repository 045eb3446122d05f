package network

import (
	"crypto/tls"
	"errors"
	"time"
)

// errClosingLater ends the read loop of a connection that a timer will close.
var errClosingLater = errors.New("the connection is about to be closed")

// lingerAt lists the delays between the checks of a connection whose last response has been sent; see lingeringClose. The connection is
// closed when a check finds that the client has closed its side, and at the latest after the last delay.
var lingerAt = [...]time.Duration{20 * time.Millisecond, 80 * time.Millisecond, 300 * time.Millisecond, 600 * time.Millisecond}

// lingerMaxBytes is how much a client may still send between the last response and the close.
const lingerMaxBytes = 256 << 10

// closeLater closes the connection after the delay. If response is not nil, it is sent as the response to r just before the close.
// closeLater always returns an error, which ends the read loop. So during the delay the connection has a timer, but no goroutine and no
// buffer.
func (c *Conn) closeLater(r *Request, response []byte, delay time.Duration) error {
	c.handler.Flush() // requests that the handler has held back for batching point into the buffer that is released below
	c.start, c.end = 0, 0
	c.releaseBuffers()
	if err := c.flush(); err != nil {
		return err
	}
	c.authPending.Store(false)
	c.authTimer.start(time.Now().Add(delay), func() {
		if response == nil {
			c.close()
			return
		}
		go c.respondAndClose(r, response) // use a goroutine, because the write may block behind earlier responses
	})
	return errClosingLater
}

// respondAndClose sends a response and closes the connection.
func (c *Conn) respondAndClose(r *Request, response []byte) {
	if c.enqueue(r) != nil {
		return
	}
	c.server.Metrics.countStart(r)
	r.Encoded = append(r.Encoded[:0], response...)
	c.lingers.Store(true)
	c.closeAfterEarlierResponses(r)
	_ = c.flush() // the connection is closed anyway
}

// lingeringClose closes a connection whose last response has been sent. It shuts down the sending direction at once, and closes the
// socket when the client has closed its side or after a second. If the socket were closed with unread bytes in it, the
// operating system would reset the connection, and the client might never see the response.
//
// The caller has set c.writing, and no goroutine writes to the connection any more.
func (c *Conn) lingeringClose() {
	if t, ok := c.net.(*tls.Conn); ok {
		_ = t.SetWriteDeadline(time.Now().Add(time.Second))
		_ = t.CloseWrite()
	}
	if c.tcp == nil || c.tcp.CloseWrite() != nil {
		c.close()
		return
	}
	c.checkLinger(0, lingerMaxBytes)
}

// checkLinger discards what the client has sent, and either closes the connection or schedules the next check. The argument
// n is the index of this check in lingerAt, and the argument left is how many more bytes the client may send.
func (c *Conn) checkLinger(n, left int) {
	over := n == len(lingerAt)
	if !over {
		left, over = c.discardArrived(left)
	}
	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()
	if over || closed {
		c.close()
		return
	}
	c.authTimer.start(time.Now().Add(lingerAt[n]), func() { c.checkLinger(n+1, left) })
}
