package replica

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A transaction index has no checksum in its file, and a missing file looks like a segment without aborts. A wrong index would let
// consumers take aborted records for committed ones, or drop committed ones. So [index.Txn] keeps checksums in memory and verifies all
// that it reads, and the recovery point checkpoint carries them over a restart. An index that fails is rebuilt from the batches of its
// segment before it is used. A checksum that is merely out of date, as after a crash, costs one needless rebuild.

// abortedTxns answers which transactions of a log were aborted. It rebuilds the transaction indexes that fail their check.
type abortedTxns struct {
	log       *Log
	replayMu  sync.Mutex // held by a reader that replays transactions; it is taken before the log's lock, and after that of a repair
	undecided atomic.Pointer[undecidedTxns]
	rebuilds  atomic.Uint32 // counts the rebuilt indexes; a reader begins again if it changes during its read
	reported  *index.Txn    // the last index whose damage was logged; guarded by the log's lock
}

// collect searches the transaction indexes of segments for aborted transactions that overlap the offsets [first, end). A
// transaction is listed in the segment of its abort marker, so the search can continue in segments after end.
//
// It rebuilds a damaged index, so the caller must not hold the log's lock. It knows nothing of undecided transactions, see [Log.AbortedTxnsIn].
func (a *abortedTxns) collect(segments segment.List, first, end int64) ([]index.AbortedTxn, error) {
	l := a.log
	var txns []index.AbortedTxn
	for _, s := range segments {
		x := s.TxnIndex.Load()
		if x == nil {
			continue
		}
		more, done, err := x.CollectAbortedTxns(txns, first, end)
		if errors.Is(err, index.ErrCorruptTxnIndex) {
			if err = a.rebuildTxnIndex(s, x); err == nil {
				x = s.TxnIndex.Load()
				more, done, err = x.CollectAbortedTxns(txns, first, end)
			}
		}
		if s.Gone.Load() || s.TxnIndex.Load() != x {
			// The segment or its index was deleted or replaced. The file just read may be the index of its compacted replacement, which
			// omits the transactions that compaction removed.
			return nil, segment.ErrGone
		}
		if l.files.Closed.Load() {
			// The log's directory may have been renamed. The index file would then be missing.
			return nil, datadir.ErrClosed
		}
		if errors.Is(err, index.ErrCorruptTxnIndex) {
			return nil, &datadir.StorageError{Dir: l.DataDir(), Op: "rebuild a transaction index", Err: err, Temporary: true}
		}
		txns = more
		if err != nil || done {
			return txns, err
		}
	}
	return txns, nil
}

// rebuildTxnIndex replaces x, the transaction index of s, which has failed its check. The caller must not hold the log's lock. The result is nil
// if the caller should read the segment's index again.
func (a *abortedTxns) rebuildTxnIndex(s *segment.Segment, x *index.Txn) error {
	l := a.log
	a.replayMu.Lock()
	defer a.replayMu.Unlock()
	end, truncations, err := a.beginTxnIndexRebuild(s, x)
	if end < 0 || err != nil {
		return err
	}
	// The markers in damaged batches cannot be read. That is stored first, so that no reader and no crash finds the new index without it.
	if err := l.files.DoubtAbortsIn(s.BaseOffset, end); err != nil {
		return err
	}
	damage := l.files.KnownDamage()
	replayed, err := a.replayTxns(s.BaseOffset, end)
	if err != nil {
		return err
	}
	// Without a snapshot at the segment's beginning, the replay has passed the damage of earlier segments too.
	if err := l.files.DoubtAbortsIn(replayed.from, end); err != nil {
		return err
	}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	hasGrown := s == l.files.Segments().Active() && s.Size.Load() > 0
	hasChanged := hasGrown || l.files.Truncations.Load() != truncations || l.files.KnownDamage() != damage
	if l.Err() != nil || l.files.IsSegmentGone(s) || s.TxnIndex.Load() != x || hasChanged {
		return segment.ErrGone
	}
	// If the old index had an entry whose marker is damaged, the new one lacks it. So that transaction may be undecided now.
	a.undecided.Store(nil)
	a.rebuilds.Add(1)
	return l.files.ReplaceTxnIndexLocked(s, slices.DeleteFunc(replayed.aborted, func(t index.AbortedTxn) bool { return t.LastOffset < s.BaseOffset }))
}

// beginTxnIndexRebuild returns the offset at which s ends, or -1 if its index needs no rebuild after all. It rolls an active segment, so
// that the batches can be read without the lock.
func (a *abortedTxns) beginTxnIndexRebuild(s *segment.Segment, x *index.Txn) (end int64, truncations uint32, _ error) {
	l := a.log
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if l.Err() != nil || l.files.IsSegmentGone(s) {
		return -1, 0, segment.ErrGone
	}
	if s.TxnIndex.Load() != x {
		return -1, 0, nil // another reader has rebuilt it
	}
	// Readers hold no lock, so a file that was just being truncated or renamed may have looked damaged.
	_, err := x.All()
	if !errors.Is(err, index.ErrCorruptTxnIndex) {
		return -1, 0, err
	}
	if a.reported != x { // on a full disk the rebuild fails, and each fetch tries again
		a.reported = x
		l.files.Logger.Warn("transaction index is damaged or out of date, and will be rebuilt", "partition", l.files.Partition, "err", err)
	}
	end = l.LogEndOffset()
	if s == l.files.Segments().Active() {
		if err := l.rollAtEndLocked(); err != nil {
			return -1, 0, err
		}
	}
	if s != l.files.Segments().Active() {
		_, end = l.SegmentAround(s.BaseOffset)
	}
	return end, l.files.Truncations.Load(), nil
}

