package log

import (
	"cmp"
	"errors"
	"math"
	"os"
	"slices"
)

// A start finds bad or missing batches for one of two reasons.
//
// A crash leaves a torn tail: batches that were never synced are incomplete. After a kill that is only the last write. After a power cut
// it can be any part above the last sync, also before intact batches and segments. The start cuts a torn tail off, and sets it aside
// (cut_tail.go).
//
// Anything else is damage. The bad bytes and all that follows stay in place, and the offsets become a hole in the log: [Log.Damage]
// lists them, readers wait there, and a repair can fill them. If the hole is at the end of the log, a new segment begins behind it, so
// that no offset is given out twice.

// syncedEnd returns the offset below which the log is known to have been synced.
func (r *logLoad) syncedEnd() int64 { return max(r.recoveryPoint, r.journalEnd) }

// mayBeTorn reports whether a power cut, or a failed sync, explains a bad batch at offset even though intact batches follow it. It does not
// if the batch was known to be damaged before, or if a file that may have shown its sync is lost.
func (r *logLoad) mayBeTorn(offset int64) bool {
	knowsSyncs := r.hasRecoveryPoint && !r.log.location.Load().dir.journal.mayLackRecords
	return (r.lostMemory || r.failed) && knowsSyncs && offset >= r.syncedEnd() && r.log.damageErrorIn(offset, offset+1) == nil
}

// expectedEnd returns the offset that the log is known to have reached, given its last segment s, whose intact batches end at the
// position intactSize.
//
// After a truncation into a batch, the log ends above its last batch. The recovery point and the journal never pass that batch, but the
// progress note, the high watermark and the snapshot do. So these count only if something else shows that bytes are lost.
func (r *logLoad) expectedEnd(s *segment, intactSize int64) int64 {
	if !r.keepsEnd {
		return 0
	}
	end := r.syncedEnd()
	if n := r.note; n != nil && !r.lostMemory && !r.failed && (s.baseOffset < n.base || (s.baseOffset == n.base && intactSize < n.size)) {
		end = max(end, n.logEndOffset)
	}
	if r.clean && !r.hasRecoveryPoint {
		end = max(end, r.highWatermark)
		for _, offset := range r.snapshots {
			end = max(end, offset)
		}
	}
	return end
}

// segmentEnding is what a start knows of the place at which the intact batches of a segment end.
type segmentEnding struct {
	next     int64 // the offset after the last intact batch
	limit    int64 // where the next segment begins; for the last segment, the offset that the log is known to have reached
	isLast   bool
	isBad    bool // bad bytes follow
	isGapBad bool // the offsets from next to limit had batches, even if no bad bytes follow
	mayTear  bool // see logLoad.mayBeTorn
}

// endingAction is what a start does there.
type endingAction int

const (
	cutSegment endingAction = iota // set aside the bytes that follow, if there are any
	cutLog                         // set aside those bytes and all later segments
	keepAsHole                     // remove nothing, and note the offsets from next to limit as damage
)

func (e segmentEnding) action() endingAction {
	switch {
	case e.next >= e.limit:
		return cutSegment
	case e.isLast:
		return keepAsHole
	case !e.isBad && !e.isGapBad:
		return cutSegment
	case e.mayTear:
		return cutLog
	}
	return keepAsHole
}

