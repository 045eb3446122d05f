// Package clock provides the time by which records, sessions, transactions and credentials expire. A test can move it
// forward.
//
// In production the [Clock] is nil, which means plain system time. Timeouts between brokers, and those of requests and
// connections, never use a Clock, so that a test can advance it by a week without breaking its cluster.
package clock

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Clock runs like the system clock, but is ahead of it by the sum of all calls to Advance. The zero value is ready for use.
// All methods are safe for concurrent use, and all except Advance may be called on a nil Clock.
type Clock struct {
	ahead     atomic.Int64 // nanoseconds ahead of the system clock; changed with mu held
	advancing sync.Mutex   // serializes Advance; lock order: before mu

	mu       sync.Mutex // never held while a timer or a check runs
	timers   map[*timer]struct{}
	checks   []*check
	running  int       // the number of timers whose function has not returned yet
	returned sync.Cond // signalled when running falls
}

// StartingAt returns a Clock that shows the time t now. It is for a test that opens old data, which would otherwise have expired.
func StartingAt(t time.Time) *Clock {
	c := &Clock{}
	c.ahead.Store(int64(time.Until(t)))
	return c
}

// Now returns the time.
func (c *Clock) Now() time.Time {
	if c == nil {
		return time.Now()
	}
	return time.Now().Add(time.Duration(c.ahead.Load()))
}

// Timer is a scheduled call. Its methods behave like those of [time.Timer].
type Timer interface {
	Reset(d time.Duration) bool
	Stop() bool
}

// AfterFunc calls f when d has passed on this clock: in a goroutine of its own, or in the one that calls Advance.
func (c *Clock) AfterFunc(d time.Duration, f func()) Timer {
	if c == nil {
		return time.AfterFunc(d, f)
	}
	t := &timer{clock: c, f: f}
	t.Reset(d)
	return t
}

// timer is the Timer of a non-nil Clock. It is pending as long as it is in Clock.timers.
type timer struct {
	clock *Clock
	f     func()

	// Guarded by clock.mu.
	at     time.Time
	system *time.Timer
}

func (t *timer) Reset(d time.Duration) bool {
	c := t.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	waited := t.stopLocked()
	if c.timers == nil {
		c.timers = map[*timer]struct{}{}
	}
	c.timers[t] = struct{}{}
	t.at, t.system = c.Now().Add(d), time.AfterFunc(d, t.fire)
	return waited
}

func (t *timer) Stop() bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	return t.stopLocked()
}

func (t *timer) stopLocked() bool {
	_, waits := t.clock.timers[t]
	if waits {
		delete(t.clock.timers, t)
		t.system.Stop()
	}
	return waits
}

// fire calls the function, unless the timer has been stopped, set to a later time, or has called it already.
func (t *timer) fire() {
	c := t.clock
	c.mu.Lock()
	isDue := !t.at.After(c.Now()) && t.stopLocked()
	if !isDue {
		c.mu.Unlock()
		return
	}
	c.running++
	c.mu.Unlock()

	t.f()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	c.returned.Broadcast()
}

// waitForRunningTimersLocked waits until no timer's function runs. It releases c.mu while it waits.
//
// A timer can fall due in system time just before or during an Advance, and then runs in a goroutine of its own. Its function
// often sets the next timer, such as the one for the end of a session. If the clock moved on before that, Advance would skip the
// next timer, and return without its effects.
func (c *Clock) waitForRunningTimersLocked() {
	c.returned.L = &c.mu // set here, so that the zero value of Clock works
	for c.running > 0 {
		c.returned.Wait()
	}
}

// check is periodic work that looks for what has expired.
type check struct {
	interval time.Duration
	f        func()
	next     time.Duration // when it runs next, relative to the start of the current Advance; used only by Advance
}

// OnAdvance registers periodic work that the caller runs every interval of system time. Advance then also runs it for the
// time that it skips, until the returned function stop is called. A call of f may still be running when stop returns.
func (c *Clock) OnAdvance(interval time.Duration, f func()) (stop func()) {
	if c == nil {
		return func() {}
	}
	added := &check{interval: max(interval, time.Millisecond), f: f}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checks = append(c.checks, added)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.checks = slices.DeleteFunc(slices.Clone(c.checks), func(k *check) bool { return k == added })
	}
}

// lateness bounds the work of a long Advance by running checks less and less often. The gap between two runs of a check is
// the larger of the check's interval and 1/lateness of the time skipped so far. Skipping a year therefore takes a few
// hundred runs, not millions.
const lateness = 32

// Advance moves the clock forward by d. It stops at each timer and each check on the way, in the order of their times,
// runs it, and calls settle, which waits for the effects. At the end every check runs once more. A timer's function must not
// call Advance.
func (c *Clock) Advance(d time.Duration, settle func()) {
	c.advancing.Lock()
	defer c.advancing.Unlock()
	c.mu.Lock()
	checks, began := c.checks, time.Duration(c.ahead.Load())
	c.mu.Unlock()
	for _, k := range checks {
		k.next = min(k.interval, d)
	}
	for {
		f := c.advanceToNextEvent(began, d, checks)
		if f == nil {
			return
		}
		f()
		settle()
	}
}

// advanceToNextEvent moves the clock to the next timer or check of an Advance and returns its function. If there is none, it moves the
// clock to the end and returns nil. The argument began is how far the clock was ahead before the Advance.
func (c *Clock) advanceToNextEvent(began, d time.Duration, checks []*check) (f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waitForRunningTimersLocked()
	skipped := time.Duration(c.ahead.Load()) - began
	now, next := c.Now(), d+1
	for t := range c.timers {
		if left := t.at.Sub(now); left < next-skipped {
			next, f = skipped+left, t.fire
		}
	}
	var first *check
	for _, k := range checks {
		if k.next < next {
			next, first = k.next, k
		}
	}
	if first != nil {
		f, first.next = first.f, d+1
		if next < d {
			first.next = next + min(max(first.interval, next/lateness), d-next)
		}
	}
	c.ahead.Store(int64(began + min(max(next, skipped), d)))
	if f == nil {
		for t := range c.timers {
			t.system.Reset(t.at.Sub(c.Now()))
		}
	}
	return f
}
