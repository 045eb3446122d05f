package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// responseGracePeriod is how long the settings of another broker may be unknown before that is an incident.
const responseGracePeriod = 30 * time.Second

// checkSettingsDrift finds the brokers whose settings differ from the cluster's, or are not known. It uses no state of the watch.
func (w *Watch) checkSettingsDrift() (found []finding) {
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
		found = append(found, finding{key: fmt.Sprint(incident.KindSettings, " ", id), broker: &id, do: drift.Advice(byBroker[id]),
			cause: fmt.Sprintf("Settings of broker %d differ, so the balancer gives it no replicas: %s", id, strings.Join(texts, "; ")),
			over:  fmt.Sprintf("The settings of broker %d agree with the others again", id)})
	}
	if len(r.Unheard) == 0 {
		return found
	}
	ids := slices.Sorted(maps.Keys(r.Unheard))
	f := finding{key: fmt.Sprint(incident.KindUncompared, " ", w.NodeID), gracePeriod: responseGracePeriod,
		tentative: true, over: "The settings of the other brokers are known",
		cause: fmt.Sprintf("Settings cannot be compared: broker %d does not know those of brokers %v (broker %d: %s)",
			w.NodeID, ids, ids[0], incident.Reason(r.Unheard[ids[0]])),
		do: "start these brokers, or remove one that is lost for good with `barnabas cluster remove BROKER`; " +
			"with ACLs, the brokers' user needs DescribeConfigs on the cluster"}
	if r.Waiting {
		f.cause += ". Until it does, it deletes nothing by the retention in its own file, and its disks can fill"
	}
	if r.LacksClocks {
		f.cause += ". It knows too few clocks to delete anything for its age"
	}
	return append(found, f)
}
