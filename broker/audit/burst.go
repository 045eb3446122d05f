package audit

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"time"
)

// tally counts events that were not written.
type tally struct {
	count int64
	last  *Event // without its changes, and without the fields in which the events differ
}

// add counts an event. A name that not all of the events have is removed, because the count would otherwise blame one user for the
// attempts of others.
func (t *tally) add(e *Event) {
	next := *e
	next.Changes = nil
	if before := t.last; before != nil {
		next.Since = cmp.Or(before.Since, before.Time)
		for _, field := range [][2]*string{{&next.Principal, &before.Principal}, {&next.Tried, &before.Tried}, {&next.Peer, &before.Peer},
			{&next.Token, &before.Token}, {&next.Serial, &before.Serial}, {&next.API, &before.API}, {&next.Operation, &before.Operation},
			{&next.Resource, &before.Resource}, {&next.Grant, &before.Grant}, {&next.Reason, &before.Reason}} {
			if *field[0] != *field[1] {
				*field[0] = ""
			}
		}
	}
	t.count, t.last = t.count+1+e.Repeated, &next
}

// appendSummary appends the event that stands for all counted ones, if there are any, and resets the count.
func (t *tally) appendSummary(summaries []Event) []Event {
	if t.count > 0 {
		t.last.Repeated = t.count - 1
		summaries = append(summaries, *t.last)
		*t = tally{}
	}
	return summaries
}

// bursts counts the denials and failed logins that Log.repeats has suppressed. Each event that was written has a count of its own for
// its exact repetitions. So there are no more summaries than entries, and a client cannot use them to get around the limits.
type bursts struct {
	exact  map[burstKey]*burst
	others map[string]*tally // the events without such a count, by client and kind
	looked time.Time         // when exact was last searched for entries to forget
}

// burstKey is a digest of all that the repetitions of an event have in common.
type burstKey [sha256.Size]byte

type burst struct {
	tally
	written time.Time
}

// admitRejection reports whether a denial or a failed login gets an entry now. If not, it counts the event.
func (l *Log) admitRejection(e *Event) bool {
	client, kind := e.Principal+" "+networkOf(e.Peer), fmt.Sprint(e.Kind, " ", e.API, " ", e.Operation, " ", e.Mechanism)
	subject := e.Peer + " " + e.Token + " " + e.Serial + " " + e.Resource
	// An attempt with another user name is a variant, so that it is written too, instead of being counted as a repetition.
	variant := e.Tried + "\x00" + e.Reason
	_, isNew := l.repeats.AllowVariant(client, kind, subject, variant, e.Time)
	key := burstKey(sha256.Sum256([]byte(client + "\x00" + kind + "\x00" + subject + "\x00" + variant)))
	for _, text := range []*string{&e.Resource, &e.Reason, &e.Tried} {
		*text = (*text)[:min(len(*text), eventBytes)]
	}
	if len(e.Grant) > 2*eventBytes {
		e.Grant = "" // drop the command, because a truncated command would do something else
	}
	if isNew && l.opts.DeletesOldest && !l.isWithinAllowance(e) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if isNew {
		l.bursts.begin(key, e, l.opts.Every)
		return true
	}
	l.bursts.tallyOf(key, client+" "+kind, e.Kind).add(e)
	l.scheduleSummaryLocked()
	return false
}

// begin notes that an event is written. It adds to the event its repetitions that no summary has reported yet.
func (b *bursts) begin(key burstKey, e *Event, every time.Duration) {
	now := e.Time
	if b.exact == nil {
		b.exact = map[burstKey]*burst{}
	}
	if now.Sub(b.looked) >= every {
		b.looked = now
		for key, old := range b.exact {
			if old.count == 0 && now.Sub(old.written) >= every {
				delete(b.exact, key)
			}
		}
	}
	before := b.exact[key]
	if before != nil && before.count > 0 {
		e.Repeated, e.Since = before.count, cmp.Or(before.last.Since, before.last.Time)
	}
	if before != nil || len(b.exact) < 2*mostLines {
		b.exact[key] = &burst{written: now}
	}
}

func (b *bursts) tallyOf(key burstKey, group string, kind Kind) *tally {
	if own := b.exact[key]; own != nil {
		return &own.tally
	}
	if b.others == nil {
		b.others = map[string]*tally{}
	}
	if b.others[group] == nil && len(b.others) >= allowanceEvents {
		group = string(kind)
	}
	if b.others[group] == nil {
		b.others[group] = new(tally)
	}
	return b.others[group]
}

func (b *bursts) takeSummaries() (summaries []Event) {
	for _, own := range b.exact {
		summaries = own.appendSummary(summaries)
	}
	for _, t := range b.others {
		summaries = t.appendSummary(summaries)
	}
	b.others = nil
	return summaries
}
