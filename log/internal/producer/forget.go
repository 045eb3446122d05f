package producer

import (
	"maps"
	"slices"
	"time"
)

// RetryWindow is how long after its last write a producer is assumed to retry. The default delivery timeouts of the Java client
// and librdkafka are 2 and 5 minutes.
const RetryWindow = 15 * time.Minute

// Owner says to which principal a producer's memory is charged. Package replay chooses the values, and limits the number of producers for
// each. 0 means that the producer is charged to no principal. Owners are not saved in snapshots.
type Owner uint64

// Risk classifies a producer by the harm that forgetting it could do.
//
// Two of the classes are for producers that are known only from history, that is, from batches that this replica has loaded from its disk
// or copied while catching up (see [HistoryLimit]). The replica can judge their age only by record timestamps, which may be wrong because
// clients choose them.
type Risk int

// The risks, in ascending order.
const (
	Idle        Risk = iota // it has not written within RetryWindow
	Expired                 // it is known only from history, and has expired according to its last timestamp
	BetweenTxns             // its transaction has ended, so it has no batch to retry
	LooksIdle               // it is known only from history, and is idle according to its last timestamp
	MayRetry                // it may still retry; if it were forgotten, the retry would be stored twice
	InTxn                   // it has an open transaction, which would never end if the producer were forgotten
	riskCount
)

// Census holds the number of a partition's producers for each [Risk].
type Census [riskCount]int

// Time holds the clock readings by which a census classifies producers. A census is the periodic count of the producers in all logs.
type Time struct {
	Monotonic time.Duration // a positive reading of a monotonic clock, or 0 during a start
	// A producer that is known only from history is Expired if its last timestamp is at most ExpiredMs. It is LooksIdle if that timestamp
	// is at most IdleMs.
	ExpiredMs, IdleMs int64
}

func (t *producerTable) risk(p *producer, now Time) Risk {
	switch {
	case p.txnFirstOffset >= 0:
		return InTxn
	case p.quietSince > 0 && now.Monotonic-time.Duration(p.quietSince)*time.Second >= RetryWindow:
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

// NeedsOwner reports whether a producer has neither an [Owner] nor an open transaction. The producer must be in the state; see
// [StateManager.HasProducer].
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
// So the idle time is never overestimated, even if the wall clock jumps. Record timestamps, which clients choose, never
// make a producer Idle.
func (m *StateManager) TakeCensus(now Time, byOwner map[Owner]int) (census Census) {
	if m.table == nil {
		return census
	}
	for _, p := range m.table.producers {
		if p.quietSince == 0 {
			p.quietSince = seconds((now.Monotonic + time.Second - 1) / time.Second)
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

// forgetUpTo forgets the oldest producers that match, and returns their number. offsets holds the last offsets of the producers to forget,
// and must be a prefix of the result of sortedOffsets(matches). If byOwner is not nil, the producers are subtracted from it.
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

// The history of a log is the batches that this replica did not receive when they were written. It has read them from its disk, or has
// copied them while it was not in sync. The history can name far more producers than the leader ever knew at one time, because the leader
// removed each producer when it expired. This replica can tell the age of such a producer only from the timestamps of its records.
//
// But clients choose these timestamps. For example, an active producer may be importing old data with the original timestamps (a backfill).
// If the replica dropped that producer, it would not recognize a retry, and would store the batch twice. So an old timestamp is not enough
// to drop a producer. The old producers with the highest offsets are kept, and so is each producer with an open transaction.

// HistoryLimit says which producers of the history a partition drops.
type HistoryLimit struct {
	UntilMs int64 // a producer is old if its last timestamp is not later than this
	Keep    int   // how many old producers are kept, namely those with the highest offsets; must be positive
}

// PassHistory records that the batches below the offset end are history, and drops the old producers that exceed the limit. It returns how
// many it has dropped. It must not be called while a batch has been passed to Prepare and not yet committed or discarded.
//
// Finding the old producers visits every producer. So PassHistory skips that step until enough producers have been added since the last
// search. Until then, more than limit.Keep old producers can remain.
func (m *StateManager) PassHistory(end int64, limit HistoryLimit) (dropped int) {
	t := m.table
	if t == nil {
		return 0
	}
	t.historyEnd = max(t.historyEnd, end)
	if len(t.producers) < t.countAfterDrop+max(limit.Keep, t.countAfterDrop/4) {
		return 0
	}
	isOld := func(p *producer) bool { return t.isOldHistory(p, limit.UntilMs) }
	offsets := t.sortedOffsets(isOld)
	dropped = m.forgetUpTo(offsets[:max(0, len(offsets)-limit.Keep)], isOld, nil)
	t.countAfterDrop = len(t.producers)
	m.config.added.Add(-int64(dropped)) // otherwise the dropped producers would count against the limit until the next census
	return dropped
}

func (t *producerTable) isOldHistory(p *producer, untilMs int64) bool {
	return p.txnFirstOffset < 0 && p.lastTimestamp <= untilMs && t.historyEnd > 0 && p.lastDataOffset() < t.historyEnd
}
