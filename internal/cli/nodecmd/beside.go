package nodecmd

import (
	"context"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/balance"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
)

// besideBroker starts the background tasks that run in a real server but not in a test broker: the logging of ongoing
// problems (package incident) and the automatic balancing of replicas (barnabas.balance=auto). The returned function stops
// both and waits for them.
func besideBroker(ctx context.Context, s *node.Node, o node.Options) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	if b := s.Broker(); b != nil {
		running.Go(func() { b.Incidents().Run(ctx) })
		balancer := &balance.Balancer{Config: b.Config, Logger: o.Loggers.Logger("balance", o.Logger.Handler()), InCharge: func() bool {
			return !slices.ContainsFunc(s.Store().Image().Brokers(), func(other *metadata.Broker) bool { return !other.Fenced && other.ID < s.NodeID() })
		}}
		for _, l := range b.Listeners() {
			if l.InterBroker {
				balancer.Address = l.Advertised
			}
		}
		running.Go(func() { balancer.Run(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}
