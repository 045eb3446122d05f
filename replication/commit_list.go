package replication

import (
	"slices"
	"sync"
	"sync/atomic"
)

// commitList holds the writers that wait for the high watermark to reach an offset. They all belong to one leadership: a series of
// leader epochs in which this broker leads without interruption (see [Partition]).
type commitList struct {
	count       atomic.Int32 // len(waiting), for readers that do not hold mu
	mu          sync.Mutex
	first, last int32 // the first and the last leader epoch of the leadership
	waiting     []commitWaiter
	gaveUp      int // writers that have timed out since the list was last purged
}

type commitWaiter struct {
	offset         int64
	isForLeaderAck bool
	gaveUp         *atomic.Bool // the writer's Acknowledgement.GaveUp; may be nil
	done           func(error)
}

// beginEpoch starts a new leadership, and returns the writers that were still waiting in the previous leadership.
func (c *commitList) beginEpoch(leaderEpoch int32) []commitWaiter {
	c.mu.Lock()
	defer c.mu.Unlock()
	waiting := c.waiting
	c.first, c.last = leaderEpoch, leaderEpoch
	c.waiting, c.gaveUp = nil, 0
	c.count.Store(0)
	return waiting
}

// continueIn adds the next leader epoch to the leadership. The writers go on waiting.
func (c *commitList) continueIn(leaderEpoch int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = leaderEpoch
}

func (c *commitList) hasEpochLocked(leaderEpoch int32) bool {
	return c.first <= leaderEpoch && leaderEpoch <= c.last
}

// add registers a writer. It returns false if the writer's leadership has ended.
func (c *commitList) add(a *Acknowledgement, done func(error)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasEpochLocked(a.LeaderEpoch) {
		return false
	}
	c.waiting = append(c.waiting, commitWaiter{offset: a.Offset, isForLeaderAck: a.IsForLeaderAck, gaveUp: a.GaveUp, done: done})
	c.count.Add(1)
	return true
}

// minPurgeCount is the minimum number of timed-out writers before the list is purged of them.
const minPurgeCount = 64

// noteGaveUp records that a writer has stopped waiting. Once half of the writers in the list have stopped, it removes
// them. Otherwise the list could grow without bound: the high watermark can stall for as long as a follower or the
// controller does not respond, while clients keep sending requests.
func (c *commitList) noteGaveUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gaveUp++
	if c.gaveUp < max(minPurgeCount, len(c.waiting)/2) {
		return
	}
	c.waiting = slices.DeleteFunc(c.waiting, func(w commitWaiter) bool { return w.gaveUp != nil && w.gaveUp.Load() })
	c.gaveUp = 0
	c.count.Store(int32(len(c.waiting)))
}

// completeUpTo completes the writers that wait for highWatermark or a lower offset. The argument leaderEpoch is the epoch in
// which the high watermark was raised. If that leadership has ended, the call does nothing.
func (c *commitList) completeUpTo(leaderEpoch int32, highWatermark int64) {
	if c.count.Load() == 0 {
		return
	}
	for _, w := range c.take(leaderEpoch, func(w commitWaiter) bool { return w.offset <= highWatermark }) {
		w.done(nil)
	}
}

// take removes and returns the writers for which isDone returns true. It calls isDone with mu held. It removes nothing if
// leaderEpoch does not belong to the current leadership.
func (c *commitList) take(leaderEpoch int32, isDone func(commitWaiter) bool) (taken []commitWaiter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasEpochLocked(leaderEpoch) {
		return nil
	}
	rest := c.waiting[:0]
	for _, w := range c.waiting {
		if isDone(w) {
			taken = append(taken, w)
		} else {
			rest = append(rest, w)
		}
	}
	clear(c.waiting[len(rest):])
	c.waiting = rest
	c.count.Store(int32(len(rest)))
	return taken
}
