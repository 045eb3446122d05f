package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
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

// checkCoordinators fails if some groups are on a broker that is down. A list of groups lacks them without an error.
func (c *Cluster) checkCoordinators(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return ops.CheckCoordinators(ctx, c.admin().AsClient())
}

// offsetReader reads the offsets of all groups in one set of topics after another. It asks all groups only once, because the work
// would otherwise grow with the product of topics and groups. So it misses a group that has its first offset in a topic later.
type offsetReader struct {
	groupsByTopic map[string][]string // nil before the first read
	lacks         []Lack              // the groups that could not be listed or asked, whose topics are therefore not known
}

// read sets the present offsets in some topics, and returns the error of each topic. Callers read them before the records, so that
// a group may read a record twice in the target, but never skips one.
func (r *offsetReader) read(ctx context.Context, source *Cluster, topics ...*Topic) []error {
	if r.groupsByTopic == nil {
		r.findGroups(ctx, source)
	}
	var groups []string
	for _, t := range topics {
		groups = append(groups, r.groupsByTopic[t.Name]...)
	}
	slices.Sort(groups)
	fetched := source.fetchAllOffsets(ctx, slices.Compact(groups))
	errs := make([]error, len(topics))
	for i, t := range topics {
		t.Offsets, errs[i] = offsetsIn(t.Name, r.groupsByTopic[t.Name], fetched)
	}
	if !slices.ContainsFunc(topics, hasMetadata) {
		return errs
	}
	ends := source.listTopics(ctx, namesOf(topics), source.admin().ListEndOffsets)
	for i, t := range topics {
		if hasMetadata(t) {
			errs[i] = t.addEnds(ends)
		}
		if errs[i] != nil {
			t.Offsets = nil
		}
	}
	return errs
}

func (c *Cluster) fetchAllOffsets(ctx context.Context, groups []string) kadm.FetchOffsetsResponses {
	if len(groups) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return c.admin().FetchManyOffsets(ctx, groups...)
}

// findGroups finds the groups that have offsets in each topic.
func (r *offsetReader) findGroups(ctx context.Context, source *Cluster) {
	r.groupsByTopic = map[string][]string{}
	groups, err := source.listGroups(ctx) // with an error, it has the groups of the brokers that have responded
	if err == nil {
		err = source.checkCoordinators(ctx)
	}
	if err != nil {
		r.lacks = append(r.lacks, newLack("", "the offsets of groups that could not be listed", err))
	}
	fetched := source.fetchAllOffsets(ctx, groups.Groups())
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

// committedOffsets returns the offsets of some groups in a topic that has the given number of partitions. It asks only for these,
// because it is called for each topic, and a group can have offsets in thousands of others.
func (c *Cluster) committedOffsets(ctx context.Context, topic string, partitions int32, groups ...string) ([]Offset, error) {
	if len(groups) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	asked := kmsg.OffsetFetchRequestGroupTopic{Topic: topic}
	for p := range partitions {
		asked.Partitions = append(asked.Partitions, p)
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	for _, id := range groups {
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group, g.Topics = id, []kmsg.OffsetFetchRequestGroupTopic{asked}
		req.Groups = append(req.Groups, g)
	}
	resp, err := req.RequestWith(ctx, c.Client)
	if err != nil {
		return nil, wrapError(err, "cannot read the offsets of groups in %s", topic)
	}
	fetched := kadm.FetchOffsetsResponses{}
	for _, g := range resp.Groups {
		var all kadm.OffsetResponses
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				o := kadm.Offset{Topic: topic, Partition: p.Partition, At: p.Offset, Metadata: *cmp.Or(p.Metadata, new(""))}
				all.Add(kadm.OffsetResponse{Offset: o, Err: kerr.ErrorForCode(p.ErrorCode)})
			}
		}
		fetched[g.Group] = kadm.FetchOffsetsResponse{Fetched: all, Err: kerr.ErrorForCode(g.ErrorCode)}
	}
	return offsetsIn(topic, groups, fetched)
}

// offsetsIn picks the offsets of some groups in one topic, and sorts them by group and partition.
func offsetsIn(topic string, groups []string, fetched kadm.FetchOffsetsResponses) (offsets []Offset, _ error) {
	for _, group := range groups {
		resp, isFetched := fetched[group]
		if !isFetched {
			return nil, &Error{What: "cannot read the offsets of group " + group, Why: "the response lacks the group"}
		}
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
	offsets, err := c.committedOffsets(ctx, topic, int32(len(bases)), groupsOf(positions)...)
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
	var committed atomic.Int64
	names := groupsOf(offsets)
	errs := make([]error, len(names))
	ops.Concurrently(names, func(i int, group string) error {
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		errs[i] = c.admin().CommitWithMetadata(limited, group, topic, byGroup[group][topic])
		if errs[i] == nil {
			committed.Add(1)
		}
		return nil // the other groups still need their offsets
	})
	return int(committed.Load()), errors.Join(errs...)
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
