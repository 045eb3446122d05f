package network

import (
	"testing"
	"time"
	"unsafe"
)

// No connection counts as idle, slow or stalled because the wall clock is set forward or back by an hour.
func TestTheCoarseClockIsNotTheWallClock(t *testing.T) {
	for _, seconds := range []int64{3600, -3600} {
		b := &Server{started: time.Now()}
		before := b.started
		// What the wall clock said at the start, beside what it says now: only the package
		// time can make such a time.
		*(*uint64)(unsafe.Pointer(&b.started)) += uint64(seconds << 30)
		if b.started.Unix()-before.Unix() != seconds || b.started.Sub(before) != 0 {
			t.Skip("times have another form in this version of Go")
		}
		b.updateClock()
		if now := b.coarseNow.Load(); now < 1 || now > 1000 {
			t.Errorf("after a change by %d seconds it is %d", seconds, now)
		}
	}
}
