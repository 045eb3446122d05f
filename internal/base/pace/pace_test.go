package pace

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	b := Backoff{First: 10, Max: 100}
	for failures, want := range map[int]time.Duration{-1: 10, 0: 10, 1: 10, 2: 20, 4: 80, 5: 100, 64: 100, math.MaxInt: 100} {
		if got := b.After(failures); got != want {
			t.Errorf("%v after %d failures, want %v", got, failures, want)
		}
	}
	if got := (Backoff{First: 10, Max: 3}).After(1); got != 3 {
		t.Errorf("the first pause is %v, above the limit", got)
	}
}

func TestLimiterAllowsNoBurst(t *testing.T) {
	var l Limiter
	began := time.Now()
	now := began
	for copied := int64(0); copied < 10e6; copied += 100e3 {
		now = now.Add(l.Delay(1e6, now))
		if ahead := float64(copied) - 1e6*now.Sub(began).Seconds(); ahead > 21e3 || ahead < 0 {
			t.Fatalf("after %v it has copied %d bytes", now.Sub(began), copied)
		}
		l.Record(100e3, 1e6, now)
	}
	if delay := l.Delay(1, now); delay != time.Hour {
		t.Errorf("at a byte a second it waits %v", delay)
	}
	if delay := l.Delay(1e9, now.Add(time.Millisecond)); delay != 0 {
		t.Errorf("after the limit was raised it waits %v", delay)
	}
}

func TestTimeWithoutLimitLeavesNoCreditAndNoDebt(t *testing.T) {
	for _, unlimited := range []float64{0, math.MaxFloat64} {
		var l Limiter
		now := time.Now()
		l.Record(1e12, unlimited, now)
		now = now.Add(time.Second)
		l.Delay(unlimited, now)
		l.Record(1000, 1000, now)
		if delay := l.Delay(1000, now).Round(100 * time.Millisecond); delay != time.Second {
			t.Errorf("after the rate %g it waits %v", unlimited, delay)
		}
	}
}

// The first transfer that is admitted begins at once, whereas each one that is paid for takes its time.
func TestGoroutinesShareTheRate(t *testing.T) {
	for want, wait := range map[time.Duration]func(*Limiter, context.Context, int64, func() float64) error{
		55 * time.Second: (*Limiter).Admit,
		60 * time.Second: (*Limiter).Pay,
	} {
		synctest.Test(t, func(t *testing.T) {
			var l Limiter
			var all sync.WaitGroup
			began := time.Now()
			for range 4 {
				all.Go(func() {
					for range 3 {
						wait(&l, t.Context(), 5000, func() float64 { return 1000 })
					}
				})
			}
			all.Wait()
			if took := time.Since(began).Round(time.Second); took != want {
				t.Errorf("12 transfers take %v of virtual time, want %v", took, want)
			}
		})
	}
}

func TestWaitEndsWithHigherRateOrWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		var rate atomic.Int64
		rate.Store(1)
		current := func() float64 { return float64(rate.Load()) }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := l.Pay(ctx, 1<<20, current); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the end of the context gives %v", err)
		}
		began := time.Now()
		time.AfterFunc(time.Second, func() { rate.Store(1 << 30) })
		if err := l.Pay(t.Context(), 1<<20, current); err != nil || time.Since(began) > time.Second+rateInterval {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
