package interbroker

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

const (
	// dyingListenerWait is how long IsRefused watches a connection that was accepted. A process that is dying may close its listener
	// after its other sockets.
	dyingListenerWait = 200 * time.Millisecond
	maxDials          = 3
)

// IsRefused reports whether the machine at address, a host and a port, refuses connections, as it does when no process listens
// there. It reports false for a machine that does not respond before ctx ends. It sends nothing and does not log in.
func IsRefused(ctx context.Context, network env.Network, address string) bool {
	for range maxDials {
		conn, err := env.Dial(ctx, network, address)
		if errors.Is(err, platform.ErrConnectionRefused) {
			return true
		}
		if err == nil {
			stop := context.AfterFunc(ctx, func() { conn.Close() })
			conn.SetDeadline(time.Now().Add(dyingListenerWait))
			_, err = conn.Read(make([]byte, 1))
			stop()
			conn.Close()
		}
		if errors.Is(err, os.ErrDeadlineExceeded) || ctx.Err() != nil {
			break
		}
	}
	return false
}
