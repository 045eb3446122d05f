package network

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// errNotAuthenticated closes a connection whose client has not authenticated. The reason has been logged before.
var errNotAuthenticated = errors.New("the client has not authenticated")

// errClosedBeforeHandshake closes a connection whose client has closed it without sending a byte, as load balancers and monitoring
// do to check that the port is open. As on Apache Kafka this does not count as a failed authentication.
var errClosedBeforeHandshake = fmt.Errorf("the client has closed the connection: %w", io.EOF)

// errLeftQueue ends a login whose connection was closed while it waited for a CPU slot. That is no failed authentication.
var errLeftQueue = fmt.Errorf("the login has left the queue: %w", net.ErrClosed)

// errTokenGone rejects a login by a delegation token that was removed during the login.
var errTokenGone = errors.New("the delegation token has been removed")

// beginAuthentication starts the authentication that the listener requires. It performs the TLS handshake immediately. For
// SASL it creates an [auth.Gate], the state machine through which the reading goroutine then passes every frame.
func (c *Conn) beginAuthentication() error {
	a := c.listener.auth
	tlsConfig, gate := a.TLS(), a.Gate()
	overTLS := tlsConfig != nil
	// If the listener allows both TLS and plaintext, the client's first byte decides.
	if overTLS && a.PlaintextAllowed() {
		var err error
		if overTLS, err = c.beginsWithTLS(); err != nil {
			return err // the client sent nothing, so this is not a failed authentication
		}
	}
	if overTLS {
		state, err := c.handshake(tlsConfig)
		if errors.Is(err, errClosedBeforeHandshake) || errors.Is(err, errLeftQueue) {
			return err
		}
		if err != nil {
			if e, ok := a.(handshakeExplainer); ok {
				err = e.ExplainHandshake(err)
			}
			c.authenticationFailed(auth.Principal{}, handshakeRejection(err))
			return errNotAuthenticated
		}
		c.markActive()
		session := *c.session.Load()
		session.Certificate = tlsconf.PeerCertificateID(state)
		c.session.Store(&session)
		c.watchCredential(&c.credentials.certificate, a.CertificateValidity(state))
		if gate == nil {
			return c.authenticateByCertificate(state)
		}
		if c.listener.options.CertificateLogin && len(state.VerifiedChains) > 0 {
			if isDecided, err := c.tryCertificateBeforeSASL(state, gate); isDecided {
				return err
			}
		}
	}
	if gate == nil {
		return c.serveAnonymously(tlsConfig != nil)
	}
	c.gate = c.newGate(gate, overTLS)
	if gate.Anonymous {
		return c.serveAnonymously(true)
	}
	c.startAuthTimer(time.Duration(c.server.authTimeout.Load()))
	return nil
}

func (c *Conn) newGate(gate *auth.GateOptions, overTLS bool) *auth.Gate {
	return auth.NewGate(gate, auth.Peer{Listener: c.listener.name, Address: c.peer.Addr(), TLS: overTLS, RunSlowWork: c.runSlowAuthWork, Gone: c.gone})
}

// tryCertificateBeforeSASL lets a client skip SASL if its certificate maps to a principal. If the result isDecided is true, c.gate has
// been set up, and the caller has nothing more to do. If it is false, the caller continues as if the client had sent no certificate. A
// certificate without a principal does not count as a failed authentication, because the client may be about to use SASL.
func (c *Conn) tryCertificateBeforeSASL(state tls.ConnectionState, gate *auth.GateOptions) (isDecided bool, _ error) {
	who, err := c.certificateIdentity(state)
	options := *gate
	options.Anonymous = err == nil
	if err == nil {
		// With options.Anonymous, the gate allows requests without a SASL login. If the client logs in with SASL anyway, that login
		// replaces the certificate's principal.
		c.gate = c.newGate(&options, true)
		return true, c.setAuthenticated(who, nil)
	}
	c.reportFault(err)
	c.logger().Debug("the client's certificate gives no principal", "reason", err)
	if !auth.IsRetriable(err) {
		return false, nil
	}
	// The lookup has failed temporarily, for example because the LDAP directory is down. The client may use SASL, or connect again. It must
	// not be served as an anonymous client, even if the listener allows that, so options.Anonymous is false here.
	c.gate = c.newGate(&options, true)
	c.startAuthTimer(time.Duration(c.server.authTimeout.Load()))
	return true, nil
}

