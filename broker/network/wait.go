package network

import (
	"context"
	"time"
)

// A request waits in one of two ways: [Request.Wait] blocks its connection, and [Request.Park] does not. Both take a deadline and a
// [Reason]. The reason selects the waitRules that apply. docs/internals/handlers.md lists the waits of all APIs.

// Reason says what a request waits for.
type Reason uint8

// The reasons for a wait.
const (
	notWaiting       Reason = iota
	ForStore                // the metadata store
	ForZooKeeper            // a change in ZooKeeper; the wait goes on past its deadline while the client is connected
	ForService              // the audit log, the schema registry, the object store, memory for compression, or other brokers
	ForProof                // a proof that this broker still leads a partition
	ForCoordinator          // a coordinator, which usually waits until its write is replicated
	ForReplicas             // followers, or a sync of the disk
	ForMarkers              // like ForReplicas, for transaction markers on a multiplexed connection
	ForMembers              // the other members of a group
	ForRecords              // new records
	ForSharedRecords        // like ForRecords, for a member of a share group
)

// waitRules say how a wait affects the request's connection and memory.
type waitRules struct {
	// isHold means that the wait extends the session timeout of a group member on this connection, because the member's heartbeats may be
	// queued behind the waiting request. It is false for waits that also occur in Apache Kafka. Otherwise we would remove a dead member
	// later than Apache Kafka does.
	isHold bool
	// endsOnClose means that the wait ends when the connection closes, because only the client needs the result. Other waits go on, because
	// their request has begun to change something. If the connection is half closed, the client may still be there. The wait then gets
	// checkInterval more, which is usually enough for a proof.
	endsOnClose bool
	// checkInterval is how often the connection checks whether other requests need the memory of the waiting request, and whether the
	// client has disconnected. In both cases the wait ends. 0 means that there are no checks.
	checkInterval time.Duration
	// freesMemory means that Park drops the request's decoded message and releases its memory. The request may be waiting for other
	// requests, such as the JoinGroup requests of other members, and those may need this memory before they can start.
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

// MaxCoordinatorWait limits a wait for a coordinator. A write of the transaction coordinator has no timeout of its own. If a follower
// hangs, the write normally ends when that follower leaves the ISR. This limit is well above the time that the ISR takes to shrink, and
// above the timeouts of clients.
const MaxCoordinatorWait = 2 * time.Minute

// waitState is the present wait of a request. It is guarded by conn.mu.
type waitState struct {
	reason     Reason
	isBlocking bool
	isOver     bool      // end has been called
	deadline   time.Time // zero if the connection does not enforce one
	checkAt    time.Time // the time of the next check (see waitRules.checkInterval); zero if there is none
	end        func()
}

// Wait lets a handler block. The handler passes the blocking code as the function wait, which must return when its context ends, and must
// not respond to the request. The context ends at the deadline, when the server stops, or earlier if the waitRules of the reason say so.
//
// Before it blocks, Wait starts to send the responses to earlier requests. If the request holds a build permit (see buildPermits), Wait
// releases the permit until the wait is over. The time of the wait counts in the phase [Remote], and not as work; see
// [Request.StartWorkClock].
//
// Only the goroutine that is handling the request may call Wait. If that is not the reading goroutine, the request must have been parked.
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

	// When the wait ends, we move the work clock forward by the length of the wait. The function wait may call Wait again, and that inner
	// call must not move the clock too. So r.workClock is nil until we return.
	if clock := r.workClock; clock != nil {
		r.workClock = nil
		defer func() { r.workClock, *clock = clock, clock.Add(time.Since(began)) }()
	}
	c.mu.Lock()
	isNested := r.wait.reason != notWaiting
	c.mu.Unlock()
	// If the request is parked or inside another Wait, the steps below have been taken care of. We must also skip them because they belong
	// to the reading goroutine, and we may be in another goroutine.
	if isNested {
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

// Park lets a request wait without blocking its connection. The handler calls Park and returns, and another goroutine responds later. In
// the meantime the connection sends earlier responses, continues to read, and starts the requests that may overlap with this one. A second
// call of Park replaces the first wait.
//
// The wait ends at the deadline, or earlier if the waitRules of the reason say so. The function end is then called once, in a goroutine of
// its own, and must cause a response. But another goroutine may have responded just before that call, and r may have been reused. So end
// must check the handler's own state before it uses r.
//
// If end is nil, the connection is closed when the wait ends. The handler must still respond to the request, unless it uses a [Claim].
//
// A handler may also return without a response and without calling Park. The connection then parks the request itself, with the reason
// ForCoordinator, unless the API is pipelined.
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

// parkLastRequestLocked parks the connection's last request with the reason ForCoordinator, if its handler has returned without responding
// or parking. The reading goroutine calls it before it goes on to other work. A pipelined request is not parked, because its handler may be
// holding it back for batching; see [ConnHandler.Flush].
func (c *Conn) parkLastRequestLocked() {
	r := c.tail
	if c.isHandling || r == nil || r.done || r.API == nil || r.API.Pipelined || r.wait.reason != notWaiting {
		return
	}
	now := time.Now()
	c.setWaitLocked(r, waitState{reason: ForCoordinator, deadline: now.Add(MaxCoordinatorWait)}, now)
}

// StartWorkClock starts to measure how long the broker works on the request, without its waits. The caller gets the result later as
// time.Since(*began).
//
// StartWorkClock sets *began to the moment at which the work began. For a parked request, that moment is now. Each later wait for memory,
// and each call of Wait, moves *began forward by the length of that wait. After a call of Park, *began no longer moves.
//
// The variable belongs to the caller, because the caller reads it after the response, when r may have been reused.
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
	// The periodic check looks for a disconnect, and for other requests that need our memory. During a parked wait, the reading goroutine
	// notices a disconnect by itself. So a parked request needs the check only if it holds memory.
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

// checkWaitLocked ends the wait of r if its deadline has passed or its waitRules say so. Otherwise it sets the connection's alarm, a timer,
// for the next check.
func (c *Conn) checkWaitLocked(r *Request, now time.Time) {
	w := &r.wait
	if w.reason == notWaiting || w.isOver {
		return
	}
	hasPassed := func(t time.Time) bool { return !t.IsZero() && !now.Before(t) }
	// During a blocking wait, no goroutine reads the socket, so a disconnect would go unnoticed. We have to ask the socket.
	hasClientLeft := func() bool { return c.closed || (w.isBlocking && c.hasClientDisconnected()) }
	if w.reason == ForZooKeeper && hasPassed(w.deadline) && !hasClientLeft() {
		w.deadline = now.Add(disconnectCheckInterval)
	}
	if !c.inputEndedAt.IsZero() && rulesOf[w.reason].endsOnClose {
		if last := c.inputEndedAt.Add(rulesOf[w.reason].checkInterval); w.deadline.IsZero() || last.Before(w.deadline) {
			w.deadline = last
		}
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

// setAlarmLocked sets the connection's alarm, a timer that calls checkWaitsLocked, to the given time. It does nothing if the alarm is set
// to an earlier time already. A wait that ends before its deadline does not cancel the alarm. So a busy connection resets the timer about
// once per timeout period, and not for each request.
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

// IsAbandoned reports whether the connection is closed, or the client has closed its side and so may be gone. Normally only the reading
// goroutine may call it. Another goroutine may call it while the reading goroutine is blocked in a handler.
func (c *Conn) IsAbandoned() bool { return c.isClosed() || c.hasClientDisconnected() }

const (
	// readAhead delays a request by up to readAheadTime, which is acceptable only if proofs are slow anyway. So Wait calls readAhead only
	// if the connection's previous wait for a proof took at least longProofWait.
	longProofWait = 5 * time.Millisecond
	readAheadTime = time.Millisecond
)

// readAhead reads the requests that the client has sent after the present one into the buffer. It is called before a wait for a proof of
// leadership. A proof is valid only for requests that arrived before it began. If these requests were read only after the wait, they would
// get a later Request.Arrived, and would need a proof of their own.
//
// A bare socket does not need readAhead, because one read returns all bytes that have arrived. With TLS, one read returns only one TLS
// record. readAhead ignores errors, and leaves them to the next regular read.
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
