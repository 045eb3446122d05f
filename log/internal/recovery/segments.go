package recovery

import (
	"errors"
	"fmt"
	"math"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// recoverSegments scans the segments that cannot be trusted, settles their ends, and returns the log end offset.
func (r *logLoad) recoverSegments() (int64, error) {
	r.takeJournal()
	if err := r.replaceMissingFirstSegment(); err != nil {
		return 0, err
	}
	r.files.FollowSegments(&r.segments) // for the lookups that recovery makes
	if err := r.splitOffsetOverflowSegments(); err != nil {
		return 0, err
	}
	if len(r.segments) > 0 { // now, because a segment that recovery adds must not change it
		r.DenseFrom, r.HasDenseFrom = r.denseOffset(), true
		r.files.DenseFrom.Store(max(r.DenseFrom, r.GapsBelow))
	}
	if err := r.setAsideDamagedTxnIndexes(); err != nil {
		return 0, err
	}
	if r.note != nil {
		// Recovery skips the batches that the progress note covers, so it would miss their epochs.
		r.epochs.ReplaceRange(r.note.Epochs, r.note.LogEndOffset)
	}
	end := max(r.LogStart, 0)
	if n := len(r.segments); n > 0 {
		end = r.segments[n-1].BaseOffset
	}
	for i := 0; i < len(r.segments); i++ {
		s := r.segments[i]
		last := i == len(r.segments)-1
		if !r.mustRecover(i) {
			if !last {
				continue
			}
			if next, sound, err := r.endAfterCleanStop(s); sound || err != nil {
				return next, err
			}
		}
		limit := int64(math.MaxInt64)
		if !last {
			limit = r.segments[i+1].BaseOffset
		}
		rec, err := r.recoverSegment(s, limit)
		if err == nil {
			err = r.settleSegmentEnd(i, rec) // may add or remove segments after s
		}
		if err != nil {
			return 0, fmt.Errorf("recover segment %d: %w", s.BaseOffset, err)
		}
		end = rec.next
	}
	return end, nil
}

// endAfterCleanStop returns the end offset of the last segment after a clean shutdown. If the result sound is false, the
// segment must be recovered.
//
// No checksum covers the base offset of a batch. To detect a damaged one, the end offset is compared with the recovery
// point, which a clean shutdown sets to the end of the last batch. If the files were replaced by hand with longer ones, recovery runs
// but finds nothing, with one exception. If the last batch follows an offset gap and the recovery point lies in that gap or in the
// batch, recovery cannot distinguish this from damage.
func (r *logLoad) endAfterCleanStop(s *segment.Segment) (end int64, sound bool, err error) {
	end, err = r.files.EndOfSegment(s)
	switch {
	case segment.IsCorruptBatch(err), err == nil && end < r.expectedEnd(s, s.Size.Load()):
		return 0, false, nil
	case err != nil:
		return 0, false, err
	}
	// A recovery point that another program has written, or that is missing, may be below the end.
	return end, end == r.RecoveryPoint || s.Size.Load() == 0 || (end > r.RecoveryPoint && r.GapsBelow < 0 && s.CanHoldOffset(end-1)), nil
}

// mustRecover reports whether the batches of r.segments[i] must be checked.
func (r *logLoad) mustRecover(i int) bool {
	s := r.segments[i]
	last := i == len(r.segments)-1
	switch {
	case s.Size.Load() > 0 && !r.indexed[s.BaseOffset]:
		return true
	case !last && r.mayLackBatches(s, r.segments[i+1].BaseOffset):
		return true
	case r.exit == Clean:
		return false
	case last:
		return true
	case r.segments[i+1].BaseOffset <= r.RecoveryPoint:
		return false
	}
	return !r.canSkipRecovery(s, r.segments[i+1].BaseOffset)
}

// canSkipRecovery reports whether a rolled segment can skip recovery. It can if the log's progress note was
// written after the roll, and the segment still ends at the base offset of the following segment, given as next.
func (r *logLoad) canSkipRecovery(s *segment.Segment, next int64) bool {
	if r.note == nil || s.BaseOffset >= r.note.Base {
		return false
	}
	end, err := r.files.EndOfSegment(s)
	return err == nil && end == next && !r.hadWritebackFailure(s)
}

// hadWritebackFailure reports whether the kernel has failed to write some of a segment to the disk. Then neither the page cache
// nor the progress note can be trusted.
func (r *logLoad) hadWritebackFailure(s *segment.Segment) bool {
	if r.exit == FailedSync {
		return true
	}
	o, err := r.files.Acquire(s, true)
	if err != nil {
		return false // the next step that opens the file returns this error
	}
	defer o.File.Release()
	if err := vfs.CheckWriteback(o.File.Raw); err != nil {
		r.files.Logger.Warn("the operating system could not write a segment to the disk, checking and rewriting the log",
			"partition", r.files.Partition, "file", o.Path, "err", err)
		r.exit, r.note = FailedSync, nil
		// The kernel reports the error only once. Record it in the progress file, so that the next startup still knows
		// about it if this one is interrupted.
		r.files.DataDir.Progress.MarkFailed()
	}
	return r.exit == FailedSync
}

// recoverSegment scans a segment. limit is described at [segmentRecovery].
func (r *logLoad) recoverSegment(s *segment.Segment, limit int64) (*segmentRecovery, error) {
	r.recovered = true
	// The scan recreates the offset index, whose absence is the only sign that the transaction index may be gone too. Without the mark, a
	// start after a crash during this one would not know that the transaction index must be rebuilt.
	if r.hasLostIndexes(s) {
		if err := r.markTxnIndexDamaged(s); err != nil {
			return nil, err
		}
	}
	rec := &segmentRecovery{logLoad: r, segment: s, limit: limit, rewrite: r.hadWritebackFailure(s)}
	switch {
	case r.note == nil:
	case s.BaseOffset < r.note.Base:
		rec.trustedPos = s.Size.Load()
	case s.BaseOffset == r.note.Base && r.note.Size <= s.Size.Load():
		rec.trustedPos = r.note.Size
	}
	if r.note != nil {
		rec.noteEpochs.SetEntries(r.note.Epochs)
	}
	if s == r.segments.Active() { // compaction may have replaced the other segments
		if r.exit == Clean && r.GapsBelow >= 0 {
			rec.knownEnd, rec.knownSize = r.RecoveryPoint, s.Size.Load()
		} else if r.note != nil && s.BaseOffset == r.note.Base {
			rec.knownEnd, rec.knownSize = r.note.LogEndOffset, r.note.Size
		}
	}
	return rec, rec.run()
}

// describeEnd describes the place at which the scan of a segment has ended.
func (r *logLoad) describeEnd(rec *segmentRecovery) segmentEnding {
	isTruncated := errors.Is(rec.badBytes, errOverlap) && rec.next >= r.syncedEnd() // see segmentRecovery.limit
	e := segmentEnding{next: rec.next, limit: rec.limit, isLast: rec.limit == math.MaxInt64, isBad: rec.badBytes != nil && !isTruncated}
	if e.isLast {
		e.limit = r.expectedEnd(rec.segment, rec.end)
	} else {
		e.gap = r.kindOfGap(rec.segment, e.next, e.limit)
	}
	return e
}
