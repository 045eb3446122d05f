package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
)

// slownessInterval is how often a broker that loses much time asks the controller whether its peers do better.
const slownessInterval = 10 * time.Second

// slownessState has the controller's last response about this broker.
type slownessState struct {
	asked time.Time
	found []finding
}

// brokerFinding describes the fault of a broker. It says so if writes wait for a slow one.
func brokerFinding(image *metadata.Image, id int32, fault *metadata.Fault, now time.Time, effect string) finding {
	f := faultFinding("Broker", id, fault, now, effect)
	if fault.IsSlow() && isInAnyISR(image, id) {
		f.cause = fmt.Sprintf("Writes wait for broker %d, which %s%s", id, fault.Describe(now), effect)
	}
	return f
}

func isInAnyISR(image *metadata.Image, id int32) bool {
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.InISR(id) {
				return true
			}
		}
	}
	return false
}

// slowBrokerFindings describes the slow brokers that keep their roles.
func slowBrokerFindings(image *metadata.Image, slow []metadata.BrokerFault, now time.Time) (found []finding) {
	for _, b := range slow {
		f := brokerFinding(image, b.ID, &b.Fault, now, ". It keeps its roles, because the cluster needs it or barnabas.demote.slow.brokers is off")
		f.do = faultAdvice("Broker", b.Cause)
		found = append(found, f)
	}
	return found
}

// checkOwnSlowness lets a slow broker that keeps its roles log that. The metadata has no record of it, and tools get it from
// checkController.
func (w *Watch) checkOwnSlowness(now time.Time) []finding {
	if w.LosesMuchTime == nil || !w.LosesMuchTime() || w.Store.Image().IsDemoted(w.NodeID) {
		w.slowness.found = nil
		return nil
	}
	if now.Sub(w.slowness.asked) < slownessInterval {
		return w.slowness.found
	}
	w.slowness.asked = now
	ctx, cancel := context.WithTimeout(context.Background(), refreshTimeout)
	defer cancel()
	found := w.checkController(ctx)
	hasTimedOut := slices.ContainsFunc(found, func(f finding) bool { return f.key == incident.KindCommit })
	if !hasTimedOut { // which is common on a slow broker
		w.slowness.found = slices.DeleteFunc(found, func(f finding) bool { return f.key != incident.FaultKey(w.NodeID, false) })
	}
	return w.slowness.found
}
