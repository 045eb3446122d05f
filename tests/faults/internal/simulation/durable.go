package simulation

import (
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// checkNewReplicas checks barnabas.durable for the replicas that a reassignment adds: when one joins the ISR for the first time,
// it has synced all committed records. The same change can make it the only replica, and have the synced ones deleted.
//
// A replica that returns to the ISR may not have learned yet that it had left, so this is not promised for it.
func (k *checker) checkNewReplicas(h *history) {
	p := k.partition(h.partition)
	if p == nil {
		return
	}
	for _, b := range k.cluster.brokers {
		isFirstJoin := p.InISR(b.id) && !h.hasJoined[b.index]
		h.hasJoined[b.index] = p.InISR(b.id) || (p.HasReplica(b.id) && h.hasJoined[b.index])
		if !isFirstJoin || k.cluster.logConfig.Durable == log.DurableOff || !b.up || !b.subscribed {
			continue
		}
		replica := b.replicas.GetByID(k.topic, h.partition)
		if replica == nil || replica.Err() != nil {
			continue
		}
		if l, _ := replica.Log(); max(l.DurableOffset(), l.LocalStartOffset()) < int64(len(h.committed)) {
			k.fail("broker %d joins the ISR %v of partition %d with %d of %d committed records on its disk", b.id, p.ISR, h.partition,
				l.DurableOffset(), len(h.committed))
		}
	}
}

// hasSyncedAlone reports whether barnabas.durable=auto promises that a broker has a partition's committed records on its disk:
// it is the only replica in sync, it knows that, and its disk works.
func (c *Cluster) hasSyncedAlone(b *broker, t *metadata.Topic, partition int32) bool {
	p := t.Partitions[partition]
	if c.logConfig.Durable != log.DurableAuto || b.ailed || !slices.Equal(p.ISR, []int32{b.id}) {
		return false
	}
	replica := b.replicas.GetByID(t.ID, partition)
	return replica != nil && replica.Role().PartitionEpoch == p.PartitionEpoch
}
