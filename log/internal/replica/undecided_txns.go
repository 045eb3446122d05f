package replica

import (
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// A transaction counts as committed if the transaction indexes do not list it. That is wrong if its abort marker is in damaged offsets
// and the index entry is gone too. If its commit marker is there, a rebuilt index can join it with the producer's next, aborted
// transaction. So a transaction that is open where such damage begins is undecided. Readers of committed records wait before its first
// record as they wait at the damage, until a repair or [Log.AcceptLoss] has put a marker there.

// undecidedTxns is the result of findUndecidedTxns for one list of damage.
type undecidedTxns struct {
	list *segment.DamageList
	// from has the first offset of the oldest undecided transaction for each of list.Damaged, or the offset of that damage.
	from []int64
}

// firstUndecided returns the first offset from offset on that may belong to an undecided transaction, and the error for a reader that
// has reached it. Without one, the result is the largest int64. list may be nil.
func (a *abortedTxns) firstUndecided(list *segment.DamageList, offset int64) (first int64, damage *segment.DamageError, _ error) {
	first = math.MaxInt64
	if list == nil || !slices.ContainsFunc(list.Damaged, func(d segment.Damage) bool { return d.From > offset && d.HidesAborts() }) {
		return first, nil, nil
	}
	undecided, err := a.findUndecidedTxns(list)
	if err != nil {
		return 0, nil, err
	}
	for i, from := range undecided.from {
		if from = max(from, offset); from < min(list.Damaged[i].From, first) {
			first, damage = from, list.ErrorFor(i)
		}
	}
	return first, damage, nil
}

// findUndecidedTxns reads up to one segment for each damaged range. The result is kept until the list changes.
func (a *abortedTxns) findUndecidedTxns(list *segment.DamageList) (*undecidedTxns, error) {
	l := a.log
	if known := a.undecided.Load(); known != nil && known.list == list {
		return known, nil
	}
	// An entry that has outlasted its marker still decides its transaction. This may rebuild an index, so it comes before the lock.
	listed := make([][]index.AbortedTxn, len(list.Damaged))
	for i, d := range list.Damaged {
		var err error
		segments := l.files.Segments()
		if listed[i], err = a.collect(segments[max(0, segments.Floor(d.From)):], d.From, d.From); err != nil {
			return nil, err
		}
	}
	a.replayMu.Lock()
	defer a.replayMu.Unlock()
	if known := a.undecided.Load(); known != nil && known.list == list {
		return known, nil
	}
	found := &undecidedTxns{list: list, from: make([]int64, len(list.Damaged))}
	for i, d := range list.Damaged {
		found.from[i] = d.From
		if !d.HidesAborts() {
			continue
		}
		replayed, err := a.replayTxns(d.From, d.From)
		if err != nil {
			return nil, err
		}
		for _, p := range replayed.state.ActiveProducers() {
			isAborted := slices.ContainsFunc(listed[i], func(t index.AbortedTxn) bool { return t.ProducerID == p.ProducerID && t.LastOffset < d.To })
			if p.TxnStartOffset >= 0 && !isAborted {
				found.from[i] = min(found.from[i], p.TxnStartOffset)
			}
		}
	}
	a.undecided.Store(found)
	return found, nil
}

// AbortedTxnsIn returns the aborted transactions that overlap the offset range [from, to). If the range has records of an undecided
// transaction, the error is a [segment.DamageError].
func (l *Log) AbortedTxnsIn(from, to int64) ([]index.AbortedTxn, error) {
	for {
		seen, list, rebuilds := l.files.CaptureReaderView(), l.files.KnownDamage(), l.aborts.rebuilds.Load()
		first, damage, err := l.aborts.firstUndecided(list, from)
		if err == nil && first < to {
			return nil, damage
		}
		var txns []index.AbortedTxn
		if err == nil {
			segments := *seen.Segments
			txns, err = l.aborts.collect(segments[max(0, segments.Floor(from)):], from, to)
		}
		if err == nil && (l.files.KnownDamage() != list || l.aborts.rebuilds.Load() != rebuilds) {
			continue
		}
		if err == nil || !l.changedSince(seen, err) {
			return txns, err
		}
	}
}
