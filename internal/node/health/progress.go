package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
)

// checkDemotions finds the brokers that run but make no progress. A broker also reports its own hanging disk, because no controller
// demotes it if it is alone, if all disks hang, or on another store.
func (w *Watch) checkDemotions(now time.Time) (found []incident.Incident) {
	image := w.Store.Image()
	var ownStall *metadata.Fault
	if w.Stall != nil {
		ownStall = w.Stall()
	}
	for _, b := range image.Brokers() {
		if b.Demotion == nil || b.InControlledShutdown {
			continue
		}
		effect := ". Other brokers have taken the roles that they can"
		if b.Fenced {
			effect = ". It is fenced, and its permissions may be stale"
		}
		found = append(found, brokerFinding(image, b.ID, b.Demotion, now, effect))
	}
	if ownStall != nil && !image.IsDemoted(w.NodeID) {
		effect := ""
		if w.IsWithdrawn != nil && w.IsWithdrawn() {
			effect = ". It has withdrawn from the cluster, and its partitions without another in-sync replica are offline"
		}
		found = append(found, faultFinding("Broker", w.NodeID, ownStall, now, effect))
	}
	return found
}

// checkSoleCopies finds the partitions that a demotion leaves with this broker.
func (w *Watch) checkSoleCopies() []incident.Incident {
	if w.SoleCopies == nil || !w.Store.Image().IsDemoted(w.NodeID) {
		return nil
	}
	names := w.SoleCopies()
	if len(names) == 0 {
		return nil
	}
	// The writes with acks=1 are why the partition stays, but they are not all that a forced move loses. Once the ISR has shrunk to
	// this broker, it acknowledges acks=all alone too. Without that warning, an operator would give up records that count as safe.
	return []incident.Incident{{Kind: incident.KindSoleCopy,
		Headline: fmt.Sprintf("Broker %d is demoted, but keeps %s, because no follower has all records that it has acknowledged with acks=1",
			w.NodeID, incident.Count(len(names), "partition", "partitions")),
		Detail: "the first is " + slices.Min(names),
		Advice: "repair the broker's fault, and nothing is lost. A forced move can lose all that was written to these partitions since " +
			"the fault began, also with acks=all. To force it, stop this broker, and follow the advice for partitions that then have no leader"}}
}

// faultFinding describes the fault of a node. role is "Broker" or "Controller", and effect is empty or begins with a full stop.
func faultFinding(role string, id int32, fault *metadata.Fault, now time.Time, effect string) incident.Incident {
	return incident.Incident{Kind: incident.KindFault, Key: incident.FaultKey(id, role == "Controller"),
		Headline: fmt.Sprintf("%s %d %s%s", role, id, fault.Describe(now), effect),
		Advice:   faultAdvice(role, fault.Cause) + "; it gets its roles back by itself"}
}

func faultAdvice(role string, cause metadata.Cause) string {
	listener := "inter-broker listener"
	if role == "Controller" {
		listener = "controller listener"
	}
	return map[metadata.Cause]string{
		metadata.CauseStalledDisk: "check that disk, and the kernel's log on the node's machine",
		metadata.CauseSlowDisk:    "check the load on that disk, and the limits of its volume",
		metadata.CauseFullDisk:    "make room on that disk",
		metadata.CausePaused:      "check the CPU limit, the swapping and the steal time of the node's machine",
		metadata.CauseUnreachable: "check the firewall in front of the node's " + listener + ", its advertised address and its certificate",
		metadata.CauseIsolated:    "check the node's routes and firewall, and its login at the " + listener + " of the others",
		metadata.CauseStale:       "check the node's log, and its connections to the controllers",
	}[cause]
}

// checkController makes the active controller commit a write, and finds the faults of the voters and the slow brokers. Only a tool,
// a scrape or a slow broker causes that, so that an idle cluster writes no metadata.
func (w *Watch) checkController() (found []incident.Incident) {
	store, ok := w.Store.(metadata.CheckedStore)
	if !ok || w.IsQuorumLost() { // which says more
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), refreshTimeout)
	defer cancel()
	checkup, err := store.Checkup(ctx)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil
	case err != nil && w.isSlow(): // the timeout may be due to this broker
		return w.controllerCheck.last()
	case err != nil:
		subject := "The metadata quorum"
		if id := w.Store.Image().ControllerID(); id >= 0 {
			subject = fmt.Sprintf("The active controller, node %d,", id)
		}
		return []incident.Incident{{Kind: incident.KindCommit,
			Headline: fmt.Sprintf("%s has not committed a write within %v, so leaders, ISRs and ACLs may not change", subject, refreshTimeout),
			Advice:   "check the disks of the controllers, and the network between them"}}
	}
	found = slowBrokerFindings(w.Store.Image(), checkup.SlowBrokers, time.Now())
	machineCauses := []metadata.Cause{metadata.CauseStalledDisk, metadata.CauseSlowDisk, metadata.CausePaused}
	for _, voter := range checkup.VoterFaults {
		// The verdict on a broker also knows its load, and names the faults of its machine.
		if w.Store.Image().Broker(voter.ID) == nil || !slices.Contains(machineCauses, voter.Cause) {
			found = append(found, faultFinding("Controller", voter.ID, &voter.Fault, time.Now(), ""))
		}
	}
	return found
}

func (w *Watch) isSlow() bool {
	return w.LosesMuchTime != nil && w.LosesMuchTime() && !w.Store.Image().IsDemoted(w.NodeID)
}

// checkVoters asks the active controller for the voters that are down or lagging.
func (w *Watch) checkVoters() (found []incident.Incident) {
	store, ok := metadata.Serving(w.Store).(metadata.QuorumStore)
	if !ok {
		return nil
	}
	q := store.Quorum()
	now, ok := controllerTime(q)
	if !ok {
		return nil
	}
	for _, voter := range q.Voters {
		if now.Sub(time.UnixMilli(voter.LastCaughtUp)) >= incident.VoterLag {
			found = append(found, incident.VoterBehind(voter.NodeID))
		}
	}
	return found
}
