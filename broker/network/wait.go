package network

import (
	"context"
	"time"
)

// A request waits in one of two ways: [Request.Wait] blocks its connection, and [Request.Park] does not. Both take a reason, which
// selects the rules below, and a deadline. docs/internals/handlers.md lists the waits of all APIs.

// Reason says what a request waits for.
type Reason uint8

// The reasons for a wait.
const (
	notWaiting       Reason = iota
	ForStore                // the metadata store
	ForZooKeeper            // the same, for a change that goes on past its deadline while its client is connected
	ForService              // the audit log, the schema registry, the object store, the pool of codecs or other brokers
	ForProof                // a proof that this broker still leads
	ForCoordinator          // a coordinator, which usually waits until its write is replicated
	ForReplicas             // followers, or a sync of the disk
	ForMarkers              // the same, for transaction markers on a multiplexed connection
	ForMembers              // the other members of a group
	ForRecords              // new records
	ForSharedRecords        // the same, for a member of a share group
)

// waitRules say how a wait affects the request's connection and memory.
type waitRules struct {
	// isHold means that the time is added to the session of a group's member, whose heartbeats may be queued behind the request.
	// That is not done for the waits that Apache Kafka has too. A dead member would otherwise be removed later than it is there.
	isHold bool
	// endsOnClose means that the wait has no purpose without the client. Other waits go on, because a change has begun.
	endsOnClose bool
	// checkInterval is how often the wait checks whether other requests need its memory, and then ends. It is 0 for never.
	checkInterval time.Duration
	// freesMemory means that the request gives up its decoded message and its memory, because it may be waiting for the very
	// requests that need this memory.
	freesMemory bool
}

var rulesOf = [...]waitRules{
	ForStore:         {isHold: true},
	ForZooKeeper:     {isHold: true},
	ForService:       {isHold: true},
	ForProof:         {isHold: true, endsOnClose: true, checkInterval: disconnectCheckInterval},
	ForCoordinator:   {},
	ForReplicas:      {},
	ForMarkers:       {freesMemory: true},
	ForMembers:       {freesMemory: true},
	ForRecords:       {endsOnClose: true, checkInterval: 200 * time.Millisecond},
	ForSharedRecords: {endsOnClose: true, freesMemory: true},
}

// OwnDeadline is the deadline for a wait that ends by itself, because the awaited party enforces a deadline of its own. For example,
// only a group knows when its rebalance ends.
var OwnDeadline time.Time

// MaxCoordinatorWait limits a wait for a coordinator. A write of the transaction coordinator has no timeout, and normally ends when
// a hanging follower leaves the ISR. This limit is well above that time, and above the timeouts of clients.
const MaxCoordinatorWait = 2 * time.Minute

// waitState is the present wait of a request. It is guarded by conn.mu.
type waitState struct {
	reason     Reason
	isBlocking bool
	isOver     bool      // end has been called
	deadline   time.Time // zero if the connection does not enforce one
	checkAt    time.Time // of the next check for memory and for a disconnect; zero if there is none
	end        func()
}

