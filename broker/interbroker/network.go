package interbroker

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// openStreamKey is the API key of the request that turns a connection into a stream between nodes. It is specific to
	// Barnabas, and far above all of Kafka's API keys. The request has no body, and the response contains only an error
	// code.
	openStreamKey = 0x4242

	authenticationLimit = 10 * time.Second
	maxFrameBeforeLogin = 64 << 10
)

// Authenticator defines how other nodes have to authenticate; see server.Authenticator.
type Authenticator interface {
	TLS() *tls.Config
	CertificateIdentity(tls.ConnectionState, netip.Addr) (auth.Identity, error)
	Gate() *auth.GateOptions
	AnonymousPrincipal(address netip.Addr) (p auth.Principal, byAddress bool)
	CertificateValidity(tls.ConnectionState) auth.Validity
}

// NetworkOptions decide which nodes and tools may connect to a Network. Dialer is required.
type NetworkOptions struct {
	Name   string  // the listener's name, for audit events
	Dialer *Dialer // connects to the controller listeners of other nodes
	Secret *Secret // nil if the cluster has none
	// OptionalSecret is set in the place of Secret while a running cluster gets its first secret. A peer may then prove it or not.
	// Both kinds are treated as in a cluster without a secret.
	OptionalSecret *Secret
	// Authenticator authenticates other nodes if the cluster has no secret. If it is nil, every client is ANONYMOUS.
	Authenticator Authenticator
	// Authorize returns why a principal may not act for the cluster (ClusterAction), nil if it may. It is not called for
	// nodes that know the secret. If it is nil, every principal may.
	Authorize func(p auth.Principal, address netip.Addr) error
	// AdmitOtherMachine returns why no node and no tool on another machine is served now, or nil. It is not called for nodes
	// that know the secret. If it is nil, the machine does not matter.
	AdmitOtherMachine func() error
	// Tools serves the requests of tools. If it is nil, they are rejected.
	Tools Tools
	// AuthorizeTool returns why a principal may not use Tools, nil if it may. If it is nil, every principal may.
	AuthorizeTool func(p auth.Principal, address netip.Addr) error
	Logger        *slog.Logger // default: discard
}

// Network is this node's controller listener, and opens streams to the controller listeners of other nodes.
type Network struct {
	opts     NetworkOptions
	listener net.Listener // nil if this node only connects to others
	streams  chan net.Conn
	events   chan *audit.Event // audit events, queued until Network.Audit writes them
	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	pending  pendingLogins
	tools    pendingLogins        // the connections of admitted tools; they have a bound of their own, by the same rule
	computes *limit.FairSemaphore // limits concurrent TLS handshake computation to a quarter of the processors
	warned   audit.LogLimiter     // limits repeated warnings about the same peer

	mu       sync.Mutex
	accepted map[*stream]struct{} // streams that Authorize has allowed, to check again in Recheck
}

// NewNetwork serves a listener until Close. With a nil listener this node can only connect to others.
func NewNetwork(listener net.Listener, opts NetworkOptions) *Network {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	n := &Network{opts: opts, listener: listener, streams: make(chan net.Conn), accepted: map[*stream]struct{}{},
		events:   make(chan *audit.Event, maxWaitingEvents),
		computes: limit.NewFairSemaphore(max(1, runtime.GOMAXPROCS(0)/4), math.MaxInt), warned: audit.LogLimiter{Every: time.Minute, Most: 1024}}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	if listener != nil {
		n.wg.Go(n.serve)
	}
	return n
}

// Close closes the listener. The owner of an accepted stream has to close it.
func (n *Network) Close() error {
	n.cancel()
	var err error
	if n.listener != nil {
		err = n.listener.Close()
	}
	n.wg.Wait()
	return err
}

