package server

import (
	"crypto/tls"
	"net"
	"net/netip"

	"github.com/barnabas-broker/barnabas/auth"
)

// Represented is a client on whose behalf another part of the process, or another broker, sends requests. It has
// authenticated there. Its requests have the same rights, quotas and audit events as those of a connected client.
type Represented struct {
	Principal auth.Principal
	Address   netip.Addr // the client's own
	Listener  string     // where it has authenticated
	// Endpoints is the name of the listener whose addresses the client is told, because Listener speaks another protocol.
	Endpoints string
}

func (r *Represented) listener(s *Server) *Listener {
	return &Listener{server: s, name: r.Listener, endpoints: r.Endpoints, auth: represented{r.Principal}, attached: true}
}

// Attach returns a connection inside this process, on which a represented client's requests are served.
func (s *Server) Attach(r Represented) (net.Conn, error) {
	near, far := net.Pipe()
	peer := net.TCPAddrFromAddrPort(netip.AddrPortFrom(r.Address, 0))
	if !s.serve(r.listener(s), attachedConn{far, peer}) {
		return nil, net.ErrClosed
	}
	return near, nil
}

// Represent makes all later requests of the connection those of a represented client. Only a handler may call it, before
// it returns, and no other request may be under way.
func (c *Conn) Represent(r Represented) {
	c.session.Store(&Session{Principal: r.Principal, Host: r.Address, Listener: r.listener(c.server)})
}

// IsRepresented reports whether the client has authenticated elsewhere; see [Represented].
func (s *Session) IsRepresented() bool { return s.Listener.attached }

// attachedConn is the server's end of a connection inside the process.
type attachedConn struct {
	net.Conn
	peer *net.TCPAddr
}

// RemoteAddr implements net.Conn. It returns the address of the represented client.
func (c attachedConn) RemoteAddr() net.Addr { return c.peer }

// represented is the Authenticator of a client that has authenticated elsewhere.
type represented struct{ principal auth.Principal }

func (represented) TLS() *tls.Config        { return nil }
func (represented) PlaintextAllowed() bool  { return true }
func (represented) Gate() *auth.GateOptions { return nil }
func (represented) TokenExists(string) bool { return false }

// CertificatePrincipal implements Authenticator. There is no TLS, so nothing calls it.
func (represented) CertificatePrincipal(tls.ConnectionState) (auth.Principal, error) {
	return auth.Principal{}, errNotAuthenticated
}

// AnonymousPrincipal implements Authenticator.
func (r represented) AnonymousPrincipal(netip.Addr) (auth.Principal, bool) {
	return r.principal, false
}
