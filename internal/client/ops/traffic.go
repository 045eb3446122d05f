package ops

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
)

// ListClients returns the clients of the brokers whose name or software contains a text, the busiest first.
func ListClients(ctx context.Context, client Client, brokers []int32, text string) ([]trafficapi.Client, Unreported) {
	reports, unreported := CollectReports(ctx, client, brokers, adminapi.Clients.All, adminapi.None{})
	var rows []trafficapi.Client
	for _, id := range brokers {
		rows = append(rows, reports[id]...)
	}
	return slices.DeleteFunc(trafficapi.SumClients(rows), func(c trafficapi.Client) bool { return !c.Matches(text) }), unreported
}

// TopicTraffic returns the reports of the brokers, by topic.
func TopicTraffic(ctx context.Context, client Client, brokers []int32, topics []string) (map[string]trafficapi.Reports, Unreported) {
	reports, unreported := CollectReports(ctx, client, brokers, forAnyTopics(adminapi.TopicTraffic), topics)
	byTopic := map[string]trafficapi.Reports{}
	for id, report := range reports {
		for name, t := range report {
			if byTopic[name] == nil {
				byTopic[name] = trafficapi.Reports{}
			}
			byTopic[name][id] = t
		}
	}
	return byTopic, unreported
}

// AddTraffic adds rates and clients to topics, as far as the brokers with their in-sync replicas report them.
func (a *Admin) AddTraffic(ctx context.Context, topics []TopicDescription) {
	var names []string
	var brokers []int32
	for _, t := range topics {
		names = append(names, t.Name)
		for _, p := range t.Partitions {
			if p.Leader >= 0 {
				brokers = append(brokers, p.ISR...)
			}
		}
	}
	slices.Sort(brokers)
	reports, _ := TopicTraffic(ctx, a.AsClient(), slices.Compact(brokers), names) // what is missing stays nil
	for i, t := range topics {
		topics[i].Clients = reports[t.Name].Clients()
		for n, p := range t.Partitions {
			t.Partitions[n].Rates = reports[t.Name].Rates(p.Partition, p.Leader)
		}
	}
}

// TopicUse says when records of a topic were last written or read; see [trafficapi.Reports.LastUse].
type TopicUse struct {
	Name       string    `json:"name"`
	LastUsed   time.Time `json:"lastUsed,omitzero"`
	KnownSince time.Time `json:"knownSince,omitzero"`
}

// TopicUses returns the use of all topics, sorted by name.
func (a *Admin) TopicUses(ctx context.Context) (uses []TopicUse, _ Unreported, _ error) {
	m, err := a.TopicMetadata(ctx)
	if err != nil {
		return nil, nil, err
	}
	reports, unreported := TopicTraffic(ctx, a.AsClient(), m.Brokers.NodeIDs(), m.Topics.Names())
	for _, d := range m.Topics.Sorted() {
		var replicas []int32
		for _, p := range d.Partitions {
			replicas = append(replicas, p.Replicas...)
		}
		// A broker with old metadata may report on a deleted topic of the same name.
		maps.DeleteFunc(reports[d.Topic], func(_ int32, t trafficapi.Topic) bool { return d.ID != [16]byte{} && !bytes.Equal(t.ID, d.ID[:]) })
		use := TopicUse{Name: d.Topic}
		use.LastUsed, use.KnownSince = reports[d.Topic].LastUse(replicas)
		uses = append(uses, use)
	}
	return uses, unreported, nil
}
