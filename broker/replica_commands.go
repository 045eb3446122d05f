package broker

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/replication"
)

// applyDeltaToLocalReplicas applies a metadata change to the replicas of this broker and their settings.
func (b *Broker) applyDeltaToLocalReplicas(d *metadata.Delta, image *metadata.Image) {
	settingsOf := b.topicSettings(image)
	if b.updateHighestDurability(d) { // first, so that no new durable topic is served before the state topics are durable
		b.Replicas.Configure(settingsOf, stateTopics...)
	}
	if b.mustReconcile.Load() {
		b.reconcileReplicas(d, image)
	} else if !b.node.IsDirected() {
		b.Replicas.Apply(replication.CommandsFor(d.ReplicaCommands(b.NodeID), b.NodeID), settingsOf)
		b.node.StartWantedMoves()
		if slices.ContainsFunc(d.Partitions, func(p metadata.PartitionDelta) bool {
			return p.After.Leader == b.NodeID && p.LeaderChanged() && len(p.After.Replicas) > 1
		}) {
			b.fetches.HurryFollowers()
		}
	}
	if b.directed != nil {
		for _, t := range slices.Concat(d.TopicsCreated, d.TopicsDeleted) {
			b.Replicas.Configure(settingsOf, t.Name)
		}
	}
	for _, r := range d.Configs {
		switch {
		case r.Type == metadata.TopicResource:
			b.Replicas.Configure(settingsOf, r.Name)
		case d.ReconfiguresBrokers(r) && (r.Name == "" || r.Name == b.nodeName()):
			b.Replicas.Configure(settingsOf)
		}
	}
}

// logConfigOf returns the settings of a topic's logs, with the longest retention that this broker knows of.
func (b *Broker) logConfigOf(image *metadata.Image, topic string) *log.Config {
	own := image.Config(metadata.TopicResource, topic)
	values := own
	if b.opts.TopicOverrides != nil {
		values = b.opts.TopicOverrides(image, topic)
	}
	return b.drift.Report().Floor.Apply(b.Config().Topic(values), own)
}

// longestRecordAge returns for how long a topic can keep a record. Retention deletes only whole segments, so that includes segment.ms.
func (b *Broker) longestRecordAge(topic string) time.Duration {
	image := b.Image()
	if image.Topic(topic) == nil {
		return 0
	}
	c := b.logConfigOf(image, topic)
	if !c.Delete || c.RetentionAge < 0 || c.RetentionAge > log.Forever-c.SegmentAge {
		return log.Forever
	}
	return c.RetentionAge + c.SegmentAge
}

func (b *Broker) topicSettings(image *metadata.Image) func(topic string) replication.TopicSettings {
	return func(topic string) replication.TopicSettings {
		values := image.Config(metadata.TopicResource, topic)
		logConfig := b.logConfigOf(image, topic)
		if image.Topic(topic) == nil { // on ZooKeeper, a replica can come before its topic, and outlast the topic and its settings
			logConfig = drift.KeepAll().Apply(logConfig, nil)
		}
		if durable := b.durabilityOf(image, topic); durable != logConfig.Durable {
			raised := *logConfig // topics without overrides share one configuration
			raised.Durable = durable
			logConfig = &raised
		}
		if t := image.Topic(topic); t.IsEncrypted() || image.LacksKey(t) {
			encrypted := *logConfig
			encrypted.Cipher, encrypted.SealedOnly, encrypted.LacksKey = t.Cipher, t.SealedOnly, !t.IsEncrypted()
			logConfig = &encrypted
		}
		if t := image.Topic(topic); t.IsMirror() {
			logConfig = b.mirrorLogConfig(*logConfig, t.Mirror, values)
		}
		return replication.TopicSettings{Log: logConfig, MinInSyncReplicas: b.Config().TopicMinInsyncReplicas(values),
			HasForeignEligible: image.Feature(metadata.EligibleReplicasFeature) > 0 && b.opts.Store.Supports(metadata.Levels) != nil}
	}
}
