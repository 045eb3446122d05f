package producer

import (
	"maps"
	"slices"
	"time"
)

// RetryWindow is how long after its last write a producer is assumed to retry. The default delivery timeouts of the Java client
// and librdkafka are 2 and 5 minutes.
const RetryWindow = 15 * time.Minute

// Owner identifies the share of memory in which a producer counts. It is not stored. 0 means none.
type Owner uint64

// Risk says what is at stake if a producer is forgotten.
type Risk int

// The risks, in ascending order.
const (
	Idle        Risk = iota // it has not written within RetryWindow
	BetweenTxns             // its transaction has ended, so it has no batch to retry
	MayRetry                // a retry would be stored twice
	InTxn                   // its transaction would never end
	riskCount
)

// Census is the number of producers with each risk.
type Census [riskCount]int

func (p *producer) risk(now time.Duration) Risk {
	switch {
	case p.txnFirstOffset >= 0:
		return InTxn
	case p.quietSince > 0 && now-p.quietSince >= RetryWindow:
		return Idle
	case p.coordinatorEpoch >= 0:
		return BetweenTxns
	}
	return MayRetry
}

// NeedsOwner reports whether a known producer has neither an owner nor an open transaction.
func (m *StateManager) NeedsOwner(producerID int64) bool {
	p := m.table.producers[producerID]
	return p.owner == 0 && p.txnFirstOffset < 0
}

// SetOwner sets the owner of a producer whose batch has been prepared.
func (m *StateManager) SetOwner(producerID int64, owner Owner) {
	m.pendingFor(producerID).next.owner = owner
}

// TakeCensus counts the producers by risk, and adds them to byOwner. now is a positive reading of a monotonic clock.
//
// A producer's age counts from the first census after its last write or after its load. So the age is never too high, an append
// reads no clock, and the timestamps of records, which clients choose, do not matter.
func (m *StateManager) TakeCensus(now time.Duration, byOwner map[Owner]int) (census Census) {
	if m.table == nil {
		return census
	}
	for _, p := range m.table.producers {
		if p.quietSince == 0 {
			p.quietSince = now
		}
		census[p.risk(now)]++
		byOwner[p.owner]++
	}
	return census
}

// ForgetOldest forgets up to count producers that have this risk, those with the lowest offsets first. It subtracts them from
// byOwner, and returns their number.
func (m *StateManager) ForgetOldest(count int, risk Risk, now time.Duration, byOwner map[Owner]int) (forgotten int) {
	if m.table == nil {
		return 0
	}
	var offsets []int64
	for _, p := range m.table.producers {
		if p.risk(now) == risk {
			offsets = append(offsets, p.lastDataOffset())
		}
	}
	count = min(count, len(offsets))
	if count <= 0 {
		return 0
	}
	slices.Sort(offsets)
	for id, p := range m.table.producers {
		if forgotten < count && p.risk(now) == risk && p.lastDataOffset() <= offsets[count-1] {
			delete(m.table.producers, id)
			byOwner[p.owner]--
			forgotten++
		}
	}
	m.shrink(forgotten)
	return forgotten
}

// shrink frees memory after producers have been removed. A map keeps the slots of deleted entries.
func (m *StateManager) shrink(removed int) {
	t := m.table
	t.removed += removed
	if t.removed > len(t.producers)/2 {
		small := make(map[int64]*producer, len(t.producers))
		maps.Copy(small, t.producers)
		t.producers, t.removed = small, 0
	}
	m.Discard() // frees the table if no producer is left
}
