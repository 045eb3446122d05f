package txn

import "github.com/barnabas-broker/barnabas/protocol"

// addPartitionsEvent adds partitions to a transaction, or verifies that they are in it. Adding the first partition starts the
// transaction.
type addPartitionsEvent struct {
	id            string
	producerID    int64
	producerEpoch int16
	partitions    []protocol.TopicPartition
	clientVersion int16 // the client's transaction version (KIP-890)
	verify        bool  // only check that the partitions are in the transaction; do not add them
	// waitForPrevious makes the event wait while the previous transaction is being completed. Otherwise it fails with
	// CONCURRENT_TRANSACTIONS, and the client retries.
	waitForPrevious bool
	// reply receives one error code for all partitions. When verifying, it also receives the partitions that are not in the
	// transaction.
	reply func(code protocol.ErrorCode, missing []protocol.TopicPartition)
}

// deferredAdd is an addPartitionsEvent that waits for a write or for the previous transaction to complete.
type deferredAdd struct {
	addPartitionsEvent
	sinceMs int64
}

// maxDeferMs bounds how long an addPartitionsEvent waits. By then its sender has long given up.
const maxDeferMs = 10_000

// expireDeferred fails the events that have waited for too long with CONCURRENT_TRANSACTIONS, so that their senders
// try again.
func (c *core) expireDeferred(t *transaction) {
	for len(t.deferred) > 0 && c.nowMs-t.deferred[0].sinceMs > maxDeferMs {
		e := t.deferred[0]
		t.deferred = t.deferred[1:]
		c.reply(func() { e.reply(protocol.ErrConcurrentTransactions, nil) })
	}
}

func (c *core) addPartitions(e addPartitionsEvent) {
	respond := func(code protocol.ErrorCode) { c.reply(func() { e.reply(code, nil) }) }
	t := c.get(e.id)
	switch {
	case c.unloaded:
		respond(protocol.ErrNotCoordinator)
		return
	case t == nil:
		respond(protocol.ErrInvalidProducerIDMapping)
		return
	case e.verify && t.state == Ongoing && t.producerID == e.producerID && t.epoch == e.producerEpoch && t.partitions.hasAll(e.partitions):
		// This is safe even during a write. If the write ends the transaction, the marker makes the partition reject later
		// batches.
		c.verifyPartitions(t, &e)
		return
	case t.writing || (t.state.isPrepared() && t.isNextProducerEpoch(e.producerID, e.producerEpoch)):
		// The producer's id and epoch cannot be checked yet: they may become current only when the pending write or the
		// previous transaction completes.
		if e.waitForPrevious {
			t.deferred = append(t.deferred, deferredAdd{e, c.nowMs})
			return
		}
		respond(protocol.ErrConcurrentTransactions)
		return
	case t.producerID != e.producerID:
		respond(protocol.ErrInvalidProducerIDMapping)
		return
	case t.epoch != e.producerEpoch:
		respond(protocol.ErrProducerFenced)
		return
	case t.state.isPrepared():
		respond(protocol.ErrConcurrentTransactions)
		return
	case e.verify:
		c.verifyPartitions(t, &e)
		return
	case t.state == Ongoing && t.partitions.hasAll(e.partitions):
		respond(protocol.None)
		return
	}
	next := t.idState
	if t.state != Ongoing {
		next.state, next.startMs, next.partitions = Ongoing, c.nowMs, nil
	}
	next.partitions = next.partitions.with(e.partitions...)
	next.clientVersion = e.clientVersion
	if code := c.admit(t, next.partitions); code != protocol.None {
		respond(code)
		return
	}
	c.write(t, next, respond)
}

// isNextProducerEpoch reports whether producerID and epoch are the values that the producer will use for its next transaction, which
// begins when the current one is complete.
func (t *transaction) isNextProducerEpoch(producerID int64, epoch int16) bool {
	if t.nextProducerID != noID {
		return producerID == t.nextProducerID && epoch == 0
	}
	return producerID == t.producerID && epoch == t.epoch
}

func (c *core) verifyPartitions(t *transaction, e *addPartitionsEvent) {
	var missing []protocol.TopicPartition
	for _, p := range e.partitions {
		if t.state != Ongoing || !t.partitions.has(p) {
			missing = append(missing, p)
		}
	}
	c.reply(func() { e.reply(protocol.None, missing) })
}
