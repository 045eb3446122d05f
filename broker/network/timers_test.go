package network

import (
	"testing"
	"time"
)

// A client that reads nothing delays the closing of its TLS connection for seconds.
func TestDeadlinesDoNotWaitForEachOther(t *testing.T) {
	timers, done, blocked, fired := newTimers(), make(chan struct{}), make(chan struct{}), make(chan struct{}, 2)
	defer close(done)
	defer close(blocked)
	now := time.Now()
	timers.Start(new(Timer), now, func() { <-blocked })
	for range 2 {
		timers.Start(new(Timer), now.Add(1), func() { fired <- struct{}{} })
	}
	go timers.run(done)
	for range 2 {
		select {
		case <-fired:
		case <-time.After(time.Minute):
			t.Fatal("a deadline has passed, and nothing happens")
		}
	}
}
