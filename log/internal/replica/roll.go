package replica

import (
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// segmentForAppendLocked returns the segment for an append of size bytes. That is the active segment, or a new one if shouldRollLocked
// requires it. lastOffset is the last offset of the append. firstOffset is its first offset, or a lower bound if the first offset is
// unknown, as for a compressed legacy message set.
func (l *Log) segmentForAppendLocked(cfg *segment.Config, size, firstOffset, lastOffset, maxTimestamp, nowMs int64) (*segment.Segment, error) {
	s := l.files.Segments().Active()
	roll, err := l.shouldRollLocked(s, cfg, size, lastOffset, maxTimestamp, nowMs)
	if err != nil || !roll {
		return s, err
	}
	return l.rollLocked(firstOffset, lastOffset, nowMs)
}

// shouldRollLocked reports whether an append of size bytes needs a new segment instead of the active segment s. It does if s would become
// too large, is too old, has a full index, cannot hold lastOffset, or ends with an unreadable page.
func (l *Log) shouldRollLocked(s *segment.Segment, cfg *segment.Config, size, lastOffset, maxTimestamp, nowMs int64) (bool, error) {
	have := s.Size.Load()
	if !s.CanHoldOffset(lastOffset) || (have > 0 && s.HasUnreadableEnd) {
		return true, nil
	}
	// If the broker has too many segments, a small segment is not rolled, whatever the topic's settings say; see [Shared].SegmentsPerLog.
	if have < MinCrowdedSegmentSize && l.isCrowded() {
		return false, nil
	}
	if have > 0 && have > cfg.SegmentSize-size {
		return true, nil
	}
	if have > 0 {
		waited, err := l.files.SegmentAgeMsLocked(s, maxTimestamp, nowMs)
		if err != nil {
			return false, err
		}
		if waited > cfg.RollAge().Milliseconds()-s.Jitter {
			return true, nil
		}
	}
	if have == 0 && s.Open.Load() == nil {
		return cfg.MaxIndexSize < index.OffsetEntrySize, nil
	}
	_, x, err := l.files.OpenForAppendLocked(s)
	if err != nil {
		return false, err
	}
	// One slot of the time index stays free for the entry that FinishIndexesLocked adds.
	return int64(x.Offsets.Count()) >= cfg.MaxIndexSize/index.OffsetEntrySize ||
		int64(x.Times.Count()) >= cfg.MaxIndexSize/index.TimeEntrySize-1, nil
}

// rollLocked closes the active segment and begins another one, for batches from firstOffset to lastOffset. A roll is
// part of an append, so it does not wait for the disk: the closed segment and the snapshot are flushed in the background.
func (l *Log) rollLocked(firstOffset, lastOffset, nowMs int64) (*segment.Segment, error) {
	segments := l.files.Segments()
	active := segments.Active()
	base, err := l.files.NextSegmentBaseLocked(firstOffset, lastOffset)
	if err != nil {
		return nil, err
	}
	if active.BaseOffset >= base {
		if active.Size.Load() == 0 {
			// If segment.index.bytes is too small for a single entry, even an empty segment has a full index, and asks for a roll. A new
			// segment would be no better, so keep this one.
			return active, nil
		}
		return nil, fmt.Errorf("roll a segment at %d of %v: the active one begins at %d", base, l.files.Partition, active.BaseOffset)
	}
	producers, err := l.producers.StateLocked()
	if err != nil {
		return nil, err
	}
	if err := l.files.FinishIndexesLocked(active); err != nil {
		return nil, err
	}
	s, err := l.files.NewSegmentLocked(base, nowMs)
	if err != nil {
		return nil, err
	}
	l.files.SetSegmentsLocked(append(slices.Clip(segments), s))
	l.node.Rolls.Add(1)

	// Take a snapshot at the base of each segment, so that recovery never needs to replay older segments.
	producers.SetEndOffset(base)
	if err := l.producers.TakeSnapshotLocked(producers); err != nil {
		return nil, err
	}
	l.producers.SnapshotBytes = 0
	if l.HighWatermark() > l.LogEndOffset() {
		l.producers.SetHighWatermarkLocked(l.LogEndOffset())
	}
	l.disk.FlushInBackground(base)
	l.files.Logger.Info("rolled new log segment", "partition", l.files.Partition, "offset", base)
	return s, nil
}

// rollAtEndLocked ends the appends to the active segment, so that its batches can be read without the lock.
func (l *Log) rollAtEndLocked() error {
	end := l.LogEndOffset()
	_, err := l.rollLocked(end, end, l.files.NowMs())
	return err
}

// RollIfOld rolls the active segment if a record with the present time would roll it.
func RollIfOld(l *Log) error {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if l.Err() != nil || l.files.Segments().Active().Size.Load() == 0 {
		return nil
	}
	nowMs, end := l.files.NowMs(), l.LogEndOffset()
	_, err := l.segmentForAppendLocked(l.Config(), 0, end, end, nowMs, nowMs)
	return l.files.Fail("roll a segment", err)
}

// isCrowded reports whether the broker has too many segments, and this log has reached its share of them.
func (l *Log) isCrowded() bool {
	most := l.node.SegmentsPerLog.Load()
	return most > 0 && l.SegmentCount() >= int(most)
}

// MinCrowdedSegmentSize is the size below which a log with too many segments does not roll.
const MinCrowdedSegmentSize = 1 << 20
