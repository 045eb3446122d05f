package zkstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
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
	askedAt    time.Time     // when the session request was sent
	begun      bool
	ahead      bytes.Reader // bytes read during the handshake that the client library has not consumed yet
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
	return c.Conn.Read(b)
}

// Write implements net.Conn. The client library writes one request at a time; the first one asks for the session.
func (c *connection) Write(b []byte) (int, error) {
	if c.askedAt.IsZero() {
		c.askedAt = time.Now()
	}
	return c.Conn.Write(b)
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
		c.lease.begin(c.askedAt, time.Duration(timeout)*time.Millisecond)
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
