package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// connectTimeout is how long a controller has to respond.
const connectTimeout = 3 * time.Second

// checkControllers checks what the connections between this node and the controllers need: names, ports and the secret.
func (x *examination) checkControllers(ctx context.Context) {
	b := x.c.Broker()
	if x.start.Store == metadata.StoreZooKeeper {
		return
	}
	own := x.start.ControllerListener
	if own == nil && !b.Metadata.NoController {
		return // no other node can join this one
	}
	for _, v := range b.Metadata.Controllers {
		x.checkNoControllerAdvertised(net.JoinHostPort(v.Host, strconv.Itoa(v.Port)))
	}
	if x.start.Store == metadata.StoreApache || x.start.Undecided != nil {
		return // reportStartDecisions has asked the controllers; the checks below speak the protocol between Barnabas nodes
	}
	secret, err := interbroker.ClusterSecret(x.c.Broker())
	if err != nil {
		x.add("controllers", Problem, "`openssl rand -hex 32` makes one.", "barnabas.cluster.secret: %v", err)
		return
	}
	name, protocol := b.Metadata.ControllerListener, b.Metadata.ControllerProtocol
	if own != nil {
		name, protocol = own.Name, own.Protocol
	}
	dialer, err := interbroker.NewDialer(nil, x.c, name, protocol, secret)
	if err != nil {
		x.add("controllers", Problem, "", "%v", err)
		return
	}
	if own != nil && !x.running && own.Port != 0 {
		x.checkControllerSocket(ctx, dialer, *own)
	}
	for _, v := range b.Metadata.Controllers {
		at := net.JoinHostPort(v.Host, strconv.Itoa(v.Port))
		if x.start.IsSelf(v) {
			if v.Port != own.Port && own.Port != 0 {
				x.add("controllers", Warning, "The two ports must be the same, unless something in between translates ports.",
					"other nodes connect to this controller at %s, but listener %s binds port %d", at, own.Name, own.Port)
			}
			continue
		}
		x.checkControllerReachable(ctx, dialer, v.Host, at)
	}
}

// checkControllerSocket checks whether the controller listener can bind its port. On a node that is only a controller, this
// port alone shows that the node runs.
func (x *examination) checkControllerSocket(ctx context.Context, dialer *interbroker.Dialer, l config.Listener) {
	err := x.s.Listen(ctx, bindAddress(l))
	if err == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if x.running = x.s.Connect(ctx, dialer, localAddress(l)) == nil; x.running {
		x.add("controllers", Warning, "Nothing to do if it is this node.",
			"controller listener %s: a node of this cluster runs on %s already", l.Name, bindAddress(l))
		return
	}
	x.add("controllers", Problem, "Stop the program that uses the port, or choose another port.",
		"controller listener %s cannot bind %s: %v", l.Name, bindAddress(l), err)
}

// checkNoControllerAdvertised reports a problem for each listener that advertises the address of a controller, which does not serve clients.
func (x *examination) checkNoControllerAdvertised(at string) {
	for _, l := range x.c.Broker().Listeners {
		if !l.Advertised {
			continue
		}
		if host, port := x.advertisedAddress(l); strings.EqualFold(net.JoinHostPort(host, port), at) {
			x.add("listener", Problem, "Set advertised.listeners to the port that listener "+l.Name+" binds.",
				"listener %s advertises %s, which is a controller's address: controllers do not serve clients", l.Name, at)
		}
	}
}

// checkControllerReachable checks that the name of another controller can be resolved, and connects to it.
func (x *examination) checkControllerReachable(ctx context.Context, dialer *interbroker.Dialer, host, at string) {
	if x.o.Offline {
		x.add("controllers", Skipped, "", "controller %s is on another machine", at)
		return
	}
	if net.ParseIP(host) == nil {
		if _, err := x.s.Resolve(ctx, host); err != nil {
			x.add("controllers", Problem, "controller.quorum.voters must name hosts that all nodes can resolve.",
				"controller %s: the name cannot be resolved here: %v", at, err)
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	err := x.s.Connect(ctx, dialer, at)
	switch {
	case err == nil:
		x.add("controllers", OK, "", "controller %s responds", at)
	case isUnreachable(err):
		x.add("controllers", Warning, "A new cluster needs all controllers to start, and a majority afterwards.", "controller %s cannot be reached: %v", at, err)
	default:
		x.add("controllers", Problem, "All nodes need the same barnabas.cluster.secret, or credentials that the controller listener accepts.",
			"controller %s rejects this node: %v", at, err)
	}
}

// isUnreachable reports whether a connection has failed because nothing responds at its address, as before a node's start.
func isUnreachable(err error) bool {
	failure, isOpError := errors.AsType[*net.OpError](err)
	isLate := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	return isLate || errors.Is(err, platform.ErrConnectionRefused) || (isOpError && failure.Op == "dial")
}

// probeController opens a connection to a controller and closes it. Success proves that the controller accepts this node's
// credentials.
func probeController(ctx context.Context, dialer *interbroker.Dialer, address string) error {
	conn, err := dialer.Dial(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}
