package cli

import (
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/internal/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/health"
	"github.com/barnabas-broker/barnabas/internal/ops"
)

// warnOfSettings prints a warning for each broker whose settings differ from the cluster's.
func warnOfSettings(w io.Writer, s *ops.State) {
	for _, i := range s.Incidents {
		if i.Kind() == health.KindSettings {
			fmt.Fprintln(w, "barnabas: warning:", session.EscapeControls(describeIncident(i)))
		}
	}
}

func describeIncident(i health.Incident) string { return i.Cause + ". To do: " + i.Do }
