package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// world has the virtual time, and what happens next in it.
type world struct {
	rand   *rand.Rand
	now    time.Duration // since the beginning
	events []event       // a heap, the next one first
	count  uint64        // of events so far
	digest uint64        // of the history: two runs of a seed have the same
	trace  func(line string)
}

type event struct {
	at    time.Duration
	order uint64 // of events at the same time
	run   func()
}

func (e *event) isBefore(f *event) bool { return e.at < f.at || (e.at == f.at && e.order < f.order) }

// after has something happen later.
func (w *world) after(d time.Duration, run func()) {
	w.count++
	w.events = append(w.events, event{at: w.now + max(d, 0), order: w.count, run: run})
	for i := len(w.events) - 1; i > 0; {
		parent := (i - 1) / 2
		if !w.events[i].isBefore(&w.events[parent]) {
			break
		}
		w.events[i], w.events[parent] = w.events[parent], w.events[i]
		i = parent
	}
}

// step runs the next event. It reports false if there is none before a time.
func (w *world) step(until time.Duration) bool {
	if len(w.events) == 0 || w.events[0].at > until {
		return false
	}
	next := w.events[0]
	last := len(w.events) - 1
	w.events[0] = w.events[last]
	w.events[last] = event{}
	w.events = w.events[:last]
	for i := 0; ; {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < last; child++ {
			if w.events[child].isBefore(&w.events[least]) {
				least = child
			}
		}
		if least == i {
			break
		}
		w.events[i], w.events[least] = w.events[least], w.events[i]
		i = least
	}
	w.now = next.at
	w.note(uint64(next.at), next.order)
	next.run()
	return true
}

// run lets time pass.
func (w *world) run(d time.Duration) {
	until := w.now + d
	for w.step(until) {
	}
	w.now = until
}

// note adds numbers to the digest.
func (w *world) note(numbers ...uint64) {
	for _, n := range numbers {
		w.digest = (w.digest ^ n) * 0x9E3779B97F4A7C15
		w.digest ^= w.digest >> 29
	}
}

// logf records an event, if logging is on.
func (w *world) logf(format string, args ...any) {
	if w.trace != nil {
		w.trace(fmt.Sprintf("%9.3f ", w.now.Seconds()) + fmt.Sprintf(format, args...))
	}
}

// chance is true once in n times.
func (w *world) chance(n int) bool { return w.rand.IntN(n) == 0 }

// between returns a random duration.
func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.rand.Int64N(int64(most-least)+1))
}

// violation is a broken promise; it ends the run.
type violation struct{ text string }

func (w *world) fail(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	w.logf("VIOLATION: %s", text)
	panic(violation{text})
}
