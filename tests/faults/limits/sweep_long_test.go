//go:build long

package limits

import (
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestAllAtTheLimits(t *testing.T) {
	keys := startTarget(t).keys
	t.Cleanup(func() {
		t.Logf("%d APIs, %d cases: %d succeeded, %d got an error code, %d closed the connection; %d describing requests", len(keys),
			counts.cases.Load(), counts.succeeded.Load(), counts.rejected.Load(), counts.closed.Load(), counts.describes.Load())
	})
	for _, key := range keys {
		t.Run(protocol.APIName(int16(key)), func(t *testing.T) {
			t.Parallel()
			b := startTarget(t)
			b.sweep(b.cases(key))
		})
	}
}
