package session

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

func TestBootstrapServersThatDoNotRespondAreLeftOut(t *testing.T) {
	dial := func(_ context.Context, _, address string) (net.Conn, error) {
		if address == "down" {
			return nil, platform.ErrConnectionRefused
		}
		client, server := net.Pipe()
		go func() {
			if _, err := server.Read(make([]byte, 100)); err == nil && address != "hangs" {
				_, _ = server.Write([]byte{0, 0, 0, 1, 0})
			}
		}()
		return client, nil
	}
	for _, tt := range []struct {
		seeds, want string
		takes       time.Duration
	}{
		{"b a", "b a", 0},
		{"down a", "a", 0},
		{"a hangs b", "a b", seedGrace},
		{"hangs down", "hangs down", time.Minute},
		{"hangs", "hangs", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			got := strings.Join(respondingSeeds(t.Context(), dial, strings.Fields(tt.seeds), time.Minute), " ")
			if took := time.Since(began); got != tt.want || took != tt.takes {
				t.Errorf("%s: %s after %v, want %s after %v", tt.seeds, got, took, tt.want, tt.takes)
			}
		})
	}
}
