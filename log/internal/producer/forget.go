package producer

import (
	"maps"
	"slices"
	"time"
)

// RetryWindow is how long after its last write a producer is assumed to retry. The default delivery timeouts of the Java client
// and librdkafka are 2 and 5 minutes.
const RetryWindow = 15 * time.Minute

// Owner identifies the principal's share of memory against which a producer counts. It is not saved in snapshots. 0 means that
// the producer counts against no share.
type Owner uint64

// Risk classifies a producer by the harm that forgetting it could do. history.go explains the word history.
type Risk int

// The risks, in ascending order.
const (
	Idle        Risk = iota // it has not written within RetryWindow
	Expired                 // it is from the history, and has expired if its timestamp is true
	BetweenTxns             // its transaction has ended, so it has no batch to retry
	LooksIdle               // it is from the history, and is idle if its timestamp is true
	MayRetry                // a retry would be stored twice
	InTxn                   // its transaction would never end
	riskCount
)

// Census holds the number of a partition's producers for each [Risk].
type Census [riskCount]int

// Time is the moment of a census.
type Time struct {
	Monotonic time.Duration // a positive reading of a monotonic clock, or 0 during a start
	// A producer of the history is Expired or LooksIdle if its last timestamp is not later than these.
	ExpiredMs, IdleMs int64
}

func (t *producerTable) risk(p *producer, now Time) Risk {
	switch {
	case p.txnFirstOffset >= 0:
		return InTxn
	case p.quietSince > 0 && now.Monotonic-p.quietSince >= RetryWindow:
		return Idle
	case t.isOldHistory(p, now.ExpiredMs):
		return Expired
	case p.coordinatorEpoch >= 0:
		return BetweenTxns
	case t.isOldHistory(p, now.IdleMs):
		return LooksIdle
	}
	return MayRetry
}

// NeedsOwner reports whether a producer counts against no share of memory, and has no open transaction. The producer must be
// known.
func (m *StateManager) NeedsOwner(producerID int64) bool {
	p := m.table.producers[producerID]
	return p.owner == 0 && p.txnFirstOffset < 0
}

// SetOwner sets the owner of a producer whose batch has been prepared.
func (m *StateManager) SetOwner(producerID int64, owner Owner) {
	m.pendingFor(producerID).next.owner = owner
}

// TakeCensus counts the producers by risk, and adds the number for each owner to byOwner.
//
// The census also measures how long a producer has been idle: from the first census after its last write, or after it was loaded.
// So the idle time is never overestimated, and an append need not read a clock. Record timestamps, which clients choose, never
// make a producer Idle.
func (m *StateManager) TakeCensus(now Time, byOwner map[Owner]int) (census Census) {
	if m.table == nil {
		return census
	}
	for _, p := range m.table.producers {
		if p.quietSince == 0 {
			p.quietSince = now.Monotonic
		}
		census[m.table.risk(p, now)]++
		byOwner[p.owner]++
	}
	return census
}

// ForgetOldest forgets up to count producers that have this risk, those with the lowest offsets first. It subtracts them from
// byOwner, and returns their number.
func (m *StateManager) ForgetOldest(count int, risk Risk, now Time, byOwner map[Owner]int) (forgotten int) {
	t := m.table
	if t == nil || count <= 0 {
		return 0
	}
	hasRisk := func(p *producer) bool { return t.risk(p, now) == risk }
	offsets := t.sortedOffsets(hasRisk)
	return m.forgetUpTo(offsets[:min(count, len(offsets))], hasRisk, byOwner)
}

// sortedOffsets returns the last offsets of the producers that match, in ascending order.
func (t *producerTable) sortedOffsets(matches func(*producer) bool) (offsets []int64) {
	for _, p := range t.producers {
		if matches(p) {
			offsets = append(offsets, p.lastDataOffset())
		}
	}
	slices.Sort(offsets)
	return offsets
}

// forgetUpTo forgets up to len(offsets) matching producers whose last offset is not above the last element of offsets. offsets is
// a prefix of a result of sortedOffsets. byOwner may be nil.
func (m *StateManager) forgetUpTo(offsets []int64, matches func(*producer) bool, byOwner map[Owner]int) (forgotten int) {
	if len(offsets) == 0 {
		return 0
	}
	for id, p := range m.table.producers {
		if forgotten < len(offsets) && matches(p) && p.lastDataOffset() <= offsets[len(offsets)-1] {
			delete(m.table.producers, id)
			if byOwner != nil {
				byOwner[p.owner]--
			}
			forgotten++
		}
	}
	m.shrink(forgotten)
	return forgotten
}

// shrink is called after producers have been removed. A Go map keeps the memory of deleted entries, so after many removals shrink
// copies the remaining producers to a new map.
func (m *StateManager) shrink(removed int) {
	t := m.table
	t.removed += removed
	t.countAfterDrop = min(t.countAfterDrop, len(t.producers))
	if t.removed > len(t.producers)/2 {
		small := make(map[int64]*producer, len(t.producers))
		maps.Copy(small, t.producers)
		t.producers, t.removed = small, 0
	}
	m.Discard() // frees the table if no producer is left
}
