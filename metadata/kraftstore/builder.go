package kraftstore

import (
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftlog"
	"github.com/barnabas-broker/barnabas/protocol"
)

// imageBuilder applies records of the log to a draft of the next image.
type imageBuilder struct {
	draft    *metadata.Draft
	features []metadata.FeatureRange // the feature levels that this program supports
	changed  bool                    // the image differs from the one before
	// early buffers partitions that arrived before a lower-numbered one, by topic id and partition number. A
	// snapshot lists the partitions of a topic in any order, but an image must not have gaps.
	early map[protocol.UUID]map[int32]*metadata.Partition
}

func newBuilder(base *metadata.Image, features []metadata.FeatureRange) *imageBuilder {
	return &imageBuilder{draft: metadata.NewDraft(base), features: features, early: map[protocol.UUID]map[int32]*metadata.Partition{}}
}

// apply applies one record.
func (b *imageBuilder) apply(record kraftlog.Record) error {
	b.changed = true
	switch r := record.(type) {
	case *kraftlog.Partition:
		return b.putPartition(r)
	case *kraftlog.PartitionChange:
		p := b.draft.Topic(r.TopicID).Partition(r.Partition)
		if p == nil {
			return fmt.Errorf("%w: change of partition %d of topic %s", metadata.ErrRecordDoesNotFit, r.Partition, r.TopicID)
		}
		return b.draft.PutPartition(r.TopicID, r.Partition, r.Apply(p))
	case *kraftlog.ClearEligible:
		return b.clearEligible(r)
	case *metadata.FeatureRecord:
		if err := checkFeature(b.features, r); err != nil {
			return err
		}
		return b.draft.Apply(r)
	case metadata.Record:
		return b.draft.Apply(r)
	}
	return fmt.Errorf("%w: %T", kraftlog.ErrNewer, record)
}

// putPartition sets the whole state of a partition, or buffers it until all lower-numbered partitions have arrived.
func (b *imageBuilder) putPartition(r *kraftlog.Partition) error {
	topic := b.draft.Topic(r.TopicID)
	if topic == nil || r.Number < 0 {
		return fmt.Errorf("%w: partition %d of topic %s", metadata.ErrRecordDoesNotFit, r.Number, r.TopicID)
	}
	if int(r.Number) > len(topic.Partitions) {
		if b.early[r.TopicID] == nil {
			b.early[r.TopicID] = map[int32]*metadata.Partition{}
		}
		b.early[r.TopicID][r.Number] = &r.State
		return nil
	}
	if err := b.draft.PutPartition(r.TopicID, r.Number, &r.State); err != nil {
		return err
	}
	early := b.early[r.TopicID]
	for n := r.Number + 1; early[n] != nil; n++ {
		if err := b.draft.PutPartition(r.TopicID, n, early[n]); err != nil {
			return err
		}
		delete(early, n)
	}
	if len(early) == 0 {
		delete(b.early, r.TopicID)
	}
	return nil
}

func (b *imageBuilder) clearEligible(r *kraftlog.ClearEligible) error {
	type change struct {
		topic  protocol.UUID
		number int32
		state  *metadata.Partition
	}
	var changes []change
	for t := range b.draft.Topics() {
		if r.Topic != "" && r.Topic != t.Name {
			continue
		}
		for n, p := range t.Partitions {
			if next := r.Apply(p); next != p {
				changes = append(changes, change{topic: t.ID, number: int32(n), state: next})
			}
		}
	}
	for _, c := range changes {
		if err := b.draft.PutPartition(c.topic, c.number, c.state); err != nil {
			return err
		}
	}
	return nil
}

// finish returns the next image, and what differs from the one before.
func (b *imageBuilder) finish(version int64) (*metadata.Image, *metadata.Delta, error) {
	for id, partitions := range b.early {
		return nil, nil, fmt.Errorf("%w: topic %s has a gap in its partition numbers, with %d partitions after the gap",
			metadata.ErrRecordDoesNotFit, id, len(partitions))
	}
	image, delta := b.draft.Finish(version)
	return image, delta, nil
}

// checkFeature returns an error if this program does not support the level of a feature.
func checkFeature(supported []metadata.FeatureRange, r *metadata.FeatureRecord) error {
	if r.Level == 0 {
		return nil
	}
	i := slices.IndexFunc(supported, func(f metadata.FeatureRange) bool { return f.Name == r.Name })
	if i < 0 {
		return fmt.Errorf("%w: the cluster has the feature %s at level %d, which this program does not know", kraftlog.ErrNewer, r.Name, r.Level)
	}
	if f := supported[i]; r.Level < f.Min || r.Level > f.Max {
		return fmt.Errorf("%w: the cluster has %s at level %d, and this program supports the levels %d to %d",
			protocol.ErrUnsupportedVersion, r.Name, r.Level, f.Min, f.Max)
	}
	return nil
}
