package locks

import (
	"cmp"
	"slices"
)

// Acquisition is the request of a member for records.
type Acquisition struct {
	Member     string
	NowMs      int64
	From       int64 // the offset at which the log was read, as returned by Next
	MaxRecords int64
	Exactly    bool  // acquire no more than MaxRecords; if false, whole record batches are acquired
	BatchSize  int64 // a soft limit on the records in one Batch of the result
	HasOthers  bool  // the response has records of another partition, so it gets none that are near the delivery limit
}

// inFlightBatch is the range of the record batches that were delivered together for the first time. After a reload it is a run
// of records that were stored with the same delivery count.
type inFlightBatch struct{ first, last int64 }

// IsNearLimit reports whether a record that has been delivered so many times is kept apart from others.
//
// A member that fails on one record usually gives back all that it has, so good records count the same deliveries as the bad one.
// Therefore, as in Apache Kafka (KAFKA-17541):
//
//   - From half of the delivery limit on, a response has only records of one in-flight batch: half of it at first, and half as
//     many with each further delivery.
//   - A record is alone in its last delivery.
//
// With a limit of 2, no record is kept apart.
func (l Limits) IsNearLimit(deliveries int16) bool {
	return deliveries >= l.nearLimitFrom()
}

func (l Limits) nearLimitFrom() int16 { return max(2, l.Deliveries-l.Deliveries/2) }

// IsLastAttempt reports whether the next delivery of a record is its last, and must have no other record.
func (l Limits) IsLastAttempt(deliveries int16) bool {
	return l.IsNearLimit(deliveries) && deliveries >= l.Deliveries-1
}

// maxRecordsNearLimit returns how many records a response may have that begins with s, which is near the limit.
func (l Limits) maxRecordsNearLimit(s *offsetSpan) int64 {
	if l.IsLastAttempt(s.deliveries) {
		return 1
	}
	size := s.batch.last - s.batch.first + 1
	return max(1, size>>(s.deliveries-l.nearLimitFrom()+1))
}

// NextDeliveries returns how often the record at the offset that Next returns has been delivered.
func (p *Partition) NextDeliveries() int16 {
	for i := range p.spans {
		if p.spans[i].isDeliverable() {
			return p.spans[i].deliveries
		}
	}
	return 0
}

// Preview returns the records that Acquire would return, and changes nothing.
func (p *Partition) Preview(a Acquisition, found []Range, l Limits) []Batch {
	trial := *p
	trial.spans = slices.Clone(p.spans)
	acquired, _ := trial.Acquire(a, found, l)
	return acquired
}

// Acquire locks available records for a member. The parameter found lists the record batches that were read from the log,
// starting at a.From. Offsets between them have no record and are archived. Acquire returns the acquired records, and a
// Write if there is something to store. If the first record was near the delivery limit, the caller must add no other records
// to its response; see [Limits.IsNearLimit].
func (p *Partition) Acquire(a Acquisition, found []Range, l Limits) (acquired []Batch, w *Write) {
	ranges := make([]Range, 0, len(found)+1)
	at := a.From
	for _, f := range found {
		if f.Last < at {
			continue
		}
		if f.First > at {
			ranges = append(ranges, Range{First: at, Last: f.First - 1, Skip: true})
		}
		ranges = append(ranges, Range{First: max(f.First, at), Last: f.Last, Skip: f.Skip})
		at = f.Last + 1
	}
	q := acquirer{
		Acquisition: a, limits: l, found: found, knownEnd: p.end,
		room: l.Records - p.countInFlight(), current: -1, newBatch: inFlightBatch{last: -1},
	}
	if at > p.end {
		p.spans = appendSpan(p.spans, offsetSpan{first: p.end, last: at - 1})
		p.end = at
	}
	p.replaceRanges(ranges, func(i int, s offsetSpan) spanChange { return q.visit(i, ranges[i].Skip, s) })
	if len(q.skipped) > 0 {
		w = p.newWrite(q.skipped)
	}
	p.trimBounds()
	return q.acquired, w
}

