package pace

import (
	"context"
	"time"
)

// Sleep waits for d, or until ctx ends. It returns the error of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	return SleepUnlessWoken(ctx, d, nil)
}

// SleepUnlessWoken is [Sleep] that also ends when it receives from wake. It receives nothing if d is not positive.
func SleepUnlessWoken(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-wake:
	case <-timer.C:
	}
	return ctx.Err()
}

// Backoff is a pause that doubles with each failure, from First up to Max. It has no state and reads no clock.
type Backoff struct {
	First, Max time.Duration
}

// After returns the pause after so many failures in a row. It returns the first pause for any number below 2.
func (b Backoff) After(failures int) time.Duration {
	doublings := max(failures-1, 0)
	if b.First > b.Max>>doublings {
		return b.Max
	}
	return b.First << doublings
}
