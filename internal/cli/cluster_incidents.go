package cli

import (
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// warnOfSettingsDrift prints a warning for each broker whose settings differ from the cluster's.
func warnOfSettingsDrift(w io.Writer, s *ops.State) {
	for _, i := range s.Incidents {
		if i.Kind() == incident.KindSettings {
			fmt.Fprintln(w, "barnabas: warning:", session.EscapeControls(describeIncident(i)))
		}
	}
}

func describeIncident(i incident.Incident) string { return i.Text() + ". To do: " + i.Do }
