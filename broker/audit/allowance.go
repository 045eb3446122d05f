package audit

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// A client needs no permission to cause some events: logins, and requests to an API that it may not use. So that such events
// cannot fill the disk, each client has a rate limit for each kind of them, called its allowance. It works like a token
// bucket. Events over the limit are only counted. After Options.Every, the last of them is written together with the count.
const (
	allowanceEvents = 256         // size of the bucket: how many events a client may cause in a burst
	allowanceRefill = time.Second // time in which the bucket regains room for one event
	eventBytes      = 1 << 10     // a large event costs one extra event per this many bytes of names
)

// ErrTooMany means that an event was not written, because its client has exceeded its rate limit.
var ErrTooMany = errors.New("too many unauthorized requests from this client for the audit log")

// allowanceKey is the key of an allowance. It identifies a client and a kind of event.
type allowanceKey struct {
	// client is a principal on a network. Once a principal has allowances for too many networks, its further networks share
	// one allowance, whose client is the principal alone.
	client   limit.Client
	previous string
	kind     string // the Kind, and the API or the SASL mechanism; there are only a few values
}

// eventAllowance is the token bucket of one client for one kind of event. Instead of a number of tokens, it stores the time at
// which the bucket will be full again. Each event that is written moves that time forward.
type eventAllowance struct {
	whole   time.Time // when the allowance will be fully refilled
	leftOut tally     // the events that were not written since the last summary
}

// isWithinAllowance reports whether the client's allowance has room for the event, and if so, charges the event to it. If not, it
// counts the event as omitted, and schedules a call of Summarize.
func (l *Log) isWithinAllowance(e *Event) bool {
	size := len(e.ClientID) + len(e.Resource) + len(e.Grant) + len(e.Reason)
	for _, group := range e.Groups {
		size += len(group)
	}
	for i := range e.Changes {
		size += 32 + len(e.Changes[i].Resource) + len(e.Changes[i].What)
	}
	address, _ := netip.ParseAddr(e.Peer) // without an address, the client is the principal alone
	client := limit.ByPrincipalAndNetwork(auth.ParsePrincipal(e.Principal), address)
	now := l.opts.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	what := string(e.Kind) + " " + e.API + " " + e.Mechanism
	if e.Kind == Authentication {
		what += " " + string(e.Outcome) // a count of logins must not include closed connections
	}
	if e.OldPassword {
		what += " old" // a separate allowance, so that many logins with the new password do not hide a login with the old password
	}
	a := l.allowanceLocked(allowanceKey{client: client, previous: e.Previous, kind: what}, now)
	used := max(a.whole.Sub(now), 0) + time.Duration(1+size/eventBytes)*allowanceRefill
	if used <= allowanceEvents*allowanceRefill {
		a.whole = now.Add(used)
		return true
	}
	a.leftOut.add(e)
	l.scheduleSummaryLocked()
	return false
}

// allowanceLocked finds or creates the allowance for a key. At most once per Options.Every, it also deletes the allowances that
// are full again and have no omitted events to report.
func (l *Log) allowanceLocked(s allowanceKey, now time.Time) *eventAllowance {
	if now.Sub(l.looked) >= l.opts.Every {
		l.looked = now
		for s, a := range l.allowances {
			if a.leftOut.count == 0 && !a.whole.After(now) {
				delete(l.allowances, s)
				if s.client.Network.IsValid() {
					l.places.Add(s.client.Principal, -1)
				}
			}
		}
	}
	if l.allowances[s] == nil && s.client.Network.IsValid() && !l.places.Take(s.client.Principal) {
		s.client = limit.ByPrincipal(s.client.Principal)
	}
	if l.allowances[s] == nil {
		l.allowances[s] = new(eventAllowance)
	}
	return l.allowances[s]
}

func (l *Log) scheduleSummaryLocked() {
	if l.summary == nil {
		l.summary = time.AfterFunc(l.opts.Every, l.Summarize)
	}
}

// Summarize writes the counts of the events that were left out, and the period in which events were lost. A timer calls it.
func (l *Log) Summarize() {
	if !l.Enabled() {
		return
	}
	l.mu.Lock()
	if l.summary != nil {
		l.summary.Stop()
		l.summary = nil
	}
	summaries := l.bursts.takeSummaries()
	for _, a := range l.allowances {
		summaries = a.leftOut.appendSummary(summaries)
	}
	if !l.lostSince.IsZero() {
		summaries = append(summaries, l.lossLocked())
		l.lostSince = time.Time{} // if this entry is lost too, noteResult sets the time again
	}
	l.mu.Unlock()
	slices.SortFunc(summaries, func(a, b Event) int { return a.Time.Compare(b.Time) })
	for i := range summaries {
		e := &summaries[i]
		if e.Outcome == Begun {
			e.Outcome, e.Reason = Failed, ErrTooMany.Error()
		}
		l.writeToSinks(e, func(error) {})
	}
}
