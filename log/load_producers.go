package log

import (
	"errors"
	"math"
	"os"
	"slices"
)

// noTxnsDoubted is the value of logLoad.txnsFrom if no transaction index can lack entries.
const noTxnsDoubted = math.MaxInt64 - 1

// damagedTxnIndexSuffix is the suffix that a damaged transaction index is renamed to. The renamed file is kept as a marker
// until the rebuilt index is durable. If the broker crashes before that, the marker shows the next startup that the index
// may lack entries, even below the recovery point.
const damagedTxnIndexSuffix = TxnIndexSuffix + ".damaged"

// checkTxnIndexes sets damaged transaction indexes aside. They are rebuilt from the batches.
func (r *logLoad) checkTxnIndexes() error {
	r.txnsFrom = noTxnsDoubted
	for _, s := range r.segments {
		if slices.Contains(r.damagedTxnIndexes, s.baseOffset) {
			r.txnsFrom, r.recovered = min(r.txnsFrom, s.baseOffset), true
		}
		x := s.txnIndex.Load()
		if x == nil {
			continue
		}
		err := x.SanityCheck(s.baseOffset)
		if errors.Is(err, ErrCorruptTxnIndex) {
			r.log.manager.opts.Logger.Warn("Transaction index is damaged and will be rebuilt", "partition", r.log.partition, "err", err)
			r.txnsFrom, r.recovered = min(r.txnsFrom, s.baseOffset), true
			r.damagedTxnIndexes = append(r.damagedTxnIndexes, s.baseOffset)
			if err = r.log.fs().Rename(x.Path(), s.path(r.dir, damagedTxnIndexSuffix)); err == nil || isFull(err) {
				err = x.Reset()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// markUnindexed marks the transaction index of a segment as damaged if an operator or another program has deleted the
// segment's index files. The missing offset index is the only sign of such a deletion, and recovery recreates that index
// first. Without the mark, a startup after a crash during recovery would not know that the transaction index must be
// rebuilt.
func (r *logLoad) markUnindexed(s *segment) error {
	if r.recoveryPoint <= s.baseOffset || r.indexed[s.baseOffset] {
		return nil
	}
	f, err := r.log.fs().OpenFile(s.path(r.dir, damagedTxnIndexSuffix), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	r.damagedTxnIndexes = append(r.damagedTxnIndexes, s.baseOffset)
	return f.Close()
}

// syncRebuiltTxnIndexes syncs the transaction indexes that were rebuilt below the recovery point, because no flush
// does that. Then it removes the damaged ones.
func (r *logLoad) syncRebuiltTxnIndexes() error {
	l := r.log
	if l.owesTxns || len(r.damagedTxnIndexes) == 0 && r.txnsFrom >= r.recoveryPoint {
		return nil
	}
	for _, s := range r.segments {
		if x := s.txnIndex.Load(); x != nil && s.baseOffset >= r.txnsFrom {
			if err := x.Flush(); err != nil {
				return err
			}
		}
	}
	if err := l.fs().SyncDir(r.dir); err != nil {
		return err
	}
	for _, base := range r.damagedTxnIndexes {
		if err := r.removeLeftover(segmentName(base, damagedTxnIndexSuffix)); err != nil {
			return err
		}
	}
	return nil
}

// doubtTxns removes the entries that may be wrong from a recovered segment's transaction index: those at or above the
// segment's end and, if the page cache was lost, those above the recovery point. In the latter case the file can lack
// entries even though later entries, or producer snapshots, reached the disk. txnsFrom is lowered to the offset from which
// entries must be rebuilt.
func (r *logLoad) doubtTxns(s *segment, end int64, markers bool) error {
	from := end
	switch {
	case r.recoveryPoint > s.baseOffset && !r.indexed[s.baseOffset]: // the segment's index files were deleted from outside
		from = s.baseOffset
	case r.note == nil:
		from = min(end, max(s.baseOffset, r.recoveryPoint))
	}
	x := s.txnIndex.Load()
	if from < end && (x != nil || markers) {
		r.txnsFrom = min(r.txnsFrom, from)
	}
	if x == nil {
		return nil
	}
	return x.TruncateTo(from)
}

// loadProducers loads the state of producers as of the end of the log.
func (r *logLoad) loadProducers(end int64) error {
	l := r.log
	if len(r.snapshots) == 0 && (end == 0 || r.clean && !r.recovered) {
		return nil // as in Apache Kafka: no snapshot after a clean shutdown means no producers
	}
	p := NewProducerStateManager(l.partition, r.dir, l.fs(), l.manager.opts.ProducerState, l.manager.opts.Logger)
	p.SetSnapshots(r.snapshots)
	// Durably remove the snapshots above the log end offset, which describe lost batches. If a power cut brought one back,
	// it would appear to describe the new batches at the same offsets.
	if newest, _ := p.LatestSnapshot(); newest > end {
		if err := errors.Join(p.RemoveSnapshotsAfter(end), l.fs().SyncDir(r.dir)); err != nil {
			return err
		}
	}
	drop := dropSnapshots
	if r.clean {
		drop = l.removeStraySnapshots
	}
	if err := drop(p, r.segments); err != nil {
		return err
	}
	newest, _ := p.LatestSnapshot()
	if n := r.note; n != nil && n.noProducers && r.txnsFrom == noTxnsDoubted && n.base >= 0 && n.logEndOffset <= end && n.logEndOffset >= l.logStartOffset.Load() && newest <= n.logEndOffset {
		// The log had no producers when its progress note (see progressFile) was written, so only the batches after the note
		// have to be replayed.
		if err := l.replayProducers(p, r.segments, r.note.logEndOffset, end); err != nil {
			return err
		}
		p.SetEndOffset(end)
	} else if err := r.reloadProducers(p, end); err != nil {
		return err
	}
	l.producersSeen.Store(!p.IsEmpty())
	if p.IsEmpty() && r.clean && !r.recovered {
		return nil // producersLocked loads it again when it is needed
	}
	l.producers = p
	l.updateFirstUnstableLocked()
	return nil
}

// reloadProducers loads the state of producers from a snapshot at or below txnsFrom. Replaying the log from such a
// snapshot visits every marker that may be missing from the transaction indexes.
func (r *logLoad) reloadProducers(p *ProducerStateManager, end int64) error {
	l, below := r.log, r.snapshotsBelow(end)
	err := l.reloadProducersBelowLocked(p, end, min(below, r.txnsFrom+1))
	if errors.As(err, new(*CorruptBatchError)) && r.txnsFrom+1 < below {
		l.manager.opts.Logger.Warn("Cannot scan for aborted transactions past a corrupt batch", "partition", l.partition, "err", err)
		err = l.reloadProducersBelowLocked(p, end, below)
	}
	return err
}

// snapshotsBelow returns an exclusive upper bound for the offset of the producer snapshot that recovery starts from. After
// a kill, each producer resends up to five unacknowledged batches. Some of them may be older than the newest snapshot,
// which records only one batch per producer. So the newest snapshot is skipped if replaying from the previous one is
// cheap, which is the case unless both were taken at a segment roll.
func (r *logLoad) snapshotsBelow(end int64) int64 {
	if r.clean {
		return math.MaxInt64
	}
	within := slices.DeleteFunc(slices.Sorted(slices.Values(r.snapshots)), func(offset int64) bool { return offset > end })
	atRoll := func(offset int64) bool {
		i := r.segments.floor(offset)
		return i >= 0 && r.segments[i].baseOffset == offset
	}
	n := len(within)
	if n == 0 || atRoll(within[n-1]) && (n == 1 || atRoll(within[n-2])) {
		return math.MaxInt64
	}
	return within[n-1]
}
