package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/health"
)

// incidents asks each live broker for its open incidents of the kinds that the commands do not work out themselves. An
// incident that several brokers report is returned once. A broker that does not answer, or refuses this user, adds nothing.
func (a *admin) incidents(ctx context.Context, brokers []clusterBroker) []health.Incident {
	ctx, cancel := context.WithTimeout(ctx, answerPatience)
	defer cancel()
	answers := make([][]health.Incident, len(brokers))
	var asking sync.WaitGroup
	for i, b := range brokers {
		if b.Live {
			asking.Go(func() {
				if broker, err := a.at(b.Address); err == nil {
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

// differing returns the brokers whose settings differ from the cluster's.
func (s *clusterState) differing() (ids []int32) {
	for _, i := range s.Incidents {
		if i.Kind() == health.KindSettings && i.Broker != nil {
			ids = append(ids, *i.Broker)
		}
	}
	return ids
}

// excluded returns the brokers to which balancing and draining give no replicas.
func (s *clusterState) excluded() []int32 { return slices.Concat(s.Drained, s.differing()) }

// warnOfSettings prints a warning for each broker whose settings differ from the cluster's.
func (s *clusterState) warnOfSettings(w io.Writer) {
	for _, i := range s.Incidents {
		if i.Kind() == health.KindSettings {
			fmt.Fprintln(w, "barnabas: warning:", printable(describeIncident(i)))
		}
	}
}

func describeIncident(i health.Incident) string { return i.Cause + ". To do: " + i.Do }
