package group

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// These limit the partitions without a committed offset in Readers. An assignment takes much less memory than its entries there.
	maxUncommitted        = 20_000
	maxUncommittedOfGroup = 1000

	maxVisits = 10_000
	// keepVisitMs is how long a visit stays if its connection is closed. Kubernetes restarts a failing container every five minutes.
	keepVisitMs = 10 * 60_000
)

// Reader is what the coordinator knows of the consumer of a partition: the member that is assigned it, or else its last visitor.
type Reader struct {
	Members int    // 0 for a visitor; more than 1 only in a share group
	Roster  uint64 // changes when the group gains or loses a process

	// These describe one of the members.
	reading.Client
	Conn         *reading.Conn // nil if it has sent no request to this coordinator yet
	PollInterval time.Duration // its rebalance timeout, which most clients take from max.poll.interval.ms; 0 if it has none
}

// ReaderKey names a partition of a group.
type ReaderKey struct {
	Group, Topic string
	Partition    int32
}

// Readers has an entry for each partition with a known consumer. Its partitions need not exist.
type Readers map[ReaderKey]Reader

// Key returns the group and the partition of the offset.
func (o *CommittedOffset) Key() ReaderKey { return ReaderKey{o.Group, o.Topic, o.Partition} }

// ReadOffset is a committed offset with the member that is assigned its partition, if there is one.
type ReadOffset struct {
	CommittedOffset
	Reader Reader
}

// ReadOffsets is like [Coordinator.CommittedOffsets], but adds the members. An offset that is not valid is included only if it has a
// member, as -1.
func (c *Coordinator) ReadOffsets() iter.Seq[ReadOffset] {
	readers := Readers{}
	return walkGroups(c, func(all []ReadOffset, g *group) []ReadOffset {
		readers.addCommitted(g)
		all = slices.Grow(all, len(g.offsets))
		g.eachCommitted(func(o CommittedOffset) {
			if o.Offset >= 0 {
				all = append(all, ReadOffset{o, readers[o.Key()]})
				delete(readers, o.Key())
			}
		})
		for key, r := range readers {
			all = append(all, ReadOffset{key.WithoutOffset(), r})
		}
		if len(readers) > 0 {
			readers = Readers{} // a map does not shrink, and a loop visits all its slots
		}
		return all
	})
}

// MemberCount is the number of members of a group.
type MemberCount struct {
	Group   string
	Members int
}

// MemberCounts yields each group of this broker that has committed offsets.
func (c *Coordinator) MemberCounts() iter.Seq[MemberCount] {
	return walkGroups(c, func(all []MemberCount, g *group) []MemberCount {
		if len(g.offsets) == 0 {
			return all
		}
		return append(all, MemberCount{g.id, len(g.participants())})
	})
}

// WithoutOffset returns the partition of the group with the offset -1.
func (k ReaderKey) WithoutOffset() CommittedOffset {
	return CommittedOffset{Group: k.Group, Topic: k.Topic, Partition: k.Partition, Offset: -1}
}

// OtherReaders returns the readers that [Coordinator.ReadOffsets] leaves out: members before their first commit, members of share
// groups, and visitors. It also returns the offsets that starting consumers have got since its last call.
func (c *Coordinator) OtherReaders() (Readers, map[ReaderKey]Start) {
	all, starts, room := Readers{}, map[ReaderKey]Start{}, maxUncommitted
	for _, p := range c.Partitions() {
		_ = p.Inspect(func(s *shard) {
			for _, g := range s.core.groups {
				room -= all.addUncommitted(g, min(room, maxUncommittedOfGroup))
			}
			for _, sg := range s.core.shares {
				all.addShareGroup(sg)
			}
		})
	}
	for key, v := range c.visits.current(c.now().monotonicMs) {
		if _, code := c.Partition(key.Group); code == protocol.None && all[key].Members == 0 {
			all[key] = Reader{Client: v.conn.Client, Conn: v.conn}
		}
		if v.isUnreported {
			starts[key] = Start{Client: v.conn.Key, Offset: v.offset}
		}
	}
	return all, starts
}

// Start is the committed offset that OffsetFetch has returned to a consumer at its start.
type Start struct {
	Client uint64 // see [reading.Client].Key
	Offset int64
}

// Members is what DescribeGroups does not say of the members of a group.
type Members struct {
	IsShared   bool
	Readers    Readers
	Principals map[string]string // by member id
}

// Members returns the members of a group of any kind.
func (c *Coordinator) Members(groupID string) (Members, error) {
	found := Members{Readers: Readers{}, Principals: map[string]string{}}
	var members []participant
	code := c.withLockedCore(groupID, func(core *core) {
		if sg := core.shares[groupID]; sg != nil {
			found.IsShared, members = true, sg.participants()
			found.Readers.addShareGroup(sg)
		} else if g := core.groups[groupID]; g != nil {
			members = g.participants()
			found.Readers.addCommitted(g)
			found.Readers.addUncommitted(g, maxUncommittedOfGroup)
		}
	})
	if code != protocol.None {
		return Members{}, code
	}
	for _, m := range members {
		if m.conn != nil {
			found.Principals[m.id] = m.conn.Principal
		}
	}
	return found, nil
}

func (r *memberTable[U, S, M]) participants() (all []participant) {
	for _, m := range r.members {
		all = append(all, m.common().participant())
	}
	return all
}

func (g *group) participants() (all []participant) {
	switch {
	case g.consumer != nil:
		return g.consumer.participants()
	case g.streams != nil:
		return g.streams.participants()
	}
	for _, m := range g.members {
		all = append(all, m.participant())
	}
	return all
}

