package group

import (
	"iter"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Stats are the coordinator's counters since its start, and its current gauges. They are plain numbers;
// [Coordinator.WriteMetrics] gives them their metric names.
type Stats struct {
	coordinator.Stats

	// Counters.
	OffsetCommits         int64 // offsets committed
	OffsetExpirations     int64
	OffsetDeletions       int64 // offsets deleted by OffsetDelete requests
	GroupDeletions        int64 // groups deleted by DeleteGroups requests
	GroupsRemoved         int64 // groups removed for any reason, including expiry
	RebalancesBegun       int64
	RebalancesCompleted   int64
	SessionsExpired       int64
	PendingMembersExpired int64

	ConsumerRebalances, ShareRebalances, StreamsRebalances int64 // new assignments

	// Gauges.
	Groups              int
	GroupsEmpty         int
	GroupsPreparing     int
	GroupsCompleting    int
	GroupsStable        int
	Members             int
	Offsets             int
	ZooKeeperOffsets    int
	PendingTransactions int

	ConsumerGroups, ShareGroups, StreamsGroups int
	Classic                                    ClassicCounts
	Consumer, Streams                          StateCounts
}

// StateCounts has the numbers of consumer or streams groups in each state.
type StateCounts struct{ Empty, NotReady, Assigning, Reconciling, Stable int64 }

func (n *StateCounts) add(stateName string) {
	switch stateName {
	case "Empty":
		n.Empty++
	case "NotReady":
		n.NotReady++
	case "Assigning":
		n.Assigning++
	case "Reconciling":
		n.Reconciling++
	case "Stable":
		n.Stable++
	}
}

// ClassicCounts has the numbers of classic groups in each state.
type ClassicCounts struct{ Empty, Preparing, Completing, Stable int }

// Total returns the number of all classic groups.
func (n ClassicCounts) Total() int { return n.Empty + n.Preparing + n.Completing + n.Stable }

// countByProtocol counts a group that is not a share group.
func (s *Stats) countByProtocol(g *group) {
	switch {
	case g.consumer != nil:
		s.ConsumerGroups++
		s.Consumer.add(g.consumer.stateName())
	case g.streams != nil:
		s.StreamsGroups++
		s.Streams.add(g.streams.stateName())
	case g.state == stateEmpty:
		s.Classic.Empty++
	case g.state == statePreparingRebalance:
		s.Classic.Preparing++
	case g.state == stateCompletingRebalance:
		s.Classic.Completing++
	case g.state == stateStable:
		s.Classic.Stable++
	}
}

func (s *Stats) add(o *Stats) {
	s.OffsetCommits += o.OffsetCommits
	s.OffsetExpirations += o.OffsetExpirations
	s.OffsetDeletions += o.OffsetDeletions
	s.GroupDeletions += o.GroupDeletions
	s.GroupsRemoved += o.GroupsRemoved
	s.RebalancesBegun += o.RebalancesBegun
	s.RebalancesCompleted += o.RebalancesCompleted
	s.SessionsExpired += o.SessionsExpired
	s.PendingMembersExpired += o.PendingMembersExpired
	s.ConsumerRebalances += o.ConsumerRebalances
	s.ShareRebalances += o.ShareRebalances
	s.StreamsRebalances += o.StreamsRebalances
}

// addGauges adds the core's current numbers of groups, members and offsets to s.
func (c *core) addGauges(s *Stats) {
	s.Groups += len(c.groups) + len(c.shares)
	s.ShareGroups += len(c.shares)
	for _, sg := range c.shares {
		s.Members += len(sg.members)
		if len(sg.members) > 0 {
			s.GroupsStable++
		} else {
			s.GroupsEmpty++
		}
	}
	for _, g := range c.groups {
		switch g.state {
		case stateEmpty:
			s.GroupsEmpty++
		case statePreparingRebalance:
			s.GroupsPreparing++
		case stateCompletingRebalance:
			s.GroupsCompleting++
		case stateStable:
			s.GroupsStable++
		}
		s.countByProtocol(g)
		s.Members += len(g.members)
		if n := g.modernState(); n != nil {
			s.Members += n.size()
		}
		s.Offsets += len(g.offsets)
	}
	for _, offsets := range c.zooKeeper {
		s.ZooKeeperOffsets += len(offsets)
	}
	s.PendingTransactions += len(c.producers)
}

// CommittedOffset is the offset that a group has committed for one partition.
type CommittedOffset struct {
	Group, Topic string
	Partition    int32
	Offset       int64
	Subscribed   bool // a member of the group is known to be subscribed to the topic
	IsMirrored   bool // a mirror has copied it
}

// CommittedOffsets yields the committed offsets of all groups that this broker coordinates. The offsets of a group are
// adjacent. Groups that are being loaded are left out. No lock is held while the caller runs.
func (c *Coordinator) CommittedOffsets() iter.Seq[CommittedOffset] {
	return walkGroups(c, func(all []CommittedOffset, g *group) []CommittedOffset {
		all = slices.Grow(all, len(g.offsets))
		g.eachCommitted(func(o CommittedOffset) { all = append(all, o) })
		return all
	})
}

func (g *group) eachCommitted(each func(CommittedOffset)) {
	for tp, o := range g.offsets {
		if !o.topicGone {
			each(CommittedOffset{Group: g.id, Topic: tp.topic, Partition: tp.partition, Offset: o.offset,
				Subscribed: g.subscribedKnown && g.isSubscribedTo(tp.topic), IsMirrored: o.expireTimestampMs == mirroredExpiry})
		}
	}
}

// itemsPerLock is the number of items after which walkGroups releases the lock. It never splits a group.
const itemsPerLock = 256

// walkGroups yields the items of each group once, except for share groups. It calls appendItems under the group's lock, and yields
// without it. The order is random, so that a caller that runs out of time does not always miss the same groups.
func walkGroups[T any](c *Coordinator, appendItems func([]T, *group) []T) iter.Seq[T] {
	return func(yield func(T) bool) {
		var items []T
		partitions := c.Partitions()
		for _, i := range rand.Perm(len(partitions)) {
			p := partitions[i]
			var ids []string
			code := p.Inspect(func(s *shard) {
				ids = slices.AppendSeq(make([]string, 0, len(s.core.groups)), maps.Keys(s.core.groups))
			})
			// If the topic has gained partitions, a group can have an old copy that no request reaches.
			ids = slices.DeleteFunc(ids, func(id string) bool {
				current, _ := c.Partition(id)
				return current != p
			})
			for len(ids) > 0 && code == protocol.None {
				items = items[:0]
				code = p.Inspect(func(s *shard) {
					for ; len(ids) > 0 && len(items) < itemsPerLock; ids = ids[1:] {
						if g := s.core.groups[ids[0]]; g != nil {
							items = appendItems(items, g)
						}
					}
				})
				for _, item := range items {
					if !yield(item) {
						return
					}
				}
			}
		}
	}
}
