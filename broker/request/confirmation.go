package request

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/replication"
)

// AwaitConfirmation returns the result of [replication.Confirmation.Settle]. The wait counts neither against the request-time quota
// nor against the session of a group's member. It ends early if other requests need the memory of this one, or that which its
// handler has reserved as its own. Only the reading goroutine may call it.
func AwaitConfirmation(ctx context.Context, r *network.Request, c *replication.Confirmation, own network.WorkMemory) *replication.Confirmation {
	if c.IsSettled() {
		return c
	}
	client, began := ClientOf(r), time.Now()
	client.Reading.BeginHold()
	r.Hold(func(mayGoOn func() bool) {
		c = c.Settle(ctx, func() bool { return mayGoOn() && (!own.IsReserved() || own.HasRoomToWait()) })
	})
	client.Reading.EndHold()
	client.Waited += time.Since(began)
	return c
}
