//go:build peers

package faults

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const compressionKey = "barnabas.replica.stream.compression.enable"

// inOwnRack gives each node a rack of its own, and turns the compression between racks on. All clients are in the rack of node 2, so
// consumers read most partitions from a follower.
func inOwnRack(n *cluster.Node, options *peers.BrokerOptions) error {
	options.Config["broker.rack"] = fmt.Sprint("zone", n.ID)
	options.Config[compressionKey] = "true"
	options.Config["replica.selector.class"] = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
	options.Config["barnabas.client.racks"] = "0.0.0.0/0=zone2"
	options.Config["barnabas.client.racks.consumers"] = "User:*"
	return nil
}

// switchCompression turns the compression off for a quarter of the time, also during faults, until stop is called.
func (r *run) switchCompression() (stop func() (switches int)) {
	const period = 7 * time.Second
	ctx, cancel := context.WithCancel(r.c.Context())
	var running sync.WaitGroup
	switches := 0
	running.Go(func() {
		for turn, isOn := 1, true; ; turn++ {
			select {
			case <-ctx.Done():
				return
			case <-time.After(period):
			}
			wanted := turn%4 != 1
			if wanted == isOn {
				continue
			}
			attempt, end := context.WithTimeout(ctx, period)
			results, err := r.c.Admin.AlterBrokerConfigs(attempt, []kadm.AlterConfig{{Name: compressionKey, Value: new(fmt.Sprint(wanted))}})
			end()
			if err == nil && len(results) == 1 && results[0].Err == nil { // a fault can make it fail
				isOn = wanted
				switches++
			}
		}
	})
	return func() int {
		cancel()
		running.Wait()
		return switches
	}
}
