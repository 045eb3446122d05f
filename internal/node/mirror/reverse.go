package mirror

import (
	"context"
	"math"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the part of a mirror's plan that only a failback needs.

// compareRetention compares a limit of this cluster with the source's setting. A negative limit is none.
func compareRetention(here int64, atSource string) (differs, isLonger bool) {
	theirs, err := strconv.ParseInt(strings.TrimSpace(atSource), 10, 64)
	if err != nil {
		return false, false
	}
	if here < 0 {
		here = math.MaxInt64
	}
	if theirs < 0 {
		theirs = math.MaxInt64
	}
	return here != theirs, here > theirs
}

// withOwnRetention lets a reversed topic keep its retention. The two sites may have different amounts of disk.
func (c *creation) withOwnRetention(change metadata.MirrorTopicChange) metadata.MirrorTopicChange {
	here := c.Config().Topic(c.image.Config(metadata.TopicResource, change.Name))
	limits := map[string]int64{"retention.ms": here.RetentionAge.Milliseconds(), "retention.bytes": here.RetentionSize}
	if here.RetentionAge < 0 {
		limits["retention.ms"] = -1
	}
	for _, key := range sortedKeys(limits) {
		differs, isLonger := compareRetention(limits[key], change.Settings[key])
		if differs {
			change.OwnKeys, change.KeepsOlder = append(change.OwnKeys, key), change.KeepsOlder || isLonger
			c.notef("%s keeps %s=%d here, and the source has %s", change.Name, key, limits[key], change.Settings[key])
		}
	}
	if policy := change.Settings["cleanup.policy"]; strings.Contains(policy, "compact") && !here.Compact {
		c.notef("%s gets cleanup.policy=%s from the source, so compaction removes its older records of each key", change.Name, policy)
	}
	return change
}

// planReversal compares the two sites, and says what each reversed partition gives up.
//
// That is an estimate from the ends that the source's switch has noted. The topics still take writes here, so the exact
// truncation is planned only when they are read-only.
func (c *creation) planReversal(ctx context.Context, states map[string]mirrorapi.TopicState) error {
	source, here := sitesOf(&c.Mirror, c.image, c.view)
	var atSource []protocol.TopicPartition
	own, reversed := map[protocol.TopicPartition]bool{}, map[string]metadata.MirrorTopicChange{}
	for _, change := range c.reversed {
		reversed[change.Name] = change
		topic := source.Topics[change.Name]
		topic.TakenOverAt = states[change.Name].Ends
		source.Topics[change.Name] = topic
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
		}
	}
	return nil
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
