package request

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/replication"
)

// WaitForProof returns the result of [replication.Confirmation.Settle]. It waits at most for the timeout, and never longer than
// [replication.MaxProofWait].
func WaitForProof(r *network.Request, c *replication.Confirmation, timeout time.Duration) *replication.Confirmation {
	if !c.IsSettled() {
		deadline := time.Now().Add(min(timeout, replication.MaxProofWait))
		r.Wait(network.ForProof, deadline, func(ctx context.Context) { c = c.Settle(ctx) })
	}
	return c
}
