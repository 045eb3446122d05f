package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The kinds of failure domains: sets of brokers that fail together.
const (
	rackDomain    = "rack"
	machineDomain = "machine"
)

// placement has the facts that decide which losses a cluster survives.
type placement struct {
	image  *metadata.Image
	voters []int32 // of the metadata quorum; nil with ZooKeeper
	minISR func(topic string) int
}

// placementRisk is a failure domain whose loss would stop writes, although the loss of any one of its brokers would not.
type placementRisk struct {
	domain  string
	brokers []int32 // sorted
	// hasQuorum is true if the other voters are no majority.
	hasQuorum bool
	// partitions counts those that would have fewer than min.insync.replicas. movable counts those of them for which the present brokers
	// allow a safe assignment.
	partitions, movable int
}

// risks returns the risks among domains, which has the domain of each broker. A broker without an entry shares its domain with no other.
// The cost is one pass over the partitions, and none if no two brokers share a domain.
//
// It leaves out topics that need each of their replicas, dedicated controllers and ZooKeeper.
func (p placement) risks(domains map[int32]string) (risks []placementRisk) {
	members, usable := map[string][]int32{}, map[string]int{}
	drained := p.image.DrainedBrokers()
	for _, id := range slices.Sorted(maps.Keys(domains)) {
		members[domains[id]] = append(members[domains[id]], id)
		if !slices.Contains(drained, id) {
			usable[domains[id]]++
		}
	}
	if len(members) == len(domains) {
		return nil
	}
	partitions, movable := map[string]int{}, map[string]int{}
	for t := range p.image.Topics() {
		needed := max(1, p.minISR(t.Name))
		for _, partition := range t.Partitions {
			replicas := partition.Replicas
			if len(partition.Removing) > 0 { // the target of a reassignment counts
				replicas = slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return slices.Contains(partition.Removing, id) })
			}
			spare := len(replicas) - needed
			for _, domain := range crowdedDomains(replicas, spare, domains) {
				partitions[domain]++
				if capacity(usable, spare) >= len(replicas) {
					movable[domain]++
				}
			}
		}
	}
	withQuorum := crowdedDomains(p.voters, (len(p.voters)-1)/2, domains)
	for _, domain := range slices.Sorted(maps.Keys(members)) {
		r := placementRisk{domain: domain, brokers: members[domain], hasQuorum: slices.Contains(withQuorum, domain),
			partitions: partitions[domain], movable: movable[domain]}
		if r.hasQuorum || r.partitions > 0 {
			risks = append(risks, r)
		}
	}
	return risks
}

// crowdedDomains returns the domains that have more of the nodes than can be spared. If no node can be spared, no placement is better than
// another, and there is no such domain.
func crowdedDomains(nodes []int32, spare int, domains map[int32]string) (crowded []string) {
	if spare < 1 {
		return nil
	}
	for i, id := range nodes {
		domain, isKnown := domains[id]
		earlier := 0
		for _, other := range nodes[:i] {
			if domains[other] == domain {
				earlier++
			}
		}
		if isKnown && earlier == spare {
			crowded = append(crowded, domain)
		}
	}
	return crowded
}

// capacity returns how many replicas of one partition fit into domains of these sizes, with at most perDomain in each.
func capacity(sizes map[string]int, perDomain int) (total int) {
	for _, size := range sizes {
		total += min(size, perDomain)
	}
	return total
}

// racksOf returns the racks of the brokers that have one.
func racksOf(image *metadata.Image) map[int32]string {
	racks := map[int32]string{}
	for _, b := range image.Brokers() {
		if b.Rack != "" {
			racks[b.ID] = b.Rack
		}
	}
	return racks
}

// machinesOf returns the names of the machines. It returns none if all brokers share one that no setting names: such a cluster is for
// development.
func machinesOf(known map[int32]drift.Machine) map[int32]string {
	names, distinct, isStated := map[int32]string{}, map[string]bool{}, false
	for id, m := range known {
		names[id], distinct[m.Name], isStated = m.Name, true, isStated || m.IsStated
	}
	if len(distinct) == 1 && !isStated {
		return nil
	}
	return names
}

// placementRisks returns the present risks for a kind of domain. Any goroutine may call it.
func (w *Watch) placementRisks(kind string) []placementRisk {
	if w.MinISR == nil {
		return nil
	}
	p := placement{image: w.Store.Image(), minISR: w.MinISR}
	if store, ok := metadata.Serving(w.Store).(metadata.QuorumStore); ok {
		for _, v := range store.LocalQuorum().Voters {
			p.voters = append(p.voters, v.NodeID)
		}
	}
	if kind == rackDomain {
		return p.risks(racksOf(p.image))
	}
	return p.risks(machinesOf(w.Settings().Machines))
}

// checkPlacement finds the racks and the machines whose loss would stop writes.
func (w *Watch) checkPlacement() (found []incident.Incident) {
	for _, kind := range []string{rackDomain, machineDomain} {
		for _, r := range w.placementRisks(kind) {
			found = append(found, describePlacementRisk(kind, r))
		}
	}
	return found
}

func describePlacementRisk(kind string, r placementRisk) incident.Incident {
	var effects, advice []string
	if r.hasQuorum {
		effects = append(effects, "the metadata quorum would have no majority")
	}
	if r.partitions > 0 {
		effects = append(effects, incident.Count(r.partitions, "partition", "partitions")+" would have fewer than min.insync.replicas")
	}
	switch {
	case kind == machineDomain: // the balancer knows only racks
		advice = append(advice, "move these brokers, one at a time, until each has a machine of its own")
	case r.hasQuorum:
		advice = append(advice, "no reassignment can change the quorum, so move a voter to another rack; three voters need three racks")
	case r.movable < r.partitions:
		advice = append(advice, "the other racks have too few brokers, so move or add a broker to a further rack")
	}
	if kind == rackDomain && r.movable > 0 {
		advice = append(advice, "`barnabas cluster balance` plans a reassignment that spreads the replicas over the racks")
	}
	return incident.Incident{Kind: incident.KindPlacement, Key: kind + " " + hashKey(r.domain),
		Headline: fmt.Sprintf("The loss of %s %.100q would stop writes", kind, r.domain),
		Detail:   fmt.Sprintf("without its brokers %v, %s", r.brokers, strings.Join(effects, ", and ")),
		Advice:   strings.Join(advice, "; ")}
}