// acquirer is the state of one call of Partition.Acquire, which visits the spans in the order of their offsets.
type acquirer struct {
	Acquisition
	limits   Limits
	found    []Range
	knownEnd int64 // the partition's end offset before the call

	room     int64 // how many more records the group may have in flight
	taken    int64
	current  int           // the index of the range that is being visited
	isFull   bool          // no further span changes
	newBatch inFlightBatch // of the latest records that are delivered for the first time

	// If the first record is near the delivery limit, at most apartCount records are acquired, none beyond the offset
	// apartLast. Otherwise apartCount is 0.
	apartCount, apartLast int64

	acquired, skipped []Batch
}

// visit returns what becomes of s, which lies in the i-th range. That range has no records for the group if skip is true.
func (q *acquirer) visit(i int, skip bool, s offsetSpan) spanChange {
	isNew := s.last >= q.knownEnd
	if i != q.current {
		q.current = i
		lacksRoom := isNew && q.room <= 0 && !skip
		q.isFull = q.isFull || q.taken >= q.MaxRecords || lacksRoom
	}
	if q.isFull || !s.isDeliverable() {
		return spanChange{s, 0}
	}
	if skip {
		s.state = Archived
		q.skipped = appendBatch(q.skipped, s, 0)
		return spanChange{s, 0}
	}
	if q.taken == 0 && !q.HasOthers && q.limits.IsNearLimit(s.deliveries) {
		q.apartCount, q.apartLast = q.limits.maxRecordsNearLimit(&s), s.batch.last
	}
	count := q.countToAcquire(&s)
	rest := s.count() - count
	q.isFull = rest > 0
	if count == 0 {
		return spanChange{s, 0}
	}
	if s.deliveries == 0 {
		s.batch = q.inFlightBatchAt(s.first)
	}
	s.deliveries++
	s.state, s.holder, s.lockMs = Acquired, q.Member, q.NowMs+q.limits.LockMs
	q.taken += count
	if isNew {
		q.room -= count
	}
	part := s
	part.last -= rest
	q.acquired = appendBatch(q.acquired, part, q.BatchSize)
	return spanChange{s, rest}
}

// countToAcquire returns how many records from the start of an available span go into the response.
func (q *acquirer) countToAcquire(s *offsetSpan) int64 {
	count := s.count()
	switch {
	case q.taken > 0 && q.limits.IsLastAttempt(s.deliveries):
		return 0
	case q.apartCount > 0:
		count = min(count, q.apartCount-q.taken, q.apartLast-s.first+1)
	case q.limits.IsNearLimit(s.deliveries):
		return 0 // the response has other records
	}
	if q.Exactly {
		count = min(count, q.MaxRecords-q.taken)
	}
	if q.Exactly && s.first >= q.knownEnd {
		count = min(count, q.room)
	}
	return max(0, count)
}

// inFlightBatchAt returns the in-flight batch for a record that is delivered for the first time. A new one has the record
// batches that hold the records which the member still wants, up to Acquisition.BatchSize.
func (q *acquirer) inFlightBatchAt(offset int64) inFlightBatch {
	if offset <= q.newBatch.last {
		return q.newBatch
	}
	wanted := min(q.MaxRecords-q.taken, q.room)
	if q.BatchSize > 0 && !q.Exactly {
		wanted = min(wanted, q.BatchSize)
	}
	q.newBatch = inFlightBatch{q.recordBatchAt(offset).First, q.recordBatchAt(offset + max(wanted, 1) - 1).Last}
	return q.newBatch
}

// recordBatchAt returns the first record batch that ends at or after an offset, or else the last one that was read.
func (q *acquirer) recordBatchAt(offset int64) Range {
	i, _ := slices.BinarySearchFunc(q.found, offset, func(r Range, offset int64) int { return cmp.Compare(r.Last, offset) })
	return q.found[min(i, len(q.found)-1)]
}
