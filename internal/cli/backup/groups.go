package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Offset is the offset that a group has committed in a partition of a topic.
type Offset struct {
	Group     string `json:"group"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"` // Kafka Streams, for one, keeps its stream time here
	// End is the partition's high watermark just after the offset was read, if there is metadata. That may name any offset below.
	End int64 `json:"end,omitempty"`
}

func (c *Cluster) listGroups(ctx context.Context) (kadm.ListedGroups, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	groups, err := c.admin().ListGroups(ctx)
	return groups, wrapError(err, "cannot list groups")
}

// offsetReader reads the offsets of all groups in one topic after another. It asks all groups only once, because the work
// would otherwise grow with the product of topics and groups. So it misses a group that has its first offset in a topic later.
type offsetReader struct {
	groupsByTopic map[string][]string // nil before the first read
	lacks         []Lack              // the groups that could not be listed or asked, whose topics are therefore not known
}

// read returns the present offsets in a topic. Callers read them before the records, so that a group may read a record twice
// in the target, but never skips one.
func (r *offsetReader) read(ctx context.Context, source *Cluster, topic string) ([]Offset, error) {
	if r.groupsByTopic == nil {
		r.findGroups(ctx, source)
	}
	offsets, err := source.committedOffsets(ctx, topic, r.groupsByTopic[topic]...)
	if err == nil {
		err = source.addEnds(ctx, topic, offsets)
	}
	if err != nil {
		return nil, err
	}
	return offsets, nil
}

// findGroups finds the groups that have offsets in each topic.
func (r *offsetReader) findGroups(ctx context.Context, source *Cluster) {
	r.groupsByTopic = map[string][]string{}
	groups, err := source.listGroups(ctx) // with an error, it has the groups of the brokers that have responded
	if err != nil {
		r.lacks = append(r.lacks, newLack("", "the offsets of groups that could not be listed", err))
	}
	ctx, cancel := context.WithTimeout(ctx, source.Timeout)
	defer cancel()
	fetched := source.admin().FetchManyOffsets(ctx, groups.Groups()...)
	for _, group := range slices.Sorted(maps.Keys(fetched)) {
		resp := fetched[group]
		if resp.Err != nil && !errors.Is(resp.Err, kerr.GroupIDNotFound) {
			r.lacks = append(r.lacks, newLack("", "the offsets of group "+group, resp.Err))
			continue
		}
		for topic := range resp.Fetched {
			r.groupsByTopic[topic] = append(r.groupsByTopic[topic], group)
		}
	}
}

// groupsOf returns the groups that have these offsets, sorted.
func groupsOf(offsets []Offset) (groups []string) {
	for _, o := range offsets {
		groups = append(groups, o.Group)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// committedOffsets returns the offsets of some groups in a topic.
func (c *Cluster) committedOffsets(ctx context.Context, topic string, groups ...string) (offsets []Offset, err error) {
	if len(groups) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	for group, resp := range c.admin().FetchManyOffsets(ctx, groups...) {
		if resp.Err != nil && !errors.Is(resp.Err, kerr.GroupIDNotFound) {
			return nil, wrapError(resp.Err, "cannot read the offsets of group %s", group)
		}
		for _, o := range resp.Fetched[topic] {
			if o.Err != nil {
				return nil, wrapError(o.Err, "cannot read the offset of group %s in %s-%d", group, topic, o.Partition)
			}
			if o.At >= 0 {
				offsets = append(offsets, Offset{Group: group, Partition: o.Partition, Offset: o.At, Metadata: o.Metadata})
			}
		}
	}
	slices.SortFunc(offsets, func(a, b Offset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Partition, b.Partition))
	})
	return offsets, nil
}

// checkGroupsEmpty returns an error if a group whose offsets are to be committed has members.
func checkGroupsEmpty(t *Topic, listGroups func() (kadm.ListedGroups, error)) error {
	if len(t.Offsets) == 0 {
		return nil
	}
	groups, err := listGroups()
	for _, o := range t.Offsets {
		if g, known := groups[o.Group]; known && g.State != "Empty" && g.State != "Dead" && g.State != "" {
			return &Error{What: "cannot set offsets in " + t.Name, Why: "group " + o.Group + " has members", Advice: "Stop the group's consumers first."}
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
	offsets, err := c.committedOffsets(ctx, topic, groupsOf(positions)...)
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
			positions[i] = Offset{Group: o.Group, Partition: o.Partition, Offset: firstUnread, Metadata: own.Metadata}
			groups = append(groups, o.Group)
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups), nil
}

// commitOffsets commits offsets, and returns for how many groups it has done so.
func (c *Cluster) commitOffsets(ctx context.Context, topic string, offsets []Offset) (groups int, err error) {
	byGroup := map[string]kadm.Offsets{}
	for _, o := range offsets {
		all := byGroup[o.Group]
		all.Add(kadm.Offset{Topic: topic, Partition: o.Partition, At: o.Offset, LeaderEpoch: -1, Metadata: o.Metadata})
		byGroup[o.Group] = all
	}
	var errs []error
	for group, all := range byGroup {
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		err := c.admin().CommitWithMetadata(limited, group, topic, all[topic])
		cancel()
		if err == nil {
			groups++
		}
		errs = append(errs, err)
	}
	return groups, errors.Join(errs...)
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
