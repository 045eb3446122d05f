package zkstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

// connection is one connection to a ZooKeeper server. It intercepts the server's response to the session request, so that
// it can authenticate before the client library sends anything else.
type connection struct {
	net.Conn
	host       string // the server's host name, as given in zookeeper.connect
	mechanism  sasl.Mechanism
	lease      *sessionLease
	authFailed chan<- error  // receives the first authentication failure
	failed     func(error)   // called with the reason if the handshake fails
	timeout    time.Duration // timeout for the server's handshake responses
	asked      bool          // the session request has been sent
	begun      bool
	ahead      bytes.Reader // bytes read during the handshake that the client library has not consumed yet
	responses  frameReader
}

// handshakeMaxBytes limits the size of a server's handshake responses.
const handshakeMaxBytes = 64 << 10

// handshakeTimeout returns how long to wait for a server's handshake responses, given the number of failed attempts so
// far. It is short at first, because a server that is starting accepts connections and never responds on them. It grows,
// because a busy ensemble needs more time.
func handshakeTimeout(failures int32) time.Duration {
	return pace.Backoff{First: time.Second, Max: 10 * time.Second}.After(1 + int(failures))
}

// Read implements net.Conn.
func (c *connection) Read(b []byte) (int, error) {
	if !c.begun {
		c.begun = true
		resp, err := c.establishSession()
		if err != nil {
			c.failed(err)
			c.Conn.Close()
			return 0, err
		}
		c.ahead.Reset(resp)
	}
	if c.ahead.Len() > 0 {
		return c.ahead.Read(b)
	}
	n, err := c.Conn.Read(b)
	c.responses.read(b[:n], func(id int32) {
		if id == pingID {
			c.lease.noteResponse()
		}
	})
	return n, err
}

// pingID is the request id that ZooKeeper clients use for pings. The client library sends a ping every third of the session
// timeout, regardless of other traffic.
const pingID = -2

// Write implements net.Conn. The client library writes one request at a time; the first one asks for the session.
func (c *connection) Write(b []byte) (int, error) {
	if !c.asked {
		c.asked = true
		c.lease.noteConnect(time.Now())
	} else if len(b) >= 8 && int32(binary.BigEndian.Uint32(b[4:])) == pingID {
		c.lease.notePing(time.Now())
	}
	return c.Conn.Write(b)
}

// frameReader extracts the request ids from a stream of responses. Each response starts with its size and id, 4 bytes each.
type frameReader struct {
	head []byte // the size and id of the current response, as far as they have arrived
	left int    // bytes of the current response that remain to be skipped
}

// read consumes the next bytes of the stream and calls the function found for each request id in them.
func (r *frameReader) read(b []byte, found func(id int32)) {
	for len(b) > 0 {
		if r.left > 0 {
			n := min(r.left, len(b))
			b, r.left = b[n:], r.left-n
			continue
		}
		n := min(8-len(r.head), len(b))
		r.head, b = append(r.head, b[:n]...), b[n:]
		if len(r.head) == 8 {
			r.left = int(binary.BigEndian.Uint32(r.head)) - 4
			found(int32(binary.BigEndian.Uint32(r.head[4:])))
			r.head = r.head[:0]
		}
	}
}

// establishSession reads the response to the session request, and then authenticates the session.
func (c *connection) establishSession() (resp []byte, err error) {
	c.SetDeadline(time.Now().Add(c.timeout))
	defer c.SetDeadline(time.Time{})
	body, err := c.readFrame()
	if err != nil {
		return nil, err
	}
	if len(body) < 16 {
		return nil, errors.New("the response of the ZooKeeper server is too short")
	}
	timeout, session := int32(binary.BigEndian.Uint32(body[4:])), binary.BigEndian.Uint64(body[8:])
	if session != 0 { // 0 means that the session has expired
		c.lease.begin(time.Duration(timeout) * time.Millisecond)
		if c.mechanism != nil {
			if err := c.authenticate(); err != nil {
				err = fmt.Errorf("authenticate at ZooKeeper by %s: %w", c.mechanism.Name(), err)
				if errors.Is(err, ErrAuthentication) {
					select {
					case c.authFailed <- err:
					default:
					}
				}
				return nil, err
			}
		}
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...), nil
}

