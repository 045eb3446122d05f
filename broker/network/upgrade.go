package network

import (
	"errors"
	"net"
)

// FrameHandler serves a connection that no longer carries Kafka's requests; see [Request.Upgrade]. The goroutine that reads the
// connection calls Receive and Close.
type FrameHandler interface {
	// Receive processes a frame without its size. The bytes are valid until it returns. An error closes the connection.
	Receive(frame []byte) error
	// Run runs on a goroutine of its own, and must return after Close. It may call [Conn.Push].
	Run()
	// Close is called once, when the connection is closed and nothing more is read.
	Close()
}

var errCannotUpgrade = errors.New("the connection belongs to a client of another broker")

// Upgrade makes r the last Kafka request of its connection. All later frames go to the FrameHandler that newHandler returns. Only the
// handler of r may call Upgrade, before it returns, and it must then respond to r. The API of r must not be pipelined. Upgrade returns an
// error for a [Represented] client.
//
// The client cannot re-authenticate after the upgrade, so the connection is closed when its session expires.
func (r *Request) Upgrade(newHandler func() FrameHandler) error {
	c := r.Conn
	if r.Session.IsRepresented() {
		return errCannotUpgrade
	}
	c.frames = newHandler()
	if c.gate != nil {
		if at, expires := c.gate.ExpiresAt(); expires {
			c.stopAuthTimer()
			c.authTimer.start(at, func() {
				c.server.Metrics.ExpiredSessions.Add(1)
				c.noteRevocation(sessionExpired)
				c.Abort()
			})
		}
	}
	c.server.wg.Go(c.frames.Run)
	return nil
}

// Push sends a frame on an upgraded connection, and returns when the frame has been written to the socket. The frame includes its size
// field. Push releases the regions of the attachments, also after an error. Only [FrameHandler.Run] may call it.
func (c *Conn) Push(frame []byte, attachments []Attachment) error {
	r := Request{Conn: c, Encoded: frame, Attachments: attachments}
	c.mu.Lock()
	for c.writing && !c.closed { // the response to the last request is still being sent
		c.room.Wait()
	}
	if c.closed {
		c.mu.Unlock()
		r.releaseAttachments()
		return net.ErrClosed
	}
	c.held += len(frame)
	c.unsent += c.out.add(&r)
	c.beginWritingLocked()
	c.mu.Unlock()
	return c.writeLoop()
}

// Abort closes the connection at once. It closes the TCP socket first, because closing TLS sends an alert, and that would block for seconds
// if the client does not read.
func (c *Conn) Abort() {
	if c.tcp != nil {
		_ = c.tcp.Close()
	}
	c.close()
}
