package log

import (
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// A reader never relies on the offset index or the time index: if one is wrong, unreadable, empty or missing, the reader scans the
// segment. But each further read would scan again, or wait for the same bad sector. So the reader also asks for new indexes, and one
// goroutine builds them from the batches.

// maxDoubtedSegments is how many segments can wait for new indexes. If there are more, later readers ask again.
const maxDoubtedSegments = 64

// doubtIndexes asks for new indexes, once for each time that the segment is opened. It may be called with or without the log's lock.
func (o *openSegment) doubtIndexes(cause string) {
	if o.doubted.Swap(true) {
		return
	}
	select {
	case o.log.manager.doubtedSegments <- o:
		o.log.manager.opts.Logger.Info("an index is of no use, and will be rebuilt from the batches", "partition", o.log.partition,
			"baseOffset", o.segment.baseOffset, "cause", cause)
	default:
		o.doubted.Store(false)
	}
}

// ignoreUnreadableIndex takes the result of a lookup. If the index is unreadable, it returns the result of an index without entries.
func (o *openSegment) ignoreUnreadableIndex(e index.Entry, slot int, err error) (index.Entry, int, error) {
	if !vfs.IsUnreadable(err) {
		return e, slot, err
	}
	o.doubtIndexes(err.Error())
	return index.Entry{}, -1, nil
}

func (m *Manager) runIndexRebuilds(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case o := <-m.doubtedSegments:
			// After other errors the old indexes stay, and readers go on scanning.
			if err := o.log.rebuildIndexes(ctx, o.segment); vfs.IsDiskError(err) {
				_ = o.log.fail("rebuild the indexes", err)
			}
		}
	}
}

// rebuildIndexes replaces the offset index and the time index of s.
//
// It gives up at damage, because the timestamps of those batches are unknown. A search by time would pass them after their repair.
func (l *Log) rebuildIndexes(ctx context.Context, s *segment) error {
	if err := l.rollIfActive(s); err != nil {
		return err
	}
	truncations := l.truncations.Load()
	offsets, times, err := l.indexesFromBatches(ctx, s)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Err() != nil || l.isSegmentGone(s) || l.truncations.Load() != truncations || s == l.segments.Load().active() {
		return errSegmentGone
	}
	// The time index goes first, because a start expects it to cover all batches that the offset index covers.
	if err := vfs.ReplaceFile(l.fs(), s.path(l.Dir(), timeIndexSuffix), times); err != nil {
		return err
	}
	if err := vfs.ReplaceFile(l.fs(), s.path(l.Dir(), indexSuffix), offsets); err != nil {
		return err
	}
	if o := s.open.Load(); o != nil {
		o.cache.Reset()
	}
	return nil
}

// rollIfActive ends the appends to s, so that its batches can be read without the lock.
func (l *Log) rollIfActive(s *segment) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Err(); err != nil || s != l.segments.Load().active() {
		return err
	}
	end := l.LogEndOffset()
	_, err := l.rollLocked(l.Config(), end, end, l.manager.nowMs())
	return err
}

// indexesFromBatches verifies a segment, and returns the contents of its two indexes.
func (l *Log) indexesFromBatches(ctx context.Context, s *segment) (offsets, times []byte, _ error) {
	v, err := l.openVerifier(s)
	if err != nil {
		return nil, nil, err
	}
	defer v.close()
	v.readTo = v.size
	largest, indexedTime, indexedPos := index.Entry{Key: noTimestamp}, int64(noTimestamp), int64(0)
	addTimeEntry := func() {
		if largest.Key > indexedTime {
			times, indexedTime = index.AppendEntry(times, index.TimeEntrySize, largest), largest.Key
		}
	}
	for interval := l.Config().IndexInterval; ; {
		more, err := v.advance(s.baseOffset)
		if !more || ctx.Err() != nil {
			addTimeEntry()
			return offsets, times, errors.Join(err, ctx.Err())
		}
		h := &v.header
		if !s.canHoldOffset(h.lastOffset) {
			return nil, nil, errBatchOffsets
		}
		if h.maxTime > largest.Key {
			largest = index.Entry{Key: h.maxTime, Value: uint32(h.lastOffset - s.baseOffset)}
		}
		if h.pos-indexedPos > interval {
			offsets = index.AppendEntry(offsets, index.OffsetEntrySize, index.Entry{Key: h.lastOffset - s.baseOffset, Value: uint32(h.pos)})
			addTimeEntry()
			indexedPos = h.pos
		}
	}
}
