package health

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/metadata"
)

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
