package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// changesShown is how many changes of a group the table has. JSON has all.
const changesShown = 15

func writeGroupHistory(w io.Writer, h ops.GroupHistory) {
	if h.ChangesError != "" {
		fmt.Fprintln(w, "the last changes are not known:", session.EscapeControls(h.ChangesError))
		return
	}
	hidden := max(0, len(h.Changes)-changesShown)
	t := newTable("CHANGED", ">EPOCH", ">MOVED", "MEMBER", "CLIENT", "HOST", "REASON")
	for _, c := range h.Changes[hidden:] {
		reason := c.Reason.Text()
		if c.ClientReason != "" {
			reason += fmt.Sprintf(": %q", c.ClientReason)
		}
		t.addRow(c.Time.Format(time.RFC3339), session.OrDash(int64(c.Epoch)), session.OrDash(int64(c.Moved)),
			session.TextOrDash(c.MemberID), session.TextOrDash(c.ClientID), session.TextOrDash(c.Host), reason)
	}
	t.writeOr(w)
	if hidden > 0 {
		fmt.Fprintf(w, "-o json also has %s\n", ops.FormatCount(hidden, "earlier change"))
	}
}
