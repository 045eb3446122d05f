package replica

import (
	"errors"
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
// It rebuilds a damaged index, so the caller must not hold l.mu. It knows nothing of undecided transactions, see [Log.AbortedTxnsIn].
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

// rebuildTxnIndex replaces x, the transaction index of s, which has failed its check. The caller must not hold l.mu. The result is nil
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
	if l.Err() != nil || l.files.IsSegmentGone(s) || s.TxnIndex.Load() != x || hasGrown || l.files.Truncations.Load() != truncations || l.files.KnownDamage() != damage {
		return segment.ErrGone
	}
	// An entry that has outlasted its marker is lost now, and decides its transaction no longer.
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
	if segments := l.files.Segments(); s != segments.Active() {
		end = segments[segments.Floor(s.BaseOffset)+1].BaseOffset
	}
	return end, l.files.Truncations.Load(), nil
}

// clearIntact removes offsets from the list of damage after they have got their original bytes back. A transaction index that was rebuilt
// without those batches lacks their aborts, so it is marked for another rebuild. The lock waits for a rebuild that is running, which would
// otherwise replace the marked index with another incomplete one.
func (a *abortedTxns) clearIntact(intact segment.OffsetRange) error {
	l := a.log
	a.replayMu.Lock()
	defer a.replayMu.Unlock()
	for _, d := range l.Damage() {
		if d.MayLackAborts && max(d.From, intact.From) < min(d.To, intact.To) {
			if err := a.expireTxnIndexes(d); err != nil {
				return err
			}
		}
	}
	return l.files.ClearDamage(intact.From, intact.To)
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
	segments := l.files.Segments()
	for _, s := range segments[max(0, segments.Floor(d.From)):] {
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

// abortCollector is an [AbortedTxnAppender] that only remembers.
type abortCollector []index.AbortedTxn

// AppendAbortedTxn implements [AbortedTxnAppender].
func (c *abortCollector) AppendAbortedTxn(t index.AbortedTxn) error {
	*c = append(*c, t)
	return nil
}

// txnReplay is the result of [abortedTxns.replayTxns].
type txnReplay struct {
	from    int64                  // the offset at which it has begun
	state   *producer.StateManager // at its end
	aborted abortCollector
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