func (r Readers) add(groupID string, p partitionKey, m participant, roster uint64) {
	key := ReaderKey{groupID, p.topic, p.partition}
	r[key] = Reader{Members: r[key].Members + 1, Roster: roster, Client: m.client(), Conn: m.conn,
		PollInterval: time.Duration(max(0, m.rebalanceTimeoutMs)) * time.Millisecond}
}

func (m participant) client() reading.Client {
	if m.conn != nil {
		return m.conn.Client
	}
	return reading.NewClient(m.clientID, m.host)
}

// addCommitted adds the partitions with a committed offset.
func (r Readers) addCommitted(g *group) {
	roster := g.roster()
	g.eachAssigned(func(p partitionKey, m participant) {
		if _, ok := g.offsets[p]; ok {
			r.add(g.id, p, m, roster)
		}
	})
}

// addUncommitted adds at most room partitions without a committed offset, and returns their number.
func (r Readers) addUncommitted(g *group, room int) (count int) {
	roster := g.roster()
	g.eachAssigned(func(p partitionKey, m participant) {
		if _, ok := g.offsets[p]; !ok && count < room {
			count++
			r.add(g.id, p, m, roster)
		}
	})
	return count
}

// roster returns [Reader].Roster.
func (g *group) roster() (sum uint64) {
	for _, m := range g.participants() {
		sum += 1 + m.connection
	}
	return sum
}

func (g *group) eachAssigned(each func(partitionKey, participant)) {
	switch {
	case g.consumer != nil:
		names := map[protocol.UUID]string{}
		for name, t := range g.consumer.topics {
			names[t.id] = name
		}
		for p, m := range g.consumer.owners {
			each(partitionKey{names[p.topic], p.partition}, m.participant())
		}
	case g.streams != nil && g.streams.topology != nil:
		// Before a first commit, the visits name the consumer.
		for p := range g.offsets {
			if m := g.streams.owners[taskID{g.streams.topology.readers[p.topic], p.partition}]; m != nil {
				each(p, m.participant())
			}
		}
	case g.protocolType == consumerProtocolType:
		for _, m := range g.members {
			for p := range assignedPartitions(m.assignment) { // a malformed assignment names no reader
				each(p, m.participant())
			}
		}
	}
}

func (r Readers) addShareGroup(sg *shareGroup) {
	for _, m := range sg.members {
		for p := range m.assigned {
			r.add(sg.id, partitionKey{sg.topicNames[p.topic], p.partition}, m.participant(), 0)
		}
	}
}

// visitTable has the last client that has asked for an offset at its start, or has committed it without being a member. That finds
// consumers that assign their partitions themselves, and members that fail between two samples. The zero value is empty.
type visitTable struct {
	mu     sync.Mutex // a leaf lock
	visits map[ReaderKey]visit
}

type visit struct {
	conn         *reading.Conn
	atMs         int64
	offset       int64 // the first that OffsetFetch has returned to the connection; negative if there is none
	isUnreported bool  // OtherReaders has not returned the offset yet
}

// noteVisit records a visit to a partition that exists. If the table is full, it replaces a random one.
// The offset is the one that the visitor has asked for and got, or negative.
func (c *Coordinator) noteVisit(conn *reading.Conn, groupID string, p partitionKey, offset int64) {
	if conn == nil || conn.ClientID == toolClientID || len(groupID) > maxChangeTextBytes {
		return
	}
	t, key, nowMs := &c.visits, ReaderKey{groupID, p.topic, p.partition}, c.now().monotonicMs
	t.mu.Lock()
	defer t.mu.Unlock()
	last, isKnown := t.visits[key]
	if last.conn == conn && (offset < 0 || last.offset >= 0) {
		return
	}
	if t.visits == nil {
		t.visits = map[ReaderKey]visit{}
	}
	if !isKnown && len(t.visits) >= maxVisits {
		for other := range t.visits {
			delete(t.visits, other)
			break
		}
	}
	key.Group = strings.Clone(groupID)
	t.visits[key] = visit{conn: conn, atMs: nowMs, offset: offset, isUnreported: offset >= 0}
}

// current removes the visits that have expired, and returns the others. Their offsets then count as reported.
func (t *visitTable) current(nowMs int64) map[ReaderKey]visit {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.visits, func(_ ReaderKey, v visit) bool { return !v.conn.IsOpen() && nowMs-v.atMs > keepVisitMs })
	all := maps.Clone(t.visits)
	for key, v := range all {
		if v.isUnreported {
			v.isUnreported = false
			t.visits[key] = v
		}
	}
	return all
}

// Subscribers returns, for each of the topics, the groups of this broker that have a member which subscribes to it.
func (c *Coordinator) Subscribers(topics []string) map[string][]string {
	all := map[string][]string{}
	for _, topic := range topics {
		all[topic] = nil
	}
	add := func(groupID string, subscribed []string) {
		for _, topic := range subscribed {
			if groups, isWanted := all[topic]; isWanted && (len(groups) == 0 || groups[len(groups)-1] != groupID) {
				all[topic] = append(groups, groupID)
			}
		}
	}
	for _, p := range c.Partitions() {
		_ = p.Inspect(func(s *shard) {
			for id, g := range s.core.groups {
				if !g.isUnused() {
					add(id, g.subscribed)
				}
			}
			for id, sg := range s.core.shares {
				for _, m := range sg.members {
					add(id, m.names)
				}
			}
		})
	}
	for _, groups := range all {
		slices.Sort(groups)
	}
	return all
}
