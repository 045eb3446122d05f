package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// maxTextRunes limits Cause and Do, so that the JSON of an incident fits a string of Kafka's protocol.
const maxTextRunes = 2000

func (f *finding) incident(since time.Time) incident.Incident {
	return incident.Incident{Key: f.key, Broker: f.broker, Since: since, Names: f.names, Subject: f.subject,
		Cause: fmt.Sprintf("%.*s", maxTextRunes, f.cause), Do: fmt.Sprintf("%.*s", maxTextRunes, f.do)}
}

// checkLocalState returns the findings that follow from the present state alone, and need no response from another node. Any
// goroutine may call it.
func (w *Watch) checkLocalState(now time.Time) []finding {
	return slices.Concat(w.checkQuorum(), w.checkZnodes(), w.checkOpenZnodes(), w.checkDemotions(now), w.checkMetadataImage(), w.checkMetadataBudget(),
		w.checkSettingsDrift(), w.checkServices(), w.markAsThisBroker(w.checkDirs(), w.checkOffline(), w.checkCertificates(now), w.checkBudget(),
			w.checkNextStart(), w.checkDeadLetters()), w.checkForeignNodes())
}

// markAsThisBroker marks findings as concerning this broker, and not the whole cluster.
func (w *Watch) markAsThisBroker(lists ...[]finding) []finding {
	found := slices.Concat(lists...)
	for i := range found {
		found[i].broker = &w.NodeID
	}
	return found
}

// Open returns the open incidents, in the order of [incident.Compare]. Any goroutine may call it.
//
// Those of checkLocalState are as of now, even if the log still waits to see whether they last: a command that follows a change
// must see its effect. The others take time to observe, and are as of the last check.
func (w *Watch) Open() (open []incident.Incident) {
	var checked map[string]openIncident
	if last := w.checked.Load(); last != nil {
		checked = *last
	}
	now := time.Now()
	for _, f := range w.checkLocalState(now) {
		o, known := checked[f.key]
		if !known {
			o.since = now
		}
		if !f.tentative || !o.logged.IsZero() {
			open = append(open, f.incident(o.since))
		}
	}
	for _, o := range checked {
		isListed := slices.ContainsFunc(open, func(i incident.Incident) bool { return i.Key == o.key }) // a slow broker has just been demoted
		if o.observed && !o.logged.IsZero() && !isListed {
			open = append(open, o.incident(o.since))
		}
	}
	slices.SortFunc(open, incident.Compare)
	return open
}

// Notices returns the incidents that leave the cluster healthy; see [incident.Incident.IsNotice]. Tools get them with the open incidents.
// The log and /readyz do not have them, and Since is the time of the call. Any goroutine may call it.
func (w *Watch) Notices() (notices []incident.Incident) {
	for _, f := range slices.Concat(w.markAsThisBroker(w.checkDiskSpace(), w.checkSavedTails(), w.checkGivenUp(), w.checkSoleVoterInFile()), w.checkPlacement()) {
		notices = append(notices, f.incident(time.Now()))
	}
	return notices
}

// IsQuorumLost reports whether an incident of [incident.KindQuorum] is open. Any goroutine may call it.
func (w *Watch) IsQuorumLost() bool { return len(w.checkQuorum()) > 0 }
