package ops

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
)

// ReadIncidents asks brokers for their open incidents. A broker of Apache Kafka has none, and is in neither result.
func ReadIncidents(ctx context.Context, client Client, brokers []int32) (map[int32][]incident.Incident, Unreported) {
	lists, unreported := CollectReports(ctx, client, brokers, adminapi.Incidents.All, adminapi.None{})
	maps.DeleteFunc(unreported, func(_ int32, err error) bool { return errors.Is(err, adminapi.ErrNotSupported) })
	return lists, unreported
}

// ReadNotices returns the applications whose notices concern a subject, as far as the brokers report them.
func ReadNotices(ctx context.Context, client Client, brokers []int32, subject incident.Subject) []incident.Application {
	lists, _ := CollectReports(ctx, client, brokers, adminapi.Notices.All, subject)
	applications, _ := incident.ByApplication(incident.Merge(lists))
	return applications
}

// FindSilent returns the brokers that do not respond. It needs no permission.
func FindSilent(ctx context.Context, client Client, brokers []int32) Unreported {
	_, unreported := CollectReports(ctx, client, brokers, adminapi.Statistics.Call, statsapi.Question{})
	maps.DeleteFunc(unreported, func(_ int32, err error) bool { return errors.Is(err, adminapi.ErrNotSupported) })
	return unreported
}

// Incidents is [ReadIncidents] for the live ones of some brokers, with the lists of those that have sent one. It fails only if no
// broker has, and not all of them are Apache Kafka's.
func (c *Cluster) Incidents(ctx context.Context, brokers []Broker) (map[int32][]incident.Incident, Unreported, error) {
	lists, unreported := ReadIncidents(ctx, directClient{c.client, c, &State{Brokers: brokers}}, LiveIDs(brokers))
	if len(lists) == 0 && len(unreported) > 0 {
		return nil, nil, unreported[slices.Min(slices.Collect(maps.Keys(unreported)))]
	}
	return lists, unreported, nil
}

// directClient reaches the brokers of a state by their addresses; see [Cluster.At].
type directClient struct {
	Client
	cluster *Cluster
	state   *State
}

// RequestBroker implements Client.
func (c directClient) RequestBroker(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	return c.cluster.At(c.state.Broker(id).Address).Request(ctx, req)
}

// Differing returns the brokers whose settings differ from the cluster's.
func (s *State) Differing() (ids []int32) {
	for _, i := range s.Incidents {
		if i.Kind == incident.KindSettings && i.Broker != nil {
			ids = append(ids, *i.Broker)
		}
	}
	return ids
}

// Excluded returns the brokers to which balancing and draining give no replicas.
func (s *State) Excluded() []int32 { return slices.Concat(s.Drained, s.Cordoned, s.Differing()) }
