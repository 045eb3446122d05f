package mirror

import (
	"context"
	"maps"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the part of a mirror's plan that only a failback needs.

// settingsHere returns the effective values of a topic of this cluster.
func (c *creation) settingsHere(topic string, keys []string) map[string]string {
	values := map[string]string{}
	for _, e := range c.Config().DescribeTopic(c.image.Config(metadata.TopicResource, topic), keys) {
		values[e.Name] = text(e.Value)
	}
	return values
}

// reversalOf returns the change that makes a topic the copy. The topic keeps its settings, because the controller takes only
// what the source changes after change.Settings, and the protections that only the source has.
func (c *creation) reversalOf(change metadata.MirrorTopicChange) metadata.MirrorTopicChange {
	here := c.settingsHere(change.Name, topicKeys(config.MirrorAlways, config.MirrorIfTrue))
	change.KeepsOlder = c.image.IsTiered(change.Name) || mirrorapi.RetainsLonger(here, change.Settings)
	for _, key := range topicKeys(config.MirrorIfTrue) {
		if metadata.IsTrue(here[key]) {
			change.DefaultKeys = append(change.DefaultKeys, key) // the topic needs no new setting
		} else if change.Settings[key] != "" {
			c.notef("%s gets %s=true from the source", change.Name, key)
		}
	}
	return change
}

// comparedSettings returns the values of a reversed topic for the keys that a mirror copies, apart from protections.
func (c *creation) comparedSettings(change metadata.MirrorTopicChange) (source, here map[string]string) {
	source = map[string]string{}
	for key := range c.image.Config(metadata.TopicResource, change.Name) {
		source[key] = ""
	}
	maps.Copy(source, change.Settings)
	return source, c.settingsHere(change.Name, topicKeys(config.MirrorAlways, config.MirrorIfSet))
}

// planReversal compares the two sites, and says what each reversed partition gives up.
//
// That is an estimate from the ends that the source's switch has noted. The topics still take writes here, so the exact
// truncation is planned only when they are read-only.
func (c *creation) planReversal(ctx context.Context, states map[string]mirrorapi.TopicState) error {
	source, here := sitesOf(&c.Mirror, c.image, c.view)
	here.Deleted = map[protocol.UUID]bool{}
	for _, d := range c.image.SortedDeletedTopics() {
		here.Deleted[d.Topic.ID] = true
	}
	var atSource []protocol.TopicPartition
	own, reversed := map[protocol.TopicPartition]bool{}, map[string]metadata.MirrorTopicChange{}
	for _, change := range c.reversed {
		reversed[change.Name] = change
		theirs, ours := source.Topics[change.Name], here.Topics[change.Name]
		theirs.TakenOverAt = states[change.Name].Ends
		theirs.Settings, ours.Settings = c.comparedSettings(change)
		source.Topics[change.Name], here.Topics[change.Name] = theirs, ours
		for n := range int32(len(c.image.Topic(change.Name).Partitions)) {
			tp := protocol.TopicPartition{Topic: change.Name, Partition: n}
			own[tp], atSource = true, append(atSource, tp)
		}
	}
	starts := c.listLocalOffsets(ctx, c.image, own, log.TimestampEarliest, readUncommitted)
	ends := c.listLocalOffsets(ctx, c.image, own, log.TimestampLatest, readUncommitted)
	theirs, err := c.source.listBounds(ctx, c.view, atSource)
	if err != nil {
		return err
	}
	for _, tp := range atSource {
		start, hasStart := starts[tp]
		if end, hasEnd := ends[tp]; hasStart && hasEnd {
			here.Topics[tp.Topic].Logs[tp.Partition] = metadata.OffsetRange{From: start, To: end}
		} else {
			c.notef("%v has no reachable leader, so it is unknown what it gives up", tp)
		}
		if bounds, ok := theirs[tp]; ok {
			source.Topics[tp.Topic].Logs[tp.Partition] = metadata.OffsetRange{From: bounds.start.Offset, To: bounds.end.Offset}
		}
	}
	c.report.Differences = mirrorapi.Compare(source, here)
	byTopic := map[string][]mirrorapi.Difference{}
	for _, d := range c.report.Differences {
		byTopic[d.Topic] = append(byTopic[d.Topic], d)
	}
	for i, row := range c.report.TopicStates {
		if change, ok := reversed[row.Name]; ok {
			c.describeReversed(&c.report.TopicStates[i], change, here.Topics[row.Name], byTopic[row.Name])
			c.estimateRemoteTruncations(&c.report.TopicStates[i], states[row.Name])
		}
	}
	return nil
}

// estimateRemoteTruncations is step.planRemoteTruncations without the reads of the logs.
func (c *creation) estimateRemoteTruncations(row *mirrorapi.Topic, atSource mirrorapi.TopicState) {
	for i, p := range row.Led {
		if first, ok := atSource.FirstAborted[p.Partition]; ok {
			truncateBeforeTransaction(&row.Led[i], remoteLogOf(c.image, c.image.Topic(row.Name).ID, p.Partition), first)
		}
	}
}

// describeReversed gives the row of a topic the truncations that follow from its differences.
func (c *creation) describeReversed(row *mirrorapi.Topic, change metadata.MirrorTopicChange, here mirrorapi.SiteTopic, differences []mirrorapi.Difference) {
	cuts, hasNewer := map[int32]mirrorapi.Truncation{}, false
	for n, offsets := range here.Logs {
		cuts[n] = mirrorapi.Truncation{Offset: offsets.To, HasOnlyCopy: true, HasOnlyOlder: true}
	}
	for _, d := range differences {
		cut := cuts[d.Partition]
		if d.Kind == mirrorapi.NewerHere {
			cut.Offset, hasNewer = d.Offsets.From, true
		} else if d.Kind == mirrorapi.OlderHere && !change.KeepsOlder {
			cut.Start = d.Offsets.To
		}
		cuts[d.Partition] = cut
	}
	count := len(c.image.Topic(row.Name).Partitions)
	isCompacted := c.Config().Topic(c.image.Config(metadata.TopicResource, row.Name)).Compact || row.Name == metadata.SchemasTopic
	row.ID = here.ID.String()
	row.Reason, row.KeepsOlder = "it becomes read-only here", change.KeepsOlder
	switch {
	case count > int(change.Partitions):
		row.Anew, row.Reason = true, "it is saved whole, deleted and copied anew, because it has more partitions here"
	case isCompacted && hasNewer:
		row.Anew, row.Reason = true, "it is saved whole, deleted and copied anew, because it is compacted"
	case change.KeepsOlder:
		row.Reason += ", and keeps its older records"
	}
	for n := range int32(count) {
		if offsets, ok := here.Logs[n]; ok {
			p := mirrorapi.Partition{Partition: n, Start: offsets.From, HighWatermark: offsets.To, End: offsets.To, SourceEnd: -1, Truncation: cuts[n]}
			p.Truncation.Anew = row.Anew
			row.Led = append(row.Led, p)
		}
	}
}
