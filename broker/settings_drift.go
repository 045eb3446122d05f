package broker

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/drift"
)

// newDriftMonitor returns the monitor that compares this broker's settings with those of the others.
func (b *Broker) newDriftMonitor() *drift.Monitor {
	return drift.New(drift.Options{NodeID: b.NodeID, Clustered: b.opts.Clustered, Config: b.Config,
		OnFloor: func() { b.Replicas.Reconfigure() },
		Ask: func(ctx context.Context, id int32) (drift.Settings, error) {
			conn, err := b.peers.Connect(ctx, id)
			if err != nil {
				return nil, err
			}
			defer conn.Close()
			return drift.Ask(ctx, conn, id)
		}})
}
