package simulation

import (
	"cmp"
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// transaction is one of a producer, which is its coordinator too: that decides once, and writes markers until every partition has one.
type transaction struct {
	epoch      int16 // of the producer; each transaction has its own (KIP-890), so that a late marker ends no later one
	left       int   // batches to send
	partitions [partitions]bool
	outcome    outcome
	// firstTopics has the topic that acknowledged its first batch in each partition. That topic may have been deleted since.
	firstTopics [partitions]protocol.UUID
}

type outcome int8

const (
	open outcome = iota
	committed
	aborted
)

// inTransaction begins a transaction if there is none, and ends one that has all its batches. It reports whether the producer is to send one.
func (p *producer) inTransaction() bool {
	w, t := p.world, p.transaction
	if t == nil {
		p.epoch++
		p.transaction, p.sequences = &transaction{epoch: p.epoch, left: 1 + w.rand.IntN(4)}, [partitions]int32{}
		t = p.transaction
	}
	if t.outcome == open && t.left > 0 && !p.stopping {
		t.left--
		return true
	}
	if t.outcome == open {
		t.outcome = committed
		if w.chance(2) {
			t.outcome = aborted
		}
		w.logf("producer %d: transaction %d ends, committed: %v", p.number, t.epoch, t.outcome == committed)
	}
	for partition, isPart := range t.partitions {
		if isPart {
			t.partitions[partition] = false
			p.sendMarker(t, int32(partition))
			return false
		}
	}
	p.transaction = nil
	p.after(0, p.produce)
	return false
}

func (p *producer) sendMarker(t *transaction, partition int32) {
	b := &batch{producer: p, partition: partition, count: 1, topics: p.topics, transaction: t, isMarker: true}
	for timestamp := int64(p.world.count); ; timestamp++ { // which makes the checksum another one
		b.bytes = protocol.AppendEndTxnBatch(nil, p.id(), t.epoch, timestamp, protocol.EndTxnMarker{Commit: t.outcome == committed})
		if p.cluster.checker.register(b) {
			break
		}
	}
	p.sending = b
	p.send(b)
}

// readCommitted filters a response as a read_committed consumer does, and compares what is left with the outcomes.
func (k *checker) readCommitted(b *broker, p *replication.Partition, batches []byte, aborted []log.AbortedTransaction) {
	if p.TopicID != k.topic {
		return
	}
	slices.SortFunc(aborted, func(a, b log.AbortedTransaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	hidden := map[int64]bool{} // producers whose aborted transaction is being read
	for len(batches) > 0 {
		header, data := k.firstBatch(batches)
		batches = batches[len(data):]
		base, batch := header.BaseOffset, k.sentBatch(k.histories[p.Partition], &header, data)
		if batch.transaction == nil || header.RecordCount == 0 { // compaction keeps a producer's last batch without records
			continue
		}
		for len(aborted) > 0 && aborted[0].FirstOffset <= base+int64(batch.count)-1 {
			hidden[aborted[0].ProducerID] = true
			aborted = aborted[1:]
		}
		id, outcome := int64(batch.topics*producers+batch.producer.number), batch.transaction.outcome
		switch {
		case batch.isMarker:
			delete(hidden, id)
		case outcome == open:
			k.fail("broker %d lets readers of committed records read offset %d of partition %d, whose transaction is open", b.id, base, p.Partition)
		case hidden[id] != (outcome != committed):
			k.fail("broker %d reports to readers of committed records that the transaction at offset %d of partition %d was aborted: %v; its outcome is %d",
				b.id, base, p.Partition, hidden[id], outcome)
		}
	}
}

// checkTransactions reads a whole log as readers of committed records do.
func (k *checker) checkTransactions(b *broker, p *replication.Partition, l *log.Log) {
	if l.LastStableOffset() != l.HighWatermark() {
		k.fail("broker %d: partition %d is stable up to offset %d of %d, and no transaction is open", b.id, p.Partition, l.LastStableOffset(), l.HighWatermark())
	}
	for offset := l.LogStartOffset(); offset < l.HighWatermark(); {
		data, err := k.cluster.readForClient(l, offset, log.UpToLastStable)
		if err != nil {
			k.fail("%v cannot be read from offset %d: %v", l.Partition(), offset, err)
		}
		if data.Region.Size() == 0 && k.cluster.losses != nil { // the partition ends with an accepted loss
			k.checkRemoved(k.histories[p.Partition], offset, l.HighWatermark())
			return
		}
		batches, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		if err != nil || data.NextOffset == offset {
			k.fail("%v cannot be read from offset %d: %v", l.Partition(), offset, err)
		}
		k.read(b, p, offset, batches)
		k.readCommitted(b, p, batches, data.AbortedTransactions)
		offset = data.NextOffset
	}
}
