package positions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// maxNamedMembers bounds the note on one group.
const maxNamedMembers = 5

// lowerTimeout limits the wait for the coordinators' writes. The write of a share state has no timeout of its own. If the followers
// hung, the operator's request would otherwise wait for the whole outage, also after its sender has given up.
const lowerTimeout = 30 * time.Second

// errSharesLoading comes with the notes on all other groups.
var errSharesLoading = protocol.Errorf(protocol.ErrCoordinatorLoadInProgress, "The states of some share groups are being loaded.")

// Coordinators are those of one broker. All fields are required.
type Coordinators struct {
	Groups *group.Coordinator
	Shares *sharestate.Coordinator
	Image  func() *metadata.Image
	Logger *slog.Logger
}

// shortened is a live or deleted topic with the ends of some partitions.
type shortened struct {
	*metadata.Topic
	ends      map[int32]int64
	isDeleted bool
	isDropped bool // the step deletes it with its offsets; only in a plan
}

// step has the topics of an operator's step.
type step struct {
	image  *metadata.Image
	topics map[protocol.UUID]shortened
}

// newStep leaves out the topics that the image lacks.
func newStep(image *metadata.Image, ends adminapi.LogEnds) step {
	s := step{image, map[protocol.UUID]shortened{}}
	for text, partitions := range ends {
		id, _ := protocol.ParseUUID(text)
		if d := image.DeletedTopic(id); d != nil {
			s.topics[id] = shortened{Topic: d.Topic, ends: partitions, isDeleted: true}
		} else if t := image.TopicByID(id); t != nil {
			s.topics[id] = shortened{Topic: t, ends: partitions}
		}
	}
	return s
}

// endOf is a [coordinator.LogEnds].
func (s step) endOf(name string, id protocol.UUID, partition int32) (coordinator.LogEnd, bool) {
	t := s.topics[idOf(s.image, name, id)]
	if t.isDropped {
		return coordinator.LogEnd{Offset: -1}, true // each offset is beyond this end, also 0
	}
	offset, ok := t.ends[partition]
	p := t.Partition(partition)
	if !ok || offset < 0 || p == nil {
		return coordinator.LogEnd{}, false
	}
	return coordinator.LogEnd{Offset: offset, NextLeaderEpoch: p.LeaderEpoch + 1, IsDeleted: t.isDeleted}, true
}

// idOf gives an offset without a topic id that of the live topic.
func idOf(image *metadata.Image, name string, id protocol.UUID) protocol.UUID {
	if id.IsZero() && image.Topic(name) != nil {
		return image.Topic(name).ID
	}
	return id
}

// Plan is the handler of [adminapi.GroupsBeyondEnds].
func (c Coordinators) Plan(_ context.Context, may adminapi.Filter, in adminapi.GroupsQuestion) ([]adminapi.GroupNote, error) {
	s := newStep(c.Image(), in.Ends)
	for _, text := range in.Dropped {
		id, _ := protocol.ParseUUID(text)
		if t, ok := s.topics[id]; ok {
			t.isDropped = true
			s.topics[id] = t
		}
	}
	notes, err := c.describe(s, "is", in.WereServed)
	return slices.DeleteFunc(notes, func(n adminapi.GroupNote) bool {
		return !may(acl.Describe, acl.Group(n.Group)) || !may(acl.Describe, acl.Topic(n.Topic))
	}), err
}

// Lower applies the rule to the groups of this broker, and logs them. After an error it must be called again.
//
// isCurrent reports whether a topic is still in the state of the step. The coordinators call it at the moment of the change, because
// afterwards a high offset is one that a client has committed for new records.
func (c Coordinators) Lower(ctx context.Context, ends adminapi.LogEnds, isCurrent func(protocol.UUID) bool) (
	notes []adminapi.GroupNote, covered adminapi.Coverage, err error) {
	s := newStep(c.Image(), ends)
	if notes, err = c.describe(s, "was", false); err != nil && !errors.Is(err, errSharesLoading) { // the coverage shows that
		return nil, covered, err
	}
	endOf := func(name string, id protocol.UUID, partition int32) (coordinator.LogEnd, bool) {
		end, ok := s.endOf(name, id, partition)
		return end, ok && isCurrent(idOf(s.image, name, id))
	}
	for _, n := range notes { // first, because a failure may leave some of them lowered
		c.Logger.Warn("lowering a group to the end of a shortened log", "group", n.Group, "topic", n.Topic, "note", n.Text)
	}
	ctx, cancel := context.WithTimeout(ctx, lowerTimeout)
	defer cancel()
	offsets, offsetsErr := c.Groups.Lower(ctx, endOf)
	shares, sharesErr := c.Shares.Lower(ctx, endOf)
	if err := cmp.Or(offsetsErr, sharesErr); err != nil {
		return nil, covered, err
	}
	return notes, adminapi.Coverage{Offsets: offsets, ShareStates: shares}, nil
}

