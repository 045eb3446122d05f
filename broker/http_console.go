package broker

import (
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/stats"
	"github.com/barnabas-broker/barnabas/internal/web"
	"github.com/barnabas-broker/barnabas/internal/web/console"
	"github.com/barnabas-broker/barnabas/protocol"
)

// listenConsole opens the listener of the console.
func (b *Broker) listenConsole(ctx context.Context, l config.Listener) error {
	pages := console.NewHandler(console.Options{NodeID: b.NodeID, Version: b.opts.Version, Logger: b.Logger,
		Connect: represented{b.handlers, b.peers}.connect, Registry: b.http.registry(b.Logger).Client})
	provider, err := b.provider(l)
	if err != nil {
		return err
	}
	s, err := b.openHTTP(ctx, l, pages, pages.Site(provider))
	if err != nil {
		return err
	}
	b.http.servers = append(b.http.servers, s)
	b.recorder.EnableHistory()
	return nil
}

// provider returns the OpenID Connect provider of the console, or nil if none is set.
func (b *Broker) provider(l config.Listener) (*web.Provider, error) {
	settings := b.opts.Config.Broker().ConsoleOpenID
	if settings.Issuer == "" {
		return nil, nil
	}
	_, tokens := b.security.HTTPLogins(l)
	if tokens == nil {
		return nil, errors.New("barnabas.console.oidc.issuer is set, but no listener checks the provider's tokens: name one with the mechanism OAUTHBEARER in barnabas.http.login.listener")
	}
	transport, err := tokens.Transport()
	if err != nil {
		return nil, err
	}
	secret, _ := b.opts.Config.Value("barnabas.console.oidc.client.secret")
	return web.NewProvider(settings, auth.NewSecret(secret), transport), nil
}

func (b *Broker) newRecorder() *stats.Recorder {
	return stats.New(stats.Options{Context: b.Context, Version: b.opts.Version, Interval: b.opts.Config.Broker().ConsoleHistoryInterval,
		Logs: b.logs, Lags: b.eachLag, Listeners: b.listenerStates})
}

// eachLag implements [stats.Options].Lags. It calls the function each for every committed offset, with the group's lag on
// that partition, or with -1 if the high watermark is unknown.
func (b *Broker) eachLag(each func(group string, partition protocol.TopicPartition, lag int64)) {
	offsets, ends := b.committedAndEnds()
	for i := range offsets {
		o := &offsets[i]
		tp, lag := protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}, int64(-1)
		if end := ends[tp]; end >= 0 {
			lag = max(0, end-o.Offset)
		}
		each(o.Group, tp, lag)
	}
}

// listenerStates returns the connections and certificates of the listeners for Kafka's clients and for HTTP.
func (b *Broker) listenerStates() (all []stats.Listener) {
	add := func(name string, connections int, expiries []tlsconf.Expiry) {
		l := stats.Listener{Name: name, Connections: connections}
		for _, e := range expiries {
			l.Certificates = append(l.Certificates, stats.Certificate{Role: e.Role, Subject: e.Subject, NotAfter: e.NotAfter})
		}
		all = append(all, l)
	}
	for _, l := range b.listeners {
		add(l.name, l.Open(), l.security.Expiries())
	}
	for _, s := range b.http.servers {
		add(s.Name(), s.Open(), s.Security().Expiries())
	}
	return all
}
