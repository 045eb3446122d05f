package node

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// deletionSlack is for how long, beyond the interval of its checks, a running broker may keep a segment that has expired.
const deletionSlack = time.Hour

// lastActivity returns about when the last run on these directories has ended: the newest change of an entry, such as a checkpoint.
func lastActivity(fsys env.FS, dirs []string) (last time.Time) {
	for _, dir := range dirs {
		entries, _ := fsys.ReadDir(dir) // it may not exist
		for _, e := range entries {
			if info, err := e.Info(); err == nil && info.ModTime().After(last) {
				last = info.ModTime()
			}
		}
	}
	return last
}

// withEvidentRetention returns the configuration for the broker. Apache Kafka and earlier versions leave no record of their retention.
// But if a segment had long expired by the default when such a run ended, that run had a longer one, and the default would now delete
// what it kept. How much longer is unknown, so an unlimited retention is held. Segments that have expired since then prove nothing.
func (n *Node) withEvidentRetention(ctx context.Context, lastRun *protectionFile) (*config.Config, error) {
	const key = "log.retention.ms"
	c := n.opts.Config
	unlimited := c.WithHeldRetention(map[string]string{key: "-1"})
	if (lastRun != nil && lastRun.Retention != nil) || n.logs.Count() == 0 || unlimited == c {
		return c, nil
	}
	if err := n.catchUp(ctx); err != nil {
		return nil, err
	}
	image := n.store.Image()
	now := c.WithStored(image, n.NodeID())
	if now.IsSet(key) {
		return c, nil
	}
	expired := n.holds.lastActive.Add(-deletionSlack).Add(-c.Broker().Log.RetentionCheckInterval).Add(-now.Topic(nil).RetentionAge)
	for l := range n.logs.Logs() {
		topic := l.Partition().Topic
		own := image.Config(metadata.TopicResource, topic)
		if _, hasOwn := own["retention.ms"]; hasOwn || image.Topic(topic) == nil || !now.Topic(own).Delete || l.Size() == 0 {
			continue
		}
		if timeMs, _, err := l.RetentionFigures(l.LocalStartOffset()); err == nil && timeMs < expired.UnixMilli() {
			return unlimited, nil
		}
	}
	return c, nil
}