// beginsWithTLS reports whether the first byte is 22, which starts a TLS handshake, without consuming the byte. A Kafka
// request cannot be mistaken for one: if its size field began with 22, it would be larger than 350 MB.
func (c *Conn) beginsWithTLS() (bool, error) {
	_ = c.net.SetReadDeadline(time.Now().Add(time.Duration(c.server.authTimeout.Load())))
	first, err := c.peek()
	_ = c.net.SetReadDeadline(time.Time{})
	return first == 22, err
}

// handshake does the TLS handshake, and replaces the connection's transport by TLS.
func (c *Conn) handshake(config *tls.Config) (_ tls.ConnectionState, err error) {
	defer fault.Recover(&err)
	under := &handshakeConn{Conn: c.net, conn: c, deadline: c.loginClock.elapsed() + time.Duration(c.server.authTimeout.Load())}
	t := tls.Server(under, config)
	c.mu.Lock()
	c.net, c.raw = t, nil
	c.mu.Unlock()
	defer c.releaseCPUSlot()
	err = tlsconf.ExplainHandshake(t.Handshake())
	under.over.Store(true)
	_ = under.SetDeadline(time.Time{})
	if !under.heard && (errors.Is(err, io.EOF) || errors.Is(err, platform.ErrConnectionReset)) {
		err = errClosedBeforeHandshake
	}
	return t.ConnectionState(), err
}

// WireBytes estimates how many bytes of TCP payload a message of this size takes. On a TLS connection, that includes the overhead of each
// TLS 1.3 record.
func (c *Conn) WireBytes(size int) int {
	const recordSize, overhead = 16 << 10, 22
	if _, isTLS := c.net.(*tls.Conn); !isTLS {
		return size
	}
	return size + (size+recordSize-1)/recordSize*overhead
}

// serveAnonymously lets a client send requests without authentication. If the argument recorded is true, it reports the client to
// [Handler.Authenticated], for the audit log. Callers pass true on a listener where other clients do authenticate. A client whose address
// determines its principal is always reported.
func (c *Conn) serveAnonymously(recorded bool) error {
	p, mapped := c.listener.auth.AnonymousPrincipal(c.address())
	c.server.unauthenticated.remove(c)
	mechanism := ByAnonymous
	if mapped {
		mechanism = ByAddress
	}
	if !recorded && !mapped {
		return nil
	}
	return c.server.handler.Authenticated(c, &Authentication{Mechanism: mechanism, Principal: p, Certificate: c.session.Load().Certificate})
}

// authenticateByCertificate sets the session of a client of an SSL listener.
func (c *Conn) authenticateByCertificate(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		p, mapped := c.listener.auth.AnonymousPrincipal(c.address())
		if mapped {
			return c.setSession(auth.Identity{Principal: p, Mechanism: ByAddress}, nil, false)
		}
		return c.setSession(auth.Identity{Principal: p, Mechanism: ByTLS}, nil, false)
	}
	who, err := c.certificateIdentity(state)
	if err != nil {
		c.authenticationFailed(auth.Principal{}, Rejection{Step: stepTLS, Mechanism: ByTLS, Reason: err, HasCredentials: !auth.IsRetriable(err)})
		return errNotAuthenticated
	}
	return c.setAuthenticated(who, nil)
}

func (c *Conn) certificateIdentity(state tls.ConnectionState) (who auth.Identity, err error) {
	defer fault.Recover(&err)
	c.pauseLoginClock() // the lookup of groups may wait for an LDAP directory, which is not the client's delay
	defer c.resumeLoginClock()
	who, err = c.listener.auth.CertificateIdentity(state, c.peer.Addr())
	who.Mechanism = ByTLS
	return who, err
}

