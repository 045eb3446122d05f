package interbroker

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// maxCalls is how many requests a broker starts on one connection before it stops reading. A further one could time out
// unread, and be handled after its retry. A marker of the old transaction protocol would then end the next transaction.
const maxCalls = 1024

// MultiplexedConn carries many requests to another Barnabas broker at a time. That broker starts them in order, and sends
// each response when it is ready. It is safe for concurrent use.
//
// The connection is retired when a request times out, or when its SASL session is due for renewal. It then takes no more
// requests, and closes after the last response. So one slow request fails no other.
type MultiplexedConn struct {
	conn    *Conn // its mutex serializes the writes
	timeout time.Duration

	mu      sync.Mutex
	changed sync.Cond       // on mu; signaled by update
	calls   map[int32]*Call // by correlation id
	retired bool
}

// Call is a request on a [MultiplexedConn].
type Call struct {
	conn          *MultiplexedConn
	request       kmsg.Request
	correlationID int32
	done          chan struct{} // closed when frame or err is set
	frame         []byte
	err           error
}

// ErrRetired means that a request was not sent, and needs a new connection.
var ErrRetired = errors.New("the connection takes no more requests")

// Multiplex takes over a connection on which the other broker has accepted adminapi.Multiplex. timeout limits each request.
// The caller must run [MultiplexedConn.ReadResponses].
func (c *Conn) Multiplex(timeout time.Duration) *MultiplexedConn {
	c.conn.SetDeadline(time.Time{})
	m := &MultiplexedConn{conn: c, timeout: timeout, calls: map[int32]*Call{}}
	m.changed.L = &m.mu
	return m
}

// Send writes a request, in a version that the other broker serves. Unless it returns an error, the caller must call
// [Call.Wait]. It blocks while maxCalls requests wait for their responses.
func (m *MultiplexedConn) Send(request kmsg.Request) (*Call, error) {
	c := m.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	m.awaitRoom()
	if c.isRenewalDue() {
		m.Retire()
	}
	if err := c.LowerVersion(request); err != nil {
		return nil, err
	}
	c.correlationID++
	frame, err := protocol.AppendRequest(nil, request, c.clientID, c.correlationID)
	if err != nil {
		return nil, err
	}
	call := &Call{conn: m, request: request, correlationID: c.correlationID, done: make(chan struct{})}
	if !m.register(call) {
		return nil, ErrRetired
	}
	c.conn.SetWriteDeadline(time.Now().Add(m.timeout))
	if _, err := c.conn.Write(frame); err != nil {
		m.fail(err)
	}
	return call, nil
}

func (m *MultiplexedConn) awaitRoom() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.calls) >= maxCalls && !m.retired {
		m.changed.Wait()
	}
}

func (m *MultiplexedConn) register(call *Call) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.retired {
		m.calls[call.correlationID] = call
	}
	return !m.retired
}

// Wait returns the response. After an error the other broker may or may not have handled the request.
func (c *Call) Wait() (kmsg.Response, error) {
	timer := time.AfterFunc(c.conn.timeout, func() {
		c.conn.Retire()
		c.conn.complete(c.correlationID, nil, os.ErrDeadlineExceeded)
	})
	defer timer.Stop()
	<-c.done
	if c.err != nil {
		return nil, c.err
	}
	return c.conn.conn.decodeResponse(c.request, c.frame)
}

// ReadResponses passes responses to their calls, until the connection is closed or ctx ends.
func (m *MultiplexedConn) ReadResponses(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() { m.fail(net.ErrClosed) })
	defer stop()
	reader := bufio.NewReader(m.conn.conn)
	for {
		frame, err := readFrame(reader, maxResponseBytes, nil)
		if err == nil && len(frame) < 4 {
			err = frameSizeError(len(frame))
		}
		if err != nil {
			m.fail(err)
			return
		}
		m.complete(int32(binary.BigEndian.Uint32(frame)), frame[4:], nil)
	}
}

// complete ends a call, unless it has ended before.
func (m *MultiplexedConn) complete(correlationID int32, frame []byte, err error) {
	m.update(func() {
		if call := m.calls[correlationID]; call != nil {
			delete(m.calls, correlationID)
			call.frame, call.err = frame, err
			close(call.done)
		}
	})
}

// fail ends all calls, and closes the connection.
func (m *MultiplexedConn) fail(err error) {
	m.update(func() {
		m.retired = true
		for _, call := range m.calls {
			call.err = err
			close(call.done)
		}
		clear(m.calls)
	})
}

// Retire rejects further requests, and closes the connection after the last response.
func (m *MultiplexedConn) Retire() { m.update(func() { m.retired = true }) }

// update calls change with mu held. It then closes the connection if that is retired and has no calls.
func (m *MultiplexedConn) update(change func()) {
	m.mu.Lock()
	change()
	m.changed.Broadcast()
	isOver := m.retired && len(m.calls) == 0
	m.mu.Unlock()
	if isOver {
		m.conn.Close()
	}
}
