package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// checkSettingsDrift finds the brokers whose settings differ from the cluster's, or are not known. It uses no state of the watch.
func (w *Watch) checkSettingsDrift() (found []incident.Incident) {
	r := w.Settings()
	byBroker := map[int32][]drift.Difference{}
	for _, d := range r.Differences {
		byBroker[d.Broker] = append(byBroker[d.Broker], d)
	}
	for _, id := range slices.Sorted(maps.Keys(byBroker)) {
		var texts []string
		for _, d := range byBroker[id] {
			texts = append(texts, d.String())
		}
		found = append(found, incident.Incident{Kind: incident.KindSettings, Key: fmt.Sprint(id), Broker: &id,
			Headline: fmt.Sprintf("Settings of broker %d differ, so the balancer gives it no replicas", id),
			Detail:   strings.Join(texts, "; "),
			Advice:   drift.Advice(byBroker[id])})
	}
	if len(r.Unheard) == 0 {
		return found
	}
	ids := slices.Sorted(maps.Keys(r.Unheard))
	f := incident.Incident{Kind: incident.KindUncompared, Key: fmt.Sprint(w.NodeID),
		Headline: "Settings cannot be compared",
		Detail: fmt.Sprintf("broker %d does not know those of brokers %v (broker %d: %s)",
			w.NodeID, ids, ids[0], incident.Reason(r.Unheard[ids[0]])),
		Advice: fmt.Sprintf("start these brokers; with ACLs, the brokers' user needs DescribeConfigs on the cluster. "+
			"Only if broker %d is lost for good: `barnabas cluster remove %[1]d`", ids[0])}
	if r.Waiting {
		f.Detail += ". Until it does, it deletes nothing by the retention in its own file, and its disks can fill"
	}
	if r.LacksClocks {
		f.Detail += ". It knows too few clocks to delete anything for its age"
	}
	return append(found, f)
}
