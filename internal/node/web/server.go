package web

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/localuser"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

const (
	headerTimeout  = 10 * time.Second
	readTimeout    = 30 * time.Second // time limit for reading a whole request
	writeTimeout   = 60 * time.Second // counted from the end of the request header
	idleTimeout    = 5 * time.Minute
	maxHeaderBytes = 16 << 10

	// Limits that apply when only one client uses the listener. A reserve of the same size is kept for other clients; see
	// limit.FairShare. Connections are counted by network, and requests by principal once the client has logged in.
	maxConnections = 256
	maxRequests    = 32
)

// MaxFiles is the largest number of file descriptors that the connections of one listener take.
const MaxFiles = 2 * maxConnections

// Options of a Server. All but Passwords, Tokens, OnlyUser and Site are required.
type Options struct {
	Context   *request.Context    // for each [request.Caller]: HTTP requests are authorized, audited and throttled like Kafka's
	Listener  config.Listener     // HTTP or HTTPS
	Security  *security.Listener  // for the listener's certificates and the principals of clients that have not logged in
	Passwords *security.Passwords // nil if no client can log in with a password
	Tokens    *security.Bearer    // nil if no client can log in with an access token
	Anonymous bool                // clients need not log in
	OnlyUser  int                 // the local user who is served besides root; 0 serves all
	Handler   http.Handler        // serves authenticated requests; see CallerOf
	Site      *Site               // for people with browsers; nil for programs
}

// Server is one open listener.
type Server struct {
	opts        Options
	listener    net.Listener
	server      *http.Server
	connections atomic.Uint64 // number accepted so far; the source of connection ids
	digestKey   [32]byte      // key for digests of passwords, so that they are useless outside this process

	closing context.Context // ends when Close is called

	sessions sessionTable // the browser sessions; used only with a Site
	guesses  loginLimiter

	mu       sync.Mutex
	open     limit.FairShare[netip.Addr]   // connections, by limit.NetworkOf
	requests limit.FairShare[limit.Client] // requests in progress, by request.Caller.Client
	logins   limit.FairShare[limit.Client] // requests in progress whose principal is not known yet, by network
}

// Listen opens the listener. Clients are served when Serve is called.
func Listen(ctx context.Context, opts Options) (*Server, error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(opts.Listener.Host, strconv.Itoa(opts.Listener.Port)))
	if err != nil {
		return nil, err
	}
	s := &Server{opts: opts, listener: localuser.Only(opts.OnlyUser, l, opts.Context.Logger, localuser.RespondHTTP)}
	rand.Read(s.digestKey[:])
	s.open.Max, s.requests.Max, s.logins.Max = maxConnections, maxRequests, maxRequests
	serve := s.serve
	if opts.Site != nil {
		serve = s.serveSite
	}
	s.server = &http.Server{
		Handler:           withStrictTransport(s.unlessStale(serve)),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ConnContext:       s.withConnection,
		TLSNextProto:      map[string]func(*http.Server, *tls.Conn, http.Handler){}, // HTTP/1.1 alone: a connection has one request at a time
		ErrorLog:          slog.NewLogLogger(opts.Context.Logger.Handler(), slog.LevelDebug),
	}
	var beginClosing context.CancelFunc
	s.closing, beginClosing = context.WithCancel(context.Background())
	s.server.RegisterOnShutdown(beginClosing)
	return s, nil
}

// withStrictTransport adds the header of HSTS (RFC 6797) to responses over TLS. A browser applies it to all ports of the
// host, so localhost does not get it: other programs serve plain HTTP there.
func withStrictTransport(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && !strings.EqualFold(r.TLS.ServerName, "localhost") {
			w.Header().Set("Strict-Transport-Security", "max-age=31536000")
		}
		serve(w, r)
	}
}

// Address returns the address that the listener is bound to.
func (s *Server) Address() string { return s.listener.Addr().String() }

// Name returns HTTP or HTTPS.
func (s *Server) Name() string { return s.opts.Listener.Name }

// Security returns the listener's certificates and rules.
func (s *Server) Security() *security.Listener { return s.opts.Security }

// Facts describes the protection of the listener.
func (s *Server) Facts() facts.Listener {
	return s.opts.Security.HTTPFacts(s.Address(), s.opts.Passwords, s.opts.Tokens, s.opts.Anonymous)
}

