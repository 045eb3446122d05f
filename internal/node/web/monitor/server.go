package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/base/localuser"
	"github.com/barnabas-broker/barnabas/internal/node/health"
)

const (
	headerTimeout   = 5 * time.Second
	idleTimeout     = time.Minute
	responseTimeout = 30 * time.Second // for all responses except profiles, whose duration the request chooses
	maxHeaderBytes  = 16 << 10
	maxRequests     = 16 // requests served at a time; further ones get status 503
)

// Options of a Server. Address is required.
type Options struct {
	Address string       // host:port; port 0 takes a free one
	Version string       // version of this program
	Logger  *slog.Logger // default: discard
	NoDebug bool         // profiles are not served, not even to this machine
	// ProbesOnly gives other machines only /livez and /readyz, without the problems that /readyz lists.
	ProbesOnly bool
	// Hosts are more names under which metrics and probes are served.
	Hosts []string
	// OnlyUser is the local user who is served besides root; 0 serves all.
	OnlyUser int
}

// Server is an open administration port. Before SetBroker the process counts as alive, but not as ready.
type Server struct {
	listener net.Listener
	server   *http.Server
	opts     Options
	host     string // host part of Options.Address
	loopback bool   // only this machine reaches the port
	broker   atomic.Pointer[health.Monitored]
	slots    chan struct{}
}

// Listen opens the port and serves it until Close.
func Listen(ctx context.Context, opts Options) (*Server, error) {
	logger := cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	host, _, err := net.SplitHostPort(opts.Address)
	if err != nil {
		return nil, fmt.Errorf("administration port %q: it is host:port: %w", opts.Address, err)
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", opts.Address)
	if err != nil {
		return nil, fmt.Errorf("administration port: %w", err)
	}
	listener = localuser.Only(opts.OnlyUser, listener, logger, localuser.RespondHTTP)
	s := &Server{listener: listener, opts: opts, host: host, slots: make(chan struct{}, maxRequests)}
	s.server = &http.Server{
		Handler:           s.guard(s.routes()),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ConnContext:       withConnection,
		ErrorLog:          slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	s.loopback = addressOf(listener.Addr()).IsLoopback()
	if !s.loopback && !opts.ProbesOnly {
		logger.Warn("the administration port has no authentication and is open to other machines", "address", s.Address())
	}
	go func() {
		if err := s.server.Serve(limitConnections(listener)); !errors.Is(err, http.ErrServerClosed) {
			logger.Error("the administration port failed", "err", err)
		}
	}()
	return s, nil
}

// Address returns the address that the port is bound to.
func (s *Server) Address() string { return s.listener.Addr().String() }

// SetBroker makes the port report on b from now on.
func (s *Server) SetBroker(b health.Monitored) { s.broker.Store(&b) }

// Close closes the port. Requests in progress are cut off.
func (s *Server) Close() error { return s.server.Close() }

// Monitoring returns the pages /metrics, /livez and /readyz about a broker, for a listener on which clients log in.
func Monitoring(version string, b health.Monitored) http.Handler {
	s := &Server{opts: Options{Version: version}}
	s.SetBroker(b)
	return s.monitoringRoutes()
}

func (s *Server) monitoringRoutes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/metrics", prom.NewHandler(s.writeMetrics))
	mux.HandleFunc("/livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("/readyz", s.serveReady)
	return mux
}

func (s *Server) routes() http.Handler {
	mux := s.monitoringRoutes()
	addProfileRoutes(mux)
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "barnabas "+s.opts.Version+"\n\n/metrics\n/metrics?partitions=false\n/livez\n/readyz\n/debug/pprof/\n")
	})
	return mux
}

