package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// readOffsets sets the present offsets of all groups in some topics, and returns what it cannot read.
//
// Callers read the offsets of all their topics before the records of any. An application commits an offset in one topic after it has
// written its results to another. If the results were read first, the offset could be ahead of them, and the restored application would
// never write the missing ones. In this order it can only repeat work.
func (c *Cluster) readOffsets(ctx context.Context, topics []*Topic) (lacks []Lack, warnings []string) {
	if len(topics) == 0 {
		return nil, nil
	}
	listed, err := c.listGroups(ctx) // with an error, it has the groups of the brokers that have responded
	if err == nil {
		err = c.checkCoordinators(ctx)
	}
	if err != nil {
		lacks = append(lacks, newLack("", "the offsets of groups that could not be listed", err))
	}
	var groups []ops.Group
	for _, g := range listed.Sorted() {
		groups = append(groups, Offset{Group: g.Group, IsShare: isShareGroup(g)}.group())
	}
	var ends listing
	if slices.ContainsFunc(listed.Sorted(), isShareGroup) {
		ends = c.listTopics(ctx, namesOf(topics), c.admin().ListEndOffsets) // without an end, the start offset stays
	}
	limited, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	unread, guessed := placeOffsets(topics, ops.FetchOffsets(limited, c.admin().AsClient(), groups...), ends.listed)
	lacks = append(lacks, unread...)
	if len(guessed) == 0 {
		return lacks, nil
	}
	all, _ := c.metadata(ctx) // without it, the warnings remain
	isStateOffline := slices.ContainsFunc(all.Topics[metadata.ShareStateTopic].Partitions.Sorted(), func(p kadm.PartitionDetail) bool { return p.Leader < 0 })
	for _, g := range guessed {
		if isStateOffline {
			lacks = append(lacks, Lack{Topic: g.topic, What: fmt.Sprintf("start offsets of share group %s in %s", g.group, g.topic),
				Why: "a partition of " + metadata.ShareStateTopic + " has no leader; the group will begin at the first record there"})
			continue
		}
		warnings = append(warnings, fmt.Sprintf("share group %s shows no start offset in some partitions of %s, and will begin at their first records",
			g.group, g.topic))
	}
	return lacks, warnings
}

// groupInTopic is a group that reads a topic.
type groupInTopic struct{ group, topic string }

// placeOffsets adds the fetched offsets to their topics. ends were listed before these were fetched. guessed has the share groups that
// were put at the first record of a partition, because their start offset is not known.
func placeOffsets(topics []*Topic, fetched []*ops.GroupOffsets, ends kadm.ListedOffsets) (lacks []Lack, guessed []groupInTopic) {
	byName := map[string]*Topic{}
	for _, t := range topics {
		byName[t.Name] = t
	}
	for _, g := range fetched {
		if g.Err != nil {
			if !errors.Is(g.Err, kerr.GroupIDNotFound) { // it was deleted after it was listed
				lacks = append(lacks, newLack("", "the offsets of group "+g.Group.ID, g.Err))
			}
			continue
		}
		for _, p := range g.Positions {
			t, o := byName[p.Topic], offsetAt(g.Group, p)
			end, hasEnd := ends.Lookup(p.Topic, p.Partition)
			hasEnd = hasEnd && end.Err == nil
			switch {
			case t == nil:
				continue
			case p.Err != nil:
				lacks = append(lacks, newLack(t.Name, fmt.Sprintf("the offset of group %s in %s", o.Group, p.TopicPartition), p.Err))
				continue
			case o.IsShare && o.Offset < 0:
				// No worker has fetched here yet, or the coordinator of the state has not responded: brokers report both alike. A
				// share group without a start offset begins at the end by default, and would skip the jobs that wait.
				o.Offset = 0
				if !hasEnd || end.Offset > 0 {
					guessed = append(guessed, groupInTopic{o.Group, t.Name})
				}
			case o.IsShare && p.Lag == 0 && hasEnd:
				// The stored start offset lies before the records of the last acknowledgement, also in an idle group. A lag of 0
				// says that all records are finished, up to an end that is no earlier than the listed one.
				o.Offset = max(o.Offset, end.Offset)
			case o.Offset < 0:
				continue
			}
			t.Offsets = append(t.Offsets, o)
		}
	}
	return lacks, slices.Compact(guessed)
}

// rewindInRecreated is called after the records have been read, which can be hours after the offsets. If a topic has been deleted and
// created again since it was listed, its offsets may be those of other records. Its groups then begin at the first record, and the
// result has a lack for it.
func (c *Cluster) rewindInRecreated(ctx context.Context, listed kadm.TopicDetails, topics []*Topic) (lacks []Lack) {
	if !slices.ContainsFunc(topics, func(t *Topic) bool { return len(t.Offsets) > 0 }) {
		return nil
	}
	now, _ := c.metadata(ctx) // a cluster that has failed after the last record is no reason to distrust the offsets
	for _, t := range topics {
		if id := now.Topics[t.Name].ID; len(t.Offsets) == 0 || id == (kadm.TopicID{}) || id == listed[t.Name].ID {
			continue
		}
		for i, o := range t.Offsets {
			t.Offsets[i] = Offset{Group: o.Group, Partition: o.Partition, IsShare: o.IsShare}
		}
		lacks = append(lacks, Lack{Topic: t.Name, What: "the offsets of groups in " + t.Name, Why: "the topic was created again after they were read"})
	}
	return lacks
}
