package log

import (
	"fmt"
	"math"
)

// recoverSegments checks and repairs the segments that may be damaged, and returns the log end offset.
func (r *logLoad) recoverSegments() (int64, error) {
	l := r.log
	r.takeJournal()
	// The journal finds a log by its topic id. Without one, the log may lack acknowledged records that only the journal has.
	if l.lostTopicID != nil && l.lostTopicID.IsZero() && r.keepsEnd && len(r.journal) > 0 {
		r.journalEnd, l.wasShort = r.highWatermark, true
	}
	if err := r.replaceMissingFirstSegment(); err != nil {
		return 0, err
	}
	l.segments.Store(&r.segments) // for the lookups that recovery makes
	if err := r.splitOffsetOverflowSegments(); err != nil {
		return 0, err
	}
	if len(r.segments) > 0 { // now, because a segment that recovery adds must not change it
		r.denseFrom, r.hasDenseFrom = r.denseOffset(), true
	}
	if err := r.setAsideDamagedTxnIndexes(); err != nil {
		return 0, err
	}
	if r.note != nil {
		// Recovery skips the batches that the progress note covers, so it would miss their epochs.
		r.epochs.ReplaceRange(r.note.epochs, r.note.logEndOffset)
	}
	end := max(r.logStart, 0)
	if n := len(r.segments); n > 0 {
		end = r.segments[n-1].baseOffset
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
			limit = r.segments[i+1].baseOffset
		}
		rec, err := r.recoverSegment(s, limit)
		if err == nil {
			err = r.settleSegmentEnd(i, rec) // may add or remove segments after s
		}
		if err != nil {
			return 0, fmt.Errorf("recover segment %d: %w", s.baseOffset, err)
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
func (r *logLoad) endAfterCleanStop(s *segment) (end int64, sound bool, err error) {
	end, err = r.log.endOfSegment(s)
	switch {
	case isCorruptBatch(err):
		return 0, false, nil
	case err != nil:
		return 0, false, err
	case end < r.expectedEnd(s, s.size.Load()):
		return 0, false, nil
	}
	// A recovery point that another program has written, or that is missing, may be below the end.
	return end, end == r.recoveryPoint || s.size.Load() == 0 || (end > r.recoveryPoint && r.gapsBelow < 0 && s.canHoldOffset(end-1)), nil
}

// mustRecover reports whether the batches of r.segments[i] must be checked.
func (r *logLoad) mustRecover(i int) bool {
	s := r.segments[i]
	last := i == len(r.segments)-1
	switch {
	case s.size.Load() > 0 && !r.indexed[s.baseOffset]:
		return true
	case !last && r.mayLackBatches(s, r.segments[i+1].baseOffset):
		return true
	case r.clean:
		return false
	case last:
		return true
	case r.segments[i+1].baseOffset <= r.recoveryPoint:
		return false
	}
	return !r.canSkipRecovery(s, r.segments[i+1].baseOffset)
}

// canSkipRecovery reports whether a rolled segment can skip recovery. It can if the log's progress note (see [progressFile]) was
// written after the roll, and the segment still ends at the base offset of the following segment, given as next.
func (r *logLoad) canSkipRecovery(s *segment, next int64) bool {
	if r.note == nil || s.baseOffset >= r.note.base {
		return false
	}
	end, err := r.log.endOfSegment(s)
	return err == nil && end == next && !r.hadWritebackFailure(s)
}

// hadWritebackFailure reports whether the kernel has failed to write some of a segment to the disk. Then neither the page cache
// nor the progress note can be trusted.
func (r *logLoad) hadWritebackFailure(s *segment) bool {
	if r.failed {
		return true
	}
	o, err := r.log.acquireSegment(s, true)
	if err != nil {
		return false // the next step that opens the file returns this error
	}
	defer o.file.release()
	if err := checkWriteback(o.file.f); err != nil {
		r.log.manager.opts.Logger.Warn("the operating system could not write a segment to the disk, checking and rewriting the log",
			"partition", r.log.partition, "file", o.path, "err", err)
		r.failed, r.note = true, nil
		// The kernel reports the error only once. Record it in the progress file, so that the next startup still knows
		// about it if this one is interrupted.
		r.log.location.Load().dir.progress.markFailed()
	}
	return r.failed
}

func (r *logLoad) recoverSegment(s *segment, limit int64) (*segmentRecovery, error) {
	r.recovered = true
	if err := r.markDamagedIfIndexesMissing(s); err != nil {
		return nil, err
	}
	rec := &segmentRecovery{load: r, log: r.log, segment: s, dir: r.dir, trustedOffset: r.recoveryPoint, limit: limit, rewrite: r.hadWritebackFailure(s)}
	switch {
	case r.note == nil:
	case s.baseOffset < r.note.base:
		rec.trustedPos = s.size.Load()
	case s.baseOffset == r.note.base && r.note.size <= s.size.Load():
		rec.trustedPos = r.note.size
	}
	if r.note != nil {
		rec.notedEpochs.SetEntries(r.note.epochs)
	}
	if s == r.segments.active() { // compaction may have replaced the other segments
		if r.clean && r.gapsBelow >= 0 {
			rec.knownEnd, rec.knownSize = r.recoveryPoint, s.size.Load()
		} else if r.note != nil && s.baseOffset == r.note.base {
			rec.knownEnd, rec.knownSize = r.note.logEndOffset, r.note.size
		}
	}
	return rec, rec.run(r.epochs)
}

// deleteSegmentsLater renames the files of segments for later deletion.
func (r *logLoad) deleteSegmentsLater(segments segmentList) error {
	l := r.log
	for _, s := range segments {
		if err := l.closeSegmentLocked(s); err != nil {
			return err
		}
		for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix} {
			if err := l.deleteLater(s.path(r.dir, suffix), l.config.Load().FileDeleteDelay); err != nil {
				return err
			}
		}
	}
	return nil
}
