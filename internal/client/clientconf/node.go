package clientconf

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// AsNode returns the settings with which the broker with this configuration connects to other brokers: the inter-broker
// listener, and the broker's certificate, login or cluster secret. bootstrap.servers lists this broker first, followed by
// the other nodes that the configuration names.
func AsNode(network env.Network, c *config.Config) (*Client, error) {
	b := c.Broker()
	l := b.Listeners.InterBroker()
	if l == nil {
		return nil, errors.New("the configuration has no listener for brokers: this node is a controller only; use --bootstrap-controller")
	}
	var secret *interbroker.Secret
	var err error
	if l.Protocol == config.Plaintext { // the other protocols authenticate brokers themselves
		if secret, err = interbroker.ClusterSecret(b); err != nil {
			return nil, err
		}
	}
	dialer, err := interbroker.NewDialer(network, c, l.Name, l.Protocol, secret)
	if err != nil {
		return nil, err
	}
	port := strconv.Itoa(l.AdvertisedPort)
	servers := []string{net.JoinHostPort(l.AdvertisedHost, port)}
	for _, v := range b.Metadata.Controllers {
		if at := net.JoinHostPort(v.Host, port); at != servers[0] {
			servers = append(servers, at)
		}
	}
	return &Client{BootstrapServers: strings.Join(servers, ","), Protocol: l.Protocol,
		Dial: func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Dial(ctx, address) }}, nil
}

// AsNodeAtControllers returns the settings with which the node with this configuration connects to controller listeners.
func AsNodeAtControllers(network env.Network, c *config.Config) (*Client, error) {
	b := c.Broker()
	name, protocol := b.Metadata.ControllerListener, b.Metadata.ControllerProtocol
	secret, err := interbroker.ClusterSecret(b)
	if err != nil {
		return nil, err
	}
	dialer, err := interbroker.NewDialer(network, c, name, protocol, secret)
	if err != nil {
		return nil, err
	}
	return &Client{Protocol: protocol,
		Dial: func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Dial(ctx, address) }}, nil
}