// Wait is the blocking wait. It calls wait, which must return when its context ends, and must not respond. The context ends at the
// deadline, when the server stops, or earlier if the rules of the reason say so.
//
// The responses to earlier requests are sent first, and other requests can use the build permit. The time counts as [Remote], and
// not as work; see [Request.StartWorkClock].
//
// Only the goroutine that owns the request may call Wait. If that is not the reading goroutine, the request must have been parked.
func (r *Request) Wait(reason Reason, deadline time.Time, wait func(ctx context.Context)) {
	c, began := r.Conn, time.Now()
	ctx, cancel := r.Context(), context.CancelFunc(func() {})
	state := waitState{reason: reason, isBlocking: true}
	switch {
	case reason == ForZooKeeper:
		ctx, cancel = context.WithCancel(ctx)
		state.deadline = deadline
	case !deadline.IsZero():
		ctx, cancel = context.WithDeadline(ctx, deadline)
	}
	defer cancel()
	state.end = cancel

	// The clock is taken away during the wait, so that a wait inside this one does not move it a second time.
	if clock := r.workClock; clock != nil {
		r.workClock = nil
		defer func() { r.workClock, *clock = clock, clock.Add(time.Since(began)) }()
	}
	c.mu.Lock()
	isNested := r.wait.reason != notWaiting
	c.mu.Unlock()
	if isNested { // the outer wait has done the rest, and this may not be the reading goroutine
		wait(ctx)
		return
	}

	c.handler.Flush()
	if r.build != nil {
		r.build.release()
		defer r.build.acquire(r)
	}
	if reason == ForProof {
		if c.proofWait >= longProofWait {
			c.readAhead()
		}
		defer func() { c.proofWait = time.Since(began) }()
		c.awaitsProof.Store(true)
		defer c.awaitsProof.Store(false)
	}
	c.mu.Lock()
	c.startWriterLocked()
	c.setWaitLocked(r, state, began)
	c.mu.Unlock()
	wait(ctx)
	c.mu.Lock()
	c.endWaitLocked(r)
	c.mu.Unlock()
	r.Outcome.Times[Remote] += time.Since(began)
}

// Park is the parked wait. The handler returns after it, and another goroutine responds. Until then, the connection sends earlier
// responses, reads on, and starts the requests that may overlap with this one. A second call replaces the wait.
//
// At the deadline, or earlier if the rules of the reason say so, end is called once, in a goroutine of its own. It must lead to a
// response. The response can also come just before that call, and the request is then reused, so end must find that out from the
// handler's own state. If end is nil, the connection is closed instead. The handler still has to respond, unless it has a [Claim].
//
// A request that is not pipelined, and whose handler returns without a response or a call of Park, is parked for a coordinator.
func (r *Request) Park(reason Reason, deadline time.Time, end func()) {
	c, freesMemory := r.Conn, rulesOf[reason].freesMemory
	r.workClock = nil
	if freesMemory {
		r.names = new(r.requestNames())
		r.releaseReservation()
	}
	var freed WorkMemory
	c.mu.Lock()
	if freesMemory {
		freed, r.admitted, r.Msg = r.admitted, WorkMemory{}, nil
		if r.wait.reason == notWaiting { // the handler is still running, and uses the message until it returns
			c.handlerMemory, freed = freed, WorkMemory{}
		}
	}
	c.setWaitLocked(r, waitState{reason: reason, deadline: deadline, end: end}, time.Now())
	c.mu.Unlock()
	freed.Release()
}

// parkLastRequestLocked parks the last request for a coordinator, if its handler has returned without a response. The reading
// goroutine calls it before it goes on to other work. A pipelined request is left out, because its handler may just hold it back.
func (c *Conn) parkLastRequestLocked() {
	r := c.tail
	if c.isHandling || r == nil || r.done || r.API == nil || r.API.Pipelined || r.wait.reason != notWaiting {
		return
	}
	now := time.Now()
	c.setWaitLocked(r, waitState{reason: ForCoordinator, deadline: now.Add(MaxCoordinatorWait)}, now)
}

// StartWorkClock sets *began to the moment at which the work on the request began, which is now for a parked request. Each later
// wait for memory, and each call of Wait, moves *began forward by its length, until the request is parked. So the time since *began
// is the work alone. The caller owns the variable, because it reads it after the response, when the request has been reused.
func (r *Request) StartWorkClock(began *time.Time) {
	r.workClock = began
	if r.clock.waitBegan.IsZero() {
		*began = r.clock.began.Add(r.Outcome.Times[RequestQueue])
	} else {
		*began = time.Now()
	}
}

func (c *Conn) setWaitLocked(r *Request, w waitState, now time.Time) {
	c.endWaitLocked(r)
	rules := &rulesOf[w.reason]
	if rules.isHold && c.observer != nil {
		c.observer.BeginHold()
	}
	// During a parked wait the reading goroutine notices a disconnect, so only reserved memory needs a check.
	if rules.checkInterval > 0 && (w.isBlocking || r.admitted.IsReserved()) {
		w.checkAt = now.Add(rules.checkInterval)
	}
	if !w.isBlocking && r.clock.waitBegan.IsZero() {
		r.clock.waitBegan = now
	}
	r.wait = w
	c.checkWaitLocked(r, now)
}

