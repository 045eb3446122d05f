package network

import (
	"sync"
	"time"
)

// timer calls a function at a deadline, in a goroutine of its own. Any goroutine may use it. The zero value is stopped.
type timer struct {
	mu      sync.Mutex // a leaf
	running *time.Timer
}

// start arranges for fire to be called at the given time. It cancels an earlier deadline that has not passed yet.
func (t *timer) start(at time.Time, fire func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running != nil {
		t.running.Stop()
	}
	t.running = time.AfterFunc(time.Until(at), fire)
}

func (t *timer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running != nil {
		t.running.Stop()
		t.running = nil
	}
}
