package audit

import (
	"errors"
	"time"
)

// Some events change nothing, and a client needs no right to cause them: logins, and requests of an API to which the
// client has no right. Each client has an allowance for each kind of them. Events beyond it are counted, and the last one
// is written with the count after Options.Every.
const (
	allowanceEvents = 256         // at once
	allowanceRefill = time.Second // for each further event
	eventBytes      = 1 << 10     // an event with long names counts once more for so many bytes
)

// ErrTooMany says that an event was not written because its client has used up its allowance.
var ErrTooMany = errors.New("too many unauthorized requests from this client for the audit log")

// source is a client, and a kind of event for which it has an allowance.
type source struct {
	principal string
	network   string // empty if the principal has used up its places: all its other networks then share one allowance
	previous  string
	kind      string // one of few: an API or a mechanism
}

type allowance struct {
	whole   time.Time // when it is whole again
	leftOut int64     // events since the last summary
	last    Event     // of those, without its changes
}

// admit reports whether an event is within the allowance of its client. Otherwise it counts the event.
func (l *Log) admit(e *Event) bool {
	size := len(e.ClientID)
	for i := range e.Changes {
		size += 32 + len(e.Changes[i].Resource) + len(e.Changes[i].What)
	}
	now := l.opts.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.allowanceLocked(source{e.Principal, networkOf(e.Peer), e.Previous, e.API + " " + e.Mechanism}, now)
	used := max(a.whole.Sub(now), 0) + time.Duration(1+size/eventBytes)*allowanceRefill
	if used <= allowanceEvents*allowanceRefill {
		a.whole = now.Add(used)
		return true
	}
	a.leftOut++
	a.last = *e
	a.last.Changes, a.last.ClientID = nil, e.ClientID[:min(len(e.ClientID), eventBytes)]
	if l.summary == nil {
		l.summary = time.AfterFunc(l.opts.Every, l.Summarize)
	}
	return false
}

// allowanceLocked finds or creates the allowance of a source. Allowances that are whole are forgotten.
func (l *Log) allowanceLocked(s source, now time.Time) *allowance {
	if now.Sub(l.looked) >= l.opts.Every {
		l.looked = now
		for s, a := range l.allowances {
			if a.leftOut == 0 && !a.whole.After(now) {
				delete(l.allowances, s)
				if s.network != "" {
					l.places.Add(s.principal, -1)
				}
			}
		}
	}
	if l.allowances[s] == nil && s.network != "" && !l.places.Take(s.principal) {
		s.network = ""
	}
	if l.allowances[s] == nil {
		l.allowances[s] = new(allowance)
	}
	return l.allowances[s]
}

// Summarize writes the counts of events that were left out because of their clients' allowances. The log calls it
// itself; its owner calls it before the sinks stop.
func (l *Log) Summarize() {
	if !l.Enabled() {
		return
	}
	var summaries []Event
	l.mu.Lock()
	if l.summary != nil {
		l.summary.Stop()
		l.summary = nil
	}
	for _, a := range l.allowances {
		if a.leftOut > 0 {
			a.last.Repeated = a.leftOut - 1
			summaries = append(summaries, a.last)
			a.leftOut, a.last = 0, Event{}
		}
	}
	l.mu.Unlock()
	for i := range summaries {
		e := &summaries[i]
		if e.Outcome == Begun {
			e.Outcome, e.Reason = Failed, ErrTooMany.Error()
		}
		l.store(e, func(error) {})
	}
}
