package web

import (
	"crypto/tls"
	"math"
	"net"
	"runtime"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// handshakeLimiter limits the CPU time spent on TLS handshakes. A client can make the broker compute a signature at no cost to
// itself, so handshakes may use only a quarter of the processors. A handshake needs a slot (a "turn") to compute, and
// client addresses get slots in rotation.
type handshakeLimiter struct {
	config *tls.Config
	// current returns the listener's TLS settings, which can change while it is open. It is nil if they are fixed.
	current func(*tls.ClientHelloInfo) (*tls.Config, error)
	turns   *limit.FairSemaphore
	name    string // the listener's name
	// verified is called with the socket when a client's certificates have been accepted. It may be nil.
	verified func(socket net.Conn, state tls.ConnectionState)
}

func newHandshakeLimiter(config *tls.Config, name string) *handshakeLimiter {
	h := &handshakeLimiter{current: config.GetConfigForClient, turns: limit.NewFairSemaphore(max(1, runtime.GOMAXPROCS(0)/4), math.MaxInt), name: name}
	h.config = config.Clone()
	h.config.NextProtos = []string{"http/1.1"}
	h.config.GetConfigForClient = h.onClientHello
	return h
}

// listener returns a listener whose connections use TLS.
func (h *handshakeLimiter) listener(l net.Listener) net.Listener { return handshakeListener{l, h} }

type handshakeListener struct {
	net.Listener
	h *handshakeLimiter
}

// Accept implements net.Listener.
func (l handshakeListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	from := limit.ByNetwork(l.h.name, addressOf(c.RemoteAddr()))
	return tls.Server(&handshakeConn{Conn: c, turns: l.h.turns, from: from}, l.h.config), nil
}

// onClientHello is called when the client's first message has been read, before anything costly is computed.
func (h *handshakeLimiter) onClientHello(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	c := hello.Conn.(*handshakeConn)
	config := h.config
	if h.current != nil {
		var err error
		if config, err = h.current(hello); err != nil {
			return nil, err
		}
	}
	config = config.Clone()
	config.NextProtos, config.GetConfigForClient = h.config.NextProtos, nil
	verify := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		// In TLS 1.3 the rest of the handshake is cheap. Earlier versions still have to compute the key exchange.
		if state.Version >= tls.VersionTLS13 {
			c.finish()
		} else {
			c.lastStep = true
		}
		if verify != nil {
			if err := verify(state); err != nil {
				return err
			}
		}
		if h.verified != nil {
			h.verified(c.Conn, state)
		}
		return nil
	}
	c.computes = true
	c.acquireSlot()
	return config, nil
}

// handshakeConn is the socket under a TLS connection. It holds a slot in turns while the handshake computes, and releases
// the slot while it waits for bytes from the client.
type handshakeConn struct {
	net.Conn
	turns *limit.FairSemaphore
	from  limit.Client
	// computes is true during the costly part of the handshake. It needs no lock: only the handshake's goroutine uses it at
	// first, and only the goroutine that reads the connection afterwards.
	computes bool
	lastStep bool        // the next write ends the handshake; used by the same goroutines as computes
	hasTurn  atomic.Bool // atomic, because any goroutine may close the connection
}

func (c *handshakeConn) acquireSlot() {
	c.turns.Acquire(c.from)
	c.hasTurn.Store(true)
}

func (c *handshakeConn) releaseSlot() {
	if c.hasTurn.Swap(false) {
		c.turns.Release()
	}
}

// finish ends the costly part of the handshake and releases the slot.
func (c *handshakeConn) finish() {
	c.computes, c.lastStep = false, false
	c.releaseSlot()
}

// Write implements net.Conn.
func (c *handshakeConn) Write(b []byte) (int, error) {
	if c.lastStep {
		c.finish()
	}
	return c.Conn.Write(b)
}

// Read implements net.Conn.
func (c *handshakeConn) Read(b []byte) (int, error) {
	if !c.computes {
		return c.Conn.Read(b)
	}
	c.releaseSlot()
	n, err := c.Conn.Read(b)
	if err == nil {
		c.acquireSlot()
	}
	return n, err
}

// Close implements net.Conn.
func (c *handshakeConn) Close() error {
	c.releaseSlot()
	return c.Conn.Close()
}
