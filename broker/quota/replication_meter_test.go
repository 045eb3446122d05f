package quota

import (
	"testing"
	"time"
)

// What is saved up in the first window may be copied at once, then the rate is the bound.
func TestCopyingComesDownToItsBound(t *testing.T) {
	const bound, seconds = 10_000, 120
	c := NewReplicationMeter(11, time.Second)
	began := time.Unix(1, 0)
	total, now := int64(0), began
	for now.Before(began.Add(seconds * time.Second)) {
		if wait := c.Wait(bound, now); wait > 0 {
			now = now.Add(wait)
			continue
		}
		c.Record(3000, now)
		total += 3000
		now = now.Add(time.Millisecond)
	}
	if low, high := int64(bound*seconds*9/10), int64(bound*(seconds+12)); total < low || total > high {
		t.Errorf("%d bytes in %d s, not %d to %d", total, seconds, low, high)
	}
	if wait := c.Wait(0, now); wait <= 0 {
		t.Error("a bound of nothing lets everything through")
	}
	if wait := c.Wait(bound, now.Add(time.Minute)); wait != 0 {
		t.Errorf("after a minute of silence there are still %v to wait", wait)
	}
}
