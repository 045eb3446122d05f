package testkit

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestEventuallyStopsAtFirstSuccess(t *testing.T) {
	checks := 0
	Eventually(t, "the third check", func() bool {
		checks++
		return checks >= 3
	})
	if checks != 3 {
		t.Errorf("%d checks, want 3", checks)
	}
}

func TestPollReturnsLastError(t *testing.T) {
	for _, tt := range []struct {
		name       string
		err        error
		ctxTimeout time.Duration
		checks     int
	}{
		{name: "timeout", err: io.EOF, ctxTimeout: time.Hour, checks: 11},
		{name: "permanent error", err: Permanent(io.EOF), ctxTimeout: time.Hour, checks: 1},
		{name: "context done", err: io.EOF, ctxTimeout: 2500 * time.Millisecond, checks: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), tt.ctxTimeout)
			defer cancel()
			checks := 0
			err := Poll(ctx, tt.name, func() error {
				checks++
				return tt.err
			}, Within(10*time.Second), Every(time.Second))
			if !errors.Is(err, io.EOF) || checks != tt.checks {
				t.Errorf("%s: %v after %d checks, want EOF after %d", tt.name, err, checks, tt.checks)
			}
		})
	}
}

func TestPollChecksAgainAfterStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		checks := 0
		Eventually(t, "the second check", func() bool {
			time.Sleep(2 * DefaultTimeout)
			checks++
			return checks == 2
		})
	})
}
