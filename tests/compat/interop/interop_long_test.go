//go:build long

package interop

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestInterop(t *testing.T) {
	s := newSuite(t, peers.Kind(*brokerFlag), 120)
	s.run(t, peers.All(), "3.9.2", "4.4.0")
}

// TestInteropOnApache validates the checks themselves.
func TestInteropOnApache(t *testing.T) {
	s := newSuite(t, peers.Apache39, 120)
	s.run(t, peers.All(), "3.9.2", "4.4.0")
}
