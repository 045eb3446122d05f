package txn

import "github.com/barnabas-broker/barnabas/protocol"

// initProducerIDEvent is an InitProducerId with a transactional id.
type initProducerIDEvent struct {
	id            string
	owner         string
	timeoutMs     int32
	producerID    int64 // the producer's current id, or -1
	producerEpoch int16
	fresh         int64 // an unused producer id, or -1 if none has been allocated for the request yet; see needsID
	lowestID      int64 // a new producer does not inherit an id below this one; see Config.LowestProducerID
	reply         func(producerResult)
}

// producerResult is the response to an initProducerIDEvent or an endTxnEvent.
type producerResult struct {
	code          protocol.ErrorCode
	needsID       bool // the event must be sent again with an unused producer id
	producerID    int64
	producerEpoch int16
}

func producerErrorResult(code protocol.ErrorCode) producerResult {
	return producerResult{code: code, producerID: noID, producerEpoch: noID}
}

// rejection returns a function that responds with an error.
func rejection(reply func(producerResult), code protocol.ErrorCode) func() {
	return func() { reply(producerErrorResult(code)) }
}

// responder returns the function that takes the result of a request. It holds the response until the state on which the result
// rests is replicated. That includes errors: a producer is not fenced by a record that may be lost.
func (c *core) responder(t *transaction, reply func(producerResult)) func(producerResult) {
	return func(result producerResult) {
		t.whenCommitted(func(failure protocol.ErrorCode) {
			if failure != protocol.None {
				result = producerErrorResult(failure)
			}
			c.reply(func() { reply(result) })
		})
	}
}

// initProducerID starts a new session of a transactional producer. The previous producer with this transactional id is
// fenced by a higher epoch. If it has left a transaction open, that transaction is aborted first, and the request waits until
// the markers are written.
func (c *core) initProducerID(e initProducerIDEvent) {
	if c.unloaded {
		c.reply(rejection(e.reply, protocol.ErrNotCoordinator))
		return
	}
	t := c.transactions[e.id]
	if t == nil {
		// The budget is asked first, so that a request that is rejected uses up no producer id.
		t = &transaction{id: e.id, owner: e.owner, idState: newIDState(e.fresh)}
		if code := c.admit(t, nil); code != protocol.None {
			c.reply(rejection(e.reply, code))
			return
		}
		if e.fresh == noID {
			c.remove(t)
			c.reply(func() { e.reply(producerResult{needsID: true}) })
			return
		}
		c.transactions[e.id] = t
	}
	respond := c.responder(t, e.reply)
	// A request that carries a producer id comes from a running producer that wants a new epoch (KIP-360). A request without
	// one comes from a new producer, which replaces the current one.
	isOwner := e.producerID != noID
	switch {
	case t.isBusy() || t.state.isPrepared():
		c.deferRequest(t, e, rejection(e.reply, protocol.ErrConcurrentTransactions))
	case isOwner && t.epoch != noID && !t.hasProducer(e.producerID, e.producerEpoch):
		respond(producerErrorResult(protocol.ErrProducerFenced))
	case t.state == Ongoing:
		if isOwner && e.producerEpoch != t.epoch {
			// A late request of an earlier session must not abort the transaction of the current one.
			respond(producerErrorResult(protocol.ErrProducerFenced))
			return
		}
		c.fenceProducer(t, isOwner)
		t.whenCommitted(func(failure protocol.ErrorCode) {
			switch {
			case failure != protocol.None:
				c.reply(rejection(e.reply, failure))
			case len(t.deferred) > 0 || !t.state.isPrepared():
				// A later request may be the retry of this one. If this one were decided after it, it would fence its own client.
				c.reply(rejection(e.reply, protocol.ErrConcurrentTransactions))
			default:
				c.initProducerID(e)
			}
		})
	default:
		c.assignProducerEpoch(t, &e, respond)
	}
}

// hasProducer reports whether this id and epoch belong to the producer that has the transactional id now, or that had
// it until its epochs ran out.
func (t *transaction) hasProducer(producerID int64, epoch int16) bool {
	return producerID == t.producerID || (producerID == t.previousProducerID && epoch >= lastEpoch && epoch == t.lastEpoch)
}

// assignProducerEpoch gives the producer its epoch. It must be called only while no transaction is open.
func (c *core) assignProducerEpoch(t *transaction, e *initProducerIDEvent, respond func(producerResult)) {
	next := t.idState
	next.state = Empty
	next.partitions = nil
	next.startMs = -1
	next.timeoutMs = e.timeoutMs
	switch {
	case t.epoch == noID:
		next.epoch = 0
	case e.producerID != noID && e.producerEpoch == t.lastEpoch && t.epoch <= lastEpoch:
		// The request is a retry, or the producer's transaction timed out. Either way the epoch has already been raised.
	case e.producerID != noID && e.producerEpoch != t.epoch && e.producerEpoch != t.lastEpoch:
		respond(producerErrorResult(protocol.ErrProducerFenced))
		return
	default:
		next.lastEpoch = noID
		if e.producerID != noID {
			next.lastEpoch = e.producerEpoch
		}
		if t.epoch < lastEpoch && (e.producerID != noID || t.producerID >= e.lowestID) {
			next.epoch++
			break
		}
		if e.fresh == noID {
			respond(producerResult{needsID: true})
			return
		}
		next.previousProducerID, next.producerID, next.epoch = t.producerID, e.fresh, 0
	}
	c.account.Move(t.owner, e.owner, t.countedBytes)
	t.owner = e.owner
	t.dropReservation()
	c.write(t, next)
	respond(producerResult{producerID: next.producerID, producerEpoch: next.epoch})
}
