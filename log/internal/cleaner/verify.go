package cleaner

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Compaction deletes records because of the keys and offsets of other records, and because of the transaction indexes. So it
// verifies all three. A pass that finds damaged batches fails, and the log is compacted again when they are repaired or given up.
// After a wrong transaction index, it is not compacted before the next start.

// verifySegment verifies a whole segment before the pass uses any of its batches, and returns the bytes to leave out. A rewrite would
// otherwise hide what only the neighbors of a batch or the index show, such as a short file.
func (p *cleanerPass) verifySegment(s Segment) ([]segment.ByteRange, error) {
	if lost, isVerified := p.lostBytes[s.BaseOffset()]; isVerified {
		return lost, nil
	}
	lost, err := s.Verify(func(bytes int) error {
		p.slice.Yield()
		if err := p.stopped(); err != nil {
			return err
		}
		return p.throttle(bytes)
	})
	if err != nil {
		return nil, err
	}
	if p.lostBytes == nil {
		p.lostBytes = make(map[int64][]segment.ByteRange)
	}
	p.lostBytes[s.BaseOffset()] = lost
	return lost, nil
}

// BatchVisitor is called with a stored batch and its header.
type BatchVisitor func(h *protocol.RecordBatch, batch []byte) error

// verifyingVisitor returns a visitor for consecutive batches of a segment, which passes them to visit until one is damaged. No
// checksum covers a base offset, but a wrong one that changes the order of records overlaps a neighbor or leaves the segment.
func (p *cleanerPass) verifyingVisitor(s Segment, visit BatchVisitor) BatchVisitor {
	if p.baseOffsets == nil {
		for _, s := range p.log.CleanableSegments() {
			p.baseOffsets = append(p.baseOffsets, s.BaseOffset())
		}
	}
	next, limit := s.BaseOffset(), int64(math.MaxInt64)
	if i, _ := slices.BinarySearch(p.baseOffsets, next+1); i < len(p.baseOffsets) {
		limit = p.baseOffsets[i]
	}
	return func(h *protocol.RecordBatch, batch []byte) error {
		p.slice.Yield()
		if err := protocol.CheckCRC(batch); err != nil {
			return fmt.Errorf("batch at offset %d: %w", h.BaseOffset, err)
		}
		if h.BaseOffset < next || h.LastOffset() >= limit {
			return fmt.Errorf("%w: %d to %d, not within %d to %d", segment.ErrBatchOffsets, h.BaseOffset, h.LastOffset(), next, limit-1)
		}
		next = h.NextOffset()
		return visit(h, batch)
	}
}

// verifyAbortedTxns compares the transaction indexes with the markers in the log, because an index may have been wrong before it got its
// checksum. The rest of the pass uses the verified entries, not the files.
// It reads no batch of a log without aborted transactions.
func (p *cleanerPass) verifyAbortedTxns() error {
	start := p.log.CleanableSegments()[0].BaseOffset()
	aborted, err := p.log.AbortedTxnsIn(start, math.MaxInt64)
	if err != nil || len(aborted) == 0 {
		return err
	}
	v := txnVerifier{start: p.log.LocalStartOffset(), end: p.firstUncleanableOffset, aborted: map[int64][]index.AbortedTxn{}, committed: map[int64]bool{}}
	aborted = slices.DeleteFunc(aborted, func(t index.AbortedTxn) bool { return t.FirstOffset >= v.end })
	from := p.firstDirtyOffset
	v.lost = p.log.AcceptedLosses()
	for _, t := range aborted {
		if slices.ContainsFunc(v.lost, func(r segment.OffsetRange) bool { return r.From <= t.LastOffset && t.LastOffset < r.To }) {
			continue // the entry is all that is left of its marker
		}
		v.aborted[t.ProducerID] = append(v.aborted[t.ProducerID], t)
		from = min(from, t.FirstOffset)
	}
	visit := func(h *protocol.RecordBatch, batch []byte) (err error) {
		if h.IsControl() {
			h, batch, err = p.opener.Open(p.log.Config(), p.partition, h, batch)
		}
		if err != nil {
			return err
		}
		return v.observe(h, batch)
	}
	for _, s := range segmentsIn(p.log.CleanableSegments(), from, math.MaxInt64) {
		err := p.readBatches(s, 0, new(int64), visit, nil)
		if errors.Is(err, segment.ErrStopScan) {
			break
		}
		if err != nil {
			return fmt.Errorf("segment %d: %w", s.BaseOffset(), err)
		}
	}
	for _, txns := range v.aborted {
		return txnMismatchError(txns[0].ProducerID, txns[0].LastOffset)
	}
	p.log = logWithVerifiedTxns{Log: p.log, aborted: aborted}
	return nil
}

