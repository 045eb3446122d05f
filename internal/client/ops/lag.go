package ops

import (
	"context"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Position is how far a group has read in one partition. [FetchOffsets] sets Committed, and [ReadLag] the fields after it.
// Each number is -1 if it is not known.
type Position struct {
	protocol.TopicPartition
	Metadata  string
	Committed int64 // -1 also if no offset is committed; in a share group, the first offset that is not finished
	Start     int64 // the log start offset
	End       int64 // the high watermark
	// Lag is End minus Committed, as Apache Kafka's tools and the broker's metrics count it. It includes records that
	// retention has deleted. In a share group it does not include finished records above Committed.
	Lag int64
	// Unread is the part of Lag that is still in the log. Without a committed offset, it is the whole log. Both count
	// offsets; [CountUnread] counts records.
	Unread int64
	Err    error // why Committed or End is not known
	// LagSeconds is the age of the first record that the group has not processed, or 0 if there is none. [ReadLagSeconds] sets it.
	LagSeconds int64

	leader      int32 // the broker that has reported End
	leaderEpoch int32 // of the committed offset, if there is one
}

func newPosition(name protocol.TopicPartition) Position {
	return Position{TopicPartition: name, Committed: -1, Start: -1, End: -1, Lag: -1, Unread: -1, LagSeconds: -1}
}

// FirstUnread returns the first offset in the log that the group has not committed, or -1 if it is not known.
func (p *Position) FirstUnread() int64 { return max(p.Committed, p.Start) }

// DeletedUnread returns the part of Lag that is no longer in the log.
func (p *Position) DeletedUnread() int64 {
	if p.Lag < 0 || p.Err != nil {
		return 0
	}
	return max(0, p.Lag-p.Unread)
}

// setLag records the offsets of the log, and computes the lag from them.
func (p *Position) setLag(start, end ListedOffset) {
	p.Start = start.Offset
	p.End, p.leader = end.Offset, end.leader
	if p.Err == nil {
		p.Err = end.Err
	}
	if p.Err != nil {
		return
	}
	if p.Lag < 0 && p.Committed >= 0 { // the coordinator of a share group has reported the lag already
		p.Lag = max(0, p.End-p.Committed)
	}
	if first := p.FirstUnread(); first >= 0 {
		p.Unread = max(0, p.End-first)
	}
	if p.Lag >= 0 {
		p.Unread = min(p.Unread, p.Lag)
	}
}

// GroupOffsets holds the positions of one group.
type GroupOffsets struct {
	Group     *Group
	Positions []Position // Invariant: sorted by topic and partition
	Err       error      // why the group's offsets could not be read; Positions must not be used then
}

// Find returns the group's position in a partition. If the group has none there, its Committed is -1.
func (g *GroupOffsets) Find(name protocol.TopicPartition) Position {
	i, found := slices.BinarySearchFunc(g.Positions, name, func(p Position, name protocol.TopicPartition) int {
		return compareTopicPartitions(p.TopicPartition, name)
	})
	if !found {
		return newPosition(name)
	}
	return g.Positions[i]
}

// Include adds a position without a committed offset for each of the partitions that has no position yet.
func (g *GroupOffsets) Include(partitions []protocol.TopicPartition) {
	for _, name := range partitions {
		g.Positions = append(g.Positions, newPosition(name))
	}
	g.sort() // stable, so an existing position comes before a new one of the same partition
	g.Positions = slices.CompactFunc(g.Positions, func(a, b Position) bool { return a.TopicPartition == b.TopicPartition })
}

// Topics returns the topics of the positions, sorted.
func (g *GroupOffsets) Topics() (topics []string) {
	for i := range g.Positions {
		if i == 0 || g.Positions[i-1].Topic != g.Positions[i].Topic {
			topics = append(topics, g.Positions[i].Topic)
		}
	}
	return topics
}

// includeWholeTopics adds a position for each other partition of the group's topics.
func (g *GroupOffsets) includeWholeTopics(ctx context.Context, client Client) error {
	all, err := PartitionsOf(ctx, client, g.Topics())
	g.Include(all)
	return err
}

func (g *GroupOffsets) sort() {
	slices.SortStableFunc(g.Positions, func(a, b Position) int { return compareTopicPartitions(a.TopicPartition, b.TopicPartition) })
}

// LagTotals sums up the positions of a group. Nothing is known of a group without committed offsets.
type LagTotals struct {
	Lag, Unread Total
	Seconds     Total // the highest

	DeletedUnread int64 // the part of Lag that is no longer in the log
	// Uncommitted counts the offsets of the partitions without a committed offset. They are no part of Lag, because only the
	// consumer knows whether it begins at their start or at their end.
	Uncommitted int64
}

// Totals returns the totals of the partitions in which the group has, or may have, a committed offset.
func (g *GroupOffsets) Totals() (t LagTotals) {
	for i := range g.Positions {
		if p := &g.Positions[i]; p.Committed >= 0 || p.Err != nil {
			t.Lag.Add(p.Lag)
			t.Unread.Add(p.Unread)
			t.Seconds.Raise(p.LagSeconds)
			t.DeletedUnread += p.DeletedUnread()
		} else {
			t.Uncommitted += max(0, p.Unread)
		}
	}
	return t
}

// LagDetails is what the JSON of a group has beside its lag in records.
type LagDetails struct {
	LagSeconds int64 `json:"lagSeconds"` // -1: not known
	// These say that a figure lacks some partitions, and is a lower bound.
	IsLagPartial        bool `json:"lagIsPartial,omitempty"`
	IsLagSecondsPartial bool `json:"lagSecondsIsPartial,omitempty"`
}

// Details returns the totals for JSON.
func (t LagTotals) Details() LagDetails {
	return LagDetails{t.Seconds.Value(), t.Lag.IsPartial(), t.Seconds.IsPartial()}
}

// LagScope selects the partitions of [ReadLags]. The zero value selects those with a committed offset or a member.
type LagScope struct {
	HasTopic func(string) bool // nil for all topics
	// WholeTopics adds the other partitions of these topics. A consumer that fails at the first record of a partition commits
	// nothing there, and is no member after it has exited.
	WholeTopics bool
}

// ReadLags returns the positions of groups with their lag in records and in time, in the order of groups. It is the source of
// every lag that the commands and the console show. A group or a position that is not known has its own error. The error of
// ReadLags is that of [ReadLag].
func ReadLags(ctx context.Context, client Client, scope LagScope, groups ...Group) ([]*GroupOffsets, error) {
	all := FetchOffsets(ctx, ForLag(client), groups...)
	for _, g := range all {
		if g.Err != nil {
			continue
		}
		g.Include(slices.Collect(maps.Keys(g.Group.Owners())))
		if scope.HasTopic != nil {
			g.Positions = slices.DeleteFunc(g.Positions, func(p Position) bool { return !scope.HasTopic(p.Topic) })
		}
		if scope.WholeTopics {
			g.Err = g.includeWholeTopics(ctx, client)
		}
	}
	err := ReadLag(ctx, ForLag(client), all...)
	ReadLagSeconds(ctx, client, all...)
	return all, err
}

// FetchOffsets reads the committed offsets of groups, with one request to each coordinator. It returns one entry for each
// group, in the same order. A group needs only its ID, and its Type if it is a share group.
func FetchOffsets(ctx context.Context, client Client, groups ...Group) []*GroupOffsets {
	return FetchOffsetsIn(ctx, client, nil, groups...)
}

// FetchOffsetsIn is [FetchOffsets] for some partitions, by topic. nil stands for all in which a group has an offset.
func FetchOffsetsIn(ctx context.Context, client Client, partitions map[string][]int32, groups ...Group) []*GroupOffsets {
	all := make([]*GroupOffsets, len(groups))
	committing, sharing := offsetsByGroup{}, offsetsByGroup{}
	for i := range groups {
		kind := committing
		if groups[i].Type == ShareGroup {
			kind = sharing
		}
		if kind[groups[i].ID] == nil { // two brokers can list a group while its coordinator moves
			kind[groups[i].ID] = &GroupOffsets{Group: &groups[i]}
			kind.recordOutcome(groups[i].ID, errNoResponse)
		}
		all[i] = kind[groups[i].ID]
	}
	if len(committing) > 0 {
		committing.fetchCommitted(ctx, client, partitions)
	}
	if len(sharing) > 0 {
		sharing.fetchShareGroupOffsets(ctx, client, partitions)
	}
	for _, g := range all {
		g.sort()
	}
	return all
}

// ForLag returns a client for offsets that are only shown as a lag. Brokers give them without a proof that they lead: at once, also
// during a lost quorum. A broker that was replaced without knowing it gives old ones.
func ForLag(client Client) Client { return lagClient{client} }

type lagClient struct{ Client }

func (c lagClient) RequestSharded(ctx context.Context, req kmsg.Request) []kgo.ResponseShard {
	switch req := req.(type) {
	case *kmsg.OffsetFetchRequest:
		for i := range req.Groups {
			req.Groups[i].UnknownTags.Set(protocol.TagUnconfirmed, nil)
		}
	case *kmsg.ListOffsetsRequest:
		for _, t := range req.Topics {
			for i := range t.Partitions {
				t.Partitions[i].UnknownTags.Set(protocol.TagUnconfirmed, nil)
			}
		}
	}
	return c.Client.RequestSharded(ctx, req)
}

// offsetsByGroup collects the responses of the coordinators, by group id.
type offsetsByGroup map[string]*GroupOffsets

// recordOutcome records the outcome for a group. It returns the group's entry if the response has offsets for it, and nil otherwise.
func (groups offsetsByGroup) recordOutcome(id string, err error) *GroupOffsets {
	g := groups[id]
	if g == nil {
		return nil
	}
	if g.Err = wrapError(err, "cannot read the offsets of group %s", id); g.Err != nil {
		return nil
	}
	return g
}

// fetchCommitted asks for the offsets of classic, consumer and streams groups.
func (groups offsetsByGroup) fetchCommitted(ctx context.Context, client Client, partitions map[string][]int32) {
	req := kmsg.NewPtrOffsetFetchRequest()
	for id := range groups {
		g := kmsg.NewOffsetFetchRequestGroup() // no topics means all topics
		g.Group = id
		for topic, numbers := range partitions {
			g.Topics = append(g.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: topic, Partitions: numbers})
		}
		req.Groups = append(req.Groups, g)
	}
	for _, shard := range client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			part := shard.Req.(*kmsg.OffsetFetchRequest)
			if len(part.Groups) == 0 { // before version 8, a request names one group
				groups.recordOutcome(part.Group, shard.Err)
			}
			for _, g := range part.Groups {
				groups.recordOutcome(g.Group, shard.Err)
			}
			continue
		}
		for _, resp := range shard.Resp.(*kmsg.OffsetFetchResponse).Groups {
			g := groups.recordOutcome(resp.Group, kerr.ErrorForCode(resp.ErrorCode))
			if g == nil {
				continue
			}
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					position := newPosition(protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition})
					if position.Err = kerr.ErrorForCode(p.ErrorCode); position.Err == nil {
						position.Committed, position.leaderEpoch = p.Offset, p.LeaderEpoch
						position.Metadata = orEmpty(p.Metadata)
					}
					g.Positions = append(g.Positions, position)
				}
			}
		}
	}
}