func (c *Conn) endWaitLocked(r *Request) {
	if rulesOf[r.wait.reason].isHold && c.observer != nil {
		c.observer.EndHold()
	}
	r.wait = waitState{}
}

// checkWaitLocked ends the wait of r if that is due, and otherwise makes sure that the alarm goes off for its next check.
func (c *Conn) checkWaitLocked(r *Request, now time.Time) {
	w := &r.wait
	if w.reason == notWaiting || w.isOver {
		return
	}
	hasPassed := func(t time.Time) bool { return !t.IsZero() && !now.Before(t) }
	// While the reading goroutine is blocked, nothing reads the socket, so only a look at it shows a disconnect.
	hasClientLeft := func() bool { return c.closed || (w.isBlocking && c.hasClientDisconnected()) }
	if w.reason == ForZooKeeper && hasPassed(w.deadline) && !hasClientLeft() {
		w.deadline = now.Add(disconnectCheckInterval)
	}
	w.isOver = hasPassed(w.deadline) || (c.closed && rulesOf[w.reason].endsOnClose)
	if !w.isOver && hasPassed(w.checkAt) {
		w.checkAt = now.Add(rulesOf[w.reason].checkInterval)
		w.isOver = hasClientLeft() || r.admitted.isNeeded() || (w.isBlocking && c.handlerMemory.isNeeded())
	}
	switch {
	case !w.isOver:
		c.setAlarmLocked(w.deadline)
		c.setAlarmLocked(w.checkAt)
	case w.end != nil:
		go w.end() // it may block on a disk
	default:
		api, isClaimed, isOpen := r.APIName(), r.takeClaimLocked(), !c.closed
		go func() {
			if isOpen {
				c.logger().Warn("closing the connection, because a request has had no response by its deadline", "api", api)
				c.close()
			}
			if isClaimed {
				r.intercept = nil
				r.ReplyNothing()
			}
		}()
	}
}

// setAlarmLocked makes the connection check its waits at the given time, unless it does so earlier. Most waits end long before their
// deadline, and leave the alarm alone. So a busy connection sets it about once for each timeout, and not for each request.
func (c *Conn) setAlarmLocked(at time.Time) {
	if at.IsZero() || (!c.alarmAt.IsZero() && !at.Before(c.alarmAt)) {
		return
	}
	c.alarmAt = at
	if c.alarm != nil {
		c.alarm.Reset(time.Until(at))
		return
	}
	c.alarm = time.AfterFunc(time.Until(at), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.checkWaitsLocked()
	})
}

// checkWaitsLocked ends the waits that are due. It leaves the alarm set only if a request still waits.
func (c *Conn) checkWaitsLocked() {
	c.alarmAt = time.Time{}
	if c.alarm != nil {
		c.alarm.Stop()
	}
	now := time.Now()
	for r := c.head; r != nil; r = r.next {
		c.checkWaitLocked(r, now)
	}
}

// IsAbandoned reports whether a response would no longer reach the client. Only the reading goroutine may call it, or another
// goroutine while that one waits for a handler.
func (c *Conn) IsAbandoned() bool { return c.isClosed() || c.hasClientDisconnected() }

const (
	// longProofWait is the length of a wait for a proof after which the next one has time for readAhead, which takes readAheadTime.
	longProofWait = 5 * time.Millisecond
	readAheadTime = time.Millisecond
)

// readAhead reads the requests that wait behind the present one, so that they have the same time of arrival. One read does that
// on a bare socket, but with TLS it returns a single record. An error is left to the next read.
func (c *Conn) readAhead() {
	if c.raw != nil || c.buffer == nil || c.hasFrame() {
		return
	}
	err := c.net.SetReadDeadline(time.Now().Add(readAheadTime))
	for err == nil && c.end < len(c.buf) {
		var n int
		n, err = c.net.Read(c.buf[c.end:])
		c.end += n
	}
	_ = c.net.SetReadDeadline(time.Time{})
	c.arrivedAt = time.Now()
}
