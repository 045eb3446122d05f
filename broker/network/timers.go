package network

import (
	"container/heap"
	"sync"
	"time"
)

// Timers holds the deadlines of all waiting requests and connections in one heap. One goroutine waits for the earliest,
// so there is a single timer of the Go runtime.
type Timers struct {
	mu   sync.Mutex
	heap timerHeap
	kick chan struct{} // wakes run, because the earliest deadline has changed
}

// Timer is one deadline. Its owner embeds it. Invariant: it is in the heap at most once.
type Timer struct {
	at    time.Time
	fire  func() // runs in a goroutine of its own
	index int    // the position in the heap plus one; 0 if the timer is not in the heap
}

func newTimers() *Timers { return &Timers{kick: make(chan struct{}, 1)} }

// Start arms t.
func (ts *Timers) Start(t *Timer, at time.Time, fire func()) {
	ts.mu.Lock()
	t.at, t.fire = at, fire
	heap.Push(&ts.heap, t)
	first := ts.heap[0] == t
	ts.mu.Unlock()
	if first {
		select {
		case ts.kick <- struct{}{}:
		default:
		}
	}
}

// Stop disarms t if it is armed.
func (ts *Timers) Stop(t *Timer) {
	ts.mu.Lock()
	if t.index > 0 {
		heap.Remove(&ts.heap, t.index-1)
	}
	ts.mu.Unlock()
}

// run calls the functions of expired timers until done is closed.
func (ts *Timers) run(done <-chan struct{}) {
	wait := time.NewTimer(time.Hour)
	defer wait.Stop()
	for {
		select {
		case <-done:
			return
		case <-ts.kick:
		case <-wait.C:
		}
		next := time.Hour
		var due []func()
		ts.mu.Lock()
		now := time.Now()
		for len(ts.heap) > 0 {
			if left := ts.heap[0].at.Sub(now); left > 0 {
				next = left
				break
			}
			due = append(due, heap.Pop(&ts.heap).(*Timer).fire)
		}
		ts.mu.Unlock()
		for _, fire := range due { // each in its own goroutine: closing a TLS connection may wait for its client
			go fire()
		}
		wait.Reset(next)
	}
}

type timerHeap []*Timer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i+1, j+1
}

func (h *timerHeap) Push(x any) {
	t := x.(*Timer)
	*h = append(*h, t)
	t.index = len(*h)
}

func (h *timerHeap) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	t.index = 0
	return t
}