// setAuthenticated changes the session to that of an authenticated client.
func (c *Conn) setAuthenticated(who auth.Identity, previous *auth.Identity) error {
	return c.setSession(who, previous, true)
}

// setSession replaces the connection's session with one for the given identity, and reports the authentication to the
// handler.
func (c *Conn) setSession(who auth.Identity, previous *auth.Identity, authenticated bool) error {
	c.watchCredential(&c.credentials.password, who.Validity)
	// From here on, the limits on unauthenticated clients no longer apply to the connection.
	c.server.unauthenticated.remove(c)
	c.loginSteps = 0 // a later re-authentication is a login of its own
	c.server.Metrics.Authentications.Add(1)
	s := &Session{Principal: who.Principal, Host: c.peer.Addr(), Listener: c.listener, TokenID: who.TokenID, Authenticated: authenticated,
		Certificate: c.session.Load().Certificate}
	if c.gate != nil {
		if at, expires := c.gate.ExpiresAt(); expires {
			s.expiresAt = at
		}
	}
	c.session.Store(s)
	if who.TokenID != "" && !c.listener.auth.TokenExists(who.TokenID) {
		// The token was removed after the gate had looked it up. The removal closes all connections that use the token, but
		// may have missed this one, because its session was stored only just now.
		c.authenticationFailed(who.Principal, Rejection{Mechanism: who.Mechanism, Reason: errTokenGone})
		return errTokenGone
	}
	a := Authentication{Mechanism: who.Mechanism, Principal: who.Principal, TokenID: who.TokenID, ByOldPassword: who.ByOldPassword,
		HasOldPassword: who.HasOldPassword, Certificate: c.session.Load().Certificate}
	if previous != nil && previous.Principal.WithoutGroups() != who.Principal.WithoutGroups() {
		a.Previous = previous.Principal
	}
	return c.server.handler.Authenticated(c, &a)
}

// authenticationFailed records and logs a failed authentication, once for each connection.
func (c *Conn) authenticationFailed(principal auth.Principal, r Rejection) {
	if c.failureReported.Swap(true) {
		return
	}
	c.server.Metrics.FailedAuthentications.Add(1)
	c.reportFault(r.Reason)
	a := Authentication{Mechanism: r.Mechanism, Principal: principal, Err: r.Reason, Certificate: c.session.Load().Certificate}
	if c.gate != nil && c.gate.Identity() != nil {
		a.Previous = c.gate.Identity().Principal
	}
	_ = c.server.handler.Authenticated(c, &a) // the client is rejected anyway
	c.logger().Info("failed authentication", "mechanism", r.Mechanism, "reason", r.Reason)
	c.report(r)
}

// startAuthTimer starts the timer that closes the connection if its client does not authenticate in time.
func (c *Conn) startAuthTimer(timeout time.Duration) {
	c.authPending.Store(true)
	c.authDeadline = c.loginClock.elapsed() + timeout
	c.armAuthTimer()
}

// armAuthTimer sets the timer to the moment at which the running loginClock reaches c.authDeadline.
func (c *Conn) armAuthTimer() {
	c.authTimer.start(time.Now().Add(c.authDeadline-c.loginClock.elapsed()), func() {
		if c.authPending.Load() {
			r := Rejection{Mechanism: BySASL, Reason: errors.New("authentication timed out")}
			if id := c.loginID.Load(); id != nil {
				r.Step, r.ClientID = stepSASL, *id
			}
			c.authenticationFailed(auth.Principal{}, r)
			c.close()
		}
	})
}

func (c *Conn) stopAuthTimer() {
	c.authPending.Store(false)
	c.authTimer.stop()
}

// Authenticated reports whether the client has authenticated, or the listener does not ask for SASL. Only a
// handler may call it, before it returns.
func (c *Conn) Authenticated() bool {
	return c.gate == nil || c.gate.Open() || c.session.Load().Authenticated
}

