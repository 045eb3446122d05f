package simulation

import (
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// replicaLogs is lifecycle.Node.replicaLogs.
func (b *broker) replicaLogs() []metadata.ReplicaLog {
	logs := []metadata.ReplicaLog{}
	for l := range b.logs.Logs() {
		if l.Err() == nil {
			end := metadata.LogEnd{LeaderEpoch: l.LatestEpoch(), Offset: l.LogEndOffset()}
			logs = append(logs, metadata.ReplicaLog{TopicID: l.TopicID(), Partition: l.Partition().Partition, End: end})
		}
	}
	return logs
}

// unlistedLogs is lifecycle.Node.unlistedLogs.
func (b *broker) unlistedLogs() []metadata.ReplicaLog {
	logs := slices.DeleteFunc(b.replicaLogs(), func(l metadata.ReplicaLog) bool {
		p := b.image().TopicByID(l.TopicID).Partition(l.Partition)
		return p == nil || p.Leader != metadata.NoLeader || !p.HasReplica(b.id) || p.InISR(b.id) || p.Eligible.Contains(b.id)
	})
	slices.SortFunc(logs, func(x, y metadata.ReplicaLog) int { return int(x.Partition - y.Partition) })
	return logs
}

func eligibleLeaders(p *metadata.Partition) []int32 {
	if p.Eligible == nil {
		return nil
	}
	return p.Eligible.Leaders
}

// noteSpareCopy follows whether a partition must survive a power cut of its last replica in sync. It must if it has had two
// replicas in sync that committed records need, and since then no disk has had troubles or lost its power, and no replica was
// moved. The controller's lists do not count here: they are what is tested.
func (k *checker) noteSpareCopy(h *history) {
	c, p := k.cluster, k.partition(h.partition)
	images := c.quorum.images
	before := images[len(images)-2].Partition(protocol.TopicPartition{Topic: topicName, Partition: h.partition})
	isPromised := c.keepsEligible && c.minInSync >= 2
	isHarmed := slices.ContainsFunc(c.brokers, func(b *broker) bool { return b.lossy || b.ailed })
	switch {
	case p == nil, !isPromised, isHarmed:
		h.hasSpareCopy = false
	case len(p.ISR) >= c.minInSync:
		h.hasSpareCopy = true
	case before == nil || !slices.Equal(before.Replicas, p.Replicas):
		h.hasSpareCopy = false
	}
}

// isLastWithSpareCopy reports whether a broker is the last replica in sync of a partition that must survive its power cut.
func (c *Cluster) isLastWithSpareCopy(b *broker, p *metadata.Partition, partition int) bool {
	isAnyAiled := slices.ContainsFunc(c.brokers, func(b *broker) bool { return b.ailed })
	return slices.Equal(p.ISR, []int32{b.id}) && c.checker.histories[partition].hasSpareCopy && !isAnyAiled
}

// cutPowerOfLastReplica stops the followers of a partition cleanly, as a careless rolling restart does. Its leader loses power
// at the moment at which the controller has made it the last replica in sync, so often before it has synced its log.
func (f *faults) cutPowerOfLastReplica() bool {
	c := f.cluster
	h := c.checker.histories[c.world.rand.IntN(partitions)]
	p := c.checker.partition(h.partition)
	if !h.hasSpareCopy || slices.ContainsFunc(p.ISR, func(id int32) bool { return !c.isWell(c.broker(id)) }) {
		return false
	}
	if p.Leader == metadata.NoLeader {
		return false
	}
	for _, id := range p.ISR {
		b := c.broker(id)
		if id != p.Leader {
			b.world.logf("broker %d is asked to stop", b.id)
			b.stopping, b.disturbed = true, b.world.now
			b.handOver()
		}
	}
	f.lastToCut = c.broker(p.Leader)
	return true
}

// cutIfLast is called after each change of the metadata, and ends what cutPowerOfLastReplica has begun.
func (f *faults) cutIfLast() {
	b, c := f.lastToCut, f.cluster
	if b == nil {
		return
	}
	c.world.after(0, func() {
		isLast := slices.ContainsFunc(c.checker.histories, func(h *history) bool {
			p := c.checker.partition(h.partition)
			return p != nil && c.isLastWithSpareCopy(b, p, int(h.partition))
		})
		isDue := f.lastToCut == b && isLast && b.up && !b.paused && !f.over
		if isDue && !c.isFragile() && c.mayLosePower(b) {
			f.lastToCut = nil
			f.made["last replica without power"]++
			f.cutPowerOf(b)
		}
	})
}
