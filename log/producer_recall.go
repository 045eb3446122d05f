package log

import (
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// How many bytes before a producer snapshot are searched for batches that the snapshot lacks. recallSize is enough for five
// batches of the usual size from each of a dozen producers. After a crash, every producer sends all its unacknowledged
// batches again, so the search goes further back.
const (
	recallSize           = 1 << 20
	recallSizeAfterCrash = 16 << 20
)

// reloadRecentProducerBatches completes the state that has just been loaded from a snapshot. A snapshot has only the last batch of each
// producer, but a producer may send its last five batches again. The other four are read from the end of the log below the
// snapshot's offset, at most size bytes back. A producer whose batches lie further back is left with only its last
// batch, which is all that Apache Kafka restores for any producer.
func (l *Log) reloadRecentProducerBatches(p *producer.StateManager, segments segmentList, below, size int64) error {
	err := p.RecallBatches(func(see func(*protocol.RecordBatch)) error { return l.scanTail(segments, below, size, see) })
	if !isCorruptBatch(err) {
		return err
	}
	first := segments.floor(below - 1)
	for ; first > 0 && size > segments[first].size.Load(); first-- {
		size -= segments[first].size.Load()
	}
	defer l.noteUnreplayed(segments[first].baseOffset, below)
	return p.RecallBatches(func(see func(*protocol.RecordBatch)) error {
		return l.scanProducerBatches(segments, segments[first].baseOffset, below, func(_ *segment, h *protocol.RecordBatch, _ []byte) error {
			see(h)
			return nil
		})
	})
}

// scanTail calls the callback for each batch in roughly the last size bytes that precede the offset in the argument below.
// It visits the oldest batch first.
func (l *Log) scanTail(segments segmentList, below, size int64, see func(h *protocol.RecordBatch)) error {
	i := segments.floor(below - 1)
	if i < 0 {
		return nil
	}
	end := segments[i].size.Load()
	var err error
	if !segments.hasBase(below) {
		if end, err = l.positionOf(segments[i], below, end, -1); err != nil {
			return err
		}
	}
	type span struct {
		segment    *segment
		start, end int64
		limit      int64 // the offset at which it ends
	}
	var spans []span
	for limit := below; ; {
		start := max(0, end-size)
		if start > 0 {
			if start, err = l.indexedPositionAtOrBefore(segments[i], start); err != nil {
				return err
			}
		}
		spans = append(spans, span{segment: segments[i], start: start, end: end, limit: limit})
		size -= end - start
		if size <= 0 || i == 0 {
			break
		}
		end, limit = segments[i-1].size.Load(), segments[i].baseOffset
		i--
	}
	for _, s := range slices.Backward(spans) {
		next, err := l.scanByteRange(s.segment, s.start, s.end, see)
		if err != nil {
			return err
		}
		isShort := next != s.limit && s.limit > l.denseOffset() && segments.hasBase(s.limit) // or the next segment is missing
		if isShort || l.damageErrorIn(next, s.limit) != nil {
			return errNoBatch
		}
	}
	return nil
}

// indexedPositionAtOrBefore returns a position at or before pos where a batch begins, from the offset index.
func (l *Log) indexedPositionAtOrBefore(s *segment, pos int64) (int64, error) {
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return 0, err
	}
	defer o.file.release()
	e, _, err := o.lookupPosition(pos)
	return int64(e.Value), err
}

// scanByteRange returns the offset after the last batch that it has seen.
func (l *Log) scanByteRange(s *segment, start, end int64, see func(h *protocol.RecordBatch)) (next int64, _ error) {
	if start >= end {
		return s.baseOffset, nil
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return 0, err
	}
	defer o.file.release()
	scan := l.manager.longScanners.Get().(*batchScanner)
	defer l.manager.longScanners.Put(scan)
	scan.reset(o.file.f, o.path, start, end)
	for next = s.baseOffset; ; next = scan.header.lastOffset + 1 {
		ok, err := scan.scan()
		if err != nil || !ok {
			return next, err
		}
		if scan.header.baseOffset < next {
			return 0, offsetConflictError(o.path, &scan.header, "the lowest possible is", next)
		}
		// A repair that has got only some of the lost batches leaves a gap without bad bytes. A producer may retry a batch of that gap.
		followsKnownBatch := start == 0 || scan.header.pos > start
		if followsKnownBatch && l.damageErrorIn(next, scan.header.baseOffset) != nil {
			return 0, errNoBatch
		}
		if err := scan.checkSmallBatch(); err != nil {
			return 0, err
		}
		if scan.header.magic >= 2 {
			see(&scan.batch)
		}
	}
}

// mayHaveBatchOf reports whether the offsets from from up to end have a batch of a producer, or a damaged batch, which may
// be one.
func (l *Log) mayHaveBatchOf(producerID, from, end int64) (bool, error) {
	// If neither compaction nor retention has reached the offset, a batch that is not there is lost, and a repair will bring it back.
	if from >= max(l.denseOffset(), (*l.segments.Load())[0].baseOffset) || l.damageErrorIn(from, end) != nil {
		return true, nil
	}
	err := l.scanRange(*l.segments.Load(), from, end, func(_ *segment, scan *batchScanner) error {
		if scan.header.magic >= 2 && scan.batch.ProducerID == producerID {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) || isCorruptBatch(err) {
		return true, nil
	}
	return false, err
}
