//go:build nodesim

package history

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const probedTopic = "probed"

// offsetProbes has the newest offsets that any broker has given or acknowledged.
type offsetProbes struct {
	*topic
	ends      []int64
	committed int64
	unknown   map[int64]bool      // commits without a result, which may take effect at any time
	served    map[leadership]bool // those that have given an end offset
}

// leadership is one leader epoch of a partition, in one run of a broker.
type leadership struct {
	node             *nodeProcess
	partition, epoch int32
}

// runOffsetProbes: no broker gives an end offset or a committed offset that was out of date before the request (decision 18).
// No leader denies its role while no later epoch exists.
func runOffsetProbes(w *world) {
	o := &offsetProbes{topic: w.east.createTopic(probedTopic), ends: make([]int64, w.Partitions), committed: -1, unknown: map[int64]bool{},
		served: map[leadership]bool{}}
	var probes sync.WaitGroup
	for _, m := range w.east.brokers {
		for _, step := range []func(*probe){o.write, o.listOffsets, o.fetchOffset} {
			probes.Go(func() {
				for p := m.newProbe(); w.hasFaults(); think() {
					step(p)
					think()
				}
			})
		}
	}
	o.commitOffsets()
	probes.Wait()
	o.audit()
}

func (o *offsetProbes) write(p *probe) {
	for at, each := range p.produce(o.topic, -1) {
		o.place(at, each)
		o.ends[at.partition] = max(o.ends[at.partition], at.offset+1)
	}
}

func (o *offsetProbes) listOffsets(p *probe) {
	asked := kmsg.ListOffsetsRequestTopic{Topic: o.name}
	for partition := range o.world.Partitions {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	before, node := slices.Clone(o.ends), p.broker.node
	resp, ok := p.call(&kmsg.ListOffsetsRequest{Version: 5, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{asked}}).(*kmsg.ListOffsetsResponse)
	if !ok {
		return
	}
	for _, got := range resp.Topics[0].Partitions {
		if got.ErrorCode == kerr.NotLeaderForPartition.Code {
			o.checkDenial(p.broker, got.Partition)
		}
		if got.ErrorCode != 0 {
			continue
		}
		o.served[leadership{node, got.Partition, got.LeaderEpoch}] = true
		if got.Offset < before[got.Partition] {
			o.world.fail("%s gives the end offset %d of %s-%d after %d", p.broker, got.Offset, o.name, got.Partition, before[got.Partition])
		}
		o.world.count("end offsets")
		o.ends[got.Partition] = max(o.ends[got.Partition], got.Offset)
	}
}

// checkDenial allows the denial of a broker that stops, or whose disk may hold up a change of its roles.
func (o *offsetProbes) checkDenial(m *machine, partition int32) {
	epoch := o.site.image().Topic(o.name).Partitions[partition].LeaderEpoch
	hasSoundDisk := m.hangsUntil.IsZero() && m.slowUntil.IsZero() && m.fullUntil.IsZero()
	if o.served[leadership{m.node, partition, epoch}] && hasSoundDisk && !m.isTaken && !m.node.broker.IsStale() {
		o.world.fail("%s denies that it leads %s-%d, and the leader epoch is still %d", m, o.name, partition, epoch)
	}
}

// commitOffsets commits rising offsets. It tries another broker after each error.
func (o *offsetProbes) commitOffsets() {
	p := o.site.brokers[0].newProbe()
	for offset := int64(1); o.world.hasFaults(); offset++ {
		think()
		// If a topic is not synced, an offset beyond its log can be taken for a loss when the leader restarts, and is then lowered.
		if o.world.Durable != "on" && offset > o.ends[0] {
			offset--
			continue
		}
		o.unknown[offset] = true
		asked := kmsg.OffsetCommitRequestTopic{Topic: o.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}
		req := &kmsg.OffsetCommitRequest{Version: 5, Group: o.name, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{asked}}
		if resp, ok := p.call(req).(*kmsg.OffsetCommitResponse); ok && resp.Topics[0].Partitions[0].ErrorCode == 0 {
			o.committed, o.unknown[offset] = offset, false
			continue
		}
		if o.committed < 0 {
			p.call(&kmsg.FindCoordinatorRequest{CoordinatorKey: o.name}) // creates the topic of offsets
		}
		p.process.kill()
		p = oneOf(o.site.brokers...).newProbe()
	}
}

func (o *offsetProbes) fetchOffset(p *probe) {
	before := o.committed
	got, ok := p.fetchOffsets(o.name, o.name)
	if !ok {
		return
	}
	if got[0] < before && !o.unknown[got[0]] {
		o.world.fail("%s gives the committed offset %d after %d", p.broker, got[0], before)
	}
	o.world.count("committed offsets")
}

// fetchOffsets returns the committed offsets of a group, by partition. One that has none gets -1.
func (p *probe) fetchOffsets(group, topic string) (offsets []int64, ok bool) {
	asked := kmsg.OffsetFetchRequestTopic{Topic: topic}
	for partition := range p.process.world.Partitions {
		asked.Partitions = append(asked.Partitions, partition)
	}
	resp, ok := p.call(&kmsg.OffsetFetchRequest{Version: 5, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{asked}}).(*kmsg.OffsetFetchResponse)
	if !ok || resp.ErrorCode != 0 {
		return nil, false
	}
	offsets = make([]int64, len(asked.Partitions))
	for _, got := range resp.Topics[0].Partitions {
		if got.ErrorCode != 0 {
			return nil, false
		}
		offsets[got.Partition] = got.Offset
	}
	return offsets, true
}
