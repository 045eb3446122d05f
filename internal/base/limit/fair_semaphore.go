package limit

import (
	"math"
	"slices"
	"sync"
)

// FairSemaphore is a fair semaphore that limits how many callers do costly work for clients at a time. A permit is one of its
// slots. Clients with waiting callers are served round-robin, so a flood from one client does not hold up the others.
type FairSemaphore struct {
	maxWaiting   int  // limit on waiting callers per client
	servesNewest bool // see NewOverloadSemaphore

	mu      sync.Mutex
	free    int
	taken   int
	waiting map[Client][]chan struct{} // queue of callers per client, oldest first. Invariant: no queue is empty
	order   []Client                   // clients that have waiting callers, in the order in which they are served

	// Only with servesNewest.
	arrivals     []waitingCaller // all callers in waiting, oldest first
	isNewestNext bool
}

type waitingCaller struct {
	from    Client
	granted chan struct{}
}

// NewFairSemaphore returns a semaphore that admits the given number of callers at a time. Up to maxWaiting callers per client may wait.
func NewFairSemaphore(callers, maxWaiting int) *FairSemaphore {
	return &FairSemaphore{free: callers, maxWaiting: maxWaiting, waiting: map[Client][]chan struct{}{}}
}

// NewOverloadSemaphore returns a semaphore for callers whose clients give up after a timeout that is unknown here. If the queue is
// longer than that timeout, the oldest caller is always about to give up, and all work would be wasted. So every second permit goes
// to the newest caller. The other permits go round as usual, so that no caller waits forever.
func NewOverloadSemaphore(callers int) *FairSemaphore {
	t := NewFairSemaphore(callers, math.MaxInt)
	t.servesNewest = true
	return t
}

// Acquire waits for a permit. It returns false at once if too many callers of the client wait already.
func (t *FairSemaphore) Acquire(from Client) bool {
	granted := t.enqueue(from)
	if granted == nil {
		return false
	}
	<-granted
	return true
}

// AcquireUnless is like Acquire, but also leaves the queue and returns false when done is closed.
func (t *FairSemaphore) AcquireUnless(from Client, done <-chan struct{}) bool {
	return t.AcquireBy(from, func(granted <-chan struct{}) bool {
		select {
		case <-granted:
			return true
		case <-done:
			return false
		}
	})
}

// AcquireBy is like Acquire, but calls wait if no permit is free. wait returns true after granted has been closed. It may return false
// at any time; the caller then leaves the queue, and has no permit.
func (t *FairSemaphore) AcquireBy(from Client, wait func(granted <-chan struct{}) bool) bool {
	granted := t.enqueue(from)
	if granted == nil {
		return false
	}
	select {
	case <-granted:
		return true
	default:
	}
	if wait(granted) {
		return true
	}
	if !t.leave(from, granted) {
		t.Release() // the permit has arrived after all, and would otherwise be lost
	}
	return false
}

// leave removes a caller from the queue. It reports false if the caller has got its permit already.
func (t *FairSemaphore) leave(from Client, granted chan struct{}) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.removeLocked(from, granted)
}

// removeLocked is leave with the lock held. The client keeps its place in t.order if it has more callers.
func (t *FairSemaphore) removeLocked(from Client, granted chan struct{}) bool {
	i := slices.Index(t.waiting[from], granted)
	if i < 0 {
		return false
	}
	t.forgetArrivalLocked(granted)
	t.waiting[from] = slices.Delete(t.waiting[from], i, i+1)
	if len(t.waiting[from]) == 0 {
		delete(t.waiting, from)
		t.order = slices.DeleteFunc(t.order, func(c Client) bool { return c == from })
	}
	return true
}

func (t *FairSemaphore) forgetArrivalLocked(granted chan struct{}) {
	t.arrivals = slices.DeleteFunc(t.arrivals, func(c waitingCaller) bool { return c.granted == granted })
}

// enqueue returns a channel that is closed when the caller has a permit; nil if too many wait.
func (t *FairSemaphore) enqueue(from Client) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	granted := make(chan struct{})
	if t.free > 0 { // a free slot means that no caller is waiting
		t.free--
		t.taken++
		close(granted)
		return granted
	}
	callers := t.waiting[from]
	if len(callers) >= t.maxWaiting {
		return nil
	}
	if len(callers) == 0 {
		t.order = append(t.order, from)
	}
	t.waiting[from] = append(callers, granted)
	if t.servesNewest {
		t.arrivals = append(t.arrivals, waitingCaller{from, granted})
	}
	return granted
}

// Release releases a slot. If callers are waiting, the slot goes to the oldest caller of the first client in t.order. That
// client then moves to the end of t.order if it has more callers.
func (t *FairSemaphore) Release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.order) == 0 {
		t.free++
		t.taken--
		return
	}
	if t.isNewestNext {
		t.isNewestNext = false
		newest := t.arrivals[len(t.arrivals)-1]
		t.removeLocked(newest.from, newest.granted)
		close(newest.granted)
		return
	}
	t.isNewestNext = t.servesNewest
	from := t.order[0]
	t.order = slices.Delete(t.order, 0, 1)
	callers := t.waiting[from]
	close(callers[0])
	t.forgetArrivalLocked(callers[0])
	if len(callers) == 1 {
		delete(t.waiting, from)
		return
	}
	t.waiting[from] = callers[1:]
	t.order = append(t.order, from)
}

// InUse returns how many callers have a permit.
func (t *FairSemaphore) InUse() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.taken
}

// Waiting returns how many callers wait for a permit.
func (t *FairSemaphore) Waiting() (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, callers := range t.waiting {
		n += len(callers)
	}
	return n
}
