package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Connections are those of some clients, or of one.
type Connections struct {
	mu      sync.Mutex
	open    map[*net.TCPConn]struct{}
	crashed bool
}

// Dialer returns the option with which a client adds its connections to connections, and uses Options.TLS.
func (c *Cluster) Dialer(connections *Connections) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := connections.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return c.withTLS(conn), nil
	})
}

// withTLS adds Options.TLS to a new connection. The handshake is part of its first read or write.
func (c *Cluster) withTLS(conn net.Conn) net.Conn {
	if c.TLS == nil {
		return conn
	}
	return tls.Client(conn, c.TLS)
}

// Dial connects a client.
func (c *Connections) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.crashed {
		conn.Close()
		return nil, errors.New("the client has crashed")
	}
	if c.open == nil {
		c.open = map[*net.TCPConn]struct{}{}
	}
	c.open[conn.(*net.TCPConn)] = struct{}{}
	return conn, nil
}

// Reset ends all connections with a reset.
func (c *Connections) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn := range c.open {
		conn.SetLinger(0)
		conn.Close()
	}
	clear(c.open)
}

// Crash ends a client. Brokers see the same as if its process had been killed.
func (c *Connections) Crash(client *kgo.Client) {
	c.mu.Lock()
	c.crashed = true
	for conn := range c.open {
		conn.Close()
	}
	c.mu.Unlock()
	client.CloseAllowingRebalance()
}
