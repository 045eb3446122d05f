package locks

import (
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Types of acknowledgements, with Kafka's numbers.
const (
	Gap    int8 = 0 // there is no record at this offset
	Accept int8 = 1
	Free   int8 = 2 // "release": to be delivered again
	Reject int8 = 3
	Renew  int8 = 4 // restarts the lock's timeout
)

// Acknowledgement says what a member has done with the records at the offsets First through Last. Types has either a single
// entry that applies to all these offsets, or one entry per offset.
type Acknowledgement struct {
	First, Last int64
	Types       []int8
}

func (a *Acknowledgement) typeAt(offset int64) int8 {
	if len(a.Types) == 1 {
		return a.Types[0]
	}
	return a.Types[offset-a.First]
}

// RenewsLock reports whether the acknowledgement renews the lock of a record.
func (a Acknowledgement) RenewsLock() bool { return slices.Contains(a.Types, Renew) }

// CheckAcknowledgements rejects acknowledgements that are invalid whatever the state of the partition is. renews is
// true if the request may renew locks.
func CheckAcknowledgements(acks []Acknowledgement, renews bool) error {
	invalid := func(text string) error { return protocol.Errorf(protocol.ErrInvalidRequest, "%s", text) }
	for i := range acks {
		a := &acks[i]
		switch {
		case a.First > a.Last:
			return invalid("The first offset in the acknowledgement batch is greater than the last offset.")
		case i > 0 && a.First <= acks[i-1].Last:
			return invalid("Acknowledgement batches must be in order and must not overlap.")
		case len(a.Types) == 0:
			return invalid("An acknowledgement batch has no acknowledge types.")
		case len(a.Types) > 1 && a.Last-a.First != int64(len(a.Types))-1:
			return invalid("The number of acknowledge types does not match the number of offsets.")
		case slices.ContainsFunc(a.Types, func(t int8) bool { return t < Gap || t > Renew }):
			return invalid("Unknown acknowledge type.")
		case !renews && a.RenewsLock():
			return invalid("Renew acknowledgements are not allowed in this request.")
		}
	}
	return nil
}

// Acknowledge applies a member's acknowledgements, either all or none. They must have passed CheckAcknowledgements. Offsets
// below the start offset are ignored. If it returns a Write, the acknowledgements take effect when Stored is called for that
// Write. Until then the member may repeat them, as clients do after an error.
func (p *Partition) Acknowledge(member string, nowMs int64, acks []Acknowledgement, l Limits) (*Write, error) {
	ranges := make([]Range, 0, len(acks))
	kinds := make([]int8, 0, len(acks))
	for i := range acks {
		a := &acks[i]
		for first := max(a.First, p.start); first <= a.Last; {
			kind, last := a.typeAt(first), a.Last
			if len(a.Types) > 1 {
				for last = first; last < a.Last && a.typeAt(last+1) == kind; last++ {
				}
			}
			ranges, kinds = append(ranges, Range{First: first, Last: last}), append(kinds, kind)
			if last == math.MaxInt64 {
				break // no offset comes after it
			}
			first = last + 1
		}
	}
	if err := p.checkHeld(member, ranges, kinds, l); err != nil {
		return nil, err
	}
	id, changed := p.writes+1, []Batch(nil)
	isRepeated := false
	var dead []DeadLetters
	var counts [Renew]int64 // by the type of the acknowledgement
	p.replaceRanges(ranges, func(i int, s offsetSpan) spanChange {
		if s.write != 0 {
			isRepeated = true
			return spanChange{s, 0}
		}
		switch kinds[i] {
		case Renew:
			s.lockMs, p.renewedMs = nowMs+l.LockMs, nowMs
			return spanChange{s, 0}
		case Free:
			s.retryMs = l.retryTime(s.deliveries, nowMs)
		case Reject:
			s.isRejected = true
		}
		s.next = stateAfter(kinds[i], s.deliveries, l)
		if s.next == l.givenUpState() && kinds[i] != Gap {
			dead = append(dead, DeadLetters{First: s.first, Last: s.last, Deliveries: s.deliveries, Rejected: kinds[i] == Reject})
		}
		counts[kinds[i]] += s.count()
		s.write = id
		stored := s
		stored.state = s.next
		changed = appendBatch(changed, stored, 0)
		return spanChange{s, 0}
	})
	if changed == nil && isRepeated {
		return p.newWrite(nil), nil // it is stored after the first acknowledgement
	}
	if changed == nil {
		return nil, nil
	}
	p.writes = id
	w := p.newWrite(changed)
	w.id, w.Dead = id, dead
	w.Tally = Tally{Accepted: counts[Accept], Released: counts[Free], Rejected: counts[Reject]}
	return w, nil
}

// stateAfter returns the state that an acknowledgement gives a record with so many deliveries.
func stateAfter(kind int8, deliveries int16, l Limits) DeliveryState {
	switch kind {
	case Renew:
		return Acquired
	case Accept:
		return Acknowledged
	case Free:
		return stateAfterRelease(deliveries, l)
	case Reject:
		return l.givenUpState()
	}
	return Archived
}

// checkHeld rejects ranges that the member has not acquired, or has acknowledged in another way.
func (p *Partition) checkHeld(member string, ranges []Range, kinds []int8, l Limits) error {
	n := 0
	for k, r := range ranges {
		if r.Last >= p.end {
			return errPastEnd
		}
		for n < len(p.spans) && p.spans[n].last < r.First {
			n++
		}
		for i := n; i < len(p.spans) && p.spans[i].first <= r.Last; i++ {
			switch s := &p.spans[i]; {
			case s.state != Acquired, s.write != 0 && s.next != stateAfter(kinds[k], s.deliveries, l):
				return errNotAcquired
			case s.holder != member:
				return errNotOwner
			}
		}
	}
	return nil
}

// Stored reports to the partition that a Write is stored. The caller retries a Write that has failed, or drops the partition.
func (p *Partition) Stored(w *Write) {
	if !w.IsTentative() {
		return
	}
	spans := p.spans[:0]
	for _, s := range p.spans {
		if s.write == w.id {
			s = s.unlocked(s.next)
		}
		spans = appendSpan(spans, s)
	}
	clear(p.spans[len(spans):])
	p.spans = spans
	p.trimBounds()
}
