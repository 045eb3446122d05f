package fetch

import (
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/replication"
)

// look reads every partition. It answers if it found enough or the time is over. Otherwise the request waits.
func (f *fetch) look() {
	if f.lookLocked() {
		f.answer() // no other look can follow
	}
}

// lookLocked takes f.mu. It reports whether the answer is to be sent.
func (f *fetch) lookLocked() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for !f.ended {
		if f.isFed() {
			f.addChanged()
		}
		if enough := f.read(); enough || f.late.Load() || f.isFed() && f.isHurried() || !f.mayWait() {
			f.ended = true
			return true
		}
		f.dropRegions()
		if f.isFed() {
			if f.parkOnFeed() {
				break
			}
			continue
		}
		if f.park() {
			break
		}
		// By position there are enough bytes, but the read returned fewer: it ends with a whole batch or with its segment.
		// Waiting longer would not change that, so the next look is the last.
		f.late.Store(true)
	}
	return false
}

// maxWaitingFetches bounds the fetches of one connection that wait. Each keeps the records that it has copied or
// converted, and all can be answered at the same time, when it is too late for the connection to stop reading requests.
// Further fetches are answered with what there is. That makes no client spin: their answers follow those that wait.
const maxWaitingFetches = 4

// mayWait reports whether the request may be parked. If so, it counts as waiting until it is answered, and the caller
// must set f.waiter.
func (f *fetch) mayWait() bool {
	if f.waiter != nil || f.c.WaitingFetches.Add(1) <= maxWaitingFetches {
		return true
	}
	f.c.WaitingFetches.Add(-1)
	return false
}

// park parks the request until enough bytes have come. Then the request looks again. park reports false if they came while
// it registered.
func (f *fetch) park() bool {
	if f.waiter != nil {
		f.h.Sockets.Timers.Stop(&f.expired)
	}
	partitions := make([]*replication.Partition, 0, len(f.partitions))
	for i := range f.partitions {
		p := &f.partitions[i]
		if hosted := f.h.Replicas.Get(p.name, p.key.partition); hosted != nil {
			partitions = append(partitions, hosted)
		}
	}
	f.waiter = replication.Wait(partitions, f.upTo, f.minBytes, func() { go f.look() })
	available := f.available()
	if available >= f.minBytes {
		return !f.waiter.Cancel() // cancelled: look again at once; else the waker does
	}
	f.waiter.Came(available)
	f.waitFor(f.waiter)
	return true
}

// waitFor ends the wait at the deadline or when the connection closes.
func (f *fetch) waitFor(waiter *replication.Waiter) {
	f.startTimer(waiter)
	if !f.r.OnClose(func() { f.expire(waiter) }) {
		go f.expire(waiter)
	}
}

// largeWait is how long a fetch that has reserved memory waits before it checks whether other requests need that memory.
const largeWait = 200 * time.Millisecond

// startTimer starts the timer that ends the wait. It is called with mu held.
func (f *fetch) startTimer(waiter *replication.Waiter) {
	at := f.deadline
	switch {
	case f.held.Load():
		at = f.holdUntil
	case f.isFed() && time.Now().UnixNano() < f.h.hurryUntil.Load():
		at = f.r.Received.Add(hurriedWait)
	}
	if f.large {
		if next := time.Now().Add(largeWait); next.Before(at) {
			at = next
		}
	}
	f.h.Sockets.Timers.Start(&f.expired, at, func() { f.timeOut(waiter) })
}

// timeOut ends the wait. A large fetch continues to wait if there is memory for other requests.
func (f *fetch) timeOut(waiter *replication.Waiter) {
	if f.large && !f.held.Load() && time.Now().Before(f.deadline) && f.h.Sockets.Memory.HasRoomToWait() {
		go f.goOn(waiter)
		return
	}
	f.expire(waiter)
}

func (f *fetch) goOn(waiter *replication.Waiter) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.ended && f.waiter == waiter {
		f.startTimer(waiter)
	}
}

// available returns about how many bytes the partitions could give now.
func (f *fetch) available() int64 {
	if f.held.Load() {
		return 0 // there are bytes, but they cannot be read before this broker knows the leader epoch
	}
	var sum int64
	for i := range f.partitions {
		p := &f.partitions[i]
		hosted := f.h.Replicas.Get(p.name, p.key.partition)
		if hosted == nil {
			continue
		}
		if l, err := hosted.Log(); err == nil {
			size := l.BytesFrom(p.fetchOffset, f.upTo)
			if size == log.EnoughBytes {
				return size
			}
			sum += min(size, int64(p.partitionMaxBytes))
		}
	}
	return sum
}

// expire makes the request answer with what there is. It does not take mu: a slow disk can hold up the look that has it,
// and the timer has to end the waits of other requests too.
func (f *fetch) expire(waiter *replication.Waiter) {
	f.late.Store(true)
	waiter.Fire()
}
