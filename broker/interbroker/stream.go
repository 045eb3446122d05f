package interbroker

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// stream is an incoming connection from another node that [NetworkOptions.Authorize] has allowed. It is closed as soon as
// its principal is no longer authorized, its credential is no longer valid, or its session expires.
//
// Before that, and for a tool, the struct only holds the login of the connection.
type stream struct {
	expiringConn // over TLS if the listener uses it
	raw          net.Conn
	network      *Network
	gate         *auth.Gate // nil without SASL

	principal     auth.Principal
	address       netip.Addr
	byToken       bool        // the peer authenticated with a delegation token
	byOldPassword bool        // see [auth.Identity]
	expiresAt     time.Time   // when the session expires; zero for never
	expiry        *time.Timer // closes the stream at expiresAt; nil if the session never expires

	certificate, password auth.Validity      // each may be nil
	certificateID         auth.CertificateID // zero with the cluster secret
	stopWatch             context.CancelFunc // set by registerStream
}

var errByToken = errors.New("a node of the cluster cannot authenticate with a delegation token")

// registerStream registers a stream, and returns an error if its principal may not act as a cluster node. Invariant: a stream is added
// to n.accepted before its permission is checked, so a concurrent Recheck cannot miss it.
func (n *Network) registerStream(s *stream) error {
	if s.byToken {
		return errByToken
	}
	ctx, stop := context.WithCancel(n.ctx)
	s.stopWatch = stop
	for _, v := range []auth.Validity{s.certificate, s.password} {
		v.Watch(ctx, func(reason error) { n.closeDenied(s, reason) })
	}
	n.mu.Lock()
	n.accepted[s] = struct{}{}
	if !s.expiresAt.IsZero() {
		left := time.Until(s.expiresAt)
		s.renewAt, s.expiry = time.Now().Add(left/100*85), time.AfterFunc(left, s.closeSocket)
	}
	n.mu.Unlock()
	invalid := cmp.Or(s.certificate.Err(), s.password.Err())
	denied := n.authorize(s)
	return cmp.Or(invalid, denied)
}

func (n *Network) authorize(s *stream) error {
	if err := n.checkMachine(s); err != nil || n.opts.Authorize == nil {
		return err
	}
	return n.opts.Authorize(s.principal, s.address)
}

// Allowed returns an error if the stream's principal may no longer act for the cluster. It may also be called after the
// stream has been closed.
func (s *stream) Allowed() error { return s.network.authorize(s) }

// Recheck closes the streams that Authorize no longer allows. It does not wait for the nodes at their other ends.
func (n *Network) Recheck() {
	n.mu.Lock()
	streams := slices.Collect(maps.Keys(n.accepted))
	n.mu.Unlock()
	for _, s := range streams {
		if err := n.authorize(s); err != nil {
			n.closeDenied(s, err)
		}
	}
}

// closeDenied closes a stream whose peer may no longer act for the cluster, and records why.
func (n *Network) closeDenied(s *stream, err error) {
	n.auditDenial(s, acl.ClusterAction, err)
	s.closeSocket()
	n.warnRateLimited(limit.NetworkOf(s.address).String(), s.address.String(),
		"closing a connection from another node, which is no longer authorized to act as a cluster node",
		"peer", s.raw.RemoteAddr().String(), "principal", s.principal.String(), "err", err)
}

// closeSocket closes the socket under the stream. The owner of the stream then gets an error and calls Close.
func (s *stream) closeSocket() { s.raw.Close() }

// Close implements net.Conn.
func (s *stream) Close() error {
	s.network.mu.Lock()
	delete(s.network.accepted, s)
	if s.expiry != nil {
		s.expiry.Stop()
	}
	s.network.mu.Unlock()
	if s.stopWatch != nil {
		s.stopWatch()
	}
	return s.Conn.Close()
}

// expiringConn is a connection between nodes whose session may expire.
type expiringConn struct {
	net.Conn
	renewAt time.Time // when to switch to a new connection; zero for never
}

// Expiring reports whether the connection will be closed soon, so that the next request should use another one.
func (c expiringConn) Expiring() bool { return !c.renewAt.IsZero() && time.Now().After(c.renewAt) }
