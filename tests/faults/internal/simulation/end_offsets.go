package simulation

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/replication"
)

const (
	endOffsetInterval = 300 * time.Millisecond
	witnessTimeout    = 2 * time.Second
	slowWitness       = 250 * time.Millisecond
)

// endOffsetRequest is a ListOffsets request for one partition that waits for its confirmation.
type endOffsetRequest struct {
	partition    *replication.Partition
	confirmation *replication.Confirmation
	committed    int64 // what any leader had committed when the request arrived
	deadline     time.Duration
}

// askEndOffsets lets a request arrive for each partition that the broker believes to lead, whatever the network does.
func (b *broker) askEndOffsets() {
	k := b.cluster.checker
	for _, h := range k.histories {
		p := b.replicas.Get(topicName, h.partition)
		if !b.serving || p == nil || p.Role().Leader != b.id {
			continue
		}
		r := endOffsetRequest{partition: p, confirmation: b.replicas.BeginConfirmation(p), committed: int64(len(h.committed)),
			deadline: b.world.now + witnessTimeout}
		b.endOffsets = append(b.endOffsets, r)
		b.after(slowWitness, r.confirmation.AskStore)
	}
}

// completeEndOffsets checks that no response is older than what was committed before its request arrived.
func (b *broker) completeEndOffsets() {
	k := b.cluster.checker
	b.endOffsets = slices.DeleteFunc(b.endOffsets, func(r endOffsetRequest) bool {
		if !r.confirmation.IsDone() {
			return b.world.now > r.deadline
		}
		l, _, err := r.partition.Leader(-1)
		hasResult := err == nil && r.confirmation.CheckEnd(r.partition) == nil
		if hasResult && r.partition.TopicID == k.topic && l.HighWatermark() < r.committed {
			k.fail("broker %d gives the end offset %d of partition %d, but %d was committed before", b.id, l.HighWatermark(), r.partition.Partition, r.committed)
		}
		return true
	})
}

// askWitnesses is the goroutines of replication.asker.
func (b *broker) askWitnesses() {
	if len(b.endOffsets) == 0 {
		return
	}
	for _, id := range b.replicas.AwaitedWitnesses() {
		if b.askedWitnesses[id] {
			continue
		}
		if r := b.replicas.NextWitnessRequest(id); r != nil {
			b.askWitness(id, r)
		}
	}
}

func (b *broker) askWitness(id int32, r *replication.WitnessRequest) {
	b.askedWitnesses[id] = true
	done := func(epochs []int32, err error) {
		b.askedWitnesses[id] = false
		r.HandleResponse(epochs, err)
	}
	if id == replication.StoreWitness {
		command(b, witnessTimeout, func(_ *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, []int32, error) {
			return nil, m.LeaderEpochs(r.Leaderships), nil
		}, done)
		return
	}
	witness := b.cluster.broker(id)
	call(b.cluster.network, &b.host, &witness.host, witnessTimeout, func(reply func([]int32)) {
		if !witness.serving {
			return // its listener accepts no connection yet
		}
		var epochs []int32
		for _, l := range r.Leaderships {
			epochs = append(epochs, witness.replicas.WitnessedEpoch(l))
		}
		reply(epochs)
	}, done)
}
