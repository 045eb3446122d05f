package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// warnOfUnappliedRevocation names the brokers on which a permission or a password that was just revoked may still hold. It
// prints nothing if the cluster cannot say, or the user may not ask: the change itself has succeeded.
func (e *env) warnOfUnappliedRevocation(a *ops.Admin) {
	if e.Controllers != "" || e.validateOnly {
		return
	}
	brokers, isUnknown := e.findUnappliedBrokers(a)
	if len(brokers) > 0 {
		_ = pace.Sleep(e.Ctx, heartbeatWait) // after an interrupt the next call fails, and the first list stays
		if still, isStillUnknown := e.findUnappliedBrokers(a); !isStillUnknown {
			brokers = slices.DeleteFunc(brokers, func(id int32) bool { return !slices.Contains(still, id) })
		}
	}
	if isUnknown {
		fmt.Fprintln(e.Stderr, "warning: it is unknown whether all brokers have applied this change; see `barnabas cluster status`")
	}
	for _, id := range brokers {
		fmt.Fprintf(e.Stderr, "warning: broker %d has not applied this change, so what it revokes may still hold there; `barnabas cluster status` says why\n", id)
	}
}

// heartbeatWait is a little more than the default of broker.heartbeat.interval.ms. The controller learns from a heartbeat what a
// broker has applied.
const heartbeatWait = 2200 * time.Millisecond

// findUnappliedBrokers reports isUnknown after a timeout, because the broker that was asked may be the one that is behind.
func (e *env) findUnappliedBrokers(a *ops.Admin) (brokers []int32, isUnknown bool) {
	ctx, cancel := context.WithTimeout(e.Ctx, ops.BrokerTimeout)
	defer cancel()
	brokers, err := a.UnappliedBrokers(ctx)
	return brokers, err != nil && (ctx.Err() != nil || errors.Is(err, kerr.RequestTimedOut))
}

// withRevokingAdmin is withAdmin for a change that may revoke access.
func (e *env) withRevokingAdmin(fn func(ctx context.Context, a *admin) error) error {
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		if err := fn(ctx, a); err != nil {
			return err
		}
		e.warnOfUnappliedRevocation(a.Admin)
		return nil
	})
}
