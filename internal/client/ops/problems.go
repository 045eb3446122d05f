package ops

import (
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// Symptoms is what a client can see of a cluster's problems without the brokers' lists of incidents.
type Symptoms struct {
	NoQuorum     bool
	Down         []int32 // brokers that are fenced or do not respond
	VotersBehind []int32
	Unreported   []int32 // brokers that run, but have not sent their incidents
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
	seen.Unreported = s.Unreported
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
	add := func(i incident.Incident) {
		if !incident.Contains(reported, i.Kind, i.Key) {
			all = append(all, i)
		}
	}
	addTally := func(kind incident.Kind, t PartitionTally, problem, advice string) {
		if t.Count > 0 {
			add(incident.Incident{Kind: kind, Headline: incident.Count(t.Count, "partition has ", "partitions have ") + problem,
				Detail: fmt.Sprintf("the first is %s-%d", t.first.Topic, t.first.Partition), Advice: advice})
		}
	}
	if seen.NoQuorum {
		add(incident.Incident{Kind: incident.KindQuorum, Headline: "What the brokers say of brokers and partitions may be old",
			Detail: "the metadata quorum has no leader", Advice: "start the controllers"})
	}
	for _, id := range seen.Down {
		if key := fmt.Sprint(id); !incident.Contains(reported, incident.KindStopped, key) {
			add(incident.Incident{Kind: incident.KindBroker, Key: key, Headline: fmt.Sprintf("Broker %d is down or does not respond", id),
				Advice: "start it; its log says why it stopped"})
		}
	}
	if len(seen.Unreported) > 0 {
		all = append(all, incident.Incident{Kind: incident.KindUnchecked, Key: "unreported", Advice: "ask again; if this stays, read the log there",
			Headline: "The problems of " + incident.NameBrokers(seen.Unreported) + " are not known"})
	}
	for _, id := range seen.VotersBehind {
		add(incident.VoterBehind(id))
	}
	listBehind := "`barnabas topic describe --under-replicated` lists the partitions"
	if !slices.ContainsFunc(reported, func(i incident.Incident) bool { return i.Kind == incident.KindFault }) {
		listBehind = "start the brokers that are down; " + listBehind
	}
	addTally(incident.KindLeaderless, seen.Leaderless, "no leader", "start the brokers that have the replicas; `barnabas topic describe --unavailable` lists them")
	addTally(incident.KindOffline, seen.Offline, "gone offline, because the leader's disk failed or was replaced", "read the log of the leader")
	addTally(incident.KindUnderMinISR, seen.UnderMinISR, "fewer replicas in sync than min.insync.replicas", listBehind)
	addTally(incident.KindBehind, seen.Behind, "a replica that is not in sync", listBehind)
	return incident.Arrange(all)
}
