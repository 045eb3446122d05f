//go:build nodesim

package history

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// rememberedBatches is how many batches of a producer each replica has to recognize.
const rememberedBatches = 5

// sentBatch is a batch of an idempotent producer. It has one record.
type sentBatch struct {
	write   *write
	request *kmsg.ProduceRequest
}

// repeatBatches is an idempotent producer that writes seldom, and sends its last five batches again all the time. Each has to keep its offset.
//
// A client library retries only within seconds of a fault. So it hardly ever meets a leader that has loaded its batches from the
// disk, after a clean restart or from an earlier segment.
func (t *topic) repeatBatches() {
	w, s := t.world, t.site
	p := s.brokers[0].newProbe()
	defer p.process.kill()
	producer := protocol.Producer{ID: -1}
	for ; producer.ID < 0 && w.hasFaults(); think() {
		if resp, err := ask(p, new(kmsg.InitProducerIDRequest), func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode }); err == nil {
			producer.ID = resp.ProducerID
		}
	}
	p.process.isBystander = true
	var sent []sentBatch
	for ; w.hasFaults(); think() {
		// A new batch follows only an acknowledged one. Otherwise it could be out of order, or be the sixth after a repeated one.
		isPending := len(sent) > 0 && !sent[len(sent)-1].write.isAcknowledged
		if !isPending && (len(sent) < rememberedBatches || oneIn(15)) {
			sent = append(sent, t.newBatch(producer))
			producer.BaseSequence++
			isPending = true
		}
		next := oneOf(sent[max(0, len(sent)-rememberedBatches):]...)
		if isPending {
			next = sent[len(sent)-1]
		}
		t.sendBatch(p, next)
		think()
	}
}

func (t *topic) newBatch(producer protocol.Producer) sentBatch {
	next := t.newWrite(0)
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &producer}, protocol.Record{Timestamp: time.Now().UnixMilli(), Value: next.value})
	t.world.must(err)
	req := t.produceRequest(-1, next)
	req.Topics[0].Partitions[0].Records = batch
	return sentBatch{next, req}
}

// sendBatch sends a batch to the leader once. The model of the topic fails the history if it gets a second offset.
func (t *topic) sendBatch(p *probe, b sentBatch) {
	if !p.goToLeader(t.name, 0) {
		return
	}
	switch resp, err := ask(p, b.request, produceCode); {
	case err == nil:
		if b.write.isAcknowledged {
			t.world.count("repeated batches")
		}
		t.acknowledge(position{0, resp.Topics[0].Partitions[0].BaseOffset}, b.write)
	case errors.Is(err, kerr.OutOfOrderSequenceNumber), errors.Is(err, kerr.UnknownProducerID):
		t.world.fail("%s rejects write %d of %s, which is one of its producer's last batches: %v", p.broker, b.write.id, t.name, err)
	}
}

// auditProducers checks that all replicas know the same about the producers, whether they have loaded that or have seen each batch.
func (t *topic) auditProducers() {
	t.world.await("the producers of "+t.name, func() error {
		for i, state := range t.site.image().Topic(t.name).Partitions {
			var first []log.ActiveProducer
			for n, id := range state.Replicas {
				known, err := t.site.machine(id).listProducers(t.name, int32(i))
				if err != nil {
					return err
				}
				if n == 0 {
					first = known
				}
				if !slices.Equal(first, known) {
					return fmt.Errorf("in partition %d, broker %d knows %+v, and broker %d knows %+v", i, state.Replicas[0], first, id, known)
				}
			}
		}
		return nil
	})
}

func (m *machine) listProducers(topic string, partition int32) ([]log.ActiveProducer, error) {
	if !m.node.isReady() || m.node.broker.Replicas.Get(topic, partition) == nil {
		return nil, fmt.Errorf("%s has no replica of partition %d", m, partition)
	}
	plog, err := m.node.broker.Replicas.Get(topic, partition).Log()
	if err != nil {
		return nil, err
	}
	known := plog.ActiveProducers()
	slices.SortFunc(known, func(a, b log.ActiveProducer) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return known, nil
}
