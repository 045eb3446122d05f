package log

import (
	"fmt"
)

// recoverSegments checks and repairs the segments that may be damaged, and returns the log end offset.
func (r *logLoad) recoverSegments() (int64, error) {
	l := r.log
	if len(r.segments) == 0 && r.isFirstSegmentInJournal() {
		s, err := r.createFirstSegment(0)
		if err != nil {
			return 0, err
		}
		r.segments = segmentList{s}
	}
	l.segments.Store(&r.segments) // for the lookups that recovery makes
	if err := r.splitOffsetOverflowSegments(); err != nil {
		return 0, err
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
		limit := int64(1<<63 - 1)
		if !last {
			limit = r.segments[i+1].baseOffset
		}
		next, truncatedBytes, err := r.recoverSegment(s, limit)
		if err != nil {
			return 0, err
		}
		if restored, err := r.restoreFromJournal(s, next, limit); err != nil {
			return 0, err
		} else if restored {
			if next, truncatedBytes, err = r.recoverSegment(s, limit); err != nil {
				return 0, err
			}
			l.manager.opts.Logger.Info("restored records from the journal", "partition", l.partition, "baseOffset", s.baseOffset, "nextOffset", next)
		}
		end = next
		if !last && ((truncatedBytes > 0 && !r.overlapped) || r.hasLostBatches(s, next, limit)) {
			l.manager.opts.Logger.Warn("a log segment is damaged or was lost, the segments after it are dropped",
				"partition", l.partition, "baseOffset", s.baseOffset, "offset", next, "segments", len(r.segments)-i-1)
			if err := r.deleteSegmentsLater(r.segments[i+1:]); err != nil {
				return 0, err
			}
			r.segments = r.segments[: i+1 : i+1]
			l.segments.Store(&r.segments)
		} else if !last && next < limit && r.gapsBelow >= 0 && limit > r.recoveryPoint {
			// This gap between segments is not lost data: a truncation that was interrupted by a kill leaves such gaps.
			// Record it, so that recovery after a later power cut does not mistake it for a loss (see gaps.go).
			r.gapsBelow = max(r.gapsBelow, limit)
		}
	}
	return end, nil
}

// endAfterCleanStop returns the end offset of the last segment after a clean shutdown. If the result sound is false, the
// segment must be recovered.
//
// No checksum covers the base offset of a batch. To detect a damaged one, the end offset is compared with the recovery
// point, which a clean shutdown sets to the log end offset. The two can also differ without damage: after a truncation into
// the middle of a batch, or if the files were replaced by hand. In those cases recovery runs but removes nothing, with one
// exception. If the last batch follows an offset gap and the recovery point lies in that gap or in the batch, recovery
// cannot distinguish this from damage.
func (r *logLoad) endAfterCleanStop(s *segment) (end int64, sound bool, err error) {
	end, err = r.log.endOfSegment(s)
	switch {
	case end == r.recoveryPoint && end > s.baseOffset:
		// Accept the segment even if an earlier batch has damaged offsets, because recovery would remove the valid batches
		// after that one.
		return end, true, nil
	case err == nil:
		// A recovery point that another program has written, or that is missing, may be below the end.
		return end, s.size.Load() == 0 || (end > r.recoveryPoint && r.gapsBelow < 0 && s.canHoldOffset(end-1)), nil
	case !isCorruptBatch(err):
		return 0, false, err
	}
	r.log.manager.opts.Logger.Warn("found a corrupt segment although the shutdown was clean, checking it",
		"partition", r.log.partition, "baseOffset", s.baseOffset, "err", err)
	sound, err = r.isDamagedOnlyInMiddle(s)
	return r.recoveryPoint, sound, err
}

// hasLostBatches reports whether segment s has lost batches, given that it ends at offset end and the following segment begins at
// offset next. After a power cut, an unsynced file can be short or empty even though the following file exists, because
// file systems write names and contents at different times.
func (r *logLoad) hasLostBatches(s *segment, end, next int64) bool {
	if end >= next || next <= max(r.recoveryPoint, r.gapsBelow) || (!r.lostMemory && !r.failed) {
		return false
	}
	// If it is unknown which gaps are losses, an empty segment counts as one unless compaction may have left it.
	return r.gapsBelow >= 0 || (s.size.Load() == 0 && !r.compacted && !r.log.config.Load().Compact)
}

// isDamagedOnlyInMiddle reports whether the last segment is damaged only in its middle: valid batches follow the damage, and the
// file ends exactly at the log end offset of the clean shutdown. Such a segment is not recovered, because recovery would
// remove those valid batches.
func (r *logLoad) isDamagedOnlyInMiddle(s *segment) (bool, error) {
	o, err := r.log.acquireSegment(s, false)
	if err != nil {
		return false, err
	}
	defer o.file.release()
	var walk damageTolerantScan
	walk.reset(o.file.f, o.path, s.size.Load(), s.baseOffset, r.recoveryPoint)
	sound := int64(0) // bytes up to the end of the last sound batch
	err = walk.run(func(batch []byte) error {
		sound = walk.pos + int64(len(batch))
		return nil
	}, func(from, to int64, err error) {})
	return sound == s.size.Load() && walk.next == r.recoveryPoint, err
}

// mustRecover reports whether the batches of r.segments[i] must be checked.
func (r *logLoad) mustRecover(i int) bool {
	s := r.segments[i]
	last := i == len(r.segments)-1
	switch {
	case s.size.Load() > 0 && !r.indexed[s.baseOffset]:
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

func (r *logLoad) recoverSegment(s *segment, limit int64) (next, truncatedBytes int64, err error) {
	r.recovered = true
	if err := r.markDamagedIfIndexesMissing(s); err != nil {
		return 0, 0, err
	}
	rec := segmentRecovery{log: r.log, segment: s, dir: r.dir, trustedOffset: r.recoveryPoint, limit: limit, rewrite: r.hadWritebackFailure(s)}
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
	next, truncatedBytes, err = rec.run(r.epochs)
	r.overlapped = rec.overlapped
	if err != nil {
		return 0, 0, fmt.Errorf("recover segment %d: %w", s.baseOffset, err)
	}
	if err := r.dropSuspectTxnEntries(s, next, rec.markers); err != nil {
		return 0, 0, err
	}
	return next, truncatedBytes, nil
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
