package backup

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// The brokers of a target create their audit topic, and write to it from their first second on. So it is never empty, and cannot be
// deleted. Nor may it get records from elsewhere: its readers would take them for events of this cluster.

const auditTopicKey = "barnabas.audit.topic"

// auditTopic returns the name of the cluster's audit topic, or "". It does not ask if none of some names is that of an existing topic.
// If the user may not read the settings of brokers, the topic counts as any other, which rejects a restore once it has records.
func (c *Cluster) auditTopic(ctx context.Context, existing kadm.TopicDetails, names []string) string {
	if !slices.ContainsFunc(names, existing.Has) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	settings, _ := c.admin().SettingsOfAnyBroker(ctx, auditTopicKey)
	return settings[auditTopicKey]
}

// leaveOutAuditTopic warns that the records of the audit topic are not written. It returns an error instead if the user has asked for
// that topic by its name, and not by a pattern. remedy may be empty.
func (p *Plan) leaveOutAuditTopic(name string, patterns []string, remedy string) error {
	why := "it is the audit topic of the target, which only its brokers write"
	if remedy != "" {
		why += "; " + remedy
	}
	if slices.Contains(patterns, name) {
		return &Error{What: "cannot write to " + name, Why: why}
	}
	p.Warnings = append(p.Warnings, name+" is left out: "+why)
	return nil
}

// keepsPresentRecords reports whether it is sure that a topic would not lose a record at once if one of its settings had another value.
func (c *Cluster) keepsPresentRecords(ctx context.Context, topic, key, value string) bool {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	edit := editThatSets(kmsg.ConfigResourceTypeTopic, topic, map[string]string{key: value})
	loss, err := ops.FindRetentionLoss(ctx, c.admin().AsClient(), []ops.ConfigEdit{edit}, time.Now())
	return err == nil && loss.IsEmpty()
}
