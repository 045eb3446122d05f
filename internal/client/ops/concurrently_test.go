package ops

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestConcurrentlyFinishesWhatItHasBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const failing = callsAtOnce + 1
		var finished atomic.Int32
		failure, began := errors.New("rejected"), time.Now()
		errs := Concurrently(make([]int, 10*callsAtOnce), func(i, _ int) error {
			defer finished.Add(1)
			if i == failing {
				time.Sleep(time.Second / 2)
				return failure
			}
			time.Sleep(time.Second)
			return nil
		})
		took := time.Since(began)
		if len(errs) != 2*callsAtOnce || int(finished.Load()) != len(errs) || slices.Index(errs, failure) != failing || took != 2*time.Second {
			t.Errorf("%d calls have finished after %v, with %v", finished.Load(), took, errs)
		}
	})
}
