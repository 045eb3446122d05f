package progress

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Broker is all that the verdict on one broker depends on.
type Broker struct {
	Node
	Peers []Node // the other active brokers that have reported recently
	// Verdict is the one in force.
	Verdict Verdict
	Record  Record
	// DemotesSlow is the setting barnabas.demote.slow.brokers.
	DemotesSlow bool
	// IsNeeded reports whether the cluster has lost, or is about to lose, another replica or broker. It may be expensive, and
	// is called only for a broker that is slow or demoted.
	IsNeeded func() bool
}

// Verdict says which roles a broker keeps. The zero value leaves it all of them.
type Verdict struct {
	// Demotion makes the broker give up the leaderships and the places in ISRs that others can take; see [metadata.Broker].
	Demotion *metadata.Fault
	// IsFenced is true if the broker's metadata stays behind. Invariant: such a broker is demoted too.
	IsFenced bool
}

// Record is what is remembered of the earlier verdicts on a broker. A new controller begins with the zero value.
type Record struct {
	demotions int       // how many have followed each other without a long healthy time
	faultSeen time.Time // when the broker last had a fault while it was demoted
	restored  time.Time // when the last demotion ended
}

// forgetAfter is the healthy time, in units of Limits.Overdue, after which earlier demotions no longer count.
const forgetAfter = 128

// Decide returns the verdict on a broker that has just reported, and its new record.
//
// A broker goes through these states:
//
//  1. It has all roles.
//  2. It has a fault, and is demoted. If its metadata stays behind, it is fenced too, until it has caught up.
//  3. The fault is gone. The broker stays demoted for a probation that doubles with each demotion, so that it does not flap.
//
// A broker that is slow, or on probation, gets its roles back at once when the cluster needs it. That includes the demotion of
// another broker, so at most one is demoted for slowness.
func (l Limits) Decide(b Broker, now time.Time) (Verdict, Record) {
	current, record := b.Verdict.Demotion, b.Record
	fault := l.Diagnose(b.Node, b.Peers, now)
	if fault.IsSlow() && !l.mayDemoteSlow(b, now) {
		fault = nil
	}
	staysFenced := b.Verdict.IsFenced && b.Behind > 0
	if fault == nil && (staysFenced || b.Stall >= l.Overdue) {
		fault = current // the fault goes on, although no peer may do better
	}

	if fault != nil {
		isCounted := record.faultSeen.After(record.restored) // a verdict may have to be repeated
		if current == nil && !isCounted {
			if now.Sub(record.restored) >= forgetAfter*l.Overdue {
				record.demotions = 0
			}
			record.demotions++
		}
		if isSame(fault, current) {
			fault = current
		}
		record.faultSeen = now
		return Verdict{Demotion: fault, IsFenced: staysFenced || l.isStale(b.Node, b.Peers)}, record
	}
	if current == nil {
		return Verdict{}, record
	}

	if record.faultSeen.IsZero() {
		record.faultSeen = now.Add(l.Overdue) // an earlier controller has demoted the broker, and this one needs time to see why
	}
	probation := pace.Backoff{First: l.Overdue, Max: forgetAfter / 2 * l.Overdue}.After(record.demotions)
	isSwitchedOff := current.IsSlow() && !b.DemotesSlow
	if now.Sub(record.faultSeen) < probation && !isSwitchedOff && !b.IsNeeded() {
		return Verdict{Demotion: current}, record
	}
	record.restored = now
	return Verdict{}, record
}

// mayDemoteSlow reports whether a slow broker can be spared. One that was just restored gets time to join the ISRs.
func (l Limits) mayDemoteSlow(b Broker, now time.Time) bool {
	isJustRestored := now.Sub(b.Record.restored) < 2*l.Overdue
	return b.DemotesSlow && !isJustRestored && !b.IsNeeded()
}

// isSame reports whether a fault continues the current one, which may be nil. A slow broker keeps its first cause.
func isSame(fault, current *metadata.Fault) bool {
	if fault.IsSlow() && current.IsSlow() {
		return true
	}
	return current != nil && fault.Cause == current.Cause && fault.Dir == current.Dir && slices.Equal(fault.Peers, current.Peers)
}
