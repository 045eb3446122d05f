package ops

import (
	"context"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// Incidents asks each live broker for its open incidents, and merges the lists. A broker that does not respond, or rejects
// this user, adds nothing.
func (c *Cluster) Incidents(ctx context.Context, brokers []Broker) []incident.Incident {
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	responses := map[int32][]incident.Incident{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, b := range brokers {
		if !b.Live {
			continue
		}
		asking.Go(func() {
			broker, err := c.At(b.Address)
			if err != nil {
				return
			}
			if open, err := adminapi.Incidents.All(ctx, broker, adminapi.None{}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				responses[b.ID] = open
			}
		})
	}
	asking.Wait()
	return incident.Merge(responses)
}

// Differing returns the brokers whose settings differ from the cluster's.
func (s *State) Differing() (ids []int32) {
	for _, i := range s.Incidents {
		if i.Kind() == incident.KindSettings && i.Broker != nil {
			ids = append(ids, *i.Broker)
		}
	}
	return ids
}

// Excluded returns the brokers to which balancing and draining give no replicas.
func (s *State) Excluded() []int32 { return slices.Concat(s.Drained, s.Cordoned, s.Differing()) }
