package txn

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// addPartitionsEvent adds partitions to a transaction, or verifies that they are in it. Adding the first partition starts the
// transaction.
type addPartitionsEvent struct {
	id            string
	producerID    int64
	producerEpoch int16
	partitions    []protocol.TopicPartition
	clientVersion int16 // the client's transaction version (KIP-890)
	verify        bool  // only check that the partitions are in the transaction; do not add them
	// waitForPrevious makes the event wait for earlier writes, and for the markers of the previous transaction. Otherwise it
	// fails with CONCURRENT_TRANSACTIONS, and the sender retries.
	waitForPrevious bool
	// reply receives one error code for all partitions. When verifying, it also receives the partitions that are not in the
	// transaction.
	reply func(code protocol.ErrorCode, missing []protocol.TopicPartition)
}

func (c *core) addPartitions(e addPartitionsEvent) {
	respond := func(code protocol.ErrorCode) { c.reply(func() { e.reply(code, nil) }) }
	t := c.get(e.id)
	if c.unloaded {
		respond(protocol.ErrNotCoordinator)
		return
	}
	if t == nil {
		respond(protocol.ErrInvalidProducerIDMapping)
		return
	}
	awaitsMarkers := t.state.isPrepared() && t.isNextProducerEpoch(e.producerID, e.producerEpoch)
	switch {
	case t.hasCommitted(&e):
		// This is safe even during a write. If the write ends the transaction, the marker makes the partition reject later
		// batches.
		respond(protocol.None)
	case !e.waitForPrevious && (awaitsMarkers || len(t.pending) > 0):
		respond(protocol.ErrConcurrentTransactions)
	case awaitsMarkers || t.isBusy():
		c.deferRequest(t, e, func() { e.reply(protocol.ErrConcurrentTransactions, nil) })
	default:
		code, missing := c.decideAddition(t, &e)
		t.whenCommitted(func(failure protocol.ErrorCode) {
			if failure != protocol.None {
				code, missing = failure, nil
			}
			c.reply(func() { e.reply(code, missing) })
		})
	}
}

// hasCommitted reports whether the replicated state already grants the request. An addition that follows a decision is for
// the next transaction.
func (t *transaction) hasCommitted(e *addPartitionsEvent) bool {
	if !e.verify && t.state != Ongoing {
		return false
	}
	s := t.committed()
	isProducer := s.producerID == e.producerID && s.epoch == e.producerEpoch
	return isProducer && s.state == Ongoing && t.addedPartitions(s).hasAll(e.partitions)
}

// decideAddition applies the request to the newest state, and returns the response that holds once that state is replicated.
func (c *core) decideAddition(t *transaction, e *addPartitionsEvent) (_ protocol.ErrorCode, missing []protocol.TopicPartition) {
	switch {
	case t.producerID != e.producerID:
		return protocol.ErrInvalidProducerIDMapping, nil
	case t.epoch != e.producerEpoch:
		return protocol.ErrProducerFenced, nil
	case t.state.isPrepared():
		return protocol.ErrConcurrentTransactions, nil
	case e.verify && t.state != Ongoing:
		return protocol.None, e.partitions
	case e.verify:
		return protocol.None, slices.DeleteFunc(slices.Clone(e.partitions), t.addedPartitions(&t.idState).has)
	}
	if t.state != Ongoing || !t.partitions.hasAll(e.partitions) {
		next := t.idState
		if t.state != Ongoing {
			next.state, next.startMs, next.partitions = Ongoing, c.nowMs, t.reservedPartitions()
		}
		next.partitions = next.partitions.with(e.partitions...)
		next.clientVersion = e.clientVersion
		if code := c.admit(t, next.partitions); code != protocol.None {
			return code, nil
		}
		c.write(t, next)
	}
	if slices.Contains(e.partitions, t.reserved) {
		t.reserved = protocol.TopicPartition{}
	}
	return protocol.None, nil
}

// isNextProducerEpoch reports whether producerID and epoch are the values that the producer will use for its next transaction, which
// begins when the current one is complete.
func (t *transaction) isNextProducerEpoch(producerID int64, epoch int16) bool {
	if t.nextProducerID != noID {
		return producerID == t.nextProducerID && epoch == 0
	}
	return producerID == t.producerID && epoch == t.epoch
}
