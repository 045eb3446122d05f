package broker

import (
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// mirrorLogConfig returns the settings for the logs of a mirror topic. A topic that has stopped copying may hold the only copy of
// its records, so nothing is deleted from it. A copied retention may be out of date, so the source's log start offset takes its place,
// unless the topic does not follow that offset.
func mirrorLogConfig(c log.Config, m *metadata.TopicMirror, values map[string]string) *log.Config {
	c.Mirror = true
	if values["retention.ms"] == m.Settings["retention.ms"] && !m.KeepsOlder {
		c.RetentionAge = -1
	}
	if values["retention.bytes"] == m.Settings["retention.bytes"] && !m.KeepsOlder {
		c.RetentionSize = -1
	}
	if m.State != metadata.Mirroring {
		c.RetentionAge, c.RetentionSize, c.MinCompactLag = -1, -1, log.Forever
	}
	return &c
}
