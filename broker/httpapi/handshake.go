package httpapi

import (
	"crypto/tls"
	"math"
	"net"
	"runtime"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
)

// handshakes limits how many processors compute TLS handshakes. A client can make the broker compute a signature at no
// cost of its own, so handshakes get a quarter of the processors, and addresses take turns.
type handshakes struct {
	config  *tls.Config
	current func(*tls.ClientHelloInfo) (*tls.Config, error) // of the listener's settings, which change while it is open; nil if they do not
	turns   *auth.Turns
	name    string // of the listener
}

func newHandshakes(config *tls.Config, name string) *handshakes {
	h := &handshakes{current: config.GetConfigForClient, turns: auth.NewTurns(max(1, runtime.GOMAXPROCS(0)/4), math.MaxInt), name: name}
	h.config = config.Clone()
	h.config.NextProtos = []string{"http/1.1"}
	h.config.GetConfigForClient = h.begin
	return h
}

// listener returns a listener whose connections use TLS.
func (h *handshakes) listener(l net.Listener) net.Listener { return handshakeListener{l, h} }

type handshakeListener struct {
	net.Listener
	h *handshakes
}

// Accept implements net.Listener.
func (l handshakeListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	from := auth.Origin{Listener: l.h.name, Address: addressOf(c.RemoteAddr())}
	return tls.Server(&handshakeConn{Conn: c, turns: l.h.turns, from: from}, l.h.config), nil
}

// begin is called when the client's first message has been read, before anything costly is computed.
func (h *handshakes) begin(hello *tls.ClientHelloInfo) (*tls.Config, error) {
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
		// In TLS 1.3 what is left to do costs little. Earlier versions have yet to compute the key exchange.
		if state.Version >= tls.VersionTLS13 {
			c.finish()
		} else {
			c.lastStep = true
		}
		if verify != nil {
			return verify(state)
		}
		return nil
	}
	c.computes = true
	c.take()
	return config, nil
}

// handshakeConn is the socket under a TLS connection. While the handshake computes, it has a turn. It gives the turn back
// while it waits for bytes.
type handshakeConn struct {
	net.Conn
	turns    *auth.Turns
	from     auth.Origin
	computes bool        // used by the goroutine of the handshake, and then by that of the reader
	lastStep bool        // the next write ends the handshake; like computes
	hasTurn  atomic.Bool // any goroutine may close the connection
}

func (c *handshakeConn) take() {
	c.turns.Take(c.from)
	c.hasTurn.Store(true)
}

func (c *handshakeConn) give() {
	if c.hasTurn.Swap(false) {
		c.turns.Give()
	}
}

// finish ends the part of the handshake that needs turns.
func (c *handshakeConn) finish() {
	c.computes, c.lastStep = false, false
	c.give()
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
	c.give()
	n, err := c.Conn.Read(b)
	if err == nil {
		c.take()
	}
	return n, err
}

// Close implements net.Conn.
func (c *handshakeConn) Close() error {
	c.give()
	return c.Conn.Close()
}