func (c *connection) readFrame() ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(c.Conn, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > handshakeMaxBytes {
		return nil, fmt.Errorf("the ZooKeeper server responded with %d bytes", size)
	}
	body := make([]byte, size)
	_, err := io.ReadFull(c.Conn, body)
	return body, err
}

// saslRequest is ZooKeeper's opcode for a request that carries a SASL token.
const saslRequest = 102

// authenticate performs the SASL exchange.
func (c *connection) authenticate() error {
	exchange, token, err := c.mechanism.Authenticate(context.Background(), c.host)
	if err != nil {
		return err
	}
	c.SetDeadline(time.Now().Add(c.timeout)) // the wait for a KDC does not count
	finished := false                        // true if the next token to send is the last
	for number := uint32(1); ; number++ {
		frame := binary.BigEndian.AppendUint32(nil, uint32(12+len(token)))
		frame = binary.BigEndian.AppendUint32(frame, number)
		frame = binary.BigEndian.AppendUint32(frame, saslRequest)
		frame = binary.BigEndian.AppendUint32(frame, uint32(len(token)))
		if _, err := c.Conn.Write(append(frame, token...)); err != nil {
			return err
		}
		body, err := c.readFrame()
		if err != nil {
			return err
		}
		if len(body) < 16 {
			return errors.New("the response is too short")
		}
		if code := int32(binary.BigEndian.Uint32(body[12:])); code != 0 {
			return fmt.Errorf("%w (error %d)", ErrAuthentication, code)
		}
		var challenge []byte
		if body = body[16:]; len(body) >= 4 {
			if n := int32(binary.BigEndian.Uint32(body)); n > 0 && int(n) <= len(body)-4 {
				challenge = body[4 : 4+n]
			}
		}
		if finished {
			return nil
		}
		if finished, token, err = exchange.Challenge(challenge); err != nil || (finished && len(token) == 0) {
			return err
		}
	}
}

// ErrAuthentication means that ZooKeeper rejected this broker's credentials.
var ErrAuthentication = errors.New("the server rejected the credentials")

// sessionLease tracks how long a session is guaranteed to last. A server ends a session when it has heard nothing from the client
// for the session timeout. The lease counts that timeout from the send time of the newest ping that is known to have
// arrived.
//
// Only pings extend the lease, because counting other requests would be unsafe. If the process is paused, responses to
// requests from before the pause may be read after new requests have been sent, and would be mistaken for responses to the
// new requests.
type sessionLease struct {
	timeout atomic.Int64
	heard   atomic.Pointer[time.Time] // send time of the newest ping that is known to have arrived

	mu   sync.Mutex
	sent []time.Time // send times of the pending session request and pings, oldest first
}

func (l *sessionLease) begin(timeout time.Duration) {
	l.timeout.Store(int64(timeout))
	l.noteResponse()
}

// noteConnect records when a new connection requests the session. Pings on the previous connection will never get a response.
func (l *sessionLease) noteConnect(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent = []time.Time{now}
}

// notePing records the time at which a ping is sent.
func (l *sessionLease) notePing(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent = append(l.sent, now)
}

// noteResponse records the response to the oldest entry in l.sent. A server responds in request order.
func (l *sessionLease) noteResponse() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.sent) > 0 {
		sent := l.sent[0]
		l.sent = l.sent[1:]
		l.heard.Store(&sent)
	}
}

// isCertainlyAlive reports whether the session is certain to be still alive. The monotonic clock and the wall clock must agree on
// this, because the first stops while the machine sleeps and the second can be changed.
func (l *sessionLease) isCertainlyAlive() bool {
	heard := l.heard.Load()
	if heard == nil {
		return false
	}
	now, timeout := time.Now(), time.Duration(l.timeout.Load())
	return now.Sub(*heard) < timeout && now.Round(0).Sub(heard.Round(0)) < timeout
}
