package txn

import "github.com/barnabas-broker/barnabas/protocol"

// endTxnEvent is an EndTxn.
type endTxnEvent struct {
	id            string
	producerID    int64
	producerEpoch int16
	commit        bool
	clientVersion int16 // transaction version
	fresh         int64 // an unused producer id, or -1; see initProducerIDEvent.fresh
	reply         func(producerResult)
}

func (c *core) endTransaction(e endTxnEvent) {
	t := c.get(e.id)
	if c.unloaded {
		c.reply(rejection(e.reply, protocol.ErrNotCoordinator))
		return
	}
	if t == nil {
		c.reply(rejection(e.reply, protocol.ErrInvalidProducerIDMapping))
		return
	}
	// The EndTxn response carries the new epoch and is sent before all markers are written. So the producer may already end its
	// next transaction.
	endsNext := t.state.isPrepared() && t.isNextProducerEpoch(e.producerID, e.producerEpoch)
	switch {
	case e.clientVersion < epochBump && len(t.pending) > 0:
		// Such a request never waits: it may be a retry, and could then end the next transaction.
		c.reply(rejection(e.reply, protocol.ErrConcurrentTransactions))
	case e.clientVersion < epochBump:
		c.endWithoutEpochBump(t, &e, c.responder(t, e.reply))
	case endsNext || t.isBusy():
		c.deferRequest(t, e, rejection(e.reply, protocol.ErrConcurrentTransactions))
	default:
		c.endWithEpochBump(t, &e, c.responder(t, e.reply))
	}
}

// endWithoutEpochBump handles EndTxn from a client whose epoch stays the same across transactions. A retried request and a request for
// the next transaction carry the same epoch, so only the transaction's state can distinguish them.
func (c *core) endWithoutEpochBump(t *transaction, e *endTxnEvent, respond func(producerResult)) {
	switch {
	case t.producerID != e.producerID:
		respond(producerErrorResult(protocol.ErrInvalidProducerIDMapping))
	case t.epoch != e.producerEpoch:
		respond(producerErrorResult(protocol.ErrProducerFenced))
	case t.state == Ongoing:
		c.prepareEnd(t, e, respond)
	case t.state.isPrepared():
		// That includes an abort after a commit. It is for the next transaction, whose AddPartitionsToTxn waits for the markers.
		respond(producerErrorResult(protocol.ErrConcurrentTransactions))
	case t.state == prepareStateFor(e.commit).completeState():
		respond(producerResult{producerID: t.producerID, producerEpoch: t.epoch})
	default:
		respond(producerErrorResult(protocol.ErrInvalidTxnState))
	}
}

// endWithEpochBump handles EndTxn from a client that gets a new epoch with every end of a transaction. A retried request can be
// recognized because it still carries the previous epoch.
func (c *core) endWithEpochBump(t *transaction, e *endTxnEvent, respond func(producerResult)) {
	isCurrent := e.producerID == t.producerID && e.producerEpoch == t.epoch
	isRepeated := e.producerEpoch >= 0 && e.producerEpoch == t.lastEpoch &&
		(e.producerID == t.producerID || (e.producerID == t.previousProducerID && e.producerEpoch == lastEpoch))
	switch {
	case e.producerID != t.producerID && !(isRepeated && t.state.isCompleted()):
		respond(producerErrorResult(protocol.ErrInvalidProducerIDMapping))
	case t.state == Ongoing && isCurrent:
		c.prepareEnd(t, e, respond)
		// The request is a retry. It succeeds only when the markers are written, and only if it asks for the same outcome.
	case t.state.isPrepared() && (isRepeated || isCurrent):
		respond(producerErrorResult(protocol.ErrConcurrentTransactions))
	// A retry asks for the same outcome, so the coordinator has aborted this transaction after its timeout. Applications recover
	// from PRODUCER_FENCED with a new producer, but not from INVALID_TXN_STATE (KAFKA-20785).
	case t.state == CompleteAbort && isRepeated && e.commit:
		respond(producerErrorResult(protocol.ErrProducerFenced))
	case t.state.isCompleted() && isRepeated:
		if t.state != prepareStateFor(e.commit).completeState() {
			respond(producerErrorResult(protocol.ErrInvalidTxnState))
			return
		}
		c.respondAlreadyEnded(t, e, respond)
	case (t.state.isCompleted() || t.state == Empty) && isCurrent:
		if e.commit {
			respond(producerErrorResult(protocol.ErrInvalidTxnState))
			return
		}
		c.prepareEnd(t, e, respond) // no transaction is open, but the producer still gets a new epoch
	default:
		respond(producerErrorResult(protocol.ErrProducerFenced))
	}
}

