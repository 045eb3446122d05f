package limit

import (
	"slices"
	"sync"
)

// FairSemaphore is a fair semaphore that limits how many callers do costly work for clients at a time. A permit is one of its
// slots. Clients with waiting callers are served round-robin, so a flood from one client does not hold up the others.
type FairSemaphore struct {
	maxWaiting int // limit on waiting callers per client

	mu      sync.Mutex
	free    int
	taken   int
	waiting map[Client][]chan struct{} // queue of callers per client, oldest first. Invariant: no queue is empty
	order   []Client                   // clients that have waiting callers, in the order in which they are served
}

// NewFairSemaphore returns a semaphore that admits the given number of callers at a time. Up to maxWaiting callers per client may wait.
func NewFairSemaphore(callers, maxWaiting int) *FairSemaphore {
	return &FairSemaphore{free: callers, maxWaiting: maxWaiting, waiting: map[Client][]chan struct{}{}}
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
	from := t.order[0]
	t.order = slices.Delete(t.order, 0, 1)
	callers := t.waiting[from]
	close(callers[0])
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
