package log

import (
	"fmt"
	"os"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
)

// segmentForAppendLocked returns the segment for an append of size bytes. That is the active segment, or a new one if shouldRollLocked
// requires it. lastOffset is the last offset of the append. firstOffset is its first offset, or a lower bound if the first offset is
// unknown, as for a compressed legacy message set.
func (l *Log) segmentForAppendLocked(cfg *Config, size, firstOffset, lastOffset, maxTimestamp, nowMs int64) (*segment, error) {
	s := l.segments.Load().active()
	roll, err := l.shouldRollLocked(s, cfg, size, lastOffset, maxTimestamp, nowMs)
	if err != nil || !roll {
		return s, err
	}
	return l.rollLocked(cfg, firstOffset, lastOffset, nowMs)
}

// shouldRollLocked reports whether an append of size bytes needs a new segment instead of the active segment s. It does if s would become
// too large, is too old, has a full index, cannot hold lastOffset, or ends with an unreadable page.
func (l *Log) shouldRollLocked(s *segment, cfg *Config, size, lastOffset, maxTimestamp, nowMs int64) (bool, error) {
	have := s.size.Load()
	if !s.canHoldOffset(lastOffset) || (have > 0 && s.hasUnreadableEnd) {
		return true, nil
	}
	// If the broker has too many segments, a small segment is not rolled, whatever the topic's settings say; see segment_limit.go.
	if have < minCrowdedSegmentSize && l.isCrowded() {
		return false, nil
	}
	if have > 0 && have > cfg.SegmentSize-size {
		return true, nil
	}
	if have > 0 {
		waited, err := l.segmentAgeMsLocked(s, maxTimestamp, nowMs)
		if err != nil {
			return false, err
		}
		if waited > cfg.rollAge().Milliseconds()-s.jitter {
			return true, nil
		}
	}
	if have == 0 && s.open.Load() == nil {
		return cfg.MaxIndexSize < index.OffsetEntrySize, nil
	}
	_, x, err := l.openForAppendLocked(s)
	if err != nil {
		return false, err
	}
	// One slot of the time index stays free for the entry that finishIndexesLocked adds.
	return int64(x.offsets.Count()) >= cfg.MaxIndexSize/index.OffsetEntrySize ||
		int64(x.times.Count()) >= cfg.MaxIndexSize/index.TimeEntrySize-1, nil
}

