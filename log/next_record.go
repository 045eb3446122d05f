package log

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxSkippedBatches limits the batches that one call of [Log.NextRecord] examines.
	maxSkippedBatches = 1000
	// shortBatchMs is the span of timestamps up to which the first timestamp of a batch stands for all its records.
	shortBatchMs = 1000
)

// NextRecord is the result of [Log.NextRecord].
type NextRecord struct {
	// Offset is that of the record. Without a record, it is where a later search can go on: the high watermark, or a lower offset
	// if the search has reached its limit.
	Offset      int64
	TimestampMs int64 // -1 if the record has none
	IsFound     bool
}

// NextRecord finds the first local record from offset to below the high watermark. It skips transaction markers, aborted batches,
// and offsets that compaction has emptied. In most cases it reads only batch headers. It never reads the object store.
func (l *Log) NextRecord(offset int64) (NextRecord, error) {
	if err := l.Err(); err != nil {
		return NextRecord{}, err
	}
	for {
		s := recordSearch{log: l, end: l.HighWatermark(), left: maxSkippedBatches}
		seen := l.captureReaderView() // after the high watermark, so that the segments have all offsets below it
		s.Offset = max(offset, l.LocalStartOffset())
		err := s.run(*seen.segments)
		if err == nil {
			return s.NextRecord, nil
		}
		if !l.changedSince(seen, err) {
			return NextRecord{}, l.fail("search for a record", err)
		}
	}
}

// recordSearch is one attempt of [Log.NextRecord]. Invariant: no record lies between the first offset of the search and Offset.
type recordSearch struct {
	NextRecord
	log  *Log
	end  int64
	left int // batches that it may still examine

	aborted    []AbortedTxn // those that overlap the offsets from Offset to below abortedEnd
	abortedEnd int64
}

func (s *recordSearch) isOver() bool { return s.IsFound || s.left == 0 || s.Offset >= s.end }

func (s *recordSearch) run(segments segmentList) error {
	for i := max(0, segments.floor(s.Offset)); i < len(segments) && !s.isOver(); i++ {
		if err := s.searchFirst(segments[i:]); err != nil {
			return err
		}
	}
	if !s.isOver() {
		s.Offset = s.end
	}
	return nil
}

// searchFirst searches the first of the segments. The others may have the markers of its transactions.
func (s *recordSearch) searchFirst(segments segmentList) error {
	size := segments[0].size.Load()
	if size == 0 {
		return nil
	}
	o, err := s.log.acquireSegment(segments[0], false)
	if err != nil {
		return err
	}
	defer o.file.release()
	scan := s.log.manager.pooledScanner()
	defer s.log.manager.scanners.Put(scan)
	if err := o.seekScannerToOffset(scan, max(s.Offset, segments[0].baseOffset), size); err != nil {
		return err
	}
	for ; !s.isOver(); s.left-- {
		ok, err := scan.advanceToOffset(s.Offset)
		if !ok || err != nil || scan.header.baseOffset >= s.end {
			return err
		}
		isSkipped, err := s.isSkipped(segments, scan)
		if err == nil && !isSkipped {
			err = s.searchBatch(o, scan)
		}
		if err != nil || s.IsFound {
			return err
		}
		s.Offset = scan.header.lastOffset + 1
	}
	return nil
}

// isSkipped reports whether the scanner's batch is a marker, is empty, or belongs to an aborted transaction.
func (s *recordSearch) isSkipped(segments segmentList, scan *batchScanner) (_ bool, err error) {
	b := &scan.batch
	switch {
	case scan.header.magic < 2:
		return false, nil
	case b.IsControl(), b.RecordCount == 0:
		return true, nil
	case !b.IsTransactional():
		return false, nil
	}
	if b.BaseOffset >= s.abortedEnd {
		const window = 10_000 // offsets for each read of the transaction index
		s.abortedEnd = b.BaseOffset + window
		s.aborted, err = s.log.collectAborted(segments, b.BaseOffset, s.abortedEnd)
	}
	return slices.ContainsFunc(s.aborted, func(t AbortedTxn) bool {
		return t.ProducerID == b.ProducerID && t.FirstOffset <= b.BaseOffset && b.BaseOffset <= t.LastOffset
	}), err
}

// searchBatch reads the records of the scanner's batch only if its header does not have the result.
func (s *recordSearch) searchBatch(o *openSegment, scan *batchScanner) error {
	b := &scan.batch
	_, hasHorizon := b.DeleteHorizon() // it takes the place of the first timestamp
	isWhole := scan.header.magic >= 2 && b.RecordCount == b.LastOffsetDelta+1 && !hasHorizon
	first := b.BaseTimestamp
	if b.TimestampType() == protocol.LogAppendTime {
		first = b.MaxTimestamp
	}
	if isWhole && (s.Offset <= b.BaseOffset || b.MaxTimestamp-first <= shortBatchMs) {
		s.NextRecord = NextRecord{Offset: max(s.Offset, b.BaseOffset), TimestampMs: first, IsFound: true}
		return nil
	}
	return s.log.walkBatch(o, scan.header, s.log.Codecs(""), func(r *protocol.Record) error {
		if r.Offset < s.Offset {
			return nil
		}
		s.NextRecord = NextRecord{Offset: r.Offset, TimestampMs: r.Timestamp, IsFound: true}
		return errFound
	})
}

// RetentionFigures returns what retention compares with its limits before it deletes the local segment that holds offset: the
// time of that segment, and the size of the later ones.
func (l *Log) RetentionFigures(offset int64) (timeMs, laterBytes int64, err error) {
	segments := *l.segments.Load()
	i := max(0, segments.floor(offset))
	timeMs, err = l.maxTimestampOf(segments[i])
	if err == nil && timeMs < 0 {
		timeMs, err = l.lastModified(segments[i])
	}
	return timeMs, segments[i+1:].size(), err
}
