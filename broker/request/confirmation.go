package request

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/replication"
)

// WaitForProof blocks a request until it is known, for each partition of c, whether this broker still leads it or another broker has taken
// over. It gives up after timeout or [replication.MaxProofWait], whichever is shorter.
//
// If the attempt c is not conclusive, further attempts are made; see [replication.Confirmation.Settle]. WaitForProof returns the last
// attempt, and the caller must use that result instead of c.
func WaitForProof(r *network.Request, c *replication.Confirmation, timeout time.Duration) *replication.Confirmation {
	if !c.IsSettled() {
		deadline := time.Now().Add(min(timeout, replication.MaxProofWait))
		r.Wait(network.ForProof, deadline, func(ctx context.Context) { c = c.Settle(ctx) })
	}
	return c
}
