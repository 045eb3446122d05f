package metadata

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// MirrorRecord creates or replaces a mirror. It is a secret.
type MirrorRecord struct{ Mirror }

// RemoveMirrorRecord removes a mirror.
type RemoveMirrorRecord struct{ Name string }

// TopicMirrorRecord replaces Topic.Mirror.
type TopicMirrorRecord struct {
	TopicID protocol.UUID
	TopicMirror
}

// LeaderEpochRecord raises the leader epoch of a partition, and its partition epoch by one. The leader stays.
type LeaderEpochRecord struct {
	TopicID     protocol.UUID
	Partition   int32
	LeaderEpoch int32
}

func (*MirrorRecord) recordType() RecordType       { return typeMirror }
func (*RemoveMirrorRecord) recordType() RecordType { return typeRemoveMirror }
func (*TopicMirrorRecord) recordType() RecordType  { return typeTopicMirror }
func (*LeaderEpochRecord) recordType() RecordType  { return typeLeaderEpoch }

func (r *MirrorRecord) codeFields(c *codec) {
	c.string(&r.Name)
	c.string(&r.From)
	c.string(&r.SourceCluster)
	c.stringMap(&r.Client)
	codeList(c, &r.Topics, 1, c.string)
	codeList(c, &r.Groups, 1, c.string)
	c.bool(&r.ACLs)
	codeInteger(c, &r.ReplicationFactor)
	codeInteger(c, &r.BytesPerSecond)
	codeInteger(c, &r.RefreshMs)
	codeList(c, &r.Positions, 1, c.string)
	codeList(c, &r.Ignored, 1, c.string)
	c.bool(&r.Paused)
	c.bool(&r.Closed)
	codeList(c, &r.Deleted, 18, func(d *DeletedCopy) {
		c.string(&d.Name)
		c.uuid(&d.ID)
		c.bool(&d.WasWritable)
	})
	codeList(c, &r.Dropped, 1, c.string)
	codeInteger(c, &r.Barrier)
	c.stringMap(&r.Kept)
	codeInteger(c, &r.AheadUntilMs)
	codeInteger(c, &r.LastCommand.ID)
	codeInteger(c, &r.LastCommand.Version)
}

func (r *RemoveMirrorRecord) codeFields(c *codec) { c.string(&r.Name) }

func (r *TopicMirrorRecord) codeFields(c *codec) {
	c.uuid(&r.TopicID)
	c.string(&r.Mirror)
	c.string((*string)(&r.State))
	codeInteger(c, &r.Version)
	c.string(&r.Reason)
	c.bool(&r.Anew)
	c.bool(&r.Differs)
	c.bool(&r.Planned)
	codeInteger(c, &r.SwitchedMs)
	c.string(&r.Hole)
	codeInteger(c, &r.HoleMs)
	c.string(&r.StaleKeys)
	codeList(c, &r.Fence, 5, func(f *FenceEntry) {
		c.string(&f.Principal)
		c.string(&f.Host)
		codeByte(c, &f.Operation, 128)
		c.bool(&f.IsDeny)
		codeInteger(c, &f.AtMs)
	})
	c.bool(&r.KeepsOlder)
	codeInteger(c, &r.SinceMs)
	c.stringMap(&r.Settings)
	codeList(c, &r.Partitions, 7, func(p *PartitionMirror) {
		codeInteger(c, &p.CaughtUpMs)
		codeInteger(c, &p.OwnEpoch)
		codeInteger(c, &p.End)
		codeInteger(c, &p.Loss.SourceEnd)
		codeInteger(c, &p.Loss.CompleteMs)
		codeInteger(c, &p.Loss.Aborted)
		codeInteger(c, &p.Loss.FirstAborted)
	})
}

func (r *LeaderEpochRecord) codeFields(c *codec) {
	c.uuid(&r.TopicID)
	codeInteger(c, &r.Partition)
	codeInteger(c, &r.LeaderEpoch)
}

// stringMap encodes or decodes a map in the order of its keys. An empty map is decoded as nil.
func (c *codec) stringMap(v *map[string]string) {
	names := slices.Sorted(maps.Keys(*v))
	codeList(c, &names, 2, func(name *string) {
		c.string(name)
		value := (*v)[*name]
		c.string(&value)
		if c.reads {
			if *v == nil {
				*v = map[string]string{}
			}
			(*v)[*name] = value
		}
	})
}

// setMirror replaces a mirror, or removes it if next is nil.
func (d *Draft) setMirror(name string, next *Mirror) {
	all := slices.DeleteFunc(slices.Clone(d.next.mirrors), func(m *Mirror) bool { return m.Name == name })
	if next != nil {
		all = append(all, next)
	}
	slices.SortFunc(all, func(a, b *Mirror) int { return strings.Compare(a.Name, b.Name) })
	d.next.mirrors = all
	addToSet(&d.mirrors, name)
}

func (d *Draft) setTopicMirror(r *TopicMirrorRecord) error {
	t := d.writableTopic(r.TopicID)
	if t == nil {
		return fmt.Errorf("%w: mirror of topic %s", ErrRecordDoesNotFit, r.TopicID)
	}
	t.Mirror = new(r.TopicMirror)
	return nil
}

func (d *Draft) raiseLeaderEpoch(r *LeaderEpochRecord) error {
	old := d.Topic(r.TopicID).Partition(r.Partition)
	if old == nil || r.LeaderEpoch <= old.LeaderEpoch {
		return fmt.Errorf("%w: leader epoch %d of partition %d of topic %s", ErrRecordDoesNotFit, r.LeaderEpoch, r.Partition, r.TopicID)
	}
	next := *old
	next.LeaderEpoch = r.LeaderEpoch
	next.PartitionEpoch++
	d.writableTopic(r.TopicID).Partitions[r.Partition] = &next
	return nil
}

// IsMirrorRecord reports whether a record of [Image.Records] describes a mirror, or the state of one of its topics.
func IsMirrorRecord(r Record) bool {
	if sealed, ok := r.(*SealedRecord); ok {
		return sealed.ID.Type == typeMirror
	}
	return r.recordType() == typeMirror || r.recordType() == typeTopicMirror
}
