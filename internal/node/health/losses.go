package health

import (
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// maxNamedLosses limits the partitions that checkLosses names.
const maxNamedLosses = 5

// topicLoss is a loss with the id of its topic, because another topic can get the name.
type topicLoss struct {
	log.Loss
	topicID protocol.UUID
}

// NoteLosses keeps those losses of the start that nothing repairs: no other replica, no mirror and no object store has the records. It
// is called once, before the broker serves.
func (w *Watch) NoteLosses(losses []log.Loss) {
	image := w.Store.Image()
	for _, l := range losses {
		t, p := image.Topic(l.Partition.Topic), image.Partition(l.Partition)
		if p == nil || len(p.Replicas) != 1 || !p.HasReplica(w.NodeID) {
			continue
		}
		isMirrored := t.Mirror != nil && t.Mirror.Mirror != ""
		remote := image.RemoteLog(metadata.PartitionID{TopicID: t.ID, Partition: l.Partition.Partition})
		if !isMirrored && remote.NextOffset() < l.To {
			w.Logger.Error("the only replica of a partition has lost records", "partition", l.Partition, "firstOffset", l.From, "lastOffset", l.To-1)
			w.losses = append(w.losses, topicLoss{l, t.ID})
		}
	}
}

// checkLosses reports what NoteLosses has kept, unless the topic was deleted since.
func (w *Watch) checkLosses() []incident.Incident {
	var texts []string
	var names []acl.Resource
	image, count := w.Store.Image(), 0
	for _, l := range w.losses {
		if t := image.Topic(l.Partition.Topic); t == nil || t.ID != l.topicID {
			continue
		}
		count++
		if count <= maxNamedLosses {
			texts = append(texts, fmt.Sprintf("%s from offset %d to %d", l.Partition, l.From, l.To-1))
			names = append(names, acl.Topic(l.Partition.Topic))
		}
	}
	if count == 0 {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindLost, Names: names,
		Headline: "The only replica of " + incident.Count(count, "partition", "partitions") + " has started with fewer records than it had stored",
		Detail:   "files were removed or damaged: " + strings.Join(texts, ", "),
		Advice: "the broker's log names all partitions. New records can get the lost offsets, so check the offsets of the groups. " +
			"A copy of the files can overwrite those records: before you put one back, see 'The only replica has lost records' " +
			"in docs/guides/troubleshooting.md. The next start ends this incident"}}
}

// checkInternalCleanup finds the internal topics from which retention can delete state that is still needed. AlterConfigs replaces
// all settings of a topic, so a tool that sets one removes the others.
func (w *Watch) checkInternalCleanup() (found []incident.Incident) {
	if w.Config == nil {
		return nil
	}
	image, c := w.Store.Image(), w.Config()
	names := []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic}
	if len(c.Broker().HTTPListeners) > 0 {
		names = append(names, metadata.SchemasTopic)
	}
	for _, name := range names {
		if image.Topic(name) == nil {
			continue
		}
		settings := c.Topic(image.Config(metadata.TopicResource, name))
		isSafe, fault, repair := settings.Compact, "is not compacted", "cleanup.policy=compact"
		hasRetention := settings.Delete && (settings.RetentionAge >= 0 || settings.RetentionSize >= 0)
		if settings.Compact && hasRetention {
			isSafe, fault = false, "has delete in its cleanup.policy"
		}
		if name == metadata.ShareStateTopic { // its coordinator deletes what is no longer needed
			isSafe, fault, repair = settings.RetentionAge < 0, "has a retention time", "retention.ms=-1"
		}
		if !isSafe {
			found = append(found, incident.Incident{Kind: incident.KindCleanup, Key: name, Subject: incident.Subject{Topic: name},
				Headline: fmt.Sprintf("%s %s, so retention can delete records that are still needed", name, fault),
				Advice: fmt.Sprintf("run %s, and check the topic's other settings: "+
					"a tool that sends AlterConfigs removes all that it does not name", suggest.Command("barnabas config set topic %s %s", name, repair))})
		}
	}
	return found
}