// respondAlreadyEnded responds for a transaction that an earlier request or a timeout has already ended. If ending it used up the
// last epoch, the producer gets a new producer id.
func (c *core) respondAlreadyEnded(t *transaction, e *endTxnEvent, respond func(producerResult)) {
	if t.epoch <= lastEpoch {
		respond(producerResult{producerID: t.producerID, producerEpoch: t.epoch})
		return
	}
	if e.fresh == noID {
		respond(producerResult{needsID: true})
		return
	}
	next := t.idState
	next.rotateProducerID(e.fresh)
	c.write(t, next)
	respond(producerResult{producerID: next.producerID, producerEpoch: next.epoch})
}

// rotateProducerID gives the producer another id, because its epochs have run out.
func (m *idState) rotateProducerID(producerID int64) {
	m.previousProducerID, m.producerID, m.nextProducerID = m.producerID, producerID, noID
	m.lastEpoch, m.epoch = lastEpoch, 0
}

// prepareEnd writes the producer's decision to commit or abort, responds, and then sends the markers. For clients of
// transaction version 2 it also raises the epoch.
func (c *core) prepareEnd(t *transaction, e *endTxnEvent, respond func(producerResult)) {
	next := t.idState
	next.state, next.clientVersion = prepareStateFor(e.commit), e.clientVersion
	if t.state != Ongoing {
		next.partitions, next.startMs = nil, c.nowMs
	}
	next.lastEpoch = noID
	result := producerResult{producerID: t.producerID, producerEpoch: t.epoch}
	if e.clientVersion >= epochBump {
		if t.epoch >= lastEpoch {
			if e.fresh == noID {
				respond(producerResult{needsID: true})
				return
			}
			next.nextProducerID = e.fresh
		}
		next.raiseEpoch()
		next.lastEpoch = t.epoch
		result.producerEpoch = next.epoch
		if next.nextProducerID != noID {
			result.producerID, result.producerEpoch = next.nextProducerID, 0
		}
	}
	c.writeDecision(t, next)
	respond(result)
}

// raiseEpoch raises the epoch by one, up to lastEpoch+1, which only markers use.
func (m *idState) raiseEpoch() {
	if m.epoch <= lastEpoch {
		m.epoch++
	}
}

// fenceProducer aborts an open transaction and raises the epoch, so that requests with the old epoch are rejected. If byOwner is
// true, the current producer is not being replaced: its transaction timed out, or it sent InitProducerId itself. Its old
// epoch is then saved in the field lastEpoch, so that it can present that epoch to obtain the new one.
func (c *core) fenceProducer(t *transaction, byOwner bool) {
	next := t.idState
	next.state = PrepareAbort
	next.raiseEpoch()
	next.lastEpoch = noID
	if byOwner {
		next.lastEpoch = t.epoch
	}
	c.writeDecision(t, next)
}

// writeDecision writes a decision and, when it is replicated, sends the markers.
//
// The order matters. A marker cannot be taken back, and the next coordinator may lack an unreplicated decision. It would see
// an Ongoing transaction and could abort it, although some partitions already have a commit marker.
func (c *core) writeDecision(t *transaction, next idState) {
	if t.state == Ongoing {
		next.partitions = t.addedPartitions(&t.idState)
	}
	c.write(t, next)
	t.whenCommitted(func(code protocol.ErrorCode) {
		if code == protocol.None {
			c.sendMarkers(t)
		}
	})
}

