package network

import (
	"cmp"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/auth"
)

// watchedCredentials are the credentials of one connection that are checked again every second.
type watchedCredentials struct {
	certificate, password auth.Validity // guarded by Conn.mu; each may be nil
	failedBefore          bool          // used by closeInvalid alone
}

// watchCredential sets a field of c.credentials.
func (c *Conn) watchCredential(field *auth.Validity, v auth.Validity) {
	c.mu.Lock()
	*field = v
	c.mu.Unlock()
	if v != nil {
		c.server.watchesCredentials.Store(true)
	}
}

// closeInvalid closes the connections whose certificate or password is no longer in force. It does so at the second check
// that fails, so that a client that changes its own password still gets the response.
func (s *Server) closeInvalid() {
	if !s.watchesCredentials.Load() {
		return
	}
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		c.mu.Lock()
		w := c.credentials
		c.mu.Unlock()
		err := cmp.Or(w.certificate.Err(), w.password.Err())
		c.credentials.failedBefore = err != nil
		if err == nil || !w.failedBefore {
			continue
		}
		c.logger().Info("closing a connection: its credential is no longer valid", "principal", c.session.Load().Principal.String(), "reason", err)
		c.Abort()
	}
}
