package session

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

func TestRefusedConnectionIsRepeatedWhileABrokerMayBeStarting(t *testing.T) {
	for _, tt := range []struct {
		name, address     string
		refusals, retries int
		dials             int
		want              error
	}{
		{"the broker listens late", "localhost:9092", 2, 9, 3, nil},
		{"the port is wrong", "localhost:9092", 9, 1, 2, platform.ErrConnectionRefused},
		{"another broker is down", "localhost:9192", 9, 9, 1, platform.ErrConnectionRefused},
	} {
		dials := 0
		dial := func(context.Context, string, string) (net.Conn, error) {
			dials++
			if dials <= tt.refusals {
				return nil, platform.ErrConnectionRefused
			}
			return nil, nil
		}
		_, err := retryWhileRefused(dial, "localhost:9092", func() bool { return dials <= tt.retries })(t.Context(), "tcp", tt.address)
		if !errors.Is(err, tt.want) || dials != tt.dials {
			t.Errorf("%s: %v after %d dials, want %v after %d", tt.name, err, dials, tt.want, tt.dials)
		}
	}
}

func TestOnlyASingleLoopbackAddressIsAwaited(t *testing.T) {
	for bootstrap, want := range map[string]bool{"localhost:9092": true, "[::1]:9092": true, "kafka-1:9092": false,
		"127.0.0.1:9092,127.0.0.1:9192": false, "127.0.0.1:1": false} {
		e := &Env{Bootstrap: bootstrap, Timeout: time.Minute}
		if got := e.waitsForStartup(); got != want {
			t.Errorf("%s is awaited: %v", bootstrap, got)
		}
	}
}

func TestSilentBrokerLeavesTimeForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &Env{Bootstrap: "a:9092", Timeout: 10 * time.Second}
		dial := e.leaveTimeForOthers(func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		ctx, cancel := context.WithTimeout(t.Context(), e.Timeout)
		defer cancel()
		for range 10 {
			dial(ctx, "tcp", "b:9092")
		}
		if ctx.Err() != nil {
			t.Error("another broker has used up the time")
		}
		dial(ctx, "tcp", "a:9092")
		if ctx.Err() == nil {
			t.Error("the only bootstrap address has not got all of the time")
		}
	})
}
