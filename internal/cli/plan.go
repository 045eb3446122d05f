package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// checkConfirmed fails if a plan needs a confirmation that the command line lacks. what says what has not happened.
func (e *env) checkConfirmed(p *ops.Plan, what string) error {
	if e.execute || e.validateOnly || !p.NeedsConfirmation() {
		return nil
	}
	var risks []string
	advice := "Add --execute to apply."
	for _, w := range p.Warnings {
		if w.Kind == ops.WarnTopicInUse {
			advice = "Stop the clients, or add --execute."
		}
		if w.NeedsConfirmation {
			risks = append(risks, session.EscapeControls(w.Text))
		} else {
			e.printPlanWarnings([]ops.Warning{w})
		}
	}
	return &session.Failure{What: what, Why: strings.Join(risks, "; "), Advice: advice}
}

// executePlan executes a plan, if it has the confirmation that it needs. It prints the warnings but for the kinds that the
// caller shows in its own way. If only a part is done, it prints the outcome of each effect.
func (a *admin) executePlan(ctx context.Context, p *ops.Plan, shown ...ops.WarningKind) (ops.Results, error) {
	if err := a.env.checkConfirmed(p, "nothing was changed"); err != nil {
		return nil, err
	}
	results, err := p.Execute(ctx, a.AsClient(), ops.Confirmed)
	a.env.printPlanWarnings(withoutKinds(p.Warnings, shown...))
	if err = withoutError(err, a.env.allowedError); err != nil && !a.env.validateOnly {
		a.env.printOutcomes(results)
	}
	return results, err
}

// withoutKinds leaves out the warnings that a command shows in its own way.
func withoutKinds(warnings []ops.Warning, kinds ...ops.WarningKind) []ops.Warning {
	return slices.DeleteFunc(slices.Clone(warnings), func(w ops.Warning) bool { return slices.Contains(kinds, w.Kind) })
}

// withoutError removes one kind of error from joined errors.
func withoutError(err, allowed error) error {
	return errors.Join(slices.DeleteFunc(session.FlattenErrors(err), func(one error) bool { return errors.Is(one, allowed) })...)
}
