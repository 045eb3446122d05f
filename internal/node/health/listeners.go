package health

import (
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// checkClosedListeners reports the listeners whose settings did not load at the start. It leaves out the error, which may quote a secret.
func (w *Watch) checkClosedListeners() (found []incident.Incident) {
	if w.ClosedListeners == nil {
		return nil
	}
	for _, l := range w.ClosedListeners() {
		advice := "put back the files that its settings name, or give its dynamic settings new values; then restart the broker"
		switch {
		case l.MayGo:
			advice = fmt.Sprintf("put back the files that its dynamic settings name, or return to the broker's own file with "+
				"%s; then restart the broker", suggest.Command("barnabas config delete broker %d %s", w.NodeID, l.AtFault))
		case len(l.AtFault) > 0:
			advice = fmt.Sprintf("give %s a valid value, or put back a missing file; then restart the broker. After a deletion, "+
				"the authorities and users of the broker's own file could log in again", strings.Join(l.AtFault, " and "))
		}
		found = append(found, incident.Incident{Kind: incident.KindListener, Key: l.Listener,
			Headline: "Listener " + l.Listener + " is closed, because its settings did not load at the start",
			Detail:   "its clients cannot reach the partitions that this broker leads. The broker's log has the error",
			Advice:   advice})
	}
	return found
}

// checkOpenController finds a controller listener at which other machines can go around the logins of clients.
func (w *Watch) checkOpenController() []incident.Incident {
	if w.OpenController == nil {
		return nil
	}
	name := w.OpenController()
	if name == "" {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindOpenController,
		Headline: "Clients must log in, but the controller listener " + name + " serves other machines without a login",
		Detail:   "a program that reaches it has the permissions of a node, and can read and change all metadata",
		Advice:   "give all nodes the same barnabas.cluster.secret, or give that listener SASL or required certificates; then restart them"}}
}
