package interbroker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// Dialer opens connections to one listener of the other nodes: the inter-broker listener or
// a controller listener.
type Dialer struct {
	tls       func() *tls.Config // returns the TLS settings for a new connection; nil without TLS
	hostRule  tlsconf.HostRule
	mechanism sasl.Mechanism // nil without SASL
	logins    *loginFailures // nil if they are not recorded
	clientID  string
	stores    *tlsconf.Client // nil without TLS, and with a cluster secret
	liveness  liveness
	network   env.Network // nil for the operating system's
	foreign   bool        // see NewForeignDialer
}

// NewDialer reads the settings for a listener of the other nodes. This node may not have that listener itself: a node
// that is not a controller does not open the controller listener.
func NewDialer(network env.Network, c *config.Config, listener string, protocol config.SecurityProtocol, secret *Secret) (*Dialer, error) {
	return newDialer(network, c, listener, protocol, secret, nil)
}

// NewForeignDialer returns a dialer for the brokers of another cluster. Their responses are checked before they are decoded. The
// TLS settings and the mechanism may be nil.
func NewForeignDialer(network env.Network, clientID string, settings *tls.Config, hostRule tlsconf.HostRule, mechanism sasl.Mechanism) *Dialer {
	d := &Dialer{network: network, clientID: clientID, hostRule: hostRule, mechanism: mechanism, foreign: true}
	if settings != nil {
		d.tls = func() *tls.Config { return settings }
	}
	return d
}

// Successor is NewDialer for changed settings of the same listener. Certificates that d knows as revoked stay revoked. d may
// be nil.
func (d *Dialer) Successor(network env.Network, c *config.Config, listener string, protocol config.SecurityProtocol, secret *Secret) (*Dialer, error) {
	if d == nil {
		return NewDialer(network, c, listener, protocol, secret)
	}
	return newDialer(network, c, listener, protocol, secret, d.stores)
}

func newDialer(network env.Network, c *config.Config, listener string, protocol config.SecurityProtocol, secret *Secret,
	previous *tlsconf.Client) (*Dialer, error) {
	d := &Dialer{network: network, clientID: fmt.Sprintf("broker-%d", c.Broker().NodeID), hostRule: tlsconf.HostRuleOf(c.IsStrict()),
		liveness: livenessOf(c.Broker().Metadata.BrokerSessionTimeout)}
	if secret != nil && !secret.isOnlyAccepted {
		d.tls = secret.Config
		return d, nil
	}
	if protocol.TLS() {
		stores, err := clientTLS(c, listener, previous)
		if err != nil {
			return nil, fmt.Errorf("connect to listener %s of other nodes: %w", listener, err)
		}
		d.tls, d.stores = stores.Config, stores
	}
	if protocol.SASL() {
		d.logins = &loginFailures{byAddress: map[string]LoginFailure{}}
		var err error
		if d.mechanism, err = newSASLClientMechanism(c, listener); err != nil {
			return nil, fmt.Errorf("log in to listener %s of other nodes: %w", listener, err)
		}
	}
	return d, nil
}

// clientTLS returns the TLS settings for connections to a listener of other nodes. This node uses the same key store and
// trust store as for its own listener.
func clientTLS(c *config.Config, listener string, previous *tlsconf.Client) (*tlsconf.Client, error) {
	lookup := func(key string) (string, bool) { return c.ListenerValue(listener, "", key) }
	o := tlsconf.ReadListenerOptions(lookup)
	o.StrongSuitesOnly = c.IsStrict()
	o.ChecksOpenConnections = c.IsStrict()
	algorithm, _ := lookup("ssl.endpoint.identification.algorithm")
	return previous.Successor(o, algorithm != "")
}

// Dial connects to address, a host and a port, and returns the connection when this node has logged in.
func (d *Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := d.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return c.conn, nil
}

func (d *Dialer) dial(ctx context.Context, address string) (*Conn, error) {
	address, socket := splitPinned(address)
	conn, err := env.DialWith(ctx, d.network, d.liveness.dialer(), socket)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	secured, err := d.authenticate(ctx, conn, address)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("log in at %s: %w", address, errors.Join(err, ctx.Err()))
	}
	if t, ok := secured.conn.(*tls.Conn); ok {
		if validity := d.stores.PeerValidity(t.ConnectionState()); validity != nil {
			open, stopWatch := context.WithCancel(context.Background())
			validity.Watch(open, func(error) { conn.Close() }) // the next handshake reports the reason
			secured.conn = &watchedConn{t, stopWatch}
		}
	}
	return secured, nil
}

// Bind closes the connection when ctx ends, and calls cancel when the connection is closed. It must be called before other
// goroutines use the connection.
func (c *Conn) Bind(ctx context.Context, cancel context.CancelFunc) {
	conn := c.conn
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	c.conn = &watchedConn{Conn: conn, stopWatch: func() {
		stop()
		cancel()
	}}
}

// watchedConn is an outgoing connection whose socket a watch may close, as when the certificate of the other node is no longer valid.
type watchedConn struct {
	net.Conn
	stopWatch context.CancelFunc
}

// Close implements net.Conn.
func (c *watchedConn) Close() error {
	c.stopWatch()
	return c.Conn.Close()
}

func (d *Dialer) authenticate(ctx context.Context, conn net.Conn, address string) (*Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if d.tls != nil {
		t := tls.Client(conn, d.hostRule.ForHost(d.tls(), host))
		if err := t.HandshakeContext(ctx); err != nil {
			return nil, err
		}
		conn = t
	}
	c := &Conn{conn: conn, clientID: d.clientID, mechanism: d.mechanism, host: host, foreign: d.foreign}
	if d.mechanism != nil {
		err := c.logIn(ctx)
		d.logins.note(address, err, time.Now())
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

// logIn does the SASL exchange with Kafka's requests SaslHandshake and SaslAuthenticate.
func (c *Conn) logIn(ctx context.Context) error {
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Version, handshake.Mechanism = 1, c.mechanism.Name()
	response, err := c.roundTrip(handshake, nil)
	if err != nil {
		return err
	}
	if r := response.(*kmsg.SASLHandshakeResponse); r.ErrorCode != 0 {
		return loginError{fmt.Errorf("mechanism %s is not enabled on the other node, which offers %v", c.mechanism.Name(), r.SupportedMechanisms)}
	}
	session, token, err := c.mechanism.Authenticate(ctx, c.host)
	if err != nil {
		return loginError{err}
	}
	for done := false; !done; {
		request := kmsg.NewPtrSASLAuthenticateRequest()
		request.Version, request.SASLAuthBytes = 1, token
		response, err := c.roundTrip(request, nil)
		if err != nil {
			return err
		}
		r := response.(*kmsg.SASLAuthenticateResponse)
		if r.ErrorCode != 0 {
			message := "SASL authentication failed"
			if r.ErrorMessage != nil {
				message = *r.ErrorMessage
			}
			return loginError{errors.New(message)}
		}
		c.renewAt = time.Time{}
		if r.SessionLifetimeMillis > 0 {
			c.renewAt = time.Now().Add(time.Duration(r.SessionLifetimeMillis) * time.Millisecond / 100 * 85)
		}
		if done, token, err = session.Challenge(r.SASLAuthBytes); err != nil {
			return loginError{err}
		}
	}
	return nil
}
