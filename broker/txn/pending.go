package txn

import (
	"slices"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The writes of a transactional id overlap: the core decides each request on the newest state, whose record may not be
// replicated yet. Nothing that relies on that state leaves the core before the record is replicated; see
// docs/decisions/0014-overlapping-transactions.md.

// write is one record to append. It holds the whole state of its transactional id.
type write struct {
	key, value  []byte // a nil value is a tombstone
	previous    []byte // the value of previousHeader; nil for a tombstone
	owner       string // see coordinator.OwnerHeaders
	timestampMs int64

	transaction *transaction
	before      idState                    // the state that returns if the write fails
	waiters     []func(protocol.ErrorCode) // receive the outcome, as a code for clients
	canceled    bool                       // an earlier write has failed; the record is left out if it is still queued
}

// committed returns the state of the last replicated record.
func (t *transaction) committed() *idState {
	if len(t.pending) > 0 {
		return &t.pending[0].before
	}
	return &t.idState
}

// write makes next the newest state of the transactional id, and queues its record. The state Dead is written as a tombstone.
func (c *core) write(t *transaction, next idState) {
	next.lastUpdateMs = c.nowMs
	w := c.sharedWrite(t, &next)
	if w == nil {
		w = &write{key: appendKey(nil, t.id), timestampMs: c.nowMs, transaction: t, before: t.idState}
		t.pending = append(t.pending, w)
		c.out.writes = append(c.out.writes, w)
	}
	if next.state != Dead {
		w.value, w.previous, w.owner = appendValue(nil, &next), appendPrevious(nil, &next), t.owner
	}
	t.idState = next
}

// sharedWrite returns the write whose record next may replace, or nil. Additions of partitions in one step share a record.
func (c *core) sharedWrite(t *transaction, next *idState) *write {
	if len(c.out.writes) == 0 || t.state != Ongoing || next.state != Ongoing {
		return nil
	}
	if last := c.out.writes[len(c.out.writes)-1]; last.transaction == t {
		return last
	}
	return nil
}

// whenCommitted calls f when the newest state is replicated, which may be at once, or with the error that has undone it.
func (t *transaction) whenCommitted(f func(protocol.ErrorCode)) {
	if len(t.pending) == 0 {
		f(protocol.None)
		return
	}
	last := t.pending[len(t.pending)-1]
	last.waiters = append(last.waiters, f)
}

// onWritten handles the outcome of a write. Outcomes arrive in the order of the writes. A failed write fails its successors.
func (c *core) onWritten(e writtenEvent) {
	if e.write.canceled {
		return
	}
	t, ended := e.write.transaction, []*write{e.write}
	t.pending = slices.Delete(t.pending, 0, 1)
	if e.code != protocol.None {
		for _, w := range t.pending {
			w.canceled = true
		}
		ended = append(ended, t.pending...)
		t.pending = nil
		t.idState = e.write.before
		t.dropReservation()
	}
	if len(t.pending) == 0 {
		t.pending = nil
		c.recount(t)
		if t.epoch == noID || t.state == Dead { // its first record has failed, or its tombstone is written
			c.remove(t)
		}
	}
	for _, w := range ended {
		for _, f := range w.waiters {
			f(coordinator.WriteCode(e.code))
		}
	}
	c.resumeDeferred(t)
}

// The writes of a transactional id have no deadline, and would pile up while replication is stalled. From these limits on,
// further requests are deferred.
const (
	maxWaiters      = 64       // requests that wait for writes
	maxPendingBytes = 16 << 10 // of keys and values
)

// isBusy reports whether no request can be decided before a pending write has ended.
func (t *transaction) isBusy() bool {
	waiters, bytes := 0, 0
	for _, w := range t.pending {
		waiters += len(w.waiters)
		bytes += len(w.key) + len(w.value)
	}
	isExpiring := len(t.pending) > 0 && t.state == Dead
	isFull := waiters >= maxWaiters || bytes >= maxPendingBytes
	return isExpiring || isFull
}

// deferredRequest is a request that cannot be decided yet, mostly because the markers of the last transaction are outstanding.
type deferredRequest struct {
	number int64  // see deadlineEvent
	event  any    // is handled again when the wait is over
	reject func() // responds with CONCURRENT_TRANSACTIONS
}

// deferRequest holds a request until it can be decided, or until its deadlineEvent.
func (c *core) deferRequest(t *transaction, event any, reject func()) {
	c.deferrals++
	t.deferred = append(t.deferred, deferredRequest{number: c.deferrals, event: event, reject: reject})
	c.out.deadlines = append(c.out.deadlines, deadlineEvent{id: t.id, number: c.deferrals})
}

// resumeDeferred handles the deferred requests of t in order, as far as they can be decided.
func (c *core) resumeDeferred(t *transaction) {
	for len(t.deferred) > 0 {
		mustWait := t.isBusy() || t.state.isPrepared()
		if mustWait && !c.unloaded {
			return
		}
		event := t.deferred[0].event
		t.deferred = t.deferred[1:]
		c.handle(event)
	}
	t.deferred = nil
}

// expireDeferred rejects the request whose deadline has come, and those before it. Their senders try again.
func (c *core) expireDeferred(e deadlineEvent) {
	t := c.transactions[e.id]
	for t != nil && len(t.deferred) > 0 && t.deferred[0].number <= e.number {
		c.reply(t.deferred[0].reject)
		t.deferred[0] = deferredRequest{}
		t.deferred = t.deferred[1:]
	}
}
