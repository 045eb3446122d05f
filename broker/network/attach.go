package network

import (
	"crypto/tls"
	"net"
	"net/netip"

	"github.com/barnabas-broker/barnabas/auth"
)

// Represented is a client that has no Kafka connection to this broker. An intermediary has authenticated the client, and sends requests
// on its behalf. The intermediary is another part of this process, or another broker. The requests get the same permissions, quotas and
// audit events as if the client had connected directly.
type Represented struct {
	Principal auth.Principal
	Address   netip.Addr // the client's IP address
	Listener  string     // the listener on which it authenticated
	// Endpoints names the Kafka listener whose addresses the client gets in responses such as Metadata. The field Listener cannot serve
	// that purpose, because it names an HTTP listener, which does not speak the Kafka protocol.
	Endpoints string
	// Certificate identifies the TLS certificate that the client has sent to the listener on which it authenticated.
	Certificate auth.CertificateID
}

func (r *Represented) listener(s *Server) *Listener {
	return &Listener{server: s, name: r.Listener, endpoints: r.Endpoints, auth: representedAuthenticator{r.Principal}, attached: true,
		certificate: r.Certificate}
}

// Attach returns a connection inside this process, on which a represented client's requests are served.
func (s *Server) Attach(r Represented) (net.Conn, error) {
	near, far := net.Pipe()
	peer := net.TCPAddrFromAddrPort(netip.AddrPortFrom(r.Address, 0))
	if !s.serve(r.listener(s), inProcessConn{far, peer}) {
		return nil, net.ErrClosed
	}
	return near, nil
}

// Represent attributes all later requests on the connection to a represented client. From then on, the connection counts against
// max.connections.per.ip of the client's address instead of the peer's address. Represent fails if that exceeds a limit on connections;
// the caller must close the connection then.
//
// It may be called once, only by a handler, before that handler returns, and with no other request in flight.
func (c *Conn) Represent(r Represented) error {
	if err := c.server.countAsRepresented(c, r.Address); err != nil {
		c.logger().Info("rejected a connection for a client of another broker",
			"reason", err, "principal", r.Principal.String(), "host", r.Address.String())
		return err
	}
	c.session.Store(&Session{Principal: r.Principal, Host: r.Address, Listener: r.listener(c.server), Certificate: r.Certificate})
	return nil
}

// countAsRepresented makes a connection count against the address of a represented client. It holds s.mu, because the connection may be
// closed at the same time. Otherwise removeConn could release the count of the wrong address.
func (s *Server) countAsRepresented(c *Conn, client netip.Addr) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, isOpen := s.conns[c]; !isOpen {
		return net.ErrClosed
	}
	if err := s.connections.moveToClientAddress(c.listener.name, c.address(), client); err != nil {
		return err
	}
	c.representedAddress = client
	return nil
}

// IsRepresented reports whether the client has authenticated elsewhere; see [Represented].
func (s *Session) IsRepresented() bool { return s.Listener.attached }

// IsInProcess reports whether [Server.Attach] has created the connection.
func (c *Conn) IsInProcess() bool { return c.listener.attached }

// inProcessConn is the server's end of a connection inside the process.
type inProcessConn struct {
	net.Conn
	peer *net.TCPAddr
}

// RemoteAddr implements net.Conn. It returns the address of the represented client.
func (c inProcessConn) RemoteAddr() net.Addr { return c.peer }

// representedAuthenticator is the Authenticator of a client that has authenticated elsewhere.
type representedAuthenticator struct{ principal auth.Principal }

func (representedAuthenticator) TLS() *tls.Config        { return nil }
func (representedAuthenticator) PlaintextAllowed() bool  { return true }
func (representedAuthenticator) Gate() *auth.GateOptions { return nil }
func (representedAuthenticator) TokenExists(string) bool { return false }

// CertificateIdentity implements Authenticator. There is no TLS, so nothing calls it.
func (representedAuthenticator) CertificateIdentity(tls.ConnectionState, netip.Addr) (auth.Identity, error) {
	return auth.Identity{}, errNotAuthenticated
}

// AnonymousPrincipal implements Authenticator.
func (r representedAuthenticator) AnonymousPrincipal(netip.Addr) (auth.Principal, bool) {
	return r.principal, false
}

// CertificateValidity implements Authenticator.
func (representedAuthenticator) CertificateValidity(tls.ConnectionState) auth.Validity { return nil }