// settleSegmentEnd deals with what follows the intact batches of r.segments[i].
func (r *logLoad) settleSegmentEnd(i int, rec *segmentRecovery) error {
	s := r.segments[i]
	isTruncated := errors.Is(rec.badTail, errOverlap) && rec.next >= r.syncedEnd() // see segmentRecovery.limit
	e := segmentEnding{next: rec.next, limit: rec.limit, isLast: rec.limit == math.MaxInt64, isBad: rec.badTail != nil && !isTruncated,
		mayTear: r.mayBeTorn(rec.next)}
	if e.isLast {
		e.limit = r.expectedEnd(s, rec.end)
	} else {
		e.isGapBad = r.isGapLoss(s, e.next, e.limit)
	}
	action, end := e.action(), e.next
	if action == keepAsHole {
		end = r.nextRestorable(e.next, e.limit)
	}
	// The transaction index keeps its entries for a hole. Without them, aborted records before the hole would seem committed.
	if err := r.dropSuspectTxnEntries(s, end, rec.markers); err != nil {
		return err
	}
	switch action {
	case keepAsHole:
		return r.keepHole(i, e, end, rec.badTail)
	case cutLog:
		if err := r.cutSegments(r.segments[i+1:]); err != nil {
			return err
		}
		r.segments = r.segments[: i+1 : i+1]
	case cutSegment:
		if e.next < e.limit && r.gapsBelow >= 0 {
			r.gapsBelow = max(r.gapsBelow, e.limit) // otherwise a later start or a reader would take this gap for a loss
		}
	}
	return r.cutTail(s, rec.end, rec.next, rec.badTail)
}

// isGapLoss reports whether batches are lost between the offset end, at which segment s ends, and the next segment, which begins at
// next. See gaps.go.
func (r *logLoad) isGapLoss(s *segment, end, next int64) bool {
	mayLackWrites := r.lostMemory || r.failed
	switch {
	case r.hasOrphanIn(end, next), r.clean && r.txnChecksums.hasBetween(end-1, next):
		return true
	case r.gapsBelow >= 0:
		// A truncation lowers gapsBelow and the recovery point before it removes the later segments, so a kill can leave their gaps
		// behind. It has voided the progress note by then, and all such gaps lie below the dense offset.
		mayBeTruncation := !r.clean && !mayLackWrites && r.note == nil && end >= r.syncedEnd() && next <= r.denseFrom
		return next > r.gapsAllowedBelow() && !mayBeTruncation
	}
	// If it is unknown which gaps are losses, an empty segment counts as one unless compaction may have left it.
	return mayLackWrites && next > r.recoveryPoint && s.size.Load() == 0 && !r.compacted && !r.log.config.Load().Compact
}

// gapsAllowedBelow returns the offset up to which a segment may begin after a gap. See gaps.go and dense.go.
func (r *logLoad) gapsAllowedBelow() int64 {
	return max(r.gapsBelow, min(r.recoveryPoint, r.denseFrom))
}

// hasOrphanIn reports whether an index or an entry of the inventory has outlasted a segment that began in the offsets [from, to).
func (r *logLoad) hasOrphanIn(from, to int64) bool {
	return slices.ContainsFunc(r.orphans, func(base int64) bool { return from <= base && base < to })
}

// mayHaveRemoved reports whether a crash explains that a segment has an index and no .log file: the crash has interrupted its creation,
// its deletion or compaction.
func (r *logLoad) mayHaveRemoved(base int64) bool {
	return !r.clean && (base >= r.recoveryPoint || r.compacted || slices.Contains(r.deletedLogs, segmentName(base, logSuffix+deletedSuffix)))
}

// mayLackBatches reports whether the list of files alone suggests a loss between the beginning of segment s and the next segment. A start
// does not open the other old segments, so a gap behind them is found by the first reader or by the background check.
// That would be too late for a missing segment with aborts, because readers get the aborted records before they reach the gap.
func (r *logLoad) mayLackBatches(s *segment, next int64) bool {
	if r.txnChecksums.hasBetween(s.baseOffset, next) { // after a crash, compaction may have merged that segment into s
		if end, err := r.log.endOfSegment(s); err != nil || (end < next && r.isGapLoss(s, end, next)) {
			return true
		}
	}
	return r.hasOrphanIn(s.baseOffset, next) || (s.size.Load() == 0 && r.gapsBelow >= 0 && next > r.gapsAllowedBelow())
}