// Open returns the number of open connections.
func (s *Server) Open() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open.Len()
}

// Serve serves clients until Close, in the background.
func (s *Server) Serve() {
	var l net.Listener = limitedListener{s.listener, s}
	if c := s.opts.Security.TLS(); c != nil {
		h := newHandshakeLimiter(c, s.Name())
		h.verified = s.closeWhenInvalid
		l = h.listener(l)
	}
	go func() {
		if err := s.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.opts.Context.Logger.Error("a listener failed", "listener", s.Name(), "err", err)
		}
	}()
}

// closeWhenInvalid closes a socket of limitedListener when its client's certificate is no longer valid. That also ends a
// request in progress.
func (s *Server) closeWhenInvalid(socket net.Conn, state tls.ConnectionState) {
	s.opts.Security.CertificateValidity(state).Watch(socket.(*countedConn).open, func(reason error) {
		s.opts.Context.Logger.Info("closing a connection: its credential is no longer valid",
			"listener", s.Name(), "peer", socket.RemoteAddr().String(), "reason", reason)
		socket.Close()
		s.auditRevocation(addressOf(socket.RemoteAddr()), state, reason)
	})
}

// Close closes the listener. Requests in progress may continue until ctx is done.
func (s *Server) Close(ctx context.Context) {
	if s.server.Shutdown(ctx) != nil {
		_ = s.server.Close()
	}
	s.listener.Close() // Shutdown closes the listener only if Serve has been called
}

// limitedListener is a listener that immediately closes connections that exceed the connection limit.
type limitedListener struct {
	net.Listener
	s *Server
}

// Accept implements net.Listener.
func (l limitedListener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from := limit.NetworkOf(addressOf(nc.RemoteAddr()))
		l.s.mu.Lock()
		ok := l.s.open.Take(from)
		l.s.mu.Unlock()
		if ok {
			open, cancel := context.WithCancel(context.Background())
			return &countedConn{Conn: nc, s: l.s, from: from, open: open, cancel: cancel}, nil
		}
		nc.Close()
	}
}

// countedConn is a connection that counts against the connection limit until it is closed.
type countedConn struct {
	net.Conn
	s      *Server
	from   netip.Addr
	closed atomic.Bool
	open   context.Context // ends with Close
	cancel context.CancelFunc
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	if !c.closed.Swap(true) {
		c.cancel()
		c.s.mu.Lock()
		c.s.open.Add(c.from, -1)
		c.s.mu.Unlock()
	}
	return c.Conn.Close()
}

func addressOf(a net.Addr) netip.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// connection is the state of one connection. HTTP/1.1 has one request at a time on it, so no lock is needed.
type connection struct {
	id       uint64
	peer     netip.Addr // the other end of the socket
	address  netip.Addr // the client of the current request: peer, or the address that a trusted proxy has forwarded
	login    cachedLogin
	closing  context.Context // of the Server
	security *security.Listener

	certificate auth.CertificateID // that the peer has sent; set by connectionOf
	account     auth.Validity      // of the current request, if its certificate names an account of a directory

	wasChallenged bool // a request without credentials has got status 401 since the last login
}

// connectionOf returns the connection of a request that begins to be served.
func connectionOf(r *http.Request) *connection {
	c := r.Context().Value(connectionKey{}).(*connection)
	c.account = nil
	if r.TLS != nil && c.certificate.Serial == "" {
		c.certificate = tlsconf.PeerCertificateID(*r.TLS)
	}
	return c
}

// client identifies the client of the current request before its login.
func (c *connection) client() limit.Client { return limit.ByNetwork("", c.address) }

type (
	connectionKey struct{}
	callerKey     struct{}
)

func (s *Server) withConnection(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connectionKey{},
		&connection{id: s.connections.Add(1), peer: addressOf(c.RemoteAddr()), closing: s.closing, security: s.opts.Security})
}

// CallerOf returns the caller of a request that a Server has passed on.
func CallerOf(r *http.Request) *request.Caller {
	return r.Context().Value(callerKey{}).(*request.Caller)
}

// Closing returns a context that ends when the Server of a request begins to close. A request that lasts must end then.
func Closing(r *http.Request) context.Context {
	return r.Context().Value(connectionKey{}).(*connection).closing
}

