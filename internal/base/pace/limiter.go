package pace

import (
	"context"
	"sync"
	"time"
)

const (
	// credit is how much of an idle time is made up for afterwards, so that late timers do not lower the rate.
	credit = 20 * time.Millisecond
	// rateInterval is how often a goroutine that waits asks for the rate again, because an operator may raise it.
	rateInterval = 100 * time.Millisecond
)

// Limiter limits bytes per second, without bursts. Each call brings the rate, so a new rate applies at once, also to the bytes
// that were counted before. A rate that is not positive is no limit.
//
// The zero value is ready to use, and its methods may be called from any goroutine. [Limiter.Record] and [Limiter.Delay] do not
// block and read no clock.
type Limiter struct {
	mu        sync.Mutex
	owedBytes float64 // what the rate has not paid for yet, as of owedAt; slightly negative after an idle time
	owedAt    time.Time
}

// Record counts bytes that were transferred.
func (l *Limiter) Record(bytes int64, bytesPerSecond float64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delayLocked(bytesPerSecond, now)
	l.owedBytes += float64(bytes)
}

// Delay returns how long transfers must pause, which is at most an hour, or 0 if they may go on.
func (l *Limiter) Delay(bytesPerSecond float64, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.delayLocked(bytesPerSecond, now)
}

// Admit waits until the rate has paid for all earlier bytes, and then counts those of a transfer that is about to begin. If ctx
// ends first, it counts nothing and returns the error of ctx.
func (l *Limiter) Admit(ctx context.Context, bytes int64, bytesPerSecond func() float64) error {
	for ctx.Err() == nil {
		delay := l.tryAdmit(bytes, bytesPerSecond(), time.Now())
		if delay == 0 {
			return nil
		}
		_ = Sleep(ctx, min(delay, rateInterval))
	}
	return ctx.Err()
}

// Pay counts bytes that were transferred, and waits until the rate has paid for them. It returns the error of ctx if that ends
// first.
func (l *Limiter) Pay(ctx context.Context, bytes int64, bytesPerSecond func() float64) error {
	l.Record(bytes, bytesPerSecond(), time.Now())
	return l.Admit(ctx, 0, bytesPerSecond)
}

// tryAdmit counts the bytes if it returns no delay.
func (l *Limiter) tryAdmit(bytes int64, bytesPerSecond float64, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	delay := l.delayLocked(bytesPerSecond, now)
	if delay == 0 {
		l.owedBytes += float64(bytes)
	}
	return delay
}

// delayLocked takes off what the rate has paid for since the last call, and returns the time for the rest.
func (l *Limiter) delayLocked(bytesPerSecond float64, now time.Time) time.Duration {
	if bytesPerSecond <= 0 {
		l.owedBytes, l.owedAt = 0, now
		return 0
	}
	if now.After(l.owedAt) {
		l.owedBytes -= bytesPerSecond * now.Sub(l.owedAt).Seconds()
		l.owedAt = now
	}
	l.owedBytes = max(l.owedBytes, -bytesPerSecond*credit.Seconds())
	seconds := min(max(0, l.owedBytes)/bytesPerSecond, time.Hour.Seconds())
	return time.Duration(seconds * float64(time.Second))
}
