package cli

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// groupLag is the lag of a group in a list.
type groupLag struct {
	Lag int64 `json:"lag"` // -1: not known
	ops.LagDetails
}

func (l groupLag) isExact() bool       { return l.Lag >= 0 && !l.IsLagPartial }
func (l groupLag) recordsText() string { return ops.AtLeast(l.IsLagPartial, session.OrDash(l.Lag)) }
func (l groupLag) timeText() string {
	return ops.AtLeast(l.IsLagSecondsPartial, ops.FormatLagSeconds(l.LagSeconds))
}

// groupLags returns the lag of each group. A list is useful without it, so a failure only leaves figures unknown, and the
// requests end before ctx does.
func (a *admin) groupLags(ctx context.Context, groups []ops.Group) (lags []groupLag) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*3/4)
		defer cancel()
	}
	offsets, _ := ops.ReadLags(ctx, a.AsClient(), ops.LagScope{}, groups...)
	for _, g := range offsets {
		totals := g.Totals()
		lags = append(lags, groupLag{totals.Lag.Value(), totals.Details()})
	}
	return lags
}