// keepHole notes the hole behind r.segments[i], which ends at the offset to. If no segment begins there, it adds one. The journal may
// have later batches, which then go into that segment.
func (r *logLoad) keepHole(i int, e segmentEnding, to int64, cause error) error {
	// The note comes first. After a crash between the two steps, the new segment would otherwise hide that the end was lost.
	if err := r.noteLoss(r.segments[i], e.next, to, cause); err != nil {
		return err
	}
	if !e.isLast && to == e.limit {
		return nil
	}
	s, err := r.log.newSegmentLocked(r.log.config.Load(), to, r.log.manager.nowMs())
	if err != nil {
		return err
	}
	r.segments = slices.Insert(r.segments, i+1, s)
	r.indexed[to] = true
	return nil
}

// noteHole notes the offsets [from, to) of segment s as damage. cause is nil if the batches have left no bytes.
func (r *logLoad) noteHole(s *segment, from, to int64, cause error) error {
	d := Damage{From: max(from, r.logStart), To: to, File: s.path(r.dir, logSuffix), IsMissing: cause == nil,
		Cause: cmp.Or(cause, errMissingBatches).Error()}
	if d.From >= d.To {
		return nil
	}
	// An abort marker may have been listed as damaged before its segment and its transaction index were lost. noteDamage leaves listed
	// offsets as they are, so they get MayLackAborts here. Otherwise readers would take the transaction for a committed one.
	lacksDoubt := func(known Damage) bool { return !known.mayLackAborts() && known.From < to && from < known.To }
	if d.IsMissing && slices.ContainsFunc(r.log.Damage(), lacksDoubt) {
		if err := r.log.doubtAbortsIn(from, to); err != nil {
			return err
		}
	}
	return r.log.noteDamage(d)
}

var errMissingBatches = errors.New("a segment file is missing or too short")