// authenticate passes a frame to the SASL gate. It returns true if the frame is a request to be served. Otherwise the frame has been
// handled completely.
//
// A new login can change the connection's principal. No request of the old principal is still running then, because a SaslHandshake
// starts only when all earlier requests have their responses.
func (c *Conn) authenticate(frame []byte) (bool, error) {
	served := c.gate.AllowsRequests()
	v := c.passFrameToGate(frame, served)
	switch v.Do {
	case auth.Serve, auth.ServeAPIVersions:
		return true, nil
	case auth.Reply:
		return false, c.replyToAuthentication(frame, &v, served)
	case auth.CloseDelayed:
		return false, c.closeAfterFailedAuth(frame, &v)
	}
	if errors.Is(v.Err, errLeftQueue) {
		return false, v.Err
	}
	if v.Expired {
		c.server.Metrics.ExpiredSessions.Add(1)
		c.noteRevocation(sessionExpired)
		c.logger().Info("closing a connection whose session has expired", "principal", c.session.Load().Principal.String())
		return false, errNotAuthenticated
	}
	c.authenticationFailed(auth.Principal{}, c.loginRejection(frame, &v))
	return false, errNotAuthenticated
}

// passFrameToGate passes a frame to the gate. A panic in the gate becomes a verdict that closes the connection.
//
// The argument served is true if the client may already send requests. For any other client, the gate's work needs a CPU slot, which
// limits the CPU time of unauthenticated clients; see acquireCPUSlot. passFrameToGate releases the slot before it returns, because the
// caller may then block on the client's socket.
func (c *Conn) passFrameToGate(frame []byte, served bool) (v auth.Verdict) {
	var err error
	defer func() {
		if err != nil {
			v = auth.Verdict{Do: auth.CloseNow, Err: err}
		}
	}()
	defer fault.Recover(&err)
	if !served {
		defer c.releaseCPUSlot()
		if !c.acquireCPUSlot() {
			return auth.Verdict{Do: auth.CloseNow, Err: errLeftQueue}
		}
		c.hasLoginBegun.Store(true)
	}
	return c.gate.HandleFrame(frame)
}

// runSlowAuthWork runs slow work for the gate, such as hashing a password. It releases the CPU slot during the work, so that
// other clients can use it.
func (c *Conn) runSlowAuthWork(work func()) {
	if c.hasCPUSlot {
		c.releaseCPUSlot()
		defer c.acquireCPUSlot() // this fails if the connection is closed; the step then finishes without a slot, which takes little time
	} else {
		defer c.resumeLoginClock()
	}
	c.pauseLoginClock()
	stopWatch := c.watchForDisconnect()
	defer stopWatch()
	work()
}

// watchForDisconnect closes the connection if its client disconnects during slow work for its login. The watch lasts until stop is called.
//
// During that work no goroutine reads the socket, and the login's timer is stopped. Without this watch, the logins of disconnected clients
// would stay in the queue for password hashing. A new client would then wait until the broker had hashed all their passwords.
func (c *Conn) watchForDisconnect() (stop func()) {
	began, ended, done := time.Now(), make(chan struct{}), make(chan struct{})
	hasBufferedRequest := c.HasNextRequest()
	watch := time.AfterFunc(disconnectCheckInterval, func() {
		defer close(done)
		for {
			// A client may send its login, then a Produce request with acks=0, and disconnect at once. Closing the connection would lose
			// these records. So if there may be unread bytes, the login continues until the authentication timeout.
			mayHaveRequest := hasBufferedRequest || c.tcp == nil || unreadBytes(c.tcp) > 0
			isSpared := mayHaveRequest && time.Since(began) < time.Duration(c.server.authTimeout.Load())
			if !isSpared && c.hasClientDisconnected() {
				c.close()
				return
			}
			select {
			case <-ended:
				return
			case <-time.After(disconnectCheckInterval):
			}
		}
	})
	return func() {
		close(ended)
		if !watch.Stop() {
			<-done
		}
	}
}