// clearIntact removes offsets from the list of damage after they have got their original bytes back. A transaction index that was rebuilt
// without those batches lacks their aborts, so it is marked for another rebuild. The lock waits for a rebuild that is running, which would
// otherwise replace the marked index with another incomplete one.
func (a *abortedTxns) clearIntact(intact segment.OffsetRange) error {
	a.replayMu.Lock()
	defer a.replayMu.Unlock()
	for _, d := range a.log.Damage() {
		if d.MayLackAborts && max(d.From, intact.From) < min(d.To, intact.To) {
			if err := a.expireTxnIndexes(d); err != nil {
				return err
			}
		}
	}
	return a.log.files.ClearDamage(intact.From, intact.To)
}

// expireTxnIndexes marks the indexes that may have been rebuilt without the batches of d. Up to the next snapshot, that of a later segment
// can have joined a transaction whose commit marker was in d with the producer's next one.
func (a *abortedTxns) expireTxnIndexes(d segment.Damage) error {
	l := a.log
	l.files.Mu.Lock()
	live, err := l.producers.StateLocked()
	if err != nil {
		l.files.Mu.Unlock()
		return err
	}
	for _, s := range l.files.Segments().From(d.From) {
		if s.BaseOffset < d.To {
			s.TxnIndex.CompareAndSwap(nil, index.OpenTxn(l.files.FS, s.Path(l.Dir(), segment.TxnIndexSuffix)))
		} else if slices.Contains(live.Snapshots(), s.BaseOffset) {
			break
		}
		if x := s.TxnIndex.Load(); x != nil {
			x.MarkCorrupt()
		}
	}
	l.files.Mu.Unlock()
	return l.files.DataDir.RecoveryPoints.Store()
}

// txnReplay is the result of [abortedTxns.replayTxns].
type txnReplay struct {
	from    int64                  // the offset at which it has begun
	state   *producer.StateManager // at its end
	aborted producer.AbortedTxnList
}

// replayTxns follows the transactions from the last snapshot at or below the offset from, up to the offset end. It verifies the batches,
// and passes over those that are damaged.
func (a *abortedTxns) replayTxns(from, end int64) (*txnReplay, error) {
	l := a.log
	state, offset, _, err := l.producers.LoadLastSnapshot(l.LocalStartOffset(), from)
	if err != nil {
		return nil, err
	}
	replay := &txnReplay{from: offset, state: state}
	apply := func(batch []byte) error {
		h, err := protocol.ParseRecordBatch(batch)
		switch {
		case batch[protocol.BatchMagicPos] < 2:
			return nil
		case err != nil:
			return err
		case h.BaseOffset >= end:
			return segment.ErrStopScan
		case !h.IsTransactional():
			return nil
		}
		if _, _, err := state.Prepare(producer.OriginReplication, &h, batch); err != nil {
			return err
		}
		err = state.Commit(h.NextOffset(), &replay.aborted)
		state.OnHighWatermark(h.NextOffset())
		return err
	}
	for offset < end {
		err := l.eachBatch(offset, end, (*segment.Region).AppendStored, apply)
		if damage, isDamaged := errors.AsType[*segment.DamageError](err); isDamaged {
			offset = max(damage.To, offset+1)
		} else if err == nil || errors.Is(err, segment.ErrStopScan) {
			break
		} else {
			return nil, err
		}
	}
	return replay, nil
}

// undecidedTxns has the transactions whose outcome one list of damage hides.
//
// A transaction counts as committed if the transaction indexes do not list it. That is wrong if its abort marker is in damaged offsets
// and the index entry is gone too. If its commit marker is there, a rebuilt index can join it with the producer's next, aborted
// transaction. So a transaction that is open where such damage begins is undecided. Readers of committed records wait before its first
// record as they wait at the damage, until a repair or [Log.AcceptLoss] has put a marker there.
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
	if known := a.undecided.Load(); known != nil && known.list == list {
		return known, nil
	}
	// If an abort marker is damaged but its index entry survives, we still know that the transaction was aborted. The search may rebuild
	// an index, which takes replayMu, so it comes before that lock.
	listed := make([][]index.AbortedTxn, len(list.Damaged))
	for i, d := range list.Damaged {
		var err error
		if listed[i], err = a.collect(a.log.files.Segments().From(d.From), d.From, d.From); err != nil {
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
			txns, err = l.aborts.collect(seen.Segments.From(from), from, to)
		}
		if err == nil && (l.files.KnownDamage() != list || l.aborts.rebuilds.Load() != rebuilds) {
			continue
		}
		if err == nil || !l.changedSince(seen, err) {
			return txns, err
		}
	}
}

// AbortedTxns returns the aborted transactions that overlap the offset range [first, end). end must not be above the last stable offset.
func (l *Log) AbortedTxns(first, end int64) ([]index.AbortedTxn, error) {
	txns, err := l.AbortedTxnsIn(first, end)
	if l.files.Segments().Floor(first) < 0 { // checked last, because retention can remove a segment at any time
		return nil, fmt.Errorf("%w: offset %d of %v", protocol.ErrOffsetOutOfRange, first, l.files.Partition)
	}
	return txns, err
}
