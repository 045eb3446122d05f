// Package stall measures how long work has to wait, so that a node can notice a hanging disk or a paused process.
//
// [Operations] reports the age of operations that have not ended. [Delays] reports what share of the recent time was lost to delays, and
// [WatchPauses] records as delays the times in which the process was not run. [Processors] measures how busy the CPUs are.
//
// The package only measures; its callers decide what to do. All methods may be called from any goroutine.
package stall

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// Operations times operations that may hang. It takes a lock for each operation, so it is too slow to time each append or fetch. The zero
// value is ready for use.
type Operations struct {
	mu    sync.Mutex
	began []time.Time // of the running operations, the oldest first
}

// Begin notes that an operation begins. The caller calls end once, when it is over.
func (o *Operations) Begin() (end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.began = append(o.began, now)
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		i := slices.IndexFunc(o.began, now.Equal)
		o.began = slices.Delete(o.began, i, i+1)
	}
}

// Oldest returns how long the oldest operation has been running, or 0 if none is.
func (o *Operations) Oldest() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.began) == 0 {
		return 0
	}
	return time.Since(o.began[0])
}

// ShortestDelay is the shortest delay that [Delays] counts. A busy but healthy machine has shorter ones all the time.
const ShortestDelay = 250 * time.Millisecond

// Delays remembers when one activity was delayed during the last Window. The delays must not overlap each other. Window must be set before
// the first use.
type Delays struct {
	Window time.Duration

	mu     sync.Mutex
	delays []span // the oldest first; at most Window/ShortestDelay + 1
}

type span struct{ from, to time.Time }

// Add notes that the activity was delayed from one time to another.
func (d *Delays) Add(from, to time.Time) {
	if to.Sub(from) < ShortestDelay {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delays = slices.DeleteFunc(d.delays, func(s span) bool { return to.Sub(s.to) >= d.Window })
	d.delays = append(d.delays, span{from: from, to: to})
}

// Percent returns the share of the window before now that the delays have taken. One delay counts for at most a quarter of the
// window, so that a high share means repeated delays, and not one long stall that is over.
func (d *Delays) Percent(now time.Time) int32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	var sum time.Duration
	for _, s := range d.delays {
		inWindow := d.Window - now.Sub(s.to)
		sum += max(0, min(s.to.Sub(s.from), inWindow, d.Window/4))
	}
	if sum == 0 {
		return 0
	}
	return int32(100 * sum / d.Window)
}

// WatchPauses sleeps for one of these intervals, and notices a pause by waking up late. It cannot see the part of a pause that falls into
// the planned sleep, so a shorter interval measures more exactly. But only repeated pauses matter, so it uses the longer interval until it
// has seen a pause.
const (
	pauseCheckInterval      = 250 * time.Millisecond
	quietPauseCheckInterval = 500 * time.Millisecond
)

// WatchPauses detects the periods in which the operating system did not run this process, and adds them to pauses. It returns when ctx
// ends. Its timer can also be late because the process itself keeps the CPUs busy; that does not count as a pause.
func WatchPauses(ctx context.Context, pauses *Delays) {
	timer := time.NewTimer(pauseCheckInterval)
	defer timer.Stop()
	for {
		wait := pace.Coarse(quietPauseCheckInterval)
		if pauses.Percent(time.Now()) > 0 {
			wait = pauseCheckInterval
		}
		due := time.Now().Add(wait)
		before, _ := platform.ProcessorTime() // 0 if the system does not report it
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		now := time.Now()
		after, _ := platform.ProcessorTime()
		if used := after - before; used < now.Sub(due)/2 {
			pauses.Add(due, now)
		}
	}
}
