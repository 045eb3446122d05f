package log

import (
	"math"
	"slices"
)

// A transaction counts as committed if the transaction indexes do not list it. That is wrong if its abort marker is in damaged offsets
// and the index entry is gone too. If its commit marker is there, a rebuilt index can join it with the producer's next, aborted
// transaction. So a transaction that is open where such damage begins is undecided. Readers of committed records wait before its first
// record as they wait at the damage, until a repair or [Log.GiveUp] has put a marker there.

// undecidedTxns is the result of findUndecidedTxns for one list of damage.
type undecidedTxns struct {
	list *damageList
	// from has the first offset of the oldest undecided transaction for each of list.Damaged, or the offset of that damage.
	from []int64
}

// mayLackAborts reports whether the transaction indexes may lack the aborts whose markers are in the damaged offsets.
func (d Damage) mayLackAborts() bool { return d.IsMissing || d.MayLackAborts }

// firstUndecided returns the first offset from offset on that may belong to an undecided transaction, and the error for a reader that
// has reached it. Without one, the result is the largest int64. list may be nil.
func (l *Log) firstUndecided(list *damageList, offset int64) (first int64, damage *DamageError, _ error) {
	first = math.MaxInt64
	if list == nil || !slices.ContainsFunc(list.Damaged, func(d Damage) bool { return d.From > offset && d.mayLackAborts() }) {
		return first, nil, nil
	}
	undecided, err := l.findUndecidedTxns(list)
	if err != nil {
		return 0, nil, err
	}
	for i, from := range undecided.from {
		if from = max(from, offset); from < min(list.Damaged[i].From, first) {
			first, damage = from, list.errorFor(i)
		}
	}
	return first, damage, nil
}

// findUndecidedTxns reads up to one segment for each damaged range. The result is kept until the list changes.
func (l *Log) findUndecidedTxns(list *damageList) (*undecidedTxns, error) {
	if known := l.undecided.Load(); known != nil && known.list == list {
		return known, nil
	}
	// An entry that has outlasted its marker still decides its transaction. This may rebuild an index, so it comes before the lock.
	listed := make([][]AbortedTxn, len(list.Damaged))
	for i, d := range list.Damaged {
		var err error
		segments := *l.segments.Load()
		if listed[i], err = l.collectAborted(segments[max(0, segments.floor(d.From)):], d.From, d.From); err != nil {
			return nil, err
		}
	}
	l.txnReplayMu.Lock()
	defer l.txnReplayMu.Unlock()
	if known := l.undecided.Load(); known != nil && known.list == list {
		return known, nil
	}
	found := &undecidedTxns{list: list, from: make([]int64, len(list.Damaged))}
	for i, d := range list.Damaged {
		found.from[i] = d.From
		if !d.mayLackAborts() {
			continue
		}
		replayed, err := l.replayTxns(d.From, d.From)
		if err != nil {
			return nil, err
		}
		for _, p := range replayed.state.ActiveProducers() {
			isAborted := slices.ContainsFunc(listed[i], func(t AbortedTxn) bool { return t.ProducerID == p.ProducerID && t.LastOffset < d.To })
			if p.TxnStartOffset >= 0 && !isAborted {
				found.from[i] = min(found.from[i], p.TxnStartOffset)
			}
		}
	}
	l.undecided.Store(found)
	return found, nil
}

// AbortedTxnsIn returns the aborted transactions that overlap the offset range [from, to). If the range has records of an undecided
// transaction, the error is a [DamageError].
func (l *Log) AbortedTxnsIn(from, to int64) ([]AbortedTxn, error) {
	for {
		seen, list, undecided := l.captureReaderView(), l.damage.Load(), l.undecided.Load()
		first, damage, err := l.firstUndecided(list, from)
		if err == nil && first < to {
			return nil, damage
		}
		var txns []AbortedTxn
		if err == nil {
			segments := *seen.segments
			txns, err = l.collectAborted(segments[max(0, segments.floor(from)):], from, to)
		}
		if err == nil && (l.damage.Load() != list || l.undecided.Load() != undecided) {
			continue
		}
		if err == nil || !l.changedSince(seen, err) {
			return txns, err
		}
	}
}
