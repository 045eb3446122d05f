package node

import (
	"context"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/node/balance"
	"github.com/barnabas-broker/barnabas/metadata"
)

// startHealthAndBalancer starts the checks for incidents (package health) and the balancer (barnabas.balance=auto) of a broker
// that serves, and the creation of its initial entries. The returned function stops them and waits for them.
func (n *Node) startHealthAndBalancer() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	if !n.opts.ManualChecks {
		running.Go(func() { n.broker.Incidents().Run(ctx) })
	}
	balancer := &balance.Balancer{Config: n.broker.Config, Logger: n.namedLogger("balance"), InCharge: n.hasLowestLiveID}
	for _, l := range n.broker.Listeners() {
		if l.InterBroker {
			balancer.Address = l.Advertised
		}
	}
	running.Go(func() { balancer.Run(ctx) })
	running.Go(func() { n.mirrors.Run(ctx) })
	running.Go(func() { n.initial.createInBackground(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// hasLowestLiveID reports whether no unfenced broker has a lower id than this one.
func (n *Node) hasLowestLiveID() bool {
	return !slices.ContainsFunc(n.store.Image().Brokers(), func(other *metadata.Broker) bool { return !other.Fenced && other.ID < n.NodeID() })
}
