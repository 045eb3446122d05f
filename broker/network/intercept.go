package network

import (
	"context"
	"time"
)

// The methods of this file let tests make requests fail, see package brokertest. A normal broker does not call them.

// InterceptResponse makes the server call f when the handler responds, instead of sending the response. The request has already taken
// effect by then. f must not block. The request stays unfinished until the test calls SendResponse, or calls ClearResponse and gives
// another response. The test can do that in f or later. f is not called if the handler closes the connection.
func (r *Request) InterceptResponse(f func()) { r.intercept = f }

// Intercepted reports whether a function given to InterceptResponse is still to be called.
func (r *Request) Intercepted() bool { return r.intercept != nil }

func (r *Request) runInterceptor() {
	f := r.intercept
	r.intercept = nil
	r.Park(ForCoordinator, OwnDeadline, nil) // replaces the handler's wait by one without a deadline, which only the test ends
	f()
}

// SendResponse sends the response that was intercepted.
func (r *Request) SendResponse() { r.Conn.markResponded(r) }

// ClearResponse drops the response that was intercepted. The caller must then give the request another response. The server also uses it to
// drop a response for which there is no memory.
func (r *Request) ClearResponse() {
	r.forgetCodes()
	r.releaseAttachments()
	clear(r.Attachments)
	r.Encoded, r.Attachments, r.Scratch = r.Encoded[:0], r.Attachments[:0], r.Scratch[:0]
}

// NeverReply leaves the request without a response. As with an Apache Kafka broker whose handler hangs, no further
// request of the connection is begun, and the connection stays open until the client closes it.
func (r *Request) NeverReply() {
	r.Conn.ending.Store(true)
	r.Park(ForSharedRecords, OwnDeadline, r.ReplyNothing) // only the end of the connection ends such a wait
}

// Delay sends the responses that are ready, and waits before the request is handled. Only the handler may call it, from
// the reading goroutine. It reports false if the broker closed the connection during the delay.
func (r *Request) Delay(d time.Duration) bool {
	r.Conn.Mute(d)
	var err error
	r.Wait(ForReplicas, OwnDeadline, func(context.Context) { err = r.Conn.waitWhileMuted() })
	return err == nil
}

// SendPart sends bytes ahead of the response, which must still be given later. sent is false if the bytes were not queued,
// because an earlier request on the connection has no response yet or because the connection is no longer open.
func (r *Request) SendPart(part []byte) (sent, open bool) {
	c := r.Conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if open = !c.closed && !c.out.hangUp; !open || c.head != r {
		return false, open
	}
	c.held += len(part)
	c.unsent += c.out.add(&Request{Conn: c, Encoded: part})
	c.startWriterLocked()
	return true, true
}
