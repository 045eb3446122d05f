package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/metadata"
)

// growthAdvice is for a topic that is still to get replicas.
const growthAdvice = "the cluster adds the missing replicas when enough brokers run, and their disks, their memory and the limits of tenants have room"

// weakTopics has the names of the topics that the loss of one broker would hit.
type weakTopics struct {
	growing      []string // they are still to get replicas; see [metadata.TopicMarks.Replicas]
	single       []string // they have one replica, and keep it
	pair         []string // they have two replicas and no marks, so they may be older than the third broker
	withoutSpare []string // they need both of two replicas
	unprotected  []string // they have three or more replicas, and a minimum of 1 that no one has chosen
}

// sortWeakTopics leaves out what the operator has chosen for the brokers. checkInternalTopics covers the replicas of internal topics.
func sortWeakTopics(image *metadata.Image, brokers int, chosen metadata.ReplicaDefaults) (weak weakTopics) {
	for t := range image.Topics() {
		fewest := metadata.SafeReplicas
		for _, p := range t.Partitions {
			fewest = min(fewest, len(p.Replicas)-len(p.Removing))
		}
		marks := image.Marks(t.ID)
		minISR, isStored := image.Config(metadata.TopicResource, t.Name)[metadata.MinISRKey]
		isLeftAtOne := !isStored && !chosen.HasMinISR && marks.MinISR == 0
		has := t.FewestReplicas()
		switch {
		case isLeftAtOne && min(fewest, has) == metadata.SafeReplicas:
			weak.unprotected = append(weak.unprotected, t.Name)
		case metadata.IsInternal(t.Name):
		case has < marks.Replicas && (chosen.Factor == 0 || has < int(chosen.Factor)):
			weak.growing = append(weak.growing, t.Name)
		case fewest == 1 && chosen.Factor != 1:
			weak.single = append(weak.single, t.Name)
		case fewest == 2 && strings.TrimSpace(minISR) == "2" && !image.HasDefaultMinISR(t):
			weak.withoutSpare = append(weak.withoutSpare, t.Name)
		case fewest == 2 && isLeftAtOne && chosen.Factor == 0 && brokers >= metadata.SafeReplicas:
			weak.pair = append(weak.pair, t.Name)
		}
	}
	return weak
}

// findFewReplicas finds the topics that the loss of one broker would hit, in a cluster of several brokers.
func (w *Watch) findFewReplicas(image *metadata.Image) (found []incident.Incident) {
	drained, brokers := image.DrainedBrokers(), 0
	for _, b := range image.Brokers() {
		if !slices.Contains(drained, b.ID) {
			brokers++
		}
	}
	if brokers < 2 || w.Config == nil {
		return nil
	}
	chosen := w.Config().ReplicaDefaults()
	chosen.HasMinISR = w.Config().IsChosen(metadata.MinISRKey)
	weak := sortWeakTopics(image, brokers, chosen)
	add := func(key string, topics []string, problem string, explain func(first string) (detail, advice string)) {
		if len(topics) > 0 {
			first := slices.Min(topics)
			detail, advice := explain(first)
			found = append(found, incident.Incident{Kind: incident.KindFewReplicas, Key: key, Names: []acl.Resource{acl.Topic(first)},
				Headline: incident.Count(len(topics), "topic has", "topics have") + " " + problem, Detail: "the first is " + first + detail, Advice: advice})
		}
	}
	addReplicas := func(first string) string {
		advice := suggest.Command("barnabas cluster reassign %s --replicas %d --execute", first, min(brokers, metadata.SafeReplicas)).String() +
			" adds replicas"
		// With two replicas, the setting would stop writes at each restart.
		if brokers >= metadata.SafeReplicas && !image.HasDefaultMinISR(image.Topic(first)) {
			advice += fmt.Sprintf(", and then %s makes acks=all wait for two of them",
				suggest.Command("barnabas config set topic %s min.insync.replicas=2", first))
		}
		return advice
	}
	add("growing", weak.growing, "not got all replicas yet", func(string) (string, string) {
		return "", growthAdvice + "; if fewer are enough for your topics, set default.replication.factor"
	})
	add("one", weak.single, "one replica, so a dead disk would lose records", func(first string) (string, string) {
		return "", addReplicas(first) + "; if one is enough for your topics, set default.replication.factor=1"
	})
	add("pair", weak.pair, "two replicas, so one broker alone can acknowledge records", func(first string) (string, string) {
		return "", addReplicas(first) + "; if two are enough for your topics, set default.replication.factor=2"
	})
	add("two", weak.withoutSpare, "no replica to spare, so a restart would stop writes", func(first string) (string, string) {
		return ", with two replicas and min.insync.replicas=2", fmt.Sprintf("add a third replica, or accept writes to one copy with %s",
			suggest.Command("barnabas config set topic %s min.insync.replicas=1", first))
	})
	add("minimum", weak.unprotected, "min.insync.replicas=1 by default, so one broker alone can acknowledge records", func(first string) (string, string) {
		return "", fmt.Sprintf("%s makes acks=all wait for two replicas; if one is enough, choose the value 1 for the topic or for the cluster",
			suggest.Command("barnabas config set topic %s min.insync.replicas=2", first))
	})
	return found
}
