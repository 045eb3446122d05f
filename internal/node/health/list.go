package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// maxTextRunes limits each text, so that the JSON of an incident fits a string of Kafka's protocol.
const maxTextRunes = 2000

// checkLocalState returns the incidents that follow from the present state alone, and the last results of the slow checks. It waits
// for no other node, and any goroutine may call it.
func (w *Watch) checkLocalState(now time.Time) []incident.Incident {
	found := slices.Concat(w.checkQuorum(), w.checkDemotions(now), w.checkMetadataImage(now), w.checkForeignNodes(),
		w.markAsThisBroker(w.checkNextStart(), w.checkSoleVoterInFile(), w.checkOwnLogins(now), w.checkIssuers()))
	if w.IsControllerOnly {
		return found
	}
	found = slices.Concat(found, w.checkZnodes(), w.checkOpenZnodes(), w.checkGroupMembers(),
		w.checkMetadataBudget(), w.checkSettingsDrift(), w.checkInternalTopics(),
		w.markAsThisBroker(w.checkDirs(), w.checkDiskSpace(), w.checkOffline(), w.checkCertificates(now), w.checkBudget()),
		w.markAsThisBroker(w.checkClosedListeners(), w.checkOpenController()), w.checkInternalCleanup(),
		w.markAsThisBroker(w.checkReplicaCount(), w.checkLastingPools(), w.checkBatchSize()),
		w.markAsThisBroker(w.checkGivenUp(), w.checkDeadLetters(), w.checkDirectories(), w.checkSoleCopies(), w.checkProducers()), w.checkClientRacks())
	found = append(found, w.checkDeletions(now)...)
	if w.Services != nil {
		found = append(found, w.Services()...)
	}
	for _, c := range w.slowChecks {
		for _, i := range c.last() {
			if !incident.Contains(found, i.Kind, i.Key) { // a slow broker may have been demoted since
				found = append(found, i)
			}
		}
	}
	return incident.Arrange(found)
}

// markAsThisBroker marks incidents as concerning this broker, and not the whole cluster.
func (w *Watch) markAsThisBroker(lists ...[]incident.Incident) []incident.Incident {
	found := slices.Concat(lists...)
	for i := range found {
		found[i].Broker = &w.NodeID
	}
	return found
}

// Open returns the open incidents, in the order of [incident.Compare]. Any goroutine may call it.
//
// Those of checkLocalState are as of now, even if the log still waits to see whether they last: a command that follows a change
// must see its effect. The others take time to observe, and are as of the last check.
func (w *Watch) Open() (open []incident.Incident) {
	var checked map[incident.ID]entry
	if last := w.checked.Load(); last != nil {
		checked = *last
	}
	now := time.Now()
	for _, i := range w.checkLocalState(now) {
		e, isKnown := checked[i.ID()]
		if !isKnown {
			e = entry{Incident: withTimes(i, now), seen: now}
		}
		if e.hasBegun() {
			i.Since = e.Since
			open = append(open, withTimes(i, now))
		}
	}
	for _, e := range checked {
		if e.isObserved && e.hasBegun() {
			open = append(open, e.Incident)
		}
	}
	for i := range open {
		for _, text := range []*string{&open[i].Headline, &open[i].Detail, &open[i].Advice, &open[i].Summary, &open[i].Step} {
			*text = fmt.Sprintf("%.*s", maxTextRunes, *text)
		}
	}
	return incident.Arrange(open)
}

// Problems returns the headlines of the open incidents that are no notices. They are for /readyz, whose readers have not shown any
// permission. Any goroutine may call it.
func (w *Watch) Problems() (headlines []string) {
	for _, i := range w.Open() {
		if !i.IsNotice() {
			headlines = append(headlines, i.Headline)
		}
	}
	return headlines
}

// IsQuorumLost reports whether an incident of [incident.KindQuorum] is open. Any goroutine may call it.
func (w *Watch) IsQuorumLost() bool { return len(w.checkQuorum()) > 0 }
