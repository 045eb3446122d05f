package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/web"
	"github.com/barnabas-broker/barnabas/internal/web/monitor"
	"github.com/barnabas-broker/barnabas/internal/web/registry"
	"github.com/barnabas-broker/barnabas/internal/web/rest"
)

// closeHTTPTimeout is how long a stopping broker waits for HTTP requests to finish.
const closeHTTPTimeout = 5 * time.Second

// httpListeners are the open listeners of barnabas.http.listeners, barnabas.console.listener and barnabas.metrics.listener.
type httpListeners struct {
	servers []*web.Server
	// schemas is the store of the schema registry. It exists even without an HTTP listener, because topics that validate
	// schemas need it. It reads nothing until it is first used.
	schemas *registry.Store
	records *rest.Handler     // the REST API for records; nil without barnabas.http.listeners
	routes  *registry.Handler // the API of the schema registry; nil until a listener needs it
}

// httpFiles returns how many file descriptors the HTTP listeners need.
func httpFiles(c *config.Broker) int {
	n := len(c.HTTPListeners)
	for _, l := range []*config.Listener{c.Console, c.Metrics} {
		if l != nil {
			n++
		}
	}
	return n * web.MaxFiles
}

// listenHTTP opens the HTTP listeners that are configured.
func (b *Broker) listenHTTP(ctx context.Context) error {
	b.http.schemas = registry.NewStore(&registry.Topic{Context: b.Context, Peers: b.peers, EnsureTopic: b.admin.EnsureTopic}, b.Logger)
	if l := b.opts.Config.Broker().Console; l != nil {
		if err := b.listenConsole(ctx, *l); err != nil {
			return fmt.Errorf("barnabas.console.listener: %w", err)
		}
	}
	if l := b.opts.Config.Broker().Metrics; l != nil {
		s, err := b.openHTTP(ctx, *l, forMonitoring(monitor.Monitoring(b.opts.Version, b)), nil)
		if err != nil {
			return fmt.Errorf("barnabas.metrics.listener: %w", err)
		}
		b.http.servers = append(b.http.servers, s)
	}
	configured := b.opts.Config.Broker().HTTPListeners
	if len(configured) == 0 {
		return nil
	}
	schemas := b.http.registry(b.Logger)
	b.http.records = rest.NewHandler(rest.Options{Dial: represented{b.handlers, b.peers}.dial, Address: b.hostOf, Registry: schemas.Client, Logger: b.Logger})
	apis := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rest.Serves(r.URL.Path) {
			b.http.records.ServeHTTP(w, r)
			return
		}
		schemas.ServeHTTP(w, r)
	})
	for _, l := range configured {
		s, err := b.openHTTP(ctx, l, apis, nil)
		if err != nil {
			return fmt.Errorf("barnabas.http.listeners: %s: %w", l.Name, err)
		}
		b.http.servers = append(b.http.servers, s)
	}
	return nil
}

// hostOf returns the host at which clients reach an HTTP listener. That is the host that the listener is bound to or, if
// it is bound to all interfaces, the host advertised to Kafka clients.
func (b *Broker) hostOf(listener string) string {
	for _, l := range b.Config().Broker().HTTPListeners {
		if at, err := netip.ParseAddr(l.Host); l.Name == listener && l.Host != "" && (err != nil || !at.IsUnspecified()) {
			return l.Host
		}
	}
	if self := b.Image().Broker(b.NodeID); self != nil {
		if e, ok := self.Endpoint(b.clientListener()); ok {
			return e.Host
		}
	}
	return ""
}

// forMonitoring wraps a handler so that it serves only GET and HEAD requests, from callers that have Describe on the
// cluster.
func forMonitoring(pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			web.Refuse(w, http.StatusMethodNotAllowed, "only GET and HEAD")
			return
		}
		if !web.CallerOf(r).May(acl.Describe, acl.Cluster()) {
			web.Refuse(w, http.StatusForbidden, "metrics and the state of the broker need the permission Describe on the cluster")
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		pages.ServeHTTP(w, r)
	})
}

func (b *Broker) openHTTP(ctx context.Context, l config.Listener, h http.Handler, site *web.Site) (*web.Server, error) {
	authentication, err := b.security.Listen(ctx, l)
	if err != nil {
		return nil, err
	}
	l.Port = cmp.Or(l.Port, b.opts.Ports[l.Name])
	passwords, tokens := b.security.HTTPLogins(l)
	o := web.Options{Context: b.Context, Listener: l, Security: authentication, Passwords: passwords, Tokens: tokens,
		Anonymous: b.Config().HTTPAnonymous(l.Name), Handler: h, Site: site}
	if passwords == nil && (o.Tokens == nil || site != nil && site.Provider == nil) && !o.Anonymous && l.Protocol != config.SSL {
		return nil, errors.New("no client could log in: name a listener with the mechanism PLAIN or SCRAM in barnabas.http.login.listener (OAUTHBEARER is enough for API clients, but not for browsers without an identity provider)")
	}
	return web.Listen(ctx, o)
}

// registry returns the API of the schema registry. It is called only while the listeners are opened.
func (l *httpListeners) registry(logger *slog.Logger) *registry.Handler {
	if l.routes == nil {
		l.routes = registry.NewHandler(l.schemas, logger)
	}
	return l.routes
}

func (l *httpListeners) serve() {
	for _, s := range l.servers {
		s.Serve()
	}
}

func (l *httpListeners) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeHTTPTimeout)
	defer cancel()
	for _, s := range l.servers {
		s.Close(ctx)
	}
	if l.records != nil {
		l.records.Close()
	}
	if l.schemas != nil {
		l.schemas.Close(ctx)
	}
}

// HTTPAddress returns the address of the listener HTTP, HTTPS, CONSOLE or METRICS, "" if it is not open.
func (b *Broker) HTTPAddress(name string) string {
	for _, s := range b.http.servers {
		if s.Name() == name {
			return s.Address()
		}
	}
	return ""
}
