// Package testkit provides [Eventually], with which tests and benchmarks wait for a condition, and small helpers such as [DependOn] for
// Go's test cache. The packages below it provide the other tools that the tests of several packages share. It imports only the standard
// library and internal/base/platform, so tests can use it without an import cycle.
package testkit

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// DefaultTimeout limits a wait without [Within]. It is long, because a busy machine must not fail a test.
const DefaultTimeout = time.Minute

// The pause between two checks is a tenth of the time waited so far, within these bounds. So a short wait ends promptly, and
// a long one takes little CPU time.
const (
	minPause = time.Millisecond
	maxPause = 250 * time.Millisecond
)

// Condition holds if it returns true or nil. Prefer an error: the last one explains a timeout.
type Condition interface {
	func() bool | func() error
}

// Option changes how [Eventually] and [Poll] wait.
type Option func(*schedule)

type schedule struct {
	timeout, minPause, maxPause time.Duration
}

// Within replaces [DefaultTimeout].
func Within(timeout time.Duration) Option {
	return func(s *schedule) { s.timeout = timeout }
}

// Every sets a fixed pause between two checks, for a check that is costly or a wait whose length is measured.
func Every(pause time.Duration) Option {
	return func(s *schedule) { s.minPause, s.maxPause = pause, pause }
}

// Permanent marks the error of a [Condition] that can no longer hold, such as after the exit of a process. The wait fails
// at once. Permanent returns nil for nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }

// Eventually checks the condition until it holds, and fails the test after a timeout. The description completes the words
// "waiting for". Eventually must be called by the goroutine of the test, which also runs the condition. It works with the
// virtual clock of testing/synctest, and in a cleanup function.
func Eventually[C Condition](t testing.TB, description string, condition C, options ...Option) {
	t.Helper()
	if err := Poll(context.Background(), description, condition, options...); err != nil {
		t.Fatal(err)
	}
}

// Poll is [Eventually] for benchmarks and goroutines that cannot fail a test. It also stops when ctx is done. Its error wraps
// the last error of the condition.
func Poll[C Condition](ctx context.Context, description string, condition C, options ...Option) error {
	s := schedule{timeout: DefaultTimeout, minPause: minPause, maxPause: maxPause}
	for _, apply := range options {
		apply(&s)
	}
	start := time.Now()
	for {
		// The clock is read first: after a long stall of the machine, the condition gets one more check.
		waited := time.Since(start)
		err := check(condition)
		if err == nil {
			return nil
		}
		if permanent, ok := errors.AsType[permanentError](err); ok {
			return fmt.Errorf("waiting for %s: %w", description, permanent.error)
		}
		if waited >= s.timeout {
			return fmt.Errorf("timeout after %v waiting for %s: %w", s.timeout, description, err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w: %w", description, context.Cause(ctx), err)
		case <-time.After(min(max(waited/10, s.minPause), s.maxPause)):
		}
	}
}

func check[C Condition](condition C) error {
	holds, isBool := any(condition).(func() bool)
	if !isBool {
		return any(condition).(func() error)()
	}
	if !holds() {
		return errors.New("the condition is false")
	}
	return nil
}
