//go:build nodesim

package history

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
)

// event is a moment at which a fault can aim: a node reads a request, or is about to log a line or to change a file or an object.
type event struct {
	name    string
	process *process
	link    *link // of a request
}

const (
	logEvent    = "log line"
	uploadEvent = "upload"
	startEvent  = "step of a start" // a node that does not run yet is about to change its disk
)

// requestTargets are the requests whose response promises that something is stored. A marker has three shares, because
// no client would repeat it.
var requestTargets = []string{"Produce", "OffsetCommit", "SyncGroup", "InitProducerID", "AddPartitionsToTxn", "TxnOffsetCommit", "EndTxn",
	"WriteTxnMarkers", "WriteTxnMarkers", "WriteTxnMarkers", "ShareAcknowledge", "WriteShareGroupState"}

var stepTargets = []string{logEvent, uploadEvent, string(crashfs.Rename), string(crashfs.Remove), string(crashfs.Create), string(crashfs.Truncate),
	string(crashfs.Sync), string(crashfs.SyncDir)}

// trigger waits for an event.
type trigger struct {
	name  string
	site  *site
	skip  int // so many events pass first
	fired chan event
}

// observe lets a fault that waits for the event strike, before the node goes on.
func (w *world) observe(e event) {
	w.events[e.name] = time.Now()
	for _, t := range w.triggers {
		if t.name != e.name || t.site.machineOf(e.process) == nil {
			continue
		}
		t.skip--
		if t.skip == -1 {
			t.fired <- e
			yield()
			return
		}
	}
}

func (s *site) machineOf(p *process) *machine {
	for _, m := range s.machines {
		if m.host == p.host {
			return m
		}
	}
	return nil
}

// awaitEvent chooses one of the targets that have occurred lately, and waits for it. The machine is nil if it does not occur again.
func (s *site) awaitEvent(targets []string, skip int) (*machine, event) {
	const patience = 8 * time.Second
	w := s.world
	recent := slices.DeleteFunc(slices.Clone(targets), func(name string) bool { return time.Since(w.events[name]) > 2*patience })
	if len(recent) == 0 {
		recent = targets
	}
	t := &trigger{name: oneOf(recent...), site: s, skip: skip, fired: make(chan event, 1)}
	w.triggers = append(w.triggers, t)
	defer func() { w.triggers = slices.DeleteFunc(w.triggers, func(other *trigger) bool { return other == t }) }()
	select {
	case e := <-t.fired:
		w.note("FAULT aims at %s of %s", e.name, e.process.name)
		w.count("aimed at: " + e.name)
		return s.machineOf(e.process), e
	case <-time.After(patience):
		return nil, event{}
	}
}

// aimAtRequest lets a node handle a request, but not replicate it or not respond to it.
func (s *site) aimAtRequest() {
	m, e := s.awaitEvent(requestTargets, rand.N(2))
	if m == nil {
		return
	}
	n := &s.world.network
	handling := 4*s.world.Latency + rand.N(300*time.Millisecond)
	var remove func()
	if oneIn(3) {
		remove = n.addRule(dropResponses, func(l *link) bool { return l == e.link })
	} else {
		remove = n.addRule(drop, func(l *link) bool { return l != e.link && l.isInsideSite() && l.to == m.host && l.port == brokerPort })
	}
	time.Sleep(handling)
	time.AfterFunc(time.Millisecond, remove)
	reset := func(time.Duration) { n.holdRule(reject, 0, func(l *link) bool { return l == e.link }) }
	oneOf(m.crash, m.crash, m.cutPower, m.restart, reset)(between(time.Second, 6*time.Second))
}

// aimAtStep strikes a node in the middle of its work.
func (s *site) aimAtStep() {
	if m, _ := s.awaitEvent(stepTargets, rand.N(6)); m != nil {
		oneOf(m.crash, m.cutPower, m.cutPower, m.pause, m.hangDisk, m.fillDisk)(outage())
	}
}
