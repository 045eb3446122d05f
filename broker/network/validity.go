package network

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
)

// watchedCredentials holds the checks of one connection's credentials. A certificate can be revoked, or a password changed, while
// the connection is open, so closeInvalid runs these checks every second.
type watchedCredentials struct {
	certificate, password auth.Validity // guarded by Conn.mu; each may be nil
	failedBefore          bool          // the previous check failed; only closeInvalid uses this field

	revocation atomic.Pointer[string] // see Conn.Revocation
}

// watchCredential stores the check v in field, which must point to a field of c.credentials.
func (c *Conn) watchCredential(field *auth.Validity, v auth.Validity) {
	c.mu.Lock()
	*field = v
	c.mu.Unlock()
	if v != nil {
		c.server.watchesCredentials.Store(true)
	}
}

// CheckCredentials returns an error if the certificate or the password of the connection is no longer valid.
func (c *Conn) CheckCredentials() error {
	c.mu.Lock()
	certificate, password := c.credentials.certificate, c.credentials.password
	c.mu.Unlock()
	// The checks run without any lock of the server or the connection.
	return cmp.Or(certificate.Err(), password.Err())
}

// closeInvalid closes the connections whose certificate or password is no longer valid. sweepLoop calls it every second.
//
// A connection is closed only when its check fails twice in a row. A client that changes its own password makes its own
// connection invalid, and the extra second lets it still receive the response to that request.
func (s *Server) closeInvalid() {
	if !s.watchesCredentials.Load() {
		return
	}
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		err, failedBefore := c.CheckCredentials(), c.credentials.failedBefore
		c.credentials.failedBefore = err != nil
		if err == nil || !failedBefore {
			continue
		}
		c.logger().Info("closing a connection: its credential is no longer valid", "principal", c.session.Load().Principal.String(), "reason", err)
		c.noteRevocation("its credential is no longer valid: " + err.Error())
		c.Abort()
	}
}

// sessionExpired is the reason for closing a connection whose client has not authenticated again in time.
const sessionExpired = "its session has expired"

// noteRevocation notes why the server is about to close a connection that its client may no longer use.
func (c *Conn) noteRevocation(reason string) { c.credentials.revocation.CompareAndSwap(nil, &reason) }

// Revocation returns why the server has closed the connection, if its credential or its session has ended. Otherwise it returns "".
func (c *Conn) Revocation() string {
	if reason := c.credentials.revocation.Load(); reason != nil {
		return *reason
	}
	return ""
}
