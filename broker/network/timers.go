package network

import (
	"container/heap"
	"hash/maphash"
	"sync"
	"time"

	"golang.org/x/sys/cpu"
)

// Timers holds the deadlines of all connections. The address of a [Timer] chooses one of several
// heaps, so that connections seldom wait for the same lock.
type Timers struct {
	seed   maphash.Seed
	shards [shardCount]timerShard
}

// timerShard is one heap of deadlines, with one timer of the Go runtime. Most deadlines are stopped long before they pass.
// Stop leaves the runtime's timer alone, so under load it is set about once for each timeout and not for each request.
//
// Invariant: unless the heap is empty or the shard is closed, alarmAt is not after the earliest deadline, and the alarm
// is set for that time or has just started fireDue.
type timerShard struct {
	_       cpu.CacheLinePad
	mu      sync.Mutex
	heap    timerHeap
	alarm   *time.Timer // calls fireDue; nil until the first deadline
	alarmAt time.Time   // zero while the alarm is not set
	closed  bool
}

// Timer is one deadline. Its owner embeds it. Invariant: it is in a heap at most once.
type Timer struct {
	at    time.Time
	fire  func() // runs in a goroutine of its own
	index int    // the position in the heap plus one; 0 if the timer is not in the heap
}

func newTimers() *Timers { return &Timers{seed: maphash.MakeSeed()} }

// Start arms t.
func (ts *Timers) Start(t *Timer, at time.Time, fire func()) {
	s := ts.shardOf(t)
	s.mu.Lock()
	defer s.mu.Unlock()
	t.at, t.fire = at, fire
	heap.Push(&s.heap, t)
	if s.alarmAt.IsZero() || at.Before(s.alarmAt) {
		s.setAlarmLocked()
	}
}

// Stop disarms t if it is armed.
func (ts *Timers) Stop(t *Timer) {
	s := ts.shardOf(t)
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.index > 0 {
		heap.Remove(&s.heap, t.index-1)
	}
}

// close keeps all further deadlines from firing.
func (ts *Timers) close() {
	for i := range ts.shards {
		s := &ts.shards[i]
		s.mu.Lock()
		s.closed = true
		if s.alarm != nil {
			s.alarm.Stop()
		}
		s.mu.Unlock()
	}
}

func (ts *Timers) shardOf(t *Timer) *timerShard {
	return &ts.shards[maphash.Comparable(ts.seed, t)%shardCount]
}

// setAlarmLocked sets the alarm for the earliest deadline. The heap is not empty.
func (s *timerShard) setAlarmLocked() {
	if s.closed {
		return
	}
	s.alarmAt = s.heap[0].at
	if s.alarm == nil {
		s.alarm = time.AfterFunc(time.Until(s.alarmAt), s.fireDue)
		return
	}
	s.alarm.Reset(time.Until(s.alarmAt))
}

// fireDue starts the functions of the expired timers, and sets the alarm for the next deadline.
func (s *timerShard) fireDue() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.alarmAt = time.Time{}
	now := time.Now()
	for len(s.heap) > 0 && !s.closed {
		if s.heap[0].at.After(now) {
			s.setAlarmLocked()
			return
		}
		due := heap.Pop(&s.heap).(*Timer)
		go due.fire() // each in its own goroutine: closing a TLS connection may wait for its client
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
