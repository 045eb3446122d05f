package timeslice

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

const (
	// pollInterval is the intended time between two polls of the network while all processors are busy. Every processor causes a
	// poll at the end of its slice, so the length of a slice is pollInterval times the number of processors.
	pollInterval = 200 * time.Microsecond
	// maxLength is the time after which Go preempts a goroutine anyway.
	maxLength = 10 * time.Millisecond
	// After other requests have run for some time, busy goroutines may run equally long without a poll; see Scheduler.wait. maxCredit
	// limits that time. Otherwise a long pause of the whole process would be followed by an equally long time without polls.
	maxCredit = 100 * time.Millisecond
)

// Scheduler is the queue of a node's busy goroutines. It has no goroutine and no timer. Any goroutine may use it.
//
// With a nil Scheduler nothing yields. A simulated node has none, because the real clock must not affect it.
type Scheduler struct {
	// Constant after New.
	now    func() time.Duration // a monotonic clock
	poller poller

	processors atomic.Int64 // GOMAXPROCS, which follows the limit of a container
	ended      atomic.Int64 // slices that were used up

	queue       chan struct{} // a lock that is held by the first goroutine of the queue; a channel serves its senders in order
	creditUntil time.Duration // until this time, wait returns without a poll; guarded by queue
}

// poller is a [platform.Poller].
type poller interface {
	Wait()
	Close()
}

// New returns a scheduler. It holds one file descriptor until Close.
func New() *Scheduler {
	start := time.Now()
	return newScheduler(func() time.Duration { return time.Since(start) }, platform.OpenPoller())
}

func newScheduler(now func() time.Duration, p poller) *Scheduler {
	s := &Scheduler{now: now, poller: p, queue: make(chan struct{}, 1)}
	s.processors.Store(int64(runtime.GOMAXPROCS(0)))
	return s
}

// Close releases the descriptor. Slices stay usable.
func (s *Scheduler) Close() {
	if s != nil {
		s.poller.Close()
	}
}

// wait queues the calling goroutine behind the other busy ones. When it is first, it waits once in Go's network poller, which
// lets the requests run that have arrived in the meantime.
func (s *Scheduler) wait() {
	s.queue <- struct{}{}
	defer func() { <-s.queue }()
	began := s.now()
	if began < s.creditUntil {
		return
	}
	s.poller.Wait()
	runtime.Gosched() // the poll has woken other goroutines too, and they come first
	// The other requests have just run for some time. Let busy work run equally long before the next poll. Otherwise many light
	// clients could starve replication.
	now := s.now()
	s.creditUntil = now + min(now-began, maxCredit)
	s.processors.Store(int64(runtime.GOMAXPROCS(0)))
}
