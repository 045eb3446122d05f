package ops

import (
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// Kinds of problems that only a client derives.
const (
	kindVoter       = "voter"
	kindUnderMinISR = "under-min-isr"
)

// Symptoms is what a client can see of a cluster's problems without the brokers' lists of incidents.
type Symptoms struct {
	NoQuorum     bool
	Down         []int32 // brokers that are fenced or do not respond
	VotersBehind []int32
	// A partition is counted once, in the first of these that fits.
	Leaderless  PartitionTally
	Offline     PartitionTally
	UnderMinISR PartitionTally
	Behind      PartitionTally
}

// Symptoms returns the symptoms in the state.
func (s *State) Symptoms() (seen Symptoms) {
	for _, b := range s.Brokers {
		if !b.Live {
			seen.Down = append(seen.Down, b.ID)
		}
	}
	seen.NoQuorum = s.Quorum != nil && s.Quorum.Leader < 0
	if s.Quorum != nil && !seen.NoQuorum {
		for _, v := range s.Quorum.Voters {
			if !v.InSync {
				seen.VotersBehind = append(seen.VotersBehind, v.ID)
			}
		}
	}
	for i := range s.Partitions {
		switch p := &s.Partitions[i]; {
		case p.Leader < 0:
			seen.Leaderless.Add(p)
		case p.Offline:
			seen.Offline.Add(p)
		case len(p.ISR) < p.MinISR:
			seen.UnderMinISR.Add(p)
		case !p.Moving && len(Without(p.Replicas, p.ISR)) > 0:
			seen.Behind.Add(p)
		}
	}
	return seen
}

// Problems returns the incidents that the brokers have reported, and one for each symptom that these do not cover, in the
// order of [incident.Compare].
//
// A symptom is not covered if the brokers are Apache Kafka's, if the user may not ask for incidents or may not see the topic
// that one names, or if the cluster has not noticed yet that a broker is dead.
func Problems(reported []incident.Incident, seen Symptoms) []incident.Incident {
	all := slices.Clone(reported)
	add := func(key, cause, do string) {
		if !slices.ContainsFunc(reported, func(i incident.Incident) bool { return i.Key == key }) {
			all = append(all, incident.Incident{Key: key, Cause: cause, Do: do})
		}
	}
	addTally := func(key string, t PartitionTally, problem, do string) {
		if t.Count > 0 {
			add(key, fmt.Sprintf("%s %s: the first is %s-%d",
				incident.Count(t.Count, "partition has", "partitions have"), problem, t.first.Topic, t.first.Partition), do)
		}
	}
	if seen.NoQuorum {
		add(incident.KindQuorum, "What the brokers say of brokers and partitions may be old: the metadata quorum has no leader", "start the controllers")
	}
	// A node with a fault runs, and its incident says more.
	hasFault := func(id int32) bool { return reportsFault(reported, id) }
	for _, id := range slices.DeleteFunc(slices.Clone(seen.Down), hasFault) {
		add(fmt.Sprint(incident.KindBroker, " ", id), fmt.Sprintf("Broker %d is down or does not respond", id), "start it; its log says why it stopped")
	}
	for _, id := range slices.DeleteFunc(slices.Clone(seen.VotersBehind), hasFault) {
		add(fmt.Sprint(kindVoter, " ", id), fmt.Sprintf("Voter %d of the metadata quorum is down or lagging", id), "start it, or wait until it has caught up")
	}
	listBehind := "`barnabas topic describe --under-replicated` lists the partitions"
	if !slices.ContainsFunc(reported, func(i incident.Incident) bool { return i.Kind() == incident.KindFault }) {
		listBehind = "start the brokers that are down; " + listBehind
	}
	addTally(incident.KindLeaderless, seen.Leaderless, "no leader", "start the brokers that have the replicas; `barnabas topic describe --unavailable` lists them")
	addTally(incident.KindOffline, seen.Offline, "gone offline, because the leader's disk failed or was replaced", "read the log of the leader")
	addTally(kindUnderMinISR, seen.UnderMinISR, "fewer replicas in sync than min.insync.replicas", listBehind)
	addTally(incident.KindBehind, seen.Behind, "a replica that is not in sync", listBehind)
	slices.SortStableFunc(all, incident.Compare)
	return all
}

// reportsFault reports whether an incident says that a node makes no progress, as a broker or as a voter.
func reportsFault(reported []incident.Incident, node int32) bool {
	return slices.ContainsFunc(reported, func(i incident.Incident) bool {
		return i.Key == incident.FaultKey(node, false) || i.Key == incident.FaultKey(node, true)
	})
}

// IsAboutAvailability reports whether a problem is about a node or a replica that is missing. A restart or a move causes such
// problems, so a command that waits for the cluster waits for their end. The others need an operator.
func IsAboutAvailability(problem incident.Incident) bool {
	switch problem.Kind() {
	case incident.KindQuorum, incident.KindBroker, incident.KindLeaderless, incident.KindOffline, incident.KindBehind, kindVoter, kindUnderMinISR,
		incident.KindFault, incident.KindCommit:
		return true
	}
	return false
}