// CertificateValidity returns the check that the certificate of a request is still valid, or nil. It is for state
// that outlives the request's connection.
func CertificateValidity(r *http.Request) auth.Validity {
	if r.TLS == nil {
		return nil
	}
	return r.Context().Value(connectionKey{}).(*connection).security.CertificateValidity(*r.TLS)
}

var errPasswordEnded = errors.New("its password has been changed or deleted")

// PasswordValidity returns the check that the password of a request is still in force, for state that outlives the request's connection.
// It returns nil unless the caller is a local user with a password. An access token and a login at a directory also end by their age,
// after which the client simply logs in again, and must still find its state.
func PasswordValidity(r *http.Request) auth.Validity {
	c, isServed := r.Context().Value(connectionKey{}).(*connection)
	if _, _, isBasic := r.BasicAuth(); !isServed || !isBasic {
		return nil
	}
	login := c.login.Login
	if login.Principal != CallerOf(r).Principal || login.IsValid == nil || login.Principal.IsAccount() {
		return nil
	}
	return func() error {
		if login.IsValid() {
			return nil
		}
		return errPasswordEnded
	}
}

// IsLoginValid reports whether the password, the token or the account of a request is still in force. It is true for a request with none,
// and always false on a stale broker.
// A request that lasts must call it before each action, in the goroutine of its handler.
func IsLoginValid(r *http.Request) bool {
	c := r.Context().Value(connectionKey{}).(*connection)
	if CallerOf(r).Context.IsStale() || c.account.Err() != nil {
		return false
	}
	return r.Header.Get("Authorization") == "" || c.login.IsValid == nil || c.login.IsValid()
}

var errStale = &httpError{status: http.StatusServiceUnavailable, message: "the metadata of this broker stays behind; ask another broker", retry: true}

// unlessStale rejects all requests while the broker is stale. It may then accept a password that was revoked, and the other brokers
// trust its logins.
func (s *Server) unlessStale(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.opts.Context.IsStale() {
			errStale.write(w)
			return
		}
		serve(w, r)
	}
}

// serve checks what applies to every request: its origin, the number of requests in progress, and authentication. Then
// it calls the handler.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if isFromOtherSite(r) {
		Reject(w, http.StatusForbidden, "cross-site requests are not allowed")
		return
	}
	c := connectionOf(r)
	if f := s.setClientAddress(r, c); f != nil {
		f.write(w)
		return
	}
	who := s.authenticate(w, r, c)
	if who == nil {
		return
	}
	end, ok := s.beginRequest(&s.requests, who.Client())
	if !ok {
		errTooMany.write(w)
		return
	}
	defer end()
	if err := s.serveWithinMemory(w, r, who); err != nil {
		s.opts.Context.LimitedLogger("", s.Name()).Error("a request over HTTP failed", "method", r.Method, "err", err)
		Reject(w, http.StatusInternalServerError, "the request failed; the broker's log says why")
	}
}

var errTooMany = &httpError{status: http.StatusServiceUnavailable, message: "too many concurrent requests", retry: true}

// beginRequest counts a request in s.requests or s.logins until end is called. It reports false if the client has no room there.
func (s *Server) beginRequest(table *limit.FairShare[limit.Client], from limit.Client) (end func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !table.Take(from) {
		return nil, false
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		table.Add(from, -1)
	}, true
}

func (s *Server) newCaller(r *http.Request, c *connection, who auth.Principal) *request.Caller {
	return &request.Caller{Context: s.opts.Context, Principal: who, Host: c.address, Listener: s.Name(), Connection: c.id, API: r.Method,
		Certificate: c.certificate}
}

// WithCaller returns a copy of a request for which CallerOf returns who.
func WithCaller(r *http.Request, who *request.Caller) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, who))
}

// serveRecoveringPanic calls the handler and returns a panic as an error, because one request must not end the broker.
func serveRecoveringPanic(h http.Handler, w http.ResponseWriter, r *http.Request) (err error) {
	defer fault.Recover(&err)
	h.ServeHTTP(w, r)
	return nil
}

func peerOf(s *Server, c *connection, r *http.Request) auth.Peer {
	return auth.Peer{Listener: s.Name(), Address: c.address, TLS: r.TLS != nil, Gone: r.Context().Done()}
}
