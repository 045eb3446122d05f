package interbroker

import (
	"context"
	"net"
)

// Transport replaces TCP between the nodes of a test, so that a cluster can run on the virtual clock of testing/synctest.
type Transport interface {
	Listen(ctx context.Context, network, address string) (net.Listener, error)
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// SetTransport must be called before the first connection. The default, nil, means TCP.
func (d *Dialer) SetTransport(t Transport) { d.transport = t }

func (d *Dialer) openSocket(ctx context.Context, address string) (net.Conn, error) {
	if d.transport != nil {
		return d.transport.DialContext(ctx, "tcp", address)
	}
	return d.liveness.dialer().DialContext(ctx, "tcp", address)
}
