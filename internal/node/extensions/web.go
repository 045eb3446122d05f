package extensions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/web"
	"github.com/barnabas-broker/barnabas/internal/node/web/console"
	"github.com/barnabas-broker/barnabas/internal/node/web/monitor"
	"github.com/barnabas-broker/barnabas/internal/node/web/registry"
	"github.com/barnabas-broker/barnabas/internal/node/web/rest"
	"github.com/barnabas-broker/barnabas/log"
)

// closeHTTPTimeout is how long a stopping node waits for HTTP requests to finish.
const closeHTTPTimeout = 5 * time.Second

// httpListeners are the open listeners of barnabas.http.listeners, barnabas.console.listener and barnabas.metrics.listener.
type httpListeners struct {
	opts    *node.Options
	broker  *broker.Broker // set by Open
	servers []*web.Server
	// schemas is the store of the schema registry. It exists even without an HTTP listener, because topics that validate
	// schemas need it. It reads nothing until it is first used.
	schemas *registry.Store
	records *rest.Handler     // the REST API for records; nil without barnabas.http.listeners
	routes  *registry.Handler // the API of the schema registry; nil until a listener needs it
}

// MaxFiles implements [node.HTTPListeners].
func (w *httpListeners) MaxFiles() int {
	c := w.opts.Config.Broker()
	n := len(c.HTTPListeners)
	for _, l := range []*config.Listener{c.Console, c.Metrics} {
		if l != nil {
			n++
		}
	}
	return n * web.MaxFiles
}

// Open implements [node.HTTPListeners].
func (w *httpListeners) Open(ctx context.Context, host node.Host) error {
	b := host.Broker
	w.broker = b
	w.schemas = registry.NewStore(&registry.Topic{
		NodeID:      b.NodeID,
		Metadata:    b.Metadata,
		LogConfig:   func(overrides map[string]string) *log.Config { return b.Config().Topic(overrides) },
		Replicas:    b.Replicas,
		Logger:      b.Logger,
		Peers:       b.Parts().Peers,
		EnsureTopic: b.Parts().EnsureTopic,
	}, b.Memory.Account(mempool.Schemas), b.Logger)
	if l := w.opts.Config.Broker().Console; l != nil {
		if err := w.listenConsole(ctx, *l, host); err != nil {
			return fmt.Errorf("barnabas.console.listener: %w", err)
		}
	}
	if l := w.opts.Config.Broker().Metrics; l != nil {
		if err := w.listen(ctx, *l, withMonitoringAccessCheck(monitor.Monitoring(w.opts.Version, host.Monitored)), nil); err != nil {
			return fmt.Errorf("barnabas.metrics.listener: %w", err)
		}
	}
	configured := w.opts.Config.Broker().HTTPListeners
	if len(configured) == 0 {
		return nil
	}
	schemas := w.schemaRegistryHandler()
	w.records = rest.NewHandler(rest.Options{Dial: w.dialForREST, Address: w.advertisedHost, Registry: schemas.Client, Logger: b.Logger, Memory: b.Memory})
	apis := http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if rest.Serves(r.URL.Path) {
			w.records.ServeHTTP(rw, r)
			return
		}
		schemas.ServeHTTP(rw, r)
	})
	for _, l := range configured {
		if err := w.listen(ctx, l, apis, nil); err != nil {
			return fmt.Errorf("barnabas.http.listeners: %s: %w", l.Name, err)
		}
	}
	return nil
}

// listenConsole opens the listener of the console.
func (w *httpListeners) listenConsole(ctx context.Context, l config.Listener, host node.Host) error {
	pages := console.NewHandler(console.Options{NodeID: w.broker.NodeID, Version: w.opts.Version, Logger: w.broker.Logger, Memory: w.broker.Memory,
		Connect: w.connectForConsole, Registry: w.schemaRegistryHandler().Client, IsQuorumLost: host.IsQuorumLost, Controller: host.Controller,
		WithDirectoryGroups: w.broker.Parts().Security.WithDirectoryGroups})
	provider, err := w.oidcProvider(l)
	if err != nil {
		return err
	}
	if err := w.listen(ctx, l, pages, pages.Site(provider)); err != nil {
		return err
	}
	host.EnableHistory()
	return nil
}

// oidcProvider returns the OpenID Connect provider of the console, or nil if none is set.
func (w *httpListeners) oidcProvider(l config.Listener) (*web.Provider, error) {
	settings := w.opts.Config.Broker().ConsoleOpenID
	if settings.Issuer == "" {
		return nil, nil
	}
	_, tokens := w.broker.Parts().Security.HTTPLogins(l)
	if tokens == nil && len(w.broker.Parts().Security.ClosedListeners()) > 0 {
		return nil, nil // the broker must start, so that the listener can be repaired
	}
	if tokens == nil {
		return nil, node.ErrNoTokenListener // only if settings in the metadata have removed what Decide saw
	}
	transport, err := tokens.Transport()
	if err != nil {
		return nil, err
	}
	secret, _ := w.opts.Config.Value("barnabas.console.oidc.client.secret")
	return web.NewProvider(settings, auth.NewSecret(secret), transport), nil
}

// connectForConsole implements [console.Options].Connect.
func (w *httpListeners) connectForConsole(ctx context.Context, who *request.Caller, id int32) (console.Conn, error) {
	client := toRepresentedCaller(who, console.ClientID)
	client.MaxResponse = console.MaxResponseBytes
	return w.broker.ConnectFor(ctx, id, client)
}

