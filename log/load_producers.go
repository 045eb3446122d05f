package log

import (
	"errors"
	"math"
	"os"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// noTxnsDoubted is the value of logLoad.txnsFrom if no transaction index can lack entries.
const noTxnsDoubted = math.MaxInt64 - 1

// damagedTxnIndexSuffix is the suffix that a damaged transaction index is renamed to. The renamed file is kept as a marker
// until the rebuilt index is durable. If the broker crashes before that, the marker shows the next startup that the index
// may lack entries, even below the recovery point.
const damagedTxnIndexSuffix = txnIndexSuffix + ".damaged"

// setAsideDamagedTxnIndexes sets damaged transaction indexes aside. They are rebuilt from the batches.
func (r *logLoad) setAsideDamagedTxnIndexes() error {
	r.txnsFrom = noTxnsDoubted
	for i, s := range r.segments {
		if slices.Contains(r.damagedTxnIndexes, s.baseOffset) {
			r.txnsFrom, r.recovered = min(r.txnsFrom, s.baseOffset), true
		}
		x := s.txnIndex.Load()
		if x == nil {
			continue
		}
		err := x.SanityCheck(s.baseOffset)
		if errors.Is(err, index.ErrCorruptTxnIndex) {
			// A power cut tears an index that is not synced yet. A warning would make the operator suspect the disk.
			if isSynced := i+1 < len(r.segments) && r.segments[i+1].baseOffset <= r.recoveryPoint; isSynced || !r.lostMemory {
				r.log.manager.opts.Logger.Warn("transaction index is damaged and will be rebuilt", "partition", r.log.partition, "err", err)
			}
			r.txnsFrom, r.recovered = min(r.txnsFrom, s.baseOffset), true
			r.damagedTxnIndexes = append(r.damagedTxnIndexes, s.baseOffset)
			if err = r.log.fs().Rename(x.Path(), s.path(r.dir, damagedTxnIndexSuffix)); err == nil || vfs.IsDiskFull(err) {
				err = x.Reset()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// markDamagedIfIndexesMissing marks the transaction index of a segment as damaged if an operator or another program has deleted the
// segment's index files. The missing offset index is the only sign of such a deletion, and recovery recreates that index
// first. Without the mark, a startup after a crash during recovery would not know that the transaction index must be
// rebuilt.
func (r *logLoad) markDamagedIfIndexesMissing(s *segment) error {
	if r.recoveryPoint <= s.baseOffset || r.indexed[s.baseOffset] {
		return nil
	}
	return r.markTxnIndexDamaged(s)
}

// markDamagedIfMarkersRestored is called before batches from the offset from on are restored from the journal. If a power cut has taken
// them, their aborts are indexed again anyway. Otherwise their segment was lost, and its transaction index may have gone with it, or may
// now belong to the segment before. Readers would then get aborted records.
func (r *logLoad) markDamagedIfMarkersRestored(s *segment, from int64, batches [][]byte) error {
	isRebuiltAnyway := r.note == nil && from >= r.recoveryPoint
	if isRebuiltAnyway || !slices.ContainsFunc(batches, isControlBatch) {
		return nil
	}
	r.txnsFrom = min(r.txnsFrom, from)
	return r.markTxnIndexDamaged(s)
}

func isControlBatch(batch []byte) bool {
	h, err := protocol.ParseRecordBatch(batch)
	return err == nil && h.IsControl()
}

func (r *logLoad) markTxnIndexDamaged(s *segment) error {
	f, err := r.log.fs().OpenFile(s.path(r.dir, damagedTxnIndexSuffix), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	r.damagedTxnIndexes = append(r.damagedTxnIndexes, s.baseOffset)
	return f.Close()
}

// removeDamageMarks removes the marks of damaged transaction indexes. It first flushes the rebuilt indexes, which may lie
// below the recovery point, where no other flush reaches. On a full disk the marks stay for the next start.
func (r *logLoad) removeDamageMarks() error {
	if len(r.damagedTxnIndexes) == 0 {
		return nil
	}
	if err := r.log.flushLocked(min(slices.Min(r.damagedTxnIndexes), r.recoveryPoint), r.log.logEndOffset.Load()); err != nil {
		return r.log.deferFlushIfDiskFull(err)
	}
	for _, base := range r.damagedTxnIndexes {
		if err := r.removeLeftover(segmentName(base, damagedTxnIndexSuffix)); err != nil {
			return err
		}
	}
	return nil
}

// dropSuspectTxnEntries removes the entries that may be wrong from a recovered segment's transaction index: those at or above the
// segment's end and, if the page cache was lost, those above the recovery point. In the latter case the file can lack
// entries even though later entries, or producer snapshots, reached the disk. txnsFrom is lowered to the offset from which
// entries must be rebuilt.
func (r *logLoad) dropSuspectTxnEntries(s *segment, end int64, markers bool) error {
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
	if len(r.snapshots) == 0 && end == 0 {
		return nil
	}
	p := producer.NewStateManager(l.partition, r.dir, l.fs(), l.manager.opts.ProducerState, l.manager.opts.Logger)
	p.SetSnapshots(r.snapshots)
	if err := p.RemoveSnapshotsAfter(end); err != nil { // they describe lost batches
		return err
	}
	drop := pruneMidSegmentSnapshots
	if r.clean {
		drop = removeStraySnapshots
	}
	if err := drop(p, r.segments); err != nil {
		return err
	}
	newest, _ := p.LatestSnapshot()
	r.doubtLostAborts()
	if n := r.note; n != nil && n.noProducers && r.txnsFrom == noTxnsDoubted && n.base >= 0 &&
		n.logEndOffset <= end && n.logEndOffset >= l.logStartOffset.Load() && newest <= n.logEndOffset {
		// The log had no producers when its progress note (see progressFile) was written, so only the batches after the note
		// have to be replayed.
		if err := l.replayProducers(p, r.segments, r.note.logEndOffset, end); err != nil {
			return err
		}
		p.SetEndOffset(end)
	} else if err := r.reloadProducers(p, end); err != nil {
		return err
	}
	r.tidied = r.tidied || len(p.Snapshots()) < len(r.snapshots)
	l.producersSeen.Store(!p.IsEmpty())
	// A clean stop writes a snapshot at the end. If that is lost, the state stays loaded, so that the next stop writes it again.
	if p.IsEmpty() && r.clean && !r.recovered && slices.Contains(p.Snapshots(), end) {
		return nil // producersLocked loads it again when it is needed
	}
	l.producers = p
	l.updateFirstUnstableLocked()
	return nil
}

// doubtLostAborts is for a start after a kill, which trusts the transaction indexes up to the progress note. The checkpoint has checksums
// only of their older entries. If a file with newer ones is lost or short, readers would take aborted records for committed ones. So the
// note has the number of all entries, and if there are fewer, those above the recovery point are rebuilt.
func (r *logLoad) doubtLostAborts() {
	if r.note == nil || r.note.abortCount == 0 {
		return
	}
	var count int64
	for _, s := range r.segments {
		if x := s.txnIndex.Load(); x != nil {
			entries, _ := x.All() // a file that cannot be read has none
			if i := slices.IndexFunc(entries, func(t AbortedTxn) bool { return t.LastOffset >= r.note.logEndOffset }); i >= 0 {
				entries = entries[:i]
			}
			count += int64(len(entries))
		}
	}
	if count < r.note.abortCount {
		r.txnsFrom = min(r.txnsFrom, max(r.recoveryPoint, r.segments[0].baseOffset))
	}
}

// reloadProducers loads the state of producers from a snapshot at or below txnsFrom and the progress note. Replaying the log from such a
// snapshot visits every marker that may be missing from the transaction indexes.
func (r *logLoad) reloadProducers(p *producer.StateManager, end int64) error {
	l, recall := r.log, int64(recallSizeAfterCrash)
	if r.clean {
		recall = recallSize
	}
	from := r.txnsFrom
	if r.note != nil {
		from = min(from, max(r.note.logEndOffset, r.segments[0].baseOffset)) // retention may have passed the note
	}
	err := l.reloadProducersBelowLocked(p, end, from+1, recall)
	if isCorruptBatch(err) && r.txnsFrom != noTxnsDoubted {
		l.manager.opts.Logger.Warn("cannot scan for aborted transactions past a corrupt batch", "partition", l.partition, "err", err)
		err = l.reloadProducersBelowLocked(p, end, math.MaxInt64, recall)
	}
	return err
}

// removeStraySnapshots deletes the snapshots that are not at a segment's base offset. It keeps the newest of them if it
// lies in the last segment, because a clean shutdown writes its snapshot there.
func removeStraySnapshots(m *producer.StateManager, segments segmentList) error {
	newest, _ := m.LatestSnapshot()
	return m.RemoveSnapshots(func(offset int64) bool {
		return !segments.hasBase(offset) && (offset != newest || offset < segments.active().baseOffset)
	})
}