// RollIfOverdue implements [CleanableLog]. It rolls the active segment if that is older than max.compaction.lag.ms. The cleaner
// never compacts the active segment, so otherwise the last records of an idle log would stay uncompacted until the next append.
//
// It rolls at most once in each max.compaction.lag.ms. If a producer writes old timestamps, each new segment is overdue at once,
// and would otherwise keep the cleaner busy.
func (l *Log) RollIfOverdue(nowMs int64) {
	cfg := l.config.Load()
	if cfg.MaxCompactLag <= 0 || cfg.MaxCompactLag == Forever || cfg.MinCompactLag == Forever {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s, lagMs := l.segments.Load().active(), cfg.MaxCompactLag.Milliseconds()
	hasJustRolled := l.overdueRollMs <= nowMs && nowMs-l.overdueRollMs <= lagMs
	isTooSmall := s.size.Load() == 0 || (s.size.Load() < minCrowdedSegmentSize && l.isCrowded())
	isDamaged := l.Err() != nil || l.missing != 0
	if isDamaged || hasJustRolled || isTooSmall {
		return
	}
	ageMs, err := l.segmentAgeMsLocked(s, nowMs, nowMs)
	if err == nil && ageMs > lagMs {
		_, err = l.rollLocked(cfg, 0, 0, l.manager.nowMs())
		if err == nil {
			l.overdueRollMs = nowMs
		}
	}
	if err != nil {
		_ = l.fail("roll a segment", err) // it reports the error
	}
}

// segmentAgeMsLocked returns the age of the segment in milliseconds. It uses the timestamps of the records if they
// have any, so that replicas roll at the same offsets.
func (l *Log) segmentAgeMsLocked(s *segment, maxTimestamp, nowMs int64) (int64, error) {
	first, err := l.firstTimestampLocked(s)
	if err != nil {
		return 0, err
	}
	if first >= 0 {
		return maxTimestamp - first, nil
	}
	return nowMs - s.created, nil
}

// firstTimestampLocked is the max timestamp of the first batch of a segment that is not
// empty.
func (l *Log) firstTimestampLocked(s *segment) (int64, error) {
	if s.firstTimestamp != timestampUnknown {
		return s.firstTimestamp, nil
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return 0, err
	}
	defer o.file.release()
	scan := l.manager.pooledScanner()
	defer l.manager.scanners.Put(scan)
	scan.reset(o.file.f, o.path, 0, s.size.Load())
	ok, err := scan.scan()
	if err != nil {
		if !isCorruptBatch(err) {
			return 0, err
		}
		ok = false // fall back to the segment's creation time; reads of the batch report the error
	}
	s.firstTimestamp = noTimestamp
	if ok {
		s.firstTimestamp = scan.header.maxTime
	}
	return s.firstTimestamp, nil
}

// rollLocked closes the active segment and begins another one, for batches from firstOffset to lastOffset. A roll is
// part of an append, so it does not wait for the disk: the closed segment and the snapshot are flushed in the background.
func (l *Log) rollLocked(cfg *Config, firstOffset, lastOffset, nowMs int64) (*segment, error) {
	segments := *l.segments.Load()
	active := segments.active()
	base, err := l.nextSegmentBaseLocked(firstOffset, lastOffset)
	if err != nil {
		return nil, err
	}
	if active.baseOffset >= base {
		if active.size.Load() == 0 {
			// If segment.index.bytes is too small for a single entry, even an empty segment has a full index, and asks for a roll. A new
			// segment would be no better, so keep this one.
			return active, nil
		}
		return nil, fmt.Errorf("roll a segment at %d of %v: the active one begins at %d", base, l.partition, active.baseOffset)
	}
	producers, err := l.producersLocked()
	if err != nil {
		return nil, err
	}
	if err := l.finishIndexesLocked(active); err != nil {
		return nil, err
	}
	s, err := l.newSegmentLocked(cfg, base, nowMs)
	if err != nil {
		return nil, err
	}
	l.setSegmentsLocked(append(slices.Clip(segments), s))
	l.manager.rolls.Add(1)

	// Take a snapshot at the base of each segment, so that recovery never needs to replay older segments.
	producers.SetEndOffset(base)
	if err := l.takeProducerSnapshotLocked(producers); err != nil {
		return nil, err
	}
	l.snapshotBytes = 0
	if l.highWatermark.Load() > l.logEndOffset.Load() {
		l.setHighWatermarkLocked(l.logEndOffset.Load())
	}
	l.location.Load().dir.flusher.requestFlush(l, base)
	l.manager.opts.Logger.Info("rolled new log segment", "partition", l.partition, "offset", base)
	return s, nil
}

// newSegmentLocked begins a segment at base, and removes files that an earlier segment has left under its name. Unless
// base is 0 it creates the .log file at once: the file name records where the log ends, even if retention deletes all
// other segments before anything is appended here. The index files are created later.
func (l *Log) newSegmentLocked(cfg *Config, base, nowMs int64) (*segment, error) {
	s := newSegment(base, nowMs)
	s.jitter = l.manager.segmentRollJitter(cfg)
	dir := l.Dir()
	for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix} {
		if err := removeIfExists(l.fs(), s.path(dir, suffix)); err != nil {
			return nil, err
		}
	}
	if base == 0 {
		return s, nil
	}
	f, err := l.fs().OpenFile(s.path(dir, logSuffix), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	l.nameChanges.Add(1)
	return s, f.Close()
}

// setSegmentsLocked publishes a new list of segments.
func (l *Log) setSegmentsLocked(segments segmentList) {
	l.endVersion.Add(1)
	l.segments.Store(&segments)
	l.endVersion.Add(1)
}

// finishIndexesLocked completes the indexes of a segment that will not be appended to again. It adds the segment's largest
// timestamp to the time index, writes both indexes, and drops them from memory. It has nothing to do with encryption.
func (l *Log) finishIndexesLocked(s *segment) error {
	_, x, err := l.openForAppendLocked(s)
	if err != nil {
		return err
	}
	x.maybeAppendTimeEntry(s)
	o := s.open.Load()
	if err := o.writeIndexes(); err != nil {
		return err
	}
	o.indexes.Store(nil)
	return nil
}
