package log

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Compaction that waits at a low rate goes on when log.cleaner.io.max.bytes.per.second is raised.
func TestCleanerFollowsItsThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var throttle cleanerThrottle
		throttle.setRate(1)
		done := make(chan error)
		go func() { done <- throttle.wait(context.Background(), 1<<20) }()
		time.Sleep(time.Second)
		throttle.setRate(1 << 30)
		if err := <-done; err != nil || time.Since(began) > time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
