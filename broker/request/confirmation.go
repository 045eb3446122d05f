package request

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/replication"
)

// WaitForProof blocks a request until each leadership in c is either confirmed or known to have a successor. It gives up after timeout or
// [replication.MaxProofWait], whichever is shorter. The caller must check its partitions against the returned confirmation, which may be
// a later attempt than c; see [replication.Confirmation.Settle].
func WaitForProof(r *network.Request, c *replication.Confirmation, timeout time.Duration) *replication.Confirmation {
	if !c.IsSettled() {
		deadline := time.Now().Add(min(timeout, replication.MaxProofWait))
		r.Wait(network.ForProof, deadline, func(ctx context.Context) { c = c.Settle(ctx) })
	}
	return c
}