// fetchShareGroupOffsets asks for the start offsets of share groups. Since version 1 the response has their lag too (KIP-1226).
func (groups offsetsByGroup) fetchShareGroupOffsets(ctx context.Context, client Client, partitions map[string][]int32) {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	for id := range groups {
		g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: id} // no topics means all topics
		for topic, numbers := range partitions {
			g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic, Partitions: numbers})
		}
		req.Groups = append(req.Groups, g)
	}
	for _, shard := range client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			for _, g := range shard.Req.(*kmsg.DescribeShareGroupOffsetsRequest).Groups {
				groups.recordOutcome(g.GroupID, shard.Err)
			}
			continue
		}
		resp := shard.Resp.(*kmsg.DescribeShareGroupOffsetsResponse)
		for _, result := range resp.Groups {
			g := groups.recordOutcome(result.GroupID, kerr.ErrorForCode(result.ErrorCode))
			if g == nil {
				continue
			}
			for _, t := range result.Topics {
				for _, p := range t.Partitions {
					position := newPosition(protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition})
					if position.Err = kerr.ErrorForCode(p.ErrorCode); position.Err == nil {
						position.Committed = p.StartOffset
						if resp.Version >= 1 {
							position.Lag = p.Lag
						}
					}
					g.Positions = append(g.Positions, position)
				}
			}
		}
	}
}

// ReadLag asks the leaders for the start and end of each partition in which one of the groups has a position, and computes
// the lag there. Call it once, after FetchOffsets: an end that was read before the last commit would make the lag too small.
//
// A partition whose leader does not respond has the error in its position. ReadLag returns an error only if no leader has
// responded; the error is that of the client.
func ReadLag(ctx context.Context, client Client, groups ...*GroupOffsets) error {
	wanted := map[protocol.TopicPartition]bool{}
	for _, g := range groups {
		for i := range g.Positions {
			wanted[g.Positions[i].TopicPartition] = true
		}
	}
	names := slices.Collect(maps.Keys(wanted))
	starts := ListOffsets(ctx, client, names, EarliestOffset)
	ends := ListOffsets(ctx, client, names, LatestOffset)
	for _, g := range groups {
		for i := range g.Positions {
			p := &g.Positions[i]
			p.setLag(starts[p.TopicPartition], ends[p.TopicPartition])
		}
	}
	return ends.unreachableError()
}
