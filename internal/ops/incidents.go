package ops

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/health"
)

// incidents asks each live broker for its open incidents of the kinds that the commands do not work out themselves. An
// incident that several brokers report is returned once. A broker that does not answer, or refuses this user, adds nothing.
func (c *Cluster) incidents(ctx context.Context, brokers []Broker) []health.Incident {
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	answers := make([][]health.Incident, len(brokers))
	var asking sync.WaitGroup
	for i, b := range brokers {
		if b.Live {
			asking.Go(func() {
				if broker, err := c.At(b.Address); err == nil {
					answers[i], _ = health.Ask(ctx, broker, b.ID)
				}
			})
		}
	}
	asking.Wait()
	all := slices.DeleteFunc(slices.Concat(answers...), func(i health.Incident) bool {
		return i.Kind() != health.KindSettings && i.Kind() != health.KindUncompared && i.Kind() != health.KindHanging
	})
	slices.SortStableFunc(all, func(a, b health.Incident) int { return strings.Compare(a.Key, b.Key) })
	return slices.CompactFunc(all, func(a, b health.Incident) bool { return a.Key == b.Key })
}

// Differing returns the brokers whose settings differ from the cluster's.
func (s *State) Differing() (ids []int32) {
	for _, i := range s.Incidents {
		if i.Kind() == health.KindSettings && i.Broker != nil {
			ids = append(ids, *i.Broker)
		}
	}
	return ids
}

// Excluded returns the brokers to which balancing and draining give no replicas.
func (s *State) Excluded() []int32 { return slices.Concat(s.Drained, s.Differing()) }