// describe names the groups beyond the ends, and their members. With allMembers it names those of the other groups of the topics too.
func (c Coordinators) describe(s step, tense string, allMembers bool) ([]adminapi.GroupNote, error) {
	offsets, err := c.Groups.FindBeyond(s.endOf)
	if err != nil {
		return nil, err
	}
	notes := s.summarize(offsets, "group", tense)
	topicOf := map[string]string{} // by group
	for _, n := range notes {
		topicOf[n.Group] = n.Topic
	}
	if allMembers {
		var names []string
		for _, t := range s.topics {
			names = append(names, t.Name)
		}
		for topic, groups := range c.Groups.Subscribers(names) {
			for _, id := range groups {
				topicOf[id] = max(topicOf[id], topic)
			}
		}
	}
	for id, topic := range topicOf {
		if members := c.Groups.Consumers(id); len(members) > 0 {
			named := members[:min(len(members), maxNamedMembers)]
			text := fmt.Sprintf("the running members of group %.250s must stop, or they can skip new records: %.1000s%s",
				id, strings.Join(named, ", "), formatMore(" and %d more", len(members)-len(named)))
			notes = append(notes, adminapi.GroupNote{Group: id, Topic: topic, Text: text})
		}
	}
	shares, err := c.Shares.FindBeyond(s.endOf)
	if err != nil {
		err = errSharesLoading
	}
	return append(notes, s.summarize(shares, "share group", tense)...), err
}

// summarize returns one note for each group and topic.
func (s step) summarize(all []coordinator.Beyond, kind, tense string) (notes []adminapi.GroupNote) {
	compare := func(a, b coordinator.Beyond) int {
		return cmp.Or(strings.Compare(a.Group, b.Group), slices.Compare(a.TopicID[:], b.TopicID[:]), cmp.Compare(a.Partition, b.Partition))
	}
	slices.SortFunc(all, compare)
	all = slices.CompactFunc(all, func(a, b coordinator.Beyond) bool { return compare(a, b) == 0 })
	for len(all) > 0 {
		first, count := all[0], 1
		for count < len(all) && all[count].Group == first.Group && all[count].TopicID == first.TopicID {
			count++
		}
		all = all[count:]
		t, ok := s.topics[first.TopicID]
		if !ok {
			continue
		}
		more := formatMore(", and likewise in %d more of its partitions", count-1)
		text := fmt.Sprintf("the offset of %s %.250s in %s-%d %s lowered from %d to %d%s",
			kind, first.Group, t.Name, first.Partition, tense, first.Offset, first.End, more)
		if t.isDropped {
			text = fmt.Sprintf("%s %.250s loses its offset in %s-%d, which is %d%s, because the topic is copied anew; "+
				"it gets another one only if the mirror copies one from the source", kind, first.Group, t.Name, first.Partition, first.Offset, more)
		}
		notes = append(notes, adminapi.GroupNote{Group: first.Group, Topic: t.Name, Text: text})
	}
	return notes
}

func formatMore(format string, count int) string {
	if count == 0 {
		return ""
	}
	return fmt.Sprintf(format, count)
}

// LowerRecord applies the rule to a record of __consumer_offsets or __share_group_state, for a cluster that is restored with an image.
// It returns the group and the new value, or nil if the record stays as it is.
func LowerRecord(restored *metadata.Image, topic string, key, value []byte) (groupID string, lowered []byte) {
	// A partition of which the store has nothing comes back empty. A deleted topic is left to its undelete.
	endOf := func(name string, id protocol.UUID, partition int32) (coordinator.LogEnd, bool) {
		l := restored.RemoteLog(metadata.PartitionID{TopicID: idOf(restored, name, id), Partition: partition})
		return coordinator.LogEnd{Offset: l.NextOffset()}, restored.DeletedTopic(id) == nil
	}
	if topic == metadata.ShareStateTopic {
		return sharestate.LowerRecord(key, value, endOf)
	}
	return group.LowerRecord(key, value, endOf)
}
