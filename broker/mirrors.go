package broker

import (
	"context"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Mirrors copies topics from other clusters; see package internal/node/mirror.
type Mirrors interface {
	// Command is an [admin.MirrorCommands].
	Command(ctx context.Context, command string, client map[string]string, validateOnly bool) (string, error)
	// Status returns this broker's view of all mirrors as JSON, without the topics and groups that are hidden.
	Status(isHidden func(acl.Resource) bool) string
	Incidents() []incident.Incident
	WriteMetrics(*exposition.Writer)
}

func (b *Broker) mirrorCommands() admin.MirrorCommands {
	if b.opts.Mirrors == nil {
		return nil
	}
	return b.opts.Mirrors.Command
}

func (b *Broker) mirrorIncidents() []incident.Incident {
	if b.opts.Mirrors == nil {
		return nil
	}
	return b.opts.Mirrors.Incidents()
}

// mirrorStatusEntries answers [metadata.MirrorStatusName].
func (b *Broker) mirrorStatusEntries(r *network.Request) []config.Entry {
	if b.opts.Mirrors == nil {
		return nil
	}
	status := b.opts.Mirrors.Status(func(name acl.Resource) bool { return !b.Decide(r, acl.DescribeConfigs, name).Allowed })
	return protocol.DocumentEntries(metadata.MirrorStatusName, status)
}

// mirrorLogConfig returns the settings for the logs of a mirror topic. A topic that has stopped copying may hold the only copy of
// its records, so nothing is deleted from it. A copied retention may be out of date, so the source's log start offset takes its place.
func mirrorLogConfig(c log.Config, m *metadata.TopicMirror, values map[string]string) *log.Config {
	c.Mirror = true
	if values["retention.ms"] == m.Settings["retention.ms"] {
		c.RetentionAge = -1
	}
	if values["retention.bytes"] == m.Settings["retention.bytes"] {
		c.RetentionSize = -1
	}
	if m.State != metadata.Mirroring {
		c.RetentionAge, c.RetentionSize, c.MinCompactLag = -1, -1, log.Forever
	}
	return &c
}
