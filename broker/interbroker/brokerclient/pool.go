package brokerclient

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/stall/overload"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Pool connects to the inter-broker listeners of the other brokers.
type Pool struct {
	*request.Context
	// Network is nil for the operating system's. It is set before Configure is called.
	Network env.Network
	// BrokersOnMachine returns how many brokers of the cluster run on this machine. It may be nil, and is set like Network.
	BrokersOnMachine func() int

	secret  *interbroker.Secret
	watches watches
	idle    idleConnections
	dialer  atomic.Pointer[interbroker.Dialer] // nil if there can be no other brokers
	wg      sync.WaitGroup                     // counts the goroutines of all Senders

	leaderLogin, witnessLogin chan struct{} // each holds an element while the next such login must wait; see connectPaced
	machine                   overload.Detector
}

// New returns a Pool that cannot connect to other brokers until Configure is called. The argument secret is the cluster
// secret, or nil.
func New(c *request.Context, secret *interbroker.Secret) *Pool {
	return &Pool{Context: c, secret: secret, watches: watches{open: map[*watch]struct{}{}},
		idle: idleConnections{byBroker: map[int32][]Connection{}}, leaderLogin: make(chan struct{}, 1), witnessLogin: make(chan struct{}, 1)}
}

// Configure changes how this broker logs in to others from now on. If it returns an error, the old settings stay in force.
func (p *Pool) Configure(c *config.Config) error {
	l := c.Broker().Listeners.InterBroker()
	if l == nil {
		return nil
	}
	var secret *interbroker.Secret
	if l.Protocol == config.Plaintext { // the other protocols authenticate brokers themselves
		secret = p.secret
	}
	dialer, err := p.Dialer().Successor(p.Network, c, l.Name, l.Protocol, secret)
	if err == nil {
		dialer.KeepToken(p.dialer.Load())
		p.dialer.Store(dialer)
	}
	return err
}

// Dialer returns the dialer for connections to other brokers, with the settings now in force. It is nil if there can be no
// other brokers.
func (p *Pool) Dialer() *interbroker.Dialer { return p.dialer.Load() }

// IsClustered reports whether there can be other brokers.
func (p *Pool) IsClustered() bool { return p.dialer.Load() != nil }

// Connect connects to the inter-broker listener of another broker. The connection is closed soon after that broker becomes fenced.
// It is for callers that need a connection of their own, which TestOnlyListedCallersConnectToBrokers lists. Others use [Pool.Broker].
func (p *Pool) Connect(ctx context.Context, id int32) (Connection, error) {
	return p.connect(ctx, id, (*interbroker.Dialer).Connect)
}

// ConnectFor connects to another broker in order to send requests on behalf of a client that has authenticated at this
// broker.
func (p *Pool) ConnectFor(ctx context.Context, id int32, who interbroker.Represented) (Connection, error) {
	return p.connect(ctx, id, func(d *interbroker.Dialer, ctx context.Context, address string) (*interbroker.Conn, error) {
		return d.ConnectFor(ctx, address, who)
	})
}

// DialFor is like ConnectFor, but returns the raw connection for use by a Kafka client library.
func (p *Pool) DialFor(ctx context.Context, id int32, who interbroker.Represented) (net.Conn, error) {
	conn, err := p.connect(ctx, id, func(d *interbroker.Dialer, ctx context.Context, address string) (*interbroker.Conn, error) {
		return d.DialFor(ctx, address, who)
	})
	if err != nil {
		return nil, err
	}
	return conn.Raw(), nil
}

func (p *Pool) connect(ctx context.Context, id int32, dial func(*interbroker.Dialer, context.Context, string) (*interbroker.Conn, error)) (Connection, error) {
	peer, dialer := p.Image().Broker(id), p.dialer.Load()
	if peer == nil || dialer == nil {
		return Connection{}, protocol.ErrBrokerNotAvailable
	}
	c := p.Config().Broker()
	listener := c.Listeners.InterBroker().Name
	endpoint, ok := peer.Endpoint(listener)
	if !ok {
		return Connection{}, fmt.Errorf("broker %d has no listener %s, which is the inter-broker listener", id, listener)
	}
	timeout := c.Replication.SocketTimeout
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	session, endSession := p.while(context.Background(), keepsSession(peer))
	stop := context.AfterFunc(session, cancel)
	defer stop()
	conn, err := dial(dialer, ctx, net.JoinHostPort(endpoint.Host, strconv.Itoa(int(endpoint.Port))))
	if err != nil {
		err = cmp.Or(context.Cause(session), err)
		endSession()
		return Connection{}, err
	}
	conn.Bind(session, endSession)
	return Connection{Conn: conn, timeout: timeout, closed: session.Done()}, nil
}

// Wait waits until all goroutines that send have ended, and closes the idle connections. The caller closes the senders first.
func (p *Pool) Wait() {
	p.wg.Wait()
	p.idle.close()
}
