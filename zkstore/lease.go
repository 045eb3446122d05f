package zkstore

import (
	"sync/atomic"
	"time"
)

// sessionLease tracks how long a session is guaranteed to last. The leader of the ensemble ends a session when it has heard nothing
// of it for the session timeout. So the lease counts that timeout from the newest request that the leader is known to have heard of.
//
// The response to a ping or a read shows nothing of that. A follower responds to these by itself, also for syncLimit ticks after
// it has been cut off from its leader.
type sessionLease struct {
	timeout atomic.Int64
	heard   atomic.Pointer[time.Time] // when that request was sent; it never goes back
}

// begin records that a server has granted or continued the session, for a request that was sent at askedAt. A follower does that
// only after it has asked its leader.
func (l *sessionLease) begin(askedAt time.Time, timeout time.Duration) {
	l.timeout.Store(int64(timeout))
	l.extend(askedAt)
}

func (l *sessionLease) extend(sent time.Time) {
	for {
		heard := l.heard.Load()
		if (heard != nil && !sent.After(*heard)) || l.heard.CompareAndSwap(heard, &sent) {
			return
		}
	}
}

// renew extends the lease until ended is closed. transact sends a transaction, which only the leader can complete. There is one
// for each quarter of the session timeout, however many requests the broker serves, and no client waits for it.
//
// A transaction that a follower forwards does not itself keep the session alive. The leader learns of active sessions when it
// pings the follower, twice in a tick. If the follower is cut off just after a transaction, the leader therefore counts from an
// earlier request. So a transaction vouches only for the one before it. A session lasts at least two ticks by default, which puts
// a ping of the leader between the two. If the connection was replaced between them, begin has recorded a later time anyway.
func (l *sessionLease) renew(ended <-chan struct{}, transact func() error) {
	var previous time.Time
	for {
		select {
		case <-ended:
			return
		case <-time.After(time.Duration(l.timeout.Load()) / 4):
		}
		sent := time.Now()
		if transact() == nil {
			l.extend(previous)
		}
		previous = sent
	}
}

// isCertainlyAlive reports whether the session is certain to be still alive. The monotonic clock and the wall clock must agree on
// this, because the first stops while the machine sleeps and the second can be changed.
func (l *sessionLease) isCertainlyAlive() bool {
	heard := l.heard.Load()
	if heard == nil {
		return false
	}
	now, timeout := time.Now(), time.Duration(l.timeout.Load())
	return now.Sub(*heard) < timeout && now.Round(0).Sub(heard.Round(0)) < timeout
}
