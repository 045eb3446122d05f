package broker

import (
	"cmp"
	"context"
	"fmt"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// listener is one open listener with its advertised address.
type listener struct {
	*network.Listener
	name     string
	cfg      config.Listener
	security *security.Listener

	advertisedHost string
	advertisedPort int
}

// listen opens a configured listener.
func (b *Broker) listen(ctx context.Context, cfg config.Listener) (*listener, error) {
	authentication, err := b.security.Listen(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", cfg.Name, err)
	}
	cfg.Port = cmp.Or(cfg.Port, b.opts.Ports[cfg.Name])
	l := &listener{name: cfg.Name, cfg: cfg, security: authentication, advertisedHost: cfg.AdvertisedHost, advertisedPort: cfg.AdvertisedPort}
	o := network.ListenerOptions{Name: cfg.Name, Host: cfg.Host, Port: cfg.Port, Authenticator: b.authenticator(cfg, authentication), InterBroker: cfg.InterBroker}
	c := b.Config()
	// A localhost that the user wrote binds one address, as on Apache Kafka. With ::1 too, ACLs for the host 127.0.0.1 would miss some clients.
	o.BothLoopbacks, o.MoreLoopbacks, o.OnlyUser = c.IsLocalByDefault(), b.opts.HostLoopbacks, c.OnlyUser()
	o.ProxyNetworks = c.ProxyNetworks(cfg.Name)
	o.CertificateLogin = c.ListenerSwitch(cfg.Name, config.CertificateLoginKey)
	// Kafka's default of 100 KB would disable the kernel's automatic buffer size, and a request of 1 MB would then cost a
	// wake-up per 100 KB. So the setting applies only if the operator has set it.
	if c.IsSet("socket.receive.buffer.bytes") {
		o.ReceiveBufferBytes = c.Broker().Network.SocketReceiveBufferBytes
	}
	// The default is the largest backlog that the system allows, so that a burst of connections is not refused. A value that
	// the operator has set is used unchanged.
	if c.IsSet("socket.listen.backlog.size") {
		o.Backlog = c.Broker().Network.SocketListenBacklogSize
	}
	if l.Listener, err = b.Sockets.Listen(ctx, o); err != nil {
		return nil, err
	}
	if l.advertisedHost == "" {
		l.advertisedHost = b.opts.HostName
	}
	if l.advertisedPort == 0 {
		l.advertisedPort = l.Addr().Port
	}
	return l, nil
}

// socketServerSettings returns the settings of the socket server from a configuration.
func socketServerSettings(c *config.Config) network.Settings {
	n := &c.Broker().Network
	s := network.Settings{
		MaxConnections: n.MaxConnections, MaxConnectionsPerIP: n.MaxConnectionsPerIP,
		MaxConnectionsPerIPOverrides: n.MaxConnectionsPerIPOverrides, MaxConnectionCreationRate: n.MaxConnectionCreationRate,
		ConnectionsMaxIdle: n.ConnectionsMaxIdle, FailedAuthDelay: n.ConnectionFailedAuthDelay,
		Listeners: map[string]network.ListenerSettings{},
	}
	if c.IsSet("socket.send.buffer.bytes") {
		s.SendBufferBytes = n.SocketSendBufferBytes
	}
	for _, l := range c.Broker().Listeners {
		s.Listeners[l.Name] = network.ListenerSettings{MaxConnections: l.MaxConnections, MaxConnectionCreationRate: l.MaxCreateRate}
	}
	return s
}