// guard wraps a handler with the checks that apply to every request.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if r.ContentLength != 0 {
			// A proxy in front may disagree with this server about where the body ends. The next bytes on this connection
			// could then belong to another client's request, so the connection is closed.
			w.Header().Set("Connection", "close")
		}
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "only GET and HEAD", http.StatusMethodNotAllowed)
			return
		}
		if !s.isKnownHostHeader(r) {
			http.Error(w, "the Host header names another server: use an address of this one", http.StatusMisdirectedRequest)
			return
		}
		if !isRemotelyAccessiblePath(r.URL.Path) && s.opts.NoDebug {
			http.Error(w, "this path is turned off by barnabas.admin.debug.enable=false", http.StatusForbidden)
			return
		}
		if (!isRemotelyAccessiblePath(r.URL.Path) || (s.opts.ProbesOnly && !isProbe(r.URL.Path))) && !isLocal(r) {
			http.Error(w, "this path is served only to the local machine: connect to localhost there, for example through ssh or kubectl port-forward",
				http.StatusForbidden)
			return
		}
		if c, ok := r.Context().Value(connectionKey{}).(*connection); ok {
			defer c.beginRequest()()
		}
		// Probes are never rejected for load: the orchestrator kills the process when they fail.
		if !isProbe(r.URL.Path) {
			select {
			case s.slots <- struct{}{}:
				defer func() { <-s.slots }()
			default:
				w.Header().Set("Retry-After", "1")
				http.Error(w, "too many requests at a time", http.StatusServiceUnavailable)
				return
			}
		}
		if !strings.HasPrefix(r.URL.Path, profilePath) {
			http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))
		}
		next.ServeHTTP(w, r)
	})
}

// isRemotelyAccessiblePath reports whether other machines may request a path, if they reach the port. Profiles reveal more than
// monitoring needs, and a profile slows the broker.
func isRemotelyAccessiblePath(path string) bool {
	return path == "/" || path == "/metrics" || path == "/livez" || path == "/readyz"
}

func isProbe(path string) bool { return path == "/livez" || path == "/readyz" }

// isKnownHostHeader reports whether the request was meant for this server. It accepts only known names in the Host header, because
// a hostile web page can make its own host name resolve to this machine (DNS rebinding). There is one exception. A port that
// other machines can reach may have names that the server does not know, such as that of a Kubernetes service. On such a
// port, metrics and probes are served under any name.
func (s *Server) isKnownHostHeader(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return false
	}
	if !s.loopback && r.URL.Path != "/" && isRemotelyAccessiblePath(r.URL.Path) {
		return true
	}
	host := r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	if addr, err := netip.ParseAddr(host); err == nil {
		if addr.Unmap().IsLoopback() {
			return true
		}
		local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
		return ok && local.AddrPort().Addr().Unmap() == addr.Unmap().WithZone("")
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if host == "localhost" || (s.host != "" && host == strings.ToLower(s.host)) {
		return true
	}
	if isRemotelyAccessiblePath(r.URL.Path) && slices.ContainsFunc(s.opts.Hosts, func(name string) bool { return strings.EqualFold(name, host) }) {
		return true
	}
	own, err := os.Hostname()
	own = strings.ToLower(own)
	return err == nil && own != "" && host == own // exact match only: anyone could own the name <hostname>.<domain>
}

func (s *Server) serveReady(w http.ResponseWriter, r *http.Request) {
	b := s.broker.Load()
	if b == nil || !(*b).Ready() {
		http.Error(w, "not serving clients", http.StatusServiceUnavailable)
		return
	}
	if absence := (*b).Absence(); absence != "" {
		http.Error(w, absence, http.StatusServiceUnavailable)
	} else if n := (*b).ReplicasBehind(); n > 0 {
		http.Error(w, fmt.Sprintf("serving clients; replicas that are not in sync yet: %d", n), http.StatusServiceUnavailable)
	} else {
		fmt.Fprintln(w, "ok")
	}
	if s.opts.ProbesOnly && !isLocal(r) {
		return
	}
	for _, problem := range (*b).Problems() {
		fmt.Fprintln(w, "degraded:", problem)
	}
}

func (s *Server) writeMetrics(out *exposition.Writer, r *http.Request) {
	out.Gauge("barnabas_info", "The program's version.")
	out.Int(1, "version", s.opts.Version)
	b := s.broker.Load()
	out.Gauge("barnabas_broker_ready", "1 while clients are served.")
	out.Bool(b != nil && (*b).Ready())
	if b != nil {
		partitions := r.URL.Query().Get("partitions")
		(*b).WriteMetrics(out, partitions != "false" && partitions != "0")
	}
}
