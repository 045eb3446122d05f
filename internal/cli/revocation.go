package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// warnOfUnappliedRevocation names the brokers on which a permission or a password that was just revoked may still hold. It
// prints nothing if the cluster cannot say, or the user may not ask: the change itself has succeeded.
func (e *env) warnOfUnappliedRevocation(a *ops.Admin) {
	if e.Controllers != "" || e.validateOnly {
		return
	}
	ctx, cancel := context.WithTimeout(e.Ctx, ops.BrokerTimeout)
	defer cancel()
	brokers, err := a.UnappliedBrokers(ctx)
	if err != nil && (ctx.Err() != nil || errors.Is(err, kerr.RequestTimedOut)) { // the broker that was asked may be the one that is behind
		fmt.Fprintln(e.Stderr, "warning: it is unknown whether all brokers have applied this change; see `barnabas cluster status`")
	}
	for _, id := range brokers {
		fmt.Fprintf(e.Stderr, "warning: broker %d has not applied this change, so what it revokes may still hold there; `barnabas cluster status` says why\n", id)
	}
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