// txnVerifier checks that each transaction that begins below end has the marker that the transaction indexes predict.
type txnVerifier struct {
	start     int64 // the log start offset; an entry that Apache Kafka has rebuilt need not cover the batches below it
	end       int64
	aborted   map[int64][]index.AbortedTxn // index entries whose markers are still to come, by producer id; no list is empty
	committed map[int64]bool               // producers whose open transaction has a batch that no entry covers
	lost      []segment.OffsetRange        // the accepted losses that are still to come
}

// observe is called for each batch, in log order. It returns segment.ErrStopScan when nothing is left to check.
func (v *txnVerifier) observe(h *protocol.RecordBatch, batch []byte) error {
	for len(v.lost) > 0 && v.lost[0].From <= h.BaseOffset {
		v.lost = v.lost[1:]
		clear(v.committed) // their markers may be lost
	}
	if h.BaseOffset >= v.end && len(v.aborted)+len(v.committed) == 0 {
		return segment.ErrStopScan
	}
	if !h.IsTransactional() || h.RecordCount <= 0 {
		return nil
	}
	entries := v.aborted[h.ProducerID]
	isCovered := len(entries) > 0 && entries[0].FirstOffset <= h.LastOffset()
	if !h.IsControl() {
		if !isCovered && h.LastOffset() >= v.start && h.BaseOffset < v.end {
			v.committed[h.ProducerID] = true
		}
		return nil
	}
	typ, err := producer.ParseControlType(h, batch)
	if err != nil {
		return err
	}
	isAbort := typ == protocol.ControlAbort
	if isAbort && v.committed[h.ProducerID] {
		return txnMismatchError(h.ProducerID, h.BaseOffset)
	}
	delete(v.committed, h.ProducerID)
	switch {
	case !isCovered:
	case !isAbort, entries[0].LastOffset != h.BaseOffset, len(entries) > 1 && entries[1].FirstOffset <= h.BaseOffset:
		return txnMismatchError(h.ProducerID, h.BaseOffset)
	case len(entries) == 1:
		delete(v.aborted, h.ProducerID)
	default:
		v.aborted[h.ProducerID] = entries[1:]
	}
	return nil
}

func txnMismatchError(producerID, offset int64) error {
	return fmt.Errorf("%w: it differs from the markers of producer %d at offset %d. To rebuild it, stop the broker and delete the partition's %s and %s files",
		index.ErrCorruptTxnIndex, producerID, offset, segment.IndexSuffix, segment.TxnIndexSuffix)
}

// logWithVerifiedTxns is a log whose aborted transactions come from memory.
type logWithVerifiedTxns struct {
	Log
	aborted []index.AbortedTxn
}

// AbortedTxnsIn implements [Log].
func (l logWithVerifiedTxns) AbortedTxnsIn(from, to int64) (txns []index.AbortedTxn, _ error) {
	for _, t := range l.aborted {
		if t.LastOffset >= from && t.FirstOffset < to {
			txns = append(txns, t)
		}
	}
	return txns, nil
}
