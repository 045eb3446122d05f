package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Offset is the offset that a group has committed in a partition of a topic, or the start offset of a share group there.
type Offset struct {
	Group     string `json:"group"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"` // Kafka Streams, for one, keeps its stream time here
	// End is the partition's high watermark just after the offset was read, if there is metadata. That may name any offset below.
	End int64 `json:"end,omitempty"`
	// IsShare marks a share group. The records that it has finished after its start offset are not saved, and are delivered again.
	IsShare bool `json:"share,omitempty"`
}

// group returns the group of the offset, as package ops needs it.
func (o Offset) group() ops.Group {
	if o.IsShare {
		return ops.Group{ID: o.Group, Type: ops.ShareGroup}
	}
	return ops.Group{ID: o.Group}
}

func isShareGroup(g kadm.ListedGroup) bool { return g.ProtocolType == ops.ShareGroup }

func (c *Cluster) listGroups(ctx context.Context) (kadm.ListedGroups, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	groups, err := c.admin().ListGroups(ctx)
	return groups, wrapError(err, "cannot list groups")
}

// checkCoordinators fails if some groups are on a broker that is down. A list of groups lacks them without an error.
func (c *Cluster) checkCoordinators(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return ops.CheckCoordinators(ctx, c.admin().AsClient())
}

