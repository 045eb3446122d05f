package log

import (
	"context"
	"sync"
	"time"
)

// cleanerThrottle limits the bytes per second that compaction reads and writes, summed over all logs.
type cleanerThrottle struct {
	mu        sync.Mutex
	perSecond float64   // 0 is unlimited
	free      time.Time // the time by which the rate allows all bytes counted so far
	// changed is closed by set to wake goroutines that are waiting at the old rate. It is nil until the next wait.
	changed chan struct{}
}

func (t *cleanerThrottle) setRate(perSecond float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.perSecond, t.free = perSecond, time.Time{} // forget the delay accumulated at the old rate
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// wait blocks until the rate allows the given number of bytes, or until ctx is done. Idle time earns no credit.
func (t *cleanerThrottle) wait(ctx context.Context, bytes int) error {
	delay, changed := t.reserve(time.Now(), bytes)
	if delay <= 0 {
		return nil
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return errCleaningAborted
	case <-timer.C:
		return nil
	case <-changed:
		return nil
	}
}

func (t *cleanerThrottle) reserve(now time.Time, bytes int) (delay time.Duration, changed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.perSecond <= 0 {
		return 0, nil
	}
	if t.changed == nil {
		t.changed = make(chan struct{})
	}
	if t.free.Before(now) {
		t.free = now
	}
	t.free = t.free.Add(time.Duration(float64(bytes) / t.perSecond * float64(time.Second)))
	return t.free.Sub(now), t.changed
}