// Accept returns the next stream that another node has opened.
func (n *Network) Accept() (net.Conn, error) {
	select {
	case conn := <-n.streams:
		return conn, nil
	case <-n.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Dial opens a stream to the node whose controller listener is at address.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.opts.Dialer.dial(ctx, address)
	if err != nil {
		if errors.Is(err, errOtherSecret) {
			n.warnRateLimited("", address, "cannot connect to another node of the cluster", "peer", address, "err", err)
		}
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { c.conn.SetDeadline(time.Unix(1, 0)) })
	err = openStream(c.conn)
	if !stop() || err != nil {
		c.conn.Close()
		return nil, fmt.Errorf("connect to the controller listener at %s: %w", address, errors.Join(err, ctx.Err()))
	}
	return expiringConn{c.conn, c.renewAt}, nil
}

// warnRateLimited logs a warning about a peer at most once a minute, because a node retries several times a second. For an incoming
// connection, the parameter client is the peer's network; otherwise it is empty.
func (n *Network) warnRateLimited(client, peer, message string, args ...any) {
	if repeated, ok := n.warned.Allow(client, "", peer, time.Now()); ok {
		n.opts.Logger.Warn(message, append(args, "repeated", repeated)...) //nolint:sloglint // Each caller passes a constant.
	}
}

func openStream(conn net.Conn) error {
	request := protocol.AppendString(binary.BigEndian.AppendUint32([]byte{openStreamKey >> 8, openStreamKey & 0xff, 0, 0}, 1), false, "barnabas")
	if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(request))), request...)); err != nil {
		return err
	}
	response, err := readFrame(conn, maxFrameBeforeLogin, nil)
	if err != nil {
		return err
	}
	if len(response) != 6 || binary.BigEndian.Uint32(response) != 1 {
		return errors.New("the peer is not a Barnabas node")
	}
	switch code := protocol.ErrorCode(binary.BigEndian.Uint16(response[4:])); code {
	case protocol.None:
		return nil
	case protocol.ErrClusterAuthorizationFailed:
		return fmt.Errorf("%w: the principal that this node logs in as is not in super.users there, and lacks the ClusterAction permission; "+
			"or that node serves only its own machine until the nodes have barnabas.cluster.secret or a login", code)
	default:
		return code
	}
}

func (n *Network) serve() {
	for {
		conn, err := n.listener.Accept()
		if err != nil {
			if n.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			n.opts.Logger.Warn("cannot accept a connection on the controller listener", "err", err)
			select {
			case <-n.ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}
		if d := n.opts.Dialer; d != nil {
			d.liveness.apply(conn)
		}
		ctx, cancel := context.WithTimeout(n.ctx, authenticationLimit)
		login := &cancelingConn{Conn: conn, cancel: cancel}
		if displaced := n.pending.add(login, peerAddress(conn)); displaced != nil {
			displaced.Close()
		}
		n.wg.Go(func() { n.authenticateIncoming(ctx, login) })
	}
}

// authenticateIncoming authenticates one connection, and hands it to Accept as a stream or serves it as a tool's.
func (n *Network) authenticateIncoming(ctx context.Context, login *cancelingConn) {
	conn := login.Conn
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	s := &stream{expiringConn: expiringConn{Conn: conn}, raw: conn, network: n, principal: auth.Anonymous, address: peerAddress(conn)}
	var accepted net.Conn // nil for a tool
	frame, err := n.authenticate(ctx, s)
	who := ""
	if err == nil {
		who = s.principal.String()
		if isOpenStream(frame) {
			accepted, err = n.serveOpenStream(s, frame)
		} else {
			frame, err = n.admitTool(s, frame)
		}
	}
	inTime := stop()
	login.cancel()
	n.pending.remove(login)
	if err != nil || !inTime {
		conn.Close()
		if accepted != nil {
			accepted.Close()
		}
		n.logRejectedConn(conn, who, err)
		return
	}
	if accepted == nil {
		n.serveTool(s, frame)
		return
	}
	select {
	case n.streams <- accepted:
	case <-n.ctx.Done():
		accepted.Close()
	}
}

// isDisconnect reports whether the peer has disconnected, or has timed out without sending anything.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, platform.ErrConnectionReset) || errors.Is(err, platform.ErrBrokenPipe)
}

// logRejectedConn logs why a connection has not become a stream.
func (n *Network) logRejectedConn(conn net.Conn, who string, err error) {
	const message = "a connection to the controller listener is rejected"
	peer := conn.RemoteAddr().String()
	if isDisconnect(err) || n.ctx.Err() != nil { // Close ends the logins that are under way
		n.opts.Logger.Debug(message, "peer", peer, "principal", who, "err", err)
		return
	}
	address := peerAddress(conn)
	n.warnRateLimited(limit.NetworkOf(address).String(), address.String(), message, "peer", peer, "principal", who, "err", n.opts.Secret.Explain(err))
}