// groupsOf returns the groups that have these offsets, sorted.
func groupsOf(offsets []Offset) (groups []string) {
	for _, o := range offsets {
		groups = append(groups, o.Group)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// presentOffsets returns the offsets that the groups of some others now have in a topic with the given number of partitions. It asks only
// for these, because it is called for each topic, and a group can have offsets in thousands of others.
func (c *Cluster) presentOffsets(ctx context.Context, topic string, partitions int32, others []Offset) (offsets []Offset, _ error) {
	byID := map[string]ops.Group{}
	for _, o := range others {
		byID[o.Group] = o.group()
	}
	var groups []ops.Group
	for _, id := range groupsOf(others) {
		groups = append(groups, byID[id])
	}
	var numbers []int32
	for p := range partitions {
		numbers = append(numbers, p)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	for _, g := range ops.FetchOffsetsIn(ctx, c.admin().AsClient(), map[string][]int32{topic: numbers}, groups...) {
		if g.Err != nil && !errors.Is(g.Err, kerr.GroupIDNotFound) {
			return nil, g.Err
		}
		for _, p := range g.Positions {
			if p.Err != nil {
				return nil, wrapError(p.Err, "cannot read the offset of group %s in %s", g.Group.ID, p.TopicPartition)
			}
			if p.Committed >= 0 {
				offsets = append(offsets, offsetAt(g.Group, p))
			}
		}
	}
	return offsets, nil
}

func offsetAt(g *ops.Group, p ops.Position) Offset {
	return Offset{Group: g.ID, Partition: p.Partition, Offset: p.Committed, Metadata: p.Metadata, IsShare: g.Type == ops.ShareGroup}
}

// checkGroups returns an error if a group whose offsets are to be set has members, or is of a type that has no such offsets.
func checkGroups(t *Topic, listGroups func() (kadm.ListedGroups, error)) error {
	if len(t.Offsets) == 0 {
		return nil
	}
	groups, err := listGroups()
	for _, o := range t.Offsets {
		switch g, known := groups[o.Group]; {
		case !known || g.State == "Dead":
		case g.State != "Empty" && g.State != "":
			return &Error{What: "cannot set offsets in " + t.Name, Why: "group " + o.Group + " has members", Advice: "Stop the group's consumers first."}
		case isShareGroup(g) != o.IsShare:
			return &Error{What: "cannot set offsets in " + t.Name, Why: "group " + o.Group + " is a share group in only one of the two clusters",
				Advice: "Delete the group in the target first."}
		}
	}
	return err
}

// holdAtUnreadRecords changes the positions that would move a group past records that it has not read in this cluster. These
// are the records below bases, the end offsets by partition before the transfer. Such a group keeps its committed offset, or
// begins at the log start offset if it has none. The result has the sorted names of these groups.
func (c *Cluster) holdAtUnreadRecords(ctx context.Context, topic string, bases []int64, positions []Offset) (groups []string, err error) {
	starts, err := c.listPartitionOffsets(ctx, topic, c.admin().ListStartOffsets)
	if err != nil {
		return nil, err
	}
	offsets, err := c.presentOffsets(ctx, topic, int32(len(bases)), positions)
	if err != nil {
		return nil, err
	}
	type key struct {
		group     string
		partition int32
	}
	committed := map[key]Offset{}
	for _, o := range offsets {
		committed[key{o.Group, o.Partition}] = o
	}
	for i, o := range positions {
		own := committed[key{o.Group, o.Partition}]
		if firstUnread := max(own.Offset, starts[o.Partition]); firstUnread < bases[o.Partition] {
			if firstUnread != own.Offset && mayNameOffsets(own.Metadata) {
				own.Metadata = ""
			}
			positions[i] = Offset{Group: o.Group, Partition: o.Partition, Offset: firstUnread, Metadata: own.Metadata, IsShare: o.IsShare}
			groups = append(groups, o.Group)
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups), nil
}

// setOffsets sets the offsets of groups in some topics, and returns by topic for how many groups it has done so.
//
// A group gets its offsets in all these topics at once. A coordinator takes the requests of a connection one after another, and each
// waits for its replicas. It also rejects a change of a share group while another one is under way.
func (c *Cluster) setOffsets(ctx context.Context, byTopic map[string][]Offset) (groups map[string]int, _ error) {
	byGroup, isShare := map[string]kadm.Offsets{}, map[string]bool{}
	for topic, offsets := range byTopic {
		for _, o := range offsets {
			all := byGroup[o.Group]
			all.Add(kadm.Offset{Topic: topic, Partition: o.Partition, At: o.Offset, LeaderEpoch: -1, Metadata: o.Metadata})
			byGroup[o.Group], isShare[o.Group] = all, o.IsShare
		}
	}
	names := slices.Sorted(maps.Keys(byGroup))
	errs := make([]error, len(names))
	ops.Concurrently(names, func(i int, group string) error {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		if isShare[group] {
			errs[i] = c.setStartOffsets(ctx, group, byGroup[group])
		} else {
			errs[i] = c.admin().CommitWithMetadata(ctx, group, byGroup[group])
		}
		return nil // the other groups still need their offsets
	})
	groups = map[string]int{}
	for i, group := range names {
		if errs[i] != nil {
			continue
		}
		for topic := range byGroup[group] {
			groups[topic]++
		}
	}
	if ctx.Err() != nil { // the groups have failed for the same reason
		return groups, cmp.Or(errs...)
	}
	return groups, errors.Join(errs...)
}

// setStartOffsets sets the start offsets of a share group. The first change in a cluster creates the topic for the states of share
// groups, and fails until that has leaders. So errors that can pass are retried.
func (c *Cluster) setStartOffsets(ctx context.Context, group string, offsets kadm.Offsets) error {
	const retryPause = 100 * time.Millisecond
	for {
		err := c.admin().SetStartOffsets(ctx, group, offsets)
		if !kerr.IsRetriable(err) || pace.Sleep(ctx, retryPause) != nil {
			return err
		}
	}
}

// Groups returns the number of groups that have offsets in the topic.
func (t *Topic) Groups() int { return len(groupsOf(t.Offsets)) }

// offsetTranslator translates committed offsets of the source into positions among the records that are transferred: a group
// resumes at the first such record at or after its offset.
type offsetTranslator struct {
	waiting map[int32][]Offset // by partition, in the order of offsets: those above all records so far
	seen    map[int32]int64    // by partition: the number of records so far
	next    map[int32]int64    // by partition: the source offset after the last record so far
	passed  []Offset           // Offset is the number of records before the position
}

func newOffsetTranslator(offsets []Offset) *offsetTranslator {
	m := &offsetTranslator{waiting: map[int32][]Offset{}, seen: map[int32]int64{}, next: map[int32]int64{}}
	for _, o := range slices.SortedFunc(slices.Values(offsets), func(a, b Offset) int { return cmp.Compare(a.Offset, b.Offset) }) {
		o.End = max(o.End, o.Offset) // a group can commit an offset beyond the end
		m.waiting[o.Partition] = append(m.waiting[o.Partition], o)
	}
	return m
}

// add takes the source offset of the next record of a partition, and returns the number of records before it.
func (m *offsetTranslator) add(partition int32, offset int64) (index int64) {
	index = m.seen[partition]
	m.seen[partition]++
	m.next[partition] = offset + 1
	for len(m.waiting[partition]) > 0 && m.waiting[partition][0].Offset <= offset {
		o := m.waiting[partition][0]
		o.Offset = index
		m.passed = append(m.passed, o)
		m.waiting[partition] = m.waiting[partition][1:]
	}
	return index
}

// hasNoGaps reports whether the records of a partition have had all offsets from 0 on, at least up to end.
func (m *offsetTranslator) hasNoGaps(partition int32, end int64) bool {
	return m.seen[partition] == m.next[partition] && m.seen[partition] >= end
}

// positions returns all offsets as numbers of records. A group that has read everything is behind the last record.
func (m *offsetTranslator) positions() []Offset {
	all := slices.Clone(m.passed)
	for partition, waiting := range m.waiting {
		for _, o := range waiting {
			o.Offset = m.seen[partition]
			all = append(all, o)
		}
	}
	return all
}
