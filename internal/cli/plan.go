package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// The help of --execute, and the last line of a run without it, for the commands that show a change before they make it.
const (
	ExecuteUsage = "make the change; without it the command only shows what it would do"
	PreviewNote  = "nothing was changed: add --execute to apply"
)

// showChange shows a change that is made, or its preview. hasWork is false if --execute would change nothing. The warnings follow
// the text, where a long table cannot hide them.
func (e *env) showChange(v any, text func(io.Writer), hasWork bool, warnings ...string) error {
	if err := e.show(v, text); err != nil || !hasWork {
		return err
	}
	asLines(warnings...)(e.Stderr)
	if !e.execute {
		fmt.Fprintln(e.Stderr, PreviewNote)
	}
	return nil
}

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
// caller shows in its own way. If only a part is done, it prints the outcome of each effect. The change has its own --timeout,
// because the plan may have used up most of the first.
func (a *admin) executePlan(p *ops.Plan, shown ...ops.WarningKind) (ops.Results, error) {
	if err := a.checkConfirmed(p, "nothing was changed"); err != nil {
		return nil, err
	}
	ctx, cancel := a.stepContext()
	defer cancel()
	results, err := p.Execute(ctx, a.AsClient(), ops.Confirmed)
	a.printPlanWarnings(withoutKinds(p.Warnings, shown...))
	if err = withoutError(err, a.allowedError); err != nil && !a.validateOnly {
		a.printOutcomes(results)
	}
	return results, err
}

func (e *env) printPlanWarnings(warnings []ops.Warning) {
	for _, w := range warnings {
		printLine(e.Stderr, "warning: %s", w.Text)
	}
}

func (e *env) printOutcomes(results ops.Results) {
	printEach(e.Stderr, "", results.Lines())
}

// withoutKinds leaves out the warnings that a command shows in its own way.
func withoutKinds(warnings []ops.Warning, kinds ...ops.WarningKind) []ops.Warning {
	return slices.DeleteFunc(slices.Clone(warnings), func(w ops.Warning) bool { return slices.Contains(kinds, w.Kind) })
}

// withoutError removes one kind of error from joined errors.
func withoutError(err, allowed error) error {
	return errors.Join(slices.DeleteFunc(session.FlattenErrors(err), func(one error) bool { return errors.Is(one, allowed) })...)
}
