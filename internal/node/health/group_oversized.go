package health

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
)

// maxOversizedGroups limits the incidents of checkOversizedGroups.
const maxOversizedGroups = 10

// checkOversizedGroups reports the groups whose assignment does not fit into a batch of the offsets topic.
func (w *Watch) checkOversizedGroups() (found []incident.Incident) {
	if w.OversizedGroups == nil {
		return nil
	}
	groups := w.OversizedGroups()
	for _, g := range groups[:min(len(groups), maxOversizedGroups)] {
		setting := w.settingThatLimitsGroups(g.LimitBytes)
		found = append(found, incident.Incident{Kind: incident.KindOversized, Key: hashKey(g.Group),
			Subject:  incident.Subject{Group: g.Group},
			Names:    []acl.Resource{acl.Group(g.Group)},
			Headline: "The assignment of a group is too large",
			Summary:  "has an assignment that exceeds " + setting,
			Detail: fmt.Sprintf("the members and the assignment of group %.200q take up to %d bytes, and %s is %d. The members get UNKNOWN_SERVER_ERROR",
				g.Group, g.Bytes, setting, g.LimitBytes),
			Advice: fmt.Sprintf("raise %s to at least %d, or give the group fewer members or topics; then restart consumers that have ended",
				setting, g.Bytes),
			LastSeen: g.Last})
	}
	return found
}

// settingThatLimitsGroups names the setting from which the offsets topic has its largest batch. A setting of the topic overrides
// that of the broker, so it would not help to raise the latter.
func (w *Watch) settingThatLimitsGroups(limitBytes int) string {
	settings := w.Store.Image().Config(metadata.TopicResource, group.OffsetsTopic)
	if int64(limitBytes) < int64(w.Config().Topic(settings).MaxMessageSize) {
		return "segment.bytes of the topic " + group.OffsetsTopic
	}
	if _, isSet := settings["max.message.bytes"]; isSet {
		return "max.message.bytes of the topic " + group.OffsetsTopic
	}
	return "message.max.bytes"
}