// authenticate authenticates the other end of a connection, and returns its first request.
func (n *Network) authenticate(ctx context.Context, s *stream) (frame []byte, err error) {
	config := (*tls.Config)(nil)
	a := n.opts.Authenticator
	if n.opts.Secret != nil {
		config = n.opts.Secret.Config()
	} else if a != nil {
		config = a.TLS()
	}
	byAddress := false
	if a != nil {
		s.principal, byAddress = a.AnonymousPrincipal(s.address)
	}
	if n.opts.OptionalSecret != nil {
		if err := n.acceptOptionalSecret(ctx, s); err != nil {
			return nil, err
		}
	}
	if config != nil {
		t, err := n.handshake(ctx, s.raw, config)
		if err != nil {
			if ctx.Err() == nil && !isDisconnect(err) {
				n.auditFailedLogin(s, "TLS", n.opts.Secret.Explain(err))
			}
			return nil, err
		}
		s.Conn = t
		if n.opts.Secret == nil {
			s.certificate = a.CertificateValidity(t.ConnectionState())
			s.certificateID = tlsconf.PeerCertificateID(t.ConnectionState())
		}
		// With SASL the login decides on the principal, as on the listeners for clients.
		if n.opts.Secret == nil && a.Gate() == nil && len(t.ConnectionState().PeerCertificates) > 0 {
			who, err := a.CertificateIdentity(t.ConnectionState(), s.address)
			if err != nil {
				n.auditFailedLogin(s, "TLS", err)
				return nil, err
			}
			s.principal, s.password = who.Principal, who.Validity
		}
	}
	if n.opts.Secret == nil && a != nil && a.Gate() != nil {
		s.gate = auth.NewGate(a.Gate(), auth.Peer{Listener: "CONTROLLER", Address: s.address, TLS: config != nil})
	} else {
		n.auditLoginWithoutSASL(s, byAddress)
	}
	return n.readRequest(s, maxFrameBeforeLogin)
}

// readRequest returns the next request of a peer. It responds to the frames of a SASL login that come before that.
func (n *Network) readRequest(s *stream, maxBytes int) ([]byte, error) {
	// A SASL mechanism may report a failure in one reply and close the connection only at a later frame. This flag ensures
	// that the failure is audited once.
	audited := false
	for {
		most := maxBytes
		if s.gate != nil && s.gate.MaxFrameBytes() > 0 {
			most = min(most, s.gate.MaxFrameBytes())
		}
		frame, err := readFrame(s.Conn, most, nil)
		if err != nil || s.gate == nil {
			return frame, err
		}
		verdict := s.gate.HandleFrame(frame)
		if reason := cmp.Or(verdict.Rejected, verdict.Err); reason != nil && !audited && !verdict.Expired {
			n.auditFailedLogin(s, cmp.Or(verdict.Mechanism, "SASL"), reason)
			audited = true
		}
		if id := verdict.Authenticated; id != nil {
			s.byOldPassword = id.ByOldPassword
			n.auditLogin(s, id.Mechanism, id.Principal.String())
			s.principal, s.byToken, s.password = id.Principal, id.TokenAuthenticated(), id.Validity
			s.expiresAt = time.Time{}
			if at, expires := s.gate.ExpiresAt(); expires {
				s.expiresAt = at
			}
		}
		switch verdict.Do {
		case auth.Serve:
			return frame, nil
		case auth.Reply:
			_, err = s.Conn.Write(verdict.Response)
		case auth.ServeAPIVersions:
			h, _ := protocol.ParseRequestHeader(frame) // the gate has parsed it
			err = n.serveAPIVersions(s, &h, false)
		default:
			_, _ = s.Conn.Write(verdict.Response) // the connection is closed anyway
			err = errors.Join(verdict.Err, errors.New("not authenticated"))
		}
		if err != nil {
			return nil, err
		}
	}
}

// isOpenStream reports whether a frame is the request that turns a connection into a stream.
func isOpenStream(frame []byte) bool {
	h, err := protocol.ParseRequestHeader(frame)
	return (err == nil || errors.Is(err, protocol.ErrUnknownAPI)) && h.Key == openStreamKey
}

// serveOpenStream responds to the request that turns the connection into a stream, and returns the stream.
func (n *Network) serveOpenStream(s *stream, frame []byte) (net.Conn, error) {
	h, _ := protocol.ParseRequestHeader(frame) // see isOpenStream
	// A node that knows the cluster secret is not passed to Authorize, neither now nor later in Recheck.
	accepted, code := s.Conn, protocol.None
	var rejected error
	if n.opts.Secret == nil {
		accepted = s
		if rejected = n.registerStream(s); rejected != nil {
			code = protocol.ErrClusterAuthorizationFailed
			n.auditDenial(s, acl.ClusterAction, rejected)
		}
	}
	response := binary.BigEndian.AppendUint32([]byte{0, 0, 0, 6}, uint32(h.CorrelationID))
	if _, err := s.Conn.Write(binary.BigEndian.AppendUint16(response, uint16(code))); err != nil {
		return accepted, err
	}
	return accepted, rejected
}

func peerAddress(conn net.Conn) netip.Addr {
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}

// checkMachine returns an error if the peer is on another machine, and such peers are not served. A program of this machine
// that connects to one of the machine's addresses has that address as its own.
func (n *Network) checkMachine(s *stream) error {
	if n.opts.AdmitOtherMachine == nil || s.address.IsLoopback() {
		return nil
	}
	if own, ok := s.raw.LocalAddr().(*net.TCPAddr); ok && own.AddrPort().Addr().Unmap().WithZone("") == s.address {
		return nil
	}
	return n.opts.AdmitOtherMachine()
}