// sendMarkers sends the markers of a decision to all partitions of the transaction.
func (c *core) sendMarkers(t *transaction) {
	t.reserveOffsetsPartition()
	c.decisions++
	t.decision, t.unmarked, t.failed = c.decisions, t.partitions, nil
	if len(t.unmarked) == 0 {
		c.writeComplete(t)
		return
	}
	c.queueMarkerRequest(t, t.unmarked)
}

func (c *core) queueMarkerRequest(t *transaction, to partitionSet) {
	c.out.markers = append(c.out.markers, markerRequest{id: t.id, decision: t.decision, partitions: to, marker: Marker{
		ProducerID: t.producerID, ProducerEpoch: t.epoch, Commit: t.state == PrepareCommit,
		CoordinatorEpoch: c.coordinatorEpoch, TransactionVersion: t.clientVersion, StartMs: t.startMs,
	}})
}

// onMarkersWritten records the outcome of one marker. It ignores an outcome that belongs to an earlier decision or arrives
// twice. A failed marker is retried without limit, because the decision is final.
func (c *core) onMarkersWritten(e markerWrittenEvent) {
	t := c.transactions[e.id]
	if t == nil || t.decision != e.decision || !t.state.isPrepared() || !t.unmarked.has(e.partition) {
		return
	}
	if !e.written {
		t.failed = t.failed.with(e.partition)
		c.retryLater(t)
		return
	}
	if t.unmarked = t.unmarked.without(e.partition); len(t.unmarked) == 0 {
		c.writeComplete(t)
	}
}

func (c *core) retryLater(t *transaction) {
	c.retrying[t] = struct{}{}
	c.out.retry = true
}

// retryFailed repeats what has failed: markers, or the record that completes the transaction.
func (c *core) retryFailed() {
	for t := range c.retrying {
		delete(c.retrying, t)
		if len(t.unmarked) == 0 {
			c.writeComplete(t)
			continue
		}
		again := t.failed
		t.failed = nil
		c.queueMarkerRequest(t, again)
	}
}

// writeComplete writes the Complete state, once every partition has its marker. The records of the next transaction can
// follow it at once.
func (c *core) writeComplete(t *transaction) {
	next := t.idState
	next.state, next.partitions = t.state.completeState(), nil
	if t.isDistrusted {
		next.isDistrusted = false
		next.exhaustEpochs()
	} else if t.nextProducerID != noID {
		next.rotateProducerID(t.nextProducerID)
	}
	c.write(t, next)
	t.whenCommitted(func(code protocol.ErrorCode) {
		if code != protocol.None && !c.unloaded {
			c.retryLater(t)
		}
	})
	c.resumeDeferred(t)
}

// abortTimedOut aborts the transactions that have been open for longer than their timeout. Their epoch is raised, so that further
// requests from the producer are rejected.
func (c *core) abortTimedOut() {
	for _, t := range c.transactions {
		if c.nowMs-t.startMs > int64(t.timeoutMs) {
			c.abortIfOngoing(t)
		}
	}
}

// abortIfOngoing aborts a transaction if it is open.
func (c *core) abortIfOngoing(t *transaction) {
	if t.state == Ongoing {
		c.fenceProducer(t, true)
	}
}

// expireIDs removes the transactional ids that have been unused for longer than transactional.id.expiration.ms.
func (c *core) expireIDs() {
	nowMs := c.nowMs
	if c.cfg.ExpiryTime != nil {
		nowMs = c.cfg.ExpiryTime().UnixMilli()
	}
	for _, t := range c.transactions {
		isIdle := len(t.pending) == 0 && (t.state == Empty || t.state.isCompleted())
		if isIdle && nowMs-t.lastUpdateMs > c.cfg.IDExpiration.Milliseconds() {
			c.write(t, idState{state: Dead})
		}
	}
}

// resendMarkers sends the markers of transactions that an earlier coordinator had decided but not completed.
func (c *core) resendMarkers() {
	for _, t := range c.transactions {
		if t.state.isPrepared() {
			c.sendMarkers(t)
		}
	}
}
