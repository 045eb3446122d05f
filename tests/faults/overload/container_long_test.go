//go:build long

package overload

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// newDataLimit returns the limit of ulimit -d. The kernel enforces it too, but the broker takes only half of it, and 90% of a
// control group.
func newDataLimit(limitBytes int64) *container {
	return &container{limitBytes: limitBytes, isDataLimit: true}
}

// guard returns a context that ends with the test, or with a cause as soon as the process has ended or has more than the limit.
func (c *container) guard(t *testing.T, process *peers.Process) context.Context {
	ctx, fail := context.WithCancelCause(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() {
		peakBytes, err := c.watch(ctx, process)
		t.Logf("the broker had at most %d of %d MiB", peakBytes>>20, c.limitBytes>>20)
		if err != nil {
			fail(fmt.Errorf("the broker: %w", err))
		}
	})
	t.Cleanup(watching.Wait)
	return ctx
}
