package balance

import (
	"cmp"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// growthPartitions is how many replicas a broker copies at most for the growth of topics. stepBytes limits their size.
const growthPartitions = 500

// Growth is a topic that is to get more replicas.
type Growth struct {
	Topic    *metadata.Topic
	Replicas int
}

// Room is what limits the growth of topics.
type Room struct {
	Sizes map[protocol.TopicPartition]map[int32]int64 // of each replica
	Free  map[int32][]int64                           // the free bytes of each data directory
	// Limits are the bytes that tenants with max.stored.bytes may still get.
	Limits []TenantRoom
}

// TenantRoom is the bytes by which the topics of a tenant may grow.
type TenantRoom struct {
	Owns  func(topic string) bool
	Bytes int64
}

// Grow returns moves that add one replica to those partitions of each topic that have the fewest, if that is less than wanted. It
// moves no existing replica, and leaves out a topic while one of its replicas is not in sync. With a nil room, everything fits.
func Grow(image *metadata.Image, topics []Growth, room *Room) []ops.Move {
	var brokers []ops.Broker
	for _, b := range image.Brokers() {
		brokers = append(brokers, ops.Broker{ID: b.ID, Rack: b.Rack, Live: !b.Fenced && !b.InControlledShutdown && b.Demotion == nil && !image.IsCordoned(b)})
	}
	drained := image.DrainedBrokers()
	var partitions []ops.Partition
	for _, g := range topics {
		fewest := g.Topic.FewestReplicas()
		isUnsettled := func(p *metadata.Partition) bool {
			return p.Leader < 0 || p.IsReassigning() || len(p.ISR) < len(p.Replicas) || slices.ContainsFunc(drained, p.HasReplica)
		}
		if fewest >= g.Replicas || slices.ContainsFunc(g.Topic.Partitions, isUnsettled) {
			continue
		}
		for i, p := range g.Topic.Partitions {
			if len(p.Replicas) == fewest {
				partitions = append(partitions, ops.Partition{Topic: g.Topic.Name, Partition: int32(i), Replicas: p.Replicas, Leader: p.Leader})
			}
		}
	}
	// The room of one step is limited. In the order of the names, the last topics would keep their single replica until all others
	// had three.
	slices.SortStableFunc(partitions, func(a, b ops.Partition) int { return cmp.Compare(len(a.Replicas), len(b.Replicas)) })
	plan := NewPlan(brokers, partitions, drained...)
	plan.replicas = image.ReplicaCounts()
	var used *usedRoom
	if room != nil {
		used = newUsedRoom(image, room)
		plan.fits = used.fits
	}
	for i := range partitions {
		p := plan.Partition(i)
		if id, ok := plan.bestBrokerFor(p, -1); ok && plan.fits(p, id) {
			plan.add(p, id)
			if used != nil {
				used.add(protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}, id)
			}
		}
	}
	return plan.Moves()
}

// usedRoom counts the replicas that are being copied, and those of a plan, against a Room.
type usedRoom struct {
	Room
	sizes      map[protocol.TopicPartition]int64
	held, gets map[int32]int64 // bytes, by broker
	copies     map[int32]int
}

func newUsedRoom(image *metadata.Image, room *Room) *usedRoom {
	u := &usedRoom{Room: *room, sizes: ops.LargestReplicas(room.Sizes), held: map[int32]int64{}, gets: map[int32]int64{}, copies: map[int32]int{}}
	u.Limits = slices.Clone(room.Limits)
	for name, byBroker := range room.Sizes {
		for id, size := range byBroker {
			u.held[id] += size
		}
		if p := image.Partition(name); p != nil {
			for _, id := range p.Adding {
				u.add(name, id)
			}
		}
	}
	return u
}

// fits applies the limits of nextMoves to the broker, and those of the topic's tenants. A partition whose leader has not reported
// its size fits nowhere.
func (u *usedRoom) fits(p *ops.Partition, id int32) bool {
	name := protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}
	_, isKnown := u.Sizes[name][p.Leader]
	if !isKnown || len(u.Free[id]) == 0 || u.copies[id] >= growthPartitions || u.gets[id] >= stepBytes {
		return false
	}
	gets := u.gets[id] + u.sizes[name]
	exceeds := func(t TenantRoom) bool { return t.Owns(p.Topic) && u.footprint(name) > t.Bytes }
	return gets <= slices.Min(u.Free[id])/2 && keepsFifthFree(u.Free[id], u.held[id], gets) && !slices.ContainsFunc(u.Limits, exceeds)
}

func (u *usedRoom) add(name protocol.TopicPartition, id int32) {
	u.copies[id]++
	u.gets[id] += u.sizes[name]
	for i := range u.Limits {
		if t := &u.Limits[i]; t.Owns(name.Topic) {
			t.Bytes -= u.footprint(name)
		}
	}
}

// footprint returns about what one more replica counts for a tenant.
func (u *usedRoom) footprint(name protocol.TopicPartition) int64 {
	return u.sizes[name] + log.SegmentOverhead
}
