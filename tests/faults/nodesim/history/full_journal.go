//go:build nodesim

package history

import (
	"math/rand/v2"
	"strings"
	"sync"
	"time"
)

// fullJournalEvent is a line that only the simulation's build logs: a round of the syncer finds no room in the journal.
const fullJournalEvent = "the journal is full"

var cutAtFullJournal = fault{"power cut at a full journal", harmsNodes, (*site).cutAtFullJournal}

// cutAtFullJournal slows a disk down until its journal is full, and cuts the power a few syncs later. Rounds overlap on such a disk, and the
// logs change between the journal and their own files.
func (s *site) cutAtFullJournal() {
	var slow sync.WaitGroup
	defer slow.Wait()
	slow.Go(func() { s.anyMachine().slowDisk(8 * time.Second) })
	if m, _ := s.awaitEvent([]string{fullJournalEvent}, rand.N(3)); m != nil {
		time.Sleep(rand.N(oneOf(time.Millisecond, time.Second, 2*time.Second)))
		m.cutPower(rand.N(3 * time.Second))
	}
}

// noteFullJournal handles a fullJournalEvent.
func (w *world) noteFullJournal(p *process) {
	for _, s := range w.sites {
		if m := s.machineOf(p); m != nil {
			m.journalWasFull = time.Now()
		}
	}
	w.observe(event{name: fullJournalEvent, process: p})
}

// checkNoFalseAlarm fails a history without damage if a node reports some. Crashes, power cuts and full disks alone must never look like it.
func (w *world) checkNoFalseAlarm(p *process, message string) {
	isAlarm := strings.HasPrefix(message, "records are damaged") || strings.Contains(message, " of the journal is ")
	if isAlarm && !w.HasDamage {
		w.fail("nothing was damaged, but %s logs %q", p.name, message)
	}
}
