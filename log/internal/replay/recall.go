package replay

import (
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// How many bytes before a producer snapshot are searched for batches that the snapshot lacks. RecallSize is enough for five
// batches of the usual size from each of a dozen producers. After a crash, every producer sends all its unacknowledged
// batches again, so the search goes further back.
const (
	RecallSize           = 1 << 20
	RecallSizeAfterCrash = 16 << 20
)

// Recall completes the state that has just been loaded from a snapshot. A snapshot has only the last batch of each
// producer, but a producer may send its last five batches again. The other four are read from the end of the log below the
// snapshot's offset, at most size bytes back. A producer whose batches lie further back is left with only its last
// batch, which is all that Apache Kafka restores for any producer.
func (ps *Producers) Recall(p *producer.StateManager, segments segment.List, below, size int64) error {
	err := p.RecallBatches(func(see func(*protocol.RecordBatch)) error { return ps.ScanLastBytes(segments, below, size, see) })
	if !segment.IsCorruptBatch(err) {
		return err
	}
	first := segments.Floor(below - 1)
	for ; first > 0 && size > segments[first].Size.Load(); first-- {
		size -= segments[first].Size.Load()
	}
	defer ps.markUnreplayed(segments[first].BaseOffset, below)
	return p.RecallBatches(func(see func(*protocol.RecordBatch)) error {
		return ps.scanProducerBatches(segments, segments[first].BaseOffset, below, func(_ *segment.Segment, h *protocol.RecordBatch, _ []byte) error {
			see(h)
			return nil
		})
	})
}

// ScanLastBytes calls the callback for each batch in roughly the last size bytes that precede the offset in the argument below.
// It visits the oldest batch first.
func (ps *Producers) ScanLastBytes(segments segment.List, below, size int64, see func(h *protocol.RecordBatch)) error {
	i := segments.Floor(below - 1)
	if i < 0 {
		return nil
	}
	end := segments[i].Size.Load()
	var err error
	if !segments.HasBase(below) {
		if end, err = ps.files.PositionOf(segments[i], below, end, -1); err != nil {
			return err
		}
	}
	type span struct {
		segment    *segment.Segment
		start, end int64
		limit      int64 // the offset at which it ends
	}
	var spans []span
	for limit := below; ; {
		start := max(0, end-size)
		if start > 0 {
			if start, err = ps.indexedPositionAtOrBefore(segments[i], start); err != nil {
				return err
			}
		}
		spans = append(spans, span{segment: segments[i], start: start, end: end, limit: limit})
		size -= end - start
		if size <= 0 || i == 0 {
			break
		}
		end, limit = segments[i-1].Size.Load(), segments[i].BaseOffset
		i--
	}
	for _, s := range slices.Backward(spans) {
		next, err := ps.scanByteRange(s.segment, s.start, s.end, see)
		if err != nil {
			return err
		}
		isShort := next != s.limit && s.limit > ps.files.DenseOffset() && segments.HasBase(s.limit) // or the next segment is missing
		if isShort || ps.files.DamageErrorIn(next, s.limit) != nil {
			return segment.ErrNoBatch
		}
	}
	return nil
}

// indexedPositionAtOrBefore returns a position at or before pos where a batch begins, from the offset index.
func (ps *Producers) indexedPositionAtOrBefore(s *segment.Segment, pos int64) (int64, error) {
	o, err := ps.files.Acquire(s, false)
	if err != nil {
		return 0, err
	}
	defer o.File.Release()
	e, _, err := o.LookupPosition(pos)
	return int64(e.Value), err
}

// scanByteRange returns the offset after the last batch that it has seen.
func (ps *Producers) scanByteRange(s *segment.Segment, start, end int64, see func(h *protocol.RecordBatch)) (next int64, _ error) {
	if start >= end {
		return s.BaseOffset, nil
	}
	o, err := ps.files.Acquire(s, false)
	if err != nil {
		return 0, err
	}
	defer o.File.Release()
	scan := segment.PooledLongScanner()
	defer scan.Release()
	scan.Reset(o.File.Raw, o.Path, start, end)
	for next = s.BaseOffset; ; next = scan.Header.LastOffset + 1 {
		ok, err := scan.Scan()
		if err != nil || !ok {
			return next, err
		}
		if scan.Header.BaseOffset < next {
			return 0, segment.OffsetConflictError(o.Path, &scan.Header, "the lowest possible is", next)
		}
		// A repair that has got only some of the lost batches leaves a gap without bad bytes. A producer may retry a batch of that gap.
		followsKnownBatch := start == 0 || scan.Header.Pos > start
		if followsKnownBatch && ps.files.DamageErrorIn(next, scan.Header.BaseOffset) != nil {
			return 0, segment.ErrNoBatch
		}
		if err := scan.CheckSmallBatch(); err != nil {
			return 0, err
		}
		if scan.Header.Magic >= 2 {
			see(&scan.Batch)
		}
	}
}

// MayHaveBatchOf reports whether the offsets from from up to end have a batch of a producer, or a damaged batch, which may
// be one.
func (ps *Producers) MayHaveBatchOf(producerID, from, end int64) (bool, error) {
	// if neither compaction nor retention has reached the offset, a batch that is not there is lost, and a repair will bring it back.
	if from >= max(ps.files.DenseOffset(), ps.files.Segments()[0].BaseOffset) || ps.files.DamageErrorIn(from, end) != nil {
		return true, nil
	}
	err := ps.files.ScanRange(ps.files.Segments(), from, end, func(_ *segment.Segment, scan *segment.Scanner) error {
		if scan.Header.Magic >= 2 && scan.Batch.ProducerID == producerID {
			return segment.ErrFound
		}
		return nil
	})
	if errors.Is(err, segment.ErrFound) || segment.IsCorruptBatch(err) {
		return true, nil
	}
	return false, err
}
