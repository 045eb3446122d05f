package network

import (
	"testing"
	"time"
)

// The end of a throttle time is cleared, so that later requests do not look at it.
func TestThrottledConnectionResumes(t *testing.T) {
	s := &Server{started: time.Now()}
	s.coarseNow.Store(1)
	c := &Conn{server: s, handler: noRequests{}}
	c.room.L = &c.mu
	c.Mute(time.Millisecond)
	if err := c.waitWhileMuted(); err != nil {
		t.Fatal(err)
	}
	if until := c.mutedUntil.Load(); until != 0 {
		t.Errorf("silent until %d", until)
	}
}
