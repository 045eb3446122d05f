package health

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// keyService is a check whose failures a test chooses.
type keyService struct{ runs, failures atomic.Int32 }

func (k *keyService) check() StartCheck {
	return StartCheck{Interval: time.Hour, MinPause: time.Second, Find: func(context.Context) []Obstacle {
		k.runs.Add(1)
		if k.failures.Add(-1) >= 0 {
			return []Obstacle{{Subject: "the key"}}
		}
		return nil
	}}
}

// secondsWithObstacles lets time pass, and counts the seconds in which an obstacle is reported.
func secondsWithObstacles(s *NextStart, d time.Duration) (count int) {
	for range d / time.Second {
		time.Sleep(time.Second)
		synctest.Wait()
		if len(s.Obstacles()) > 0 {
			count++
		}
	}
	return count
}

func TestOnlyARepeatedFailureIsReportedAndNotForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k keyService
		s := NewNextStart(k.check())
		defer s.Start()()
		k.failures.Store(1)
		if got := secondsWithObstacles(s, 90*time.Minute); got > 0 || k.runs.Load() != 2 {
			t.Errorf("one failure is reported for %d s, after %d runs", got, k.runs.Load())
		}
		k.failures.Store(2)
		if got := secondsWithObstacles(s, time.Hour); got == 0 || got > 10 {
			t.Errorf("two failures are reported for %d s", got)
		}
		k.failures.Store(1)
		if err := s.Recheck(t.Context()); err != nil || len(s.Obstacles()) != 1 {
			t.Errorf("a recheck does not report its failure: %v", err)
		}
		if got := secondsWithObstacles(s, time.Minute); got > 10 {
			t.Errorf("the failure of a recheck is reported for %d s", got)
		}
	})
}

func TestRequestsAtTheSameTimeShareARun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k keyService
		s := NewNextStart(k.check())
		defer s.Start()()
		for range 100 {
			go s.Recheck(t.Context())
		}
		time.Sleep(time.Minute)
		if runs := k.runs.Load(); runs < 1 || runs > 2 {
			t.Errorf("%d runs", runs)
		}
	})
}

func TestHangingCheckIsReportedAndHoldsUpNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k keyService
		var calls atomic.Int32
		released := make(chan struct{})
		s := NewNextStart(k.check(), StartCheck{Subject: "its files", Interval: time.Minute, Find: func(context.Context) []Obstacle {
			calls.Add(1)
			<-released
			return nil
		}})
		stop := s.Start()
		time.Sleep(90 * time.Minute)
		if found := s.Obstacles(); len(found) != 1 || calls.Load() != maxHangingChecks || k.runs.Load() != 1 {
			t.Errorf("found %+v, with %d calls that hang and %d runs of the other check", found, calls.Load(), k.runs.Load())
		}
		stop()
		close(released)
	})
}
