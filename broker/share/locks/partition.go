package locks

import (
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Limits are the settings of a share group that apply to each of its partitions.
type Limits struct {
	Deliveries int16 // a record is archived after this many deliveries
	Records    int64 // the maximum number of records that are acquired, or wait for redelivery or for dead letters
	LockMs     int64 // how long a record is locked for a member

	// A record that comes back from its first delivery waits BackoffMs, and twice as long after each further one, up to
	// MaxBackoffMs. With 0 it does not wait, as in Apache Kafka.
	BackoffMs, MaxBackoffMs int64

	HasDeadLetters bool // a record that is given up waits for its dead letter
}

// Partition is the delivery state of one partition for one share group. A record goes through these states:
//
//	Available → Acquired → Acknowledged   accepted by the member
//	                     → Archived       rejected, or delivered too often
//	                     → Available      released, or the lock has expired
//
// With dead letters, a record is Archiving before it is Archived. It counts as in flight and is not delivered, also after a
// reload, until [Partition.Archive].
//
// With a backoff, a record that becomes Available again is delayed: it counts as in flight, but is not delivered until
// [Partition.Tick] ends the delay. Delays are not stored, so a partition that is rebuilt has none.
//
// Invariant: the field spans covers all offsets in [start, end), in order and without gaps. All records below the start
// offset are finished (Acknowledged or Archived) or no longer in the log. Records at or above the end offset have not been
// delivered.
type Partition struct {
	start, end int64
	spans      []offsetSpan
	writes     uint64 // the newest Write's id
	renewedMs  int64
}

// offsetSpan is a run of offsets that are in the same state.
type offsetSpan struct {
	first, last int64
	state       DeliveryState
	deliveries  int16
	batch       inFlightBatch // zero until the records have been delivered
	isRejected  bool          // a member has rejected the records; it is not stored

	holder string // the member that has acquired the records
	lockMs int64  // when their lock expires

	// retryMs, if not 0, is when the delay of the records ends.
	// Invariant: they have been delivered, and are Available or become so when their write is stored.
	retryMs int64

	// write, if not 0, is the id of a Write that is waiting to be stored. Once it is stored, the span's state becomes
	// offsetSpan.next.
	write uint64
	next  DeliveryState
}

func (s *offsetSpan) count() int64 { return s.last - s.first + 1 }

// isDeliverable reports whether a member can acquire the records now.
func (s *offsetSpan) isDeliverable() bool { return s.state == Available && s.retryMs == 0 }

// isFinishing reports whether the records wait for a write after which they are not delivered again. Their lock does not expire. That of
// released records does: the share coordinator may have no memory for their write until the gaps are closed.
func (s *offsetSpan) isFinishing() bool { return s.write != 0 && s.next != Available }

// canJoin reports whether two adjacent spans can be merged into one. Acknowledged and Archived records can be in the
// same span, because neither is delivered again.
func (s *offsetSpan) canJoin(next *offsetSpan) bool {
	if s.last+1 != next.first || s.write != next.write {
		return false
	}
	if s.write == 0 && s.state.isFinal() && next.state.isFinal() {
		return true
	}
	moved := *next
	moved.first, moved.last = s.first, s.last
	return moved == *s
}

// unlocked returns the span without its lock, in the given state.
func (s *offsetSpan) unlocked(state DeliveryState) offsetSpan {
	return offsetSpan{first: s.first, last: s.last, deliveries: s.deliveries, batch: s.batch, state: state, retryMs: s.retryMs, isRejected: s.isRejected}
}

// NewPartition rebuilds a partition from its stored state. The state must have a start offset.
func NewPartition(s State) *Partition {
	p := &Partition{start: s.StartOffset, end: s.StartOffset}
	for _, b := range s.Batches {
		if b.Last < p.end {
			continue
		}
		first := max(b.First, p.end)
		if first > p.end {
			p.spans = appendSpan(p.spans, offsetSpan{first: p.end, last: first - 1})
		}
		p.spans = appendSpan(p.spans, offsetSpan{first: first, last: b.Last, state: b.State, deliveries: b.Deliveries})
		p.end = b.Last + 1
	}
	for i := range p.spans {
		if s := &p.spans[i]; s.deliveries > 0 {
			s.batch = inFlightBatch{s.first, s.last}
		}
	}
	p.trimBounds()
	return p
}

func appendSpan(spans []offsetSpan, s offsetSpan) []offsetSpan {
	if n := len(spans); n > 0 && spans[n-1].canJoin(&s) {
		spans[n-1].last = s.last
		return spans
	}
	return append(spans, s)
}

// StartOffset returns the first offset that is not finished.
func (p *Partition) StartOffset() int64 { return p.start }

// EndOffset returns the end of the delivered range: no record at or above it has been delivered.
func (p *Partition) EndOffset() int64 { return p.end }

// trimBounds moves the start offset past finished records, and the end offset back to the last record that was ever
// delivered.
func (p *Partition) trimBounds() {
	done := 0
	for done < len(p.spans) && p.spans[done].state.isFinal() && p.spans[done].write == 0 {
		p.start = p.spans[done].last + 1
		done++
	}
	p.spans = slices.Delete(p.spans, 0, done)
	for n := len(p.spans); n > 0 && p.spans[n-1].state == Available && p.spans[n-1].deliveries == 0; n-- {
		p.end = p.spans[n-1].first
		p.spans = p.spans[:n-1]
	}
}

// countInFlight counts the records that are delivered, or wait for another delivery or for their dead letters.
func (p *Partition) countInFlight() int64 {
	n := int64(0)
	for i := range p.spans {
		if !p.spans[i].state.isFinal() {
			n += p.spans[i].count()
		}
	}
	return n
}

// Window counts the records that are acquired or delayed, and reports whether the group has reached Limits.Records.
func (p *Partition) Window(l Limits) (acquired, delayed int64, isFull bool) {
	for i := range p.spans {
		switch s := &p.spans[i]; {
		case s.state == Acquired:
			acquired += s.count()
		case s.state == Available && s.retryMs != 0:
			delayed += s.count()
		}
	}
	return acquired, delayed, p.countInFlight() >= l.Records
}

// RenewedMs returns when a member has last renewed a lock, or 0.
func (p *Partition) RenewedMs() int64 { return p.renewedMs }

// Next returns the offset at which to read the log for the next delivery. ok is false if no record is due for redelivery
// and the group has reached Limits.Records.
func (p *Partition) Next(l Limits) (offset int64, ok bool) {
	for i := range p.spans {
		if p.spans[i].isDeliverable() {
			return p.spans[i].first, true
		}
	}
	return p.end, p.countInFlight() < l.Records
}

// spanChange is the result of the callback of Partition.replaceRanges: the new value for a part of a span.
type spanChange struct {
	offsetSpan
	// rest is how many offsets at the end of the part stay as they were.
	rest int64
}

// replaceRanges splits the spans at the borders of the ranges, and replaces each part that lies in ranges[i] by the result of
// f(i, part). Ranges must be in order and must not overlap.
func (p *Partition) replaceRanges(ranges []Range, f func(i int, s offsetSpan) spanChange) {
	if len(ranges) == 0 {
		return
	}
	from, _ := slices.BinarySearchFunc(p.spans, ranges[0].First, func(s offsetSpan, offset int64) int {
		if s.last < offset {
			return -1
		}
		return 1
	})
	to, r := from, 0
	var out []offsetSpan
	for ; to < len(p.spans) && r < len(ranges); to++ {
		s := p.spans[to]
		for r < len(ranges) && s.first <= s.last {
			if ranges[r].Last < s.first {
				r++
				continue
			}
			if ranges[r].First > s.last {
				break
			}
			if before := s; before.first < ranges[r].First {
				before.last = ranges[r].First - 1
				out, s.first = appendSpan(out, before), ranges[r].First
			}
			inside := s
			inside.last = min(s.last, ranges[r].Last)
			old := inside
			changed := f(r, inside)
			changed.last -= changed.rest
			if changed.first <= changed.last {
				out = appendSpan(out, changed.offsetSpan)
			}
			if old.first = changed.last + 1; old.first <= old.last {
				out = appendSpan(out, old)
			}
			s.first = inside.last + 1
		}
		if s.first <= s.last {
			out = appendSpan(out, s)
		}
	}
	if from > 0 && len(out) > 0 && p.spans[from-1].canJoin(&out[0]) {
		from--
		out[0].first = p.spans[from].first
	}
	if to < len(p.spans) && len(out) > 0 && out[len(out)-1].canJoin(&p.spans[to]) {
		out[len(out)-1].last = p.spans[to].last
		to++
	}
	p.spans = slices.Replace(p.spans, from, to, out...)
}

// Range is the offset range of a record batch, or of records that are acknowledged.
type Range struct {
	First, Last int64
	// Skip is true for a record batch that has nothing for the group: a transaction marker, or records of an aborted
	// transaction.
	Skip bool
}

// appendBatch adds a span to batches. It extends the last batch if possible, up to limit records; a limit of 0 means no
// limit.
func appendBatch(batches []Batch, s offsetSpan, limit int64) []Batch {
	if n := len(batches); n > 0 {
		b := &batches[n-1]
		if b.Last+1 == s.first && b.State == s.state && b.Deliveries == s.deliveries && (limit <= 0 || s.last-b.First < limit) {
			b.Last = s.last
			return batches
		}
	}
	return append(batches, Batch{First: s.first, Last: s.last, State: s.state, Deliveries: s.deliveries})
}

// newWrite returns the Write that stores the changed batches.
func (p *Partition) newWrite(batches []Batch) *Write {
	finished := int64(0)
	for i := range p.spans {
		s := &p.spans[i]
		if s.state.isFinal() || (s.write != 0 && s.next.isFinal()) {
			finished += s.count()
		}
	}
	return &Write{StartOffset: p.start, Finished: int32(min(finished, math.MaxInt32)), Batches: batches}
}

// Tick ends the delays that are over, and releases the records whose lock has expired. It returns what is to be stored, or nil.
// If the backoff has been lowered, no record waits longer from now on than the new one.
func (p *Partition) Tick(nowMs int64, l Limits) *Write {
	for i := range p.spans {
		switch s := &p.spans[i]; {
		case s.state != Available:
		case s.retryMs <= nowMs:
			s.retryMs = 0
		default:
			s.retryMs = min(s.retryMs, l.retryTime(s.deliveries, nowMs))
		}
	}
	// This also merges the spans that have become alike.
	w := p.releaseMatching(nowMs, l, 0, func(s *offsetSpan) bool { return s.lockMs <= nowMs })
	if w != nil {
		w.Tally.Expired = w.countRecords()
	}
	return w
}

// Release releases all records that a member has acquired. It returns what is to be stored, or nil.
//
// A record is not delayed after its first delivery: clients fetch ahead, so the application may never have seen it. A record that
// kills its workers still waits from its second delivery on.
func (p *Partition) Release(member string, nowMs int64, l Limits) *Write {
	w := p.releaseMatching(nowMs, l, 1, func(s *offsetSpan) bool { return s.holder == member && s.write == 0 })
	if w != nil {
		w.Tally.Abandoned = w.countRecords()
	}
	return w
}

// releaseMatching delays the records that have had more than undelayed deliveries.
func (p *Partition) releaseMatching(nowMs int64, l Limits, undelayed int16, which func(*offsetSpan) bool) *Write {
	var changed []Batch
	var dead []DeadLetters
	spans := p.spans[:0]
	for _, s := range p.spans {
		if s.state == Acquired && !s.isFinishing() && which(&s) {
			s = s.unlocked(stateAfterRelease(s.deliveries, l))
			if s.deliveries > undelayed {
				s.retryMs = l.retryTime(s.deliveries, nowMs)
			}
			changed = appendBatch(changed, s, 0)
			if s.state != Available {
				dead = append(dead, DeadLetters{First: s.first, Last: s.last, Deliveries: s.deliveries})
			}
		}
		spans = appendSpan(spans, s)
	}
	clear(p.spans[len(spans):])
	p.spans = spans
	if changed == nil {
		return nil
	}
	w := p.newWrite(changed)
	w.Dead = dead
	p.trimBounds()
	return w
}

// stateAfterRelease returns the state of a record that is released after the given number of deliveries.
func stateAfterRelease(deliveries int16, l Limits) DeliveryState {
	if deliveries >= l.Deliveries {
		return l.givenUpState()
	}
	return Available
}

// retryTime returns when the delay of a record ends that is released at nowMs after so many deliveries, or 0 if it has none.
func (l Limits) retryTime(deliveries int16, nowMs int64) int64 {
	delayMs := min(l.BackoffMs, l.MaxBackoffMs)
	if delayMs <= 0 || stateAfterRelease(deliveries, l) != Available {
		return 0
	}
	for range deliveries - 1 {
		delayMs = min(2*delayMs, l.MaxBackoffMs)
	}
	return nowMs + delayMs
}

// Deadline returns when the next lock or delay ends, 0 if there is none.
func (p *Partition) Deadline() (atMs int64) {
	for i := range p.spans {
		s := &p.spans[i]
		endMs := s.retryMs
		if s.state == Acquired {
			endMs = s.lockMs
		}
		isRunning := endMs != 0 && !s.isFinishing()
		if isRunning && (atMs == 0 || endMs < atMs) {
			atMs = endMs
		}
	}
	return atMs
}

// LogStartsAt finishes the offsets below the start of the log, except those that wait for their dead letters.
func (p *Partition) LogStartsAt(offset int64) {
	if offset <= p.start {
		return
	}
	if offset > p.end {
		p.spans = appendSpan(p.spans, offsetSpan{first: p.end, last: offset - 1})
		p.end = offset
	}
	p.replaceRanges([]Range{{First: p.start, Last: offset - 1}}, func(_ int, s offsetSpan) spanChange {
		if s.state != Archiving && s.next != Archiving {
			s = offsetSpan{first: s.first, last: s.last, state: Archived}
		}
		return spanChange{s, 0}
	})
	p.trimBounds()
}

// LogEndsAt forgets the offsets at or above the given log end offset. It is used after the log has been truncated, because
// new records will reuse these offsets. It returns the Write to store, or nil.
func (p *Partition) LogEndsAt(offset int64) *Write {
	if offset >= p.end || offset < p.start {
		return nil
	}
	lost := []Batch{{First: offset, Last: p.end - 1, State: Available}}
	for n := len(p.spans); n > 0 && p.spans[n-1].last >= offset; n-- {
		if p.spans[n-1].first < offset {
			p.spans[n-1].last = offset - 1
			break
		}
		p.spans = p.spans[:n-1]
	}
	p.end = offset
	p.trimBounds()
	return p.newWrite(lost)
}

// errNotOwner, errNotAcquired and errPastEnd reject acknowledgements.
var (
	errNotOwner    = protocol.Errorf(protocol.ErrInvalidRecordState, "Member is not the owner of offset")
	errPastEnd     = protocol.Errorf(protocol.ErrInvalidRequest, "Batch record not found. The last offset in the request is past the acquired records.")
	errNotAcquired = protocol.Errorf(protocol.ErrInvalidRecordState, "The offset cannot be acknowledged. The offset is not acquired.")
)