func (c *Conn) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// replyToAuthentication applies the gate's verdict on a step of a login, and sends the gate's response. served is true if the client was
// allowed to send requests before this step.
func (c *Conn) replyToAuthentication(frame []byte, v *auth.Verdict, served bool) error {
	switch {
	case v.Authenticated != nil:
		c.stopAuthTimer()
		switch err := c.setAuthenticated(*v.Authenticated, v.Previous); {
		case errors.Is(err, errTokenGone):
			return errNotAuthenticated
		case err != nil:
			c.logger().Error("closing a connection: its authentication cannot be recorded", "err", err)
			return errNotAuthenticated
		}
	case v.Rejected != nil:
		// Count this as a failure now, because some clients close the connection after this response without trying again.
		c.authenticationFailed(auth.Principal{}, c.loginRejection(frame, v))
	case v.IsFirstChallenge:
		// The client may now have to hash its password, so it gets a longer timeout.
		c.startAuthTimer(saslExchangeTimeout)
	case served:
		// A client that could already send requests has begun a new login. It may still have many earlier responses to read, and it
		// cannot see our response to the login before those. So we start the login's timer only when the connection has room for that
		// response.
		c.awaitQueueRoom()
		c.startAuthTimer(time.Duration(c.server.authTimeout.Load()))
	}
	if v.Response == nil {
		return nil
	}
	r := c.authPlaceholderRequest(frame, v.Response)
	if err := c.enqueue(r); err != nil {
		return err
	}
	c.server.Metrics.countStart(r)
	r.Encoded = append(r.Encoded[:0], v.Response...)
	c.markResponded(r)
	return nil
}

// authPlaceholderRequest returns a placeholder request for a frame, so that the gate's response to the frame is sent in the
// right order among the other responses.
func (c *Conn) authPlaceholderRequest(frame, response []byte) *Request {
	r := requests.Get().(*Request)
	r.Conn, r.Session, r.Received = c, c.session.Load(), time.Now()
	r.Key = protocol.KeySASLAuthenticate
	r.ClientID = c.clientID
	r.Outcome.RequestBytes = len(frame)
	h, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		return r
	}
	if h.Key == protocol.KeySASLHandshake {
		r.Key, r.Version = h.Key, h.Version
		c.clientID = string(h.ClientID) // not every client sends ApiVersions before its login
		c.loginID.Store(new(c.clientID))
	}
	r.countLoginCode(&h, response)
	return r
}

// closeAfterFailedAuth closes the connection after connection.failed.authentication.delay.ms, and sends the gate's response just
// before closing. During the delay nothing is read and the connection holds no buffer.
func (c *Conn) closeAfterFailedAuth(frame []byte, v *auth.Verdict) error {
	c.authenticationFailed(auth.Principal{}, c.loginRejection(frame, v))
	if v.Response == nil && v.Code != protocol.None {
		if err := c.rejectionResponse(frame, v); err != nil {
			return errNotAuthenticated
		}
	}
	return c.closeLater(c.authPlaceholderRequest(frame, v.Response), v.Response, c.server.settings.Load().FailedAuthDelay)
}

// checkFrameSize returns an error if a frame of this size is not allowed. Until the client has authenticated, the SASL gate may
// impose a lower limit than socket.request.max.bytes.
func (c *Conn) checkFrameSize(size int) error {
	most := c.gate.MaxFrameBytes()
	if c.gate.Open() || most == 0 {
		return c.checkRequestSize(size)
	}
	if size >= 0 && size <= most {
		return nil
	}
	v := c.gate.BadFrameSize(size)
	if c.largestFrame == 0 && beginsTLS(c.buf[c.start:c.end]) {
		v.Err = errUnexpectedTLS
	}
	c.server.Metrics.BadFrames.Add(1)
	return c.closeAfterFailedAuth(nil, &v)
}