// replaceMissingFirstSegment gives a log whose oldest segments are missing an empty one in their place, so that their offsets become a
// hole. Otherwise the log would begin later, and as the leader it would make its followers delete the last copies of those records.
func (r *logLoad) replaceMissingFirstSegment() error {
	l := r.log
	start := max(r.logStart, 0)
	// The leader epochs begin where the log began. A young log may have them only in its progress note.
	entries := r.epochs.Entries()
	knowsStart := len(entries) > 0 && r.epochs.WasVerified()
	if len(entries) == 0 && r.note != nil {
		entries, knowsStart = r.note.epochs, len(r.note.epochs) > 0
	}
	if knowsStart {
		start = max(start, entries[0].StartOffset)
	}
	// After a crash it may have neither. Retention and a full truncation write the file of epochs, so a log without that file has deleted
	// nothing yet. Segments that were copied by hand lack the file too, but they come without a topic id, or after a clean shutdown.
	if len(entries) == 0 && len(r.segments) > 0 {
		first := r.segments[0].baseOffset
		wasNeverFlushed := !r.clean && !r.hasEpochs && r.recoveryPoint < first && !l.ProbableTopicID().IsZero()
		knowsStart = wasNeverFlushed || (len(r.journaled) > 0 && r.journaled[0].offset < first)
	}
	// After a crash, the epochs may lag behind retention. A file that retention has renamed shows that. It stays until the start has
	// written the epochs, because another crash may come first.
	mayBeRetention := false
	if len(r.deletedLogs) > 0 {
		base, _, _ := parseSegmentName(r.deletedLogs[0])
		mayBeRetention = !r.clean && len(r.segments) > 0 && max(base, start) < r.segments[0].baseOffset
		if mayBeRetention {
			l.location.Load().dir.scheduleDeletion(l, r.deletedLogs[0], 0)
		} else if err := r.removeLeftover(r.deletedLogs[0]); err != nil {
			return err
		}
	}
	if len(r.segments) == 0 {
		if r.isFirstSegmentInJournal() {
			start = 0
		} else if r.expectedEnd(&segment{baseOffset: start}, 0) <= start {
			return nil
		}
		s, err := r.createFirstSegment(start)
		r.segments = segmentList{s}
		return err
	}
	first := r.segments[0]
	if !r.keepsEnd || !knowsStart || start >= first.baseOffset {
		return nil
	}
	if mayBeRetention {
		if !r.hasOrphanIn(0, first.baseOffset) {
			return nil
		}
		start = max(start, slices.Min(r.orphans))
	}
	s := newSegment(start, l.manager.nowMs())
	if err := r.noteLoss(s, start, first.baseOffset, nil); err != nil {
		return err
	}
	f, err := l.fs().OpenFile(s.path(r.dir, logSuffix), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	r.segments, r.recovered = slices.Insert(r.segments, 0, s), true
	// Retention goes by the time of an empty file, and must not wait for this one longer than for the next segment.
	info, err := l.fs().Stat(first.path(r.dir, logSuffix))
	if err != nil {
		return err
	}
	return l.fs().SetModTime(s.path(r.dir, logSuffix), info.ModTime())
}

// scanAroundHoles is like [Log.scanRange], but leaves out the known damage and the accepted losses.
func (l *Log) scanAroundHoles(segments segmentList, from, to int64, see func(*segment, *batchScanner) error) error {
	list := l.damage.Load()
	if list == nil {
		return l.scanRange(segments, from, to, see)
	}
	intact := []OffsetRange{{from, to}}
	for _, d := range list.Damaged {
		intact = withoutRange(intact, OffsetRange{d.From, d.To})
	}
	for _, accepted := range list.Accepted {
		intact = withoutRange(intact, accepted)
	}
	for _, r := range intact {
		for _, s := range segments[max(0, segments.floor(r.From)):] {
			if max(s.baseOffset, r.From) >= r.To {
				break
			}
			if err := l.scanIntactRange(s, r, see); err != nil {
				return err
			}
		}
	}
	return nil
}

// scanIntactRange calls see for the batches of a segment that have the offsets of r. The index may lead into the hole before them, so a
// verifier finds the first one.
func (l *Log) scanIntactRange(s *segment, r OffsetRange, see func(*segment, *batchScanner) error) error {
	if s.size.Load() == 0 {
		return nil
	}
	v, err := l.openVerifier(s)
	if err != nil {
		return err
	}
	defer v.close()
	v.onlyFinds = true
	if err := v.seek(r.From); err != nil {
		return err
	}
	found, err := v.advance(r.From)
	if damage, isDamaged := errors.AsType[*DamageError](err); isDamaged {
		if damage.From >= r.To {
			return nil
		}
		return v.corrupt(v.pos, errors.New(damage.Cause)) // it is not in the list yet
	}
	if !found {
		return err
	}
	scan := l.manager.longScanners.Get().(*batchScanner)
	defer l.manager.longScanners.Put(scan)
	scan.reset(v.file, v.open.path, v.header.pos, v.size)
	for {
		if more, err := scan.scan(); !more || scan.header.baseOffset >= r.To {
			return err
		}
		// The header behind the range is bad.
		if err := see(s, scan); err != nil || scan.header.lastOffset+1 >= r.To {
			return err
		}
	}
}

// noteDamageFromLocked verifies the log from offset to its end, and notes the damage.
func (l *Log) noteDamageFromLocked(offset int64) error {
	segments := *l.segments.Load()
	for _, s := range segments[max(0, segments.floor(offset)):] {
		if err := l.verifySegmentLocked(s, offset, func(*batchHeader) {}); err != nil {
			return err
		}
	}
	return nil
}

// verifySegmentLocked verifies a segment from offset on. It notes the damage, and calls see for each intact batch.
func (l *Log) verifySegmentLocked(s *segment, offset int64, see func(*batchHeader)) error {
	if s.size.Load() == 0 {
		return nil
	}
	v, err := l.openVerifier(s)
	if err != nil {
		return err
	}
	defer v.close()
	v.onlyFinds = true
	err = v.seek(offset)
	for more := true; more && err == nil; {
		more, err = v.advance(offset)
		if more {
			see(&v.header)
		} else if damage, isDamaged := errors.AsType[*DamageError](err); isDamaged {
			more, err = true, l.noteDamage(damage.Damage)
		}
	}
	return err
}