// dialForREST implements [rest.Options].Dial. address is a broker's advertised address, or rest.Self for this broker.
func (w *httpListeners) dialForREST(ctx context.Context, who *request.Caller, address string) (net.Conn, error) {
	client := toRepresentedCaller(who, "barnabas-rest")
	if address == rest.Self {
		return w.broker.DialFor(ctx, w.broker.NodeID, client)
	}
	for _, b := range slices.Backward(w.broker.Image().Brokers()) {
		if e, ok := b.Endpoint(w.broker.ClientListener()); ok && net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) == address {
			return w.broker.DialFor(ctx, b.ID, client)
		}
	}
	return nil, fmt.Errorf("no broker is known at %s", address)
}

func toRepresentedCaller(who *request.Caller, clientID string) interbroker.Represented {
	return interbroker.Represented{Principal: who.Principal, Address: who.Host, Listener: who.Listener, ClientID: clientID,
		Certificate: who.Certificate}
}

// advertisedHost returns the host at which clients reach an HTTP listener. That is the host that the listener is bound to or, if
// it is bound to all interfaces, the host advertised to Kafka clients.
func (w *httpListeners) advertisedHost(listener string) string {
	for _, l := range w.opts.Config.Broker().HTTPListeners {
		if at, err := netip.ParseAddr(l.Host); l.Name == listener && l.Host != "" && (err != nil || !at.IsUnspecified()) {
			return l.Host
		}
	}
	if self := w.broker.Image().Broker(w.broker.NodeID); self != nil {
		if e, ok := self.Endpoint(w.broker.ClientListener()); ok {
			return e.Host
		}
	}
	return ""
}

// withMonitoringAccessCheck wraps a handler so that it serves only GET and HEAD requests, from callers that have Describe on the
// cluster.
func withMonitoringAccessCheck(pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			web.Reject(w, http.StatusMethodNotAllowed, "only GET and HEAD")
			return
		}
		if !web.CallerOf(r).May(acl.Describe, acl.Cluster()) {
			web.Reject(w, http.StatusForbidden, "metrics and the state of the broker need the permission Describe on the cluster")
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		pages.ServeHTTP(w, r)
	})
}

// listen adds a server to w.servers, unless the node has to run without it.
func (w *httpListeners) listen(ctx context.Context, l config.Listener, h http.Handler, site *web.Site) error {
	authentication, err := w.broker.Parts().Security.Listen(ctx, l)
	if _, isStored := errors.AsType[*security.StoredSettingsError](err); isStored {
		return nil
	}
	if err != nil {
		return err
	}
	l.Port = cmp.Or(l.Port, w.opts.Ports[l.Name])
	passwords, tokens := w.broker.Parts().Security.HTTPLogins(l)
	o := web.Options{Context: w.broker.Context, Listener: l, Security: authentication, Passwords: passwords, Tokens: tokens,
		Anonymous: w.broker.Config().HTTPAnonymous(l.Name), OnlyUser: w.opts.Config.OnlyUser(), Handler: h, Site: site}
	s, err := web.Listen(ctx, o)
	switch {
	case err == nil:
		w.servers = append(w.servers, s)
	case slices.Contains(w.opts.OptionalHTTP, l.Name): // another node that starts at the same time has taken the port
		w.broker.Logger.Info("an HTTP listener is off", "listener", l.Name, "err", err)
		return nil
	}
	return err
}

// schemaRegistryHandler returns the API of the schema registry. It is called only while the listeners are opened.
func (w *httpListeners) schemaRegistryHandler() *registry.Handler {
	if w.routes == nil {
		w.routes = registry.NewHandler(w.schemas, w.broker.Logger, w.opts.Version)
	}
	return w.routes
}

// Registry implements [node.HTTPListeners].
func (w *httpListeners) Registry(who *request.Caller) (*sr.Client, error) {
	return w.schemaRegistryHandler().Client(who)
}

// Serve implements [node.HTTPListeners].
func (w *httpListeners) Serve() {
	for _, s := range w.servers {
		s.Serve()
	}
}

// CloseConsumers implements [node.HTTPListeners].
func (w *httpListeners) CloseConsumers(ctx context.Context) {
	if w.records != nil {
		ctx, cancel := context.WithTimeout(ctx, closeHTTPTimeout)
		defer cancel()
		w.records.CloseConsumers(ctx)
	}
}

// Close implements [node.HTTPListeners].
func (w *httpListeners) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeHTTPTimeout)
	defer cancel()
	for _, s := range w.servers {
		s.Close(ctx)
	}
	if w.records != nil {
		w.records.Close()
	}
	if w.schemas != nil {
		w.schemas.Close(ctx)
	}
}

// RemoveKnownSchemas implements [node.HTTPListeners].
func (w *httpListeners) RemoveKnownSchemas(ctx context.Context, subject string, unknown map[schemaid.Name]bool) (err error) {
	ids, guids := map[int32]bool{}, map[registry.GUID]bool{}
	for id := range unknown {
		if id.ID != 0 {
			ids[id.ID] = true
		} else {
			guids[id.GUID] = true
		}
	}
	if len(ids) > 0 {
		err = w.schemas.RemoveKnown(ctx, subject, ids)
	}
	if len(guids) > 0 && err == nil {
		err = w.schemas.RemoveKnownGUIDs(ctx, subject, guids)
	}
	maps.DeleteFunc(unknown, func(id schemaid.Name, _ bool) bool { return !ids[id.ID] && !guids[id.GUID] })
	return err
}

// Servers implements [node.HTTPListeners].
func (w *httpListeners) Servers() (all []node.HTTPServer) {
	for _, s := range w.servers {
		all = append(all, s)
	}
	return all
}
