package cli

import (
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func (e *env) printPlanWarnings(warnings []ops.Warning) {
	for _, w := range warnings {
		printLine(e.Stderr, "warning: %s", w.Text)
	}
}

func (e *env) printOutcomes(results ops.Results) {
	for _, line := range results.Lines() {
		printLine(e.Stderr, "%s", line)
	}
}
