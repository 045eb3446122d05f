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

// findFewReplicas finds the topics that the loss of one broker would hit, although the cluster has enough brokers to prevent that.
// A topic has one replica if it is older than the second broker. It needs both of two replicas if it had three when it got
// min.insync.replicas=2, and has lost one by a reassignment. checkInternalTopics covers the internal topics.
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
	wantsOne := w.Config().ReplicaDefaults().Factor == 1
	var single, withoutSpare []string
	for t := range image.Topics() {
		if metadata.IsInternal(t.Name) {
			continue
		}
		fewest := brokers + 1
		for _, p := range t.Partitions {
			fewest = min(fewest, len(p.Replicas)-len(p.Removing))
		}
		switch {
		case fewest == 1 && !wantsOne:
			single = append(single, t.Name)
		case fewest == 2 && strings.TrimSpace(image.Config(metadata.TopicResource, t.Name)["min.insync.replicas"]) == "2":
			withoutSpare = append(withoutSpare, t.Name)
		}
	}
	if len(single) > 0 {
		first := slices.Min(single)
		advice := suggest.Command("barnabas cluster reassign %s --replicas %d --execute", first, min(brokers, 3)).String() + " adds replicas"
		if brokers >= 3 { // with two replicas, the setting would stop writes at each restart
			advice += fmt.Sprintf(", and then %s makes acks=all wait for two of them",
				suggest.Command("barnabas config set topic %s min.insync.replicas=2", first))
		}
		found = append(found, incident.Incident{Kind: incident.KindFewReplicas, Key: "one", Names: []acl.Resource{acl.Topic(first)},
			Headline: incident.Count(len(single), "topic has", "topics have") + " one replica, so a dead disk would lose records",
			Detail:   "the first is " + first,
			Advice:   advice + "; if one is enough for your topics, set default.replication.factor=1"})
	}
	if len(withoutSpare) > 0 {
		first := slices.Min(withoutSpare)
		found = append(found, incident.Incident{Kind: incident.KindFewReplicas, Key: "two", Names: []acl.Resource{acl.Topic(first)},
			Headline: incident.Count(len(withoutSpare), "topic has", "topics have") + " no replica to spare, so a restart would stop writes",
			Detail:   "the first is " + first + ", with two replicas and min.insync.replicas=2",
			Advice: fmt.Sprintf("add a third replica, or accept writes to one copy with %s",
				suggest.Command("barnabas config set topic %s min.insync.replicas=1", first))})
	}
	return found
}
