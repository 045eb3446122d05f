package log

import (
	"slices"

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
func (l *Log) reloadRecentProducerBatches(p *ProducerStateManager, segments segmentList, below, size int64) error {
	r := p.newRecentBatchCollector()
	if r == nil {
		return nil
	}
	err := l.scanTail(segments, below, size, r.addBatch)
	if isCorruptBatch(err) {
		return nil // not fatal here: a read of that batch will report the corruption
	}
	if err == nil {
		r.applyToProducers()
	}
	return err
}

// scanTail calls the callback for each batch in roughly the last size bytes that precede the offset in the argument below.
// It visits the oldest batch first.
func (l *Log) scanTail(segments segmentList, below, size int64, see func(h *protocol.RecordBatch)) error {
	i := segments.floor(below - 1)
	if i < 0 {
		return nil
	}
	end, err := l.positionOf(segments[i], below, segments[i].size.Load(), -1)
	if err != nil {
		return err
	}
	type span struct {
		segment    *segment
		start, end int64
	}
	var spans []span
	for {
		start := max(0, end-size)
		if start > 0 {
			if start, err = l.indexedPositionAtOrBefore(segments[i], start); err != nil {
				return err
			}
		}
		spans = append(spans, span{segment: segments[i], start: start, end: end})
		size -= end - start
		if size <= 0 || i == 0 {
			break
		}
		i--
		end = segments[i].size.Load()
	}
	for _, s := range slices.Backward(spans) {
		if err := l.scanByteRange(s.segment, s.start, s.end, see); err != nil {
			return err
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
	return int64(e.value), err
}

func (l *Log) scanByteRange(s *segment, start, end int64, see func(h *protocol.RecordBatch)) error {
	if start >= end {
		return nil
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return err
	}
	defer o.file.release()
	scan := l.manager.longScanners.Get().(*batchScanner)
	defer l.manager.longScanners.Put(scan)
	scan.reset(o.file.f, o.path, start, end)
	for {
		ok, err := scan.scan()
		if err != nil || !ok {
			return err
		}
		if scan.header.magic >= 2 {
			see(&scan.batch)
		}
	}
}

// recentBatchCollector gathers the last batches of the producers in a snapshot.
type recentBatchCollector struct {
	of   *producerTable
	seen map[int64]*producer
}

// newRecentBatchCollector returns a recentBatchCollector for the known producers, or nil if there are none.
func (m *ProducerStateManager) newRecentBatchCollector() *recentBatchCollector {
	if m.table == nil || len(m.table.producers) == 0 {
		return nil
	}
	return &recentBatchCollector{of: m.table, seen: make(map[int64]*producer)}
}

// addBatch adds a batch to those gathered for its producer, which are kept in sequence order. If the batch does not continue
// the sequence, the earlier batches are dropped, because they cannot be among the producer's last ones.
func (r *recentBatchCollector) addBatch(h *protocol.RecordBatch) {
	if !h.HasProducerID() || h.IsControl() {
		return
	}
	known := r.of.producers[h.ProducerID]
	if known == nil || known.epoch != h.ProducerEpoch || known.batchCount != 1 || h.LastOffset() > known.lastDataOffset() {
		return
	}
	p := r.seen[h.ProducerID]
	if p == nil {
		p = new(producer)
		r.seen[h.ProducerID] = p
	}
	if p.batchCount > 0 && protocol.IncrementSequence(p.lastSequence(), 1) != h.BaseSequence {
		p.batchCount, p.oldestBatch = 0, 0
	}
	p.addBatch(batchMetadata{
		lastOffset: h.LastOffset(), timestamp: h.MaxTimestamp,
		lastSequence: h.LastSequence(), offsetDelta: h.LastOffsetDelta,
	})
}

// applyToProducers gives each producer the gathered batches, if the last of them is the batch that the snapshot has.
func (r *recentBatchCollector) applyToProducers() {
	for id, p := range r.seen {
		known := r.of.producers[id]
		last, _ := p.lastBatch()
		is, _ := known.lastBatch()
		if last.lastOffset == is.lastOffset && last.lastSequence == is.lastSequence && last.offsetDelta == is.offsetDelta {
			known.batches, known.batchCount, known.oldestBatch = p.batches, p.batchCount, p.oldestBatch
		}
	}
}
