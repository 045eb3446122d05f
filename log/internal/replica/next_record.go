package replica

import (
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// MaxSkippedBatches limits the batches that one call of [Log.NextRecord] examines.
	MaxSkippedBatches = 1000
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
		s := recordSearch{log: l, end: l.HighWatermark(), left: MaxSkippedBatches}
		seen := l.files.CaptureReaderView() // after the high watermark, so that the segments have all offsets below it
		s.Offset = max(offset, l.LocalStartOffset())
		err := s.run(*seen.Segments)
		if err == nil {
			return s.NextRecord, nil
		}
		if !l.changedSince(seen, err) {
			return NextRecord{}, l.files.Fail("search for a record", err)
		}
	}
}

// recordSearch is one attempt of [Log.NextRecord]. Invariant: no record lies between the first offset of the search and Offset.
type recordSearch struct {
	NextRecord
	log  *Log
	end  int64
	left int // batches that it may still examine

	aborted    []index.AbortedTxn // those that overlap the offsets from Offset to below abortedEnd
	abortedEnd int64
}

func (s *recordSearch) isOver() bool { return s.IsFound || s.left == 0 || s.Offset >= s.end }

func (s *recordSearch) run(segments segment.List) error {
	for i := max(0, segments.Floor(s.Offset)); i < len(segments) && !s.isOver(); i++ {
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
func (s *recordSearch) searchFirst(segments segment.List) error {
	size := segments[0].Size.Load()
	if size == 0 {
		return nil
	}
	o, err := s.log.files.Acquire(segments[0], false)
	if err != nil {
		return err
	}
	defer o.File.Release()
	scan := segment.PooledScanner()
	defer scan.Release()
	if err := o.SeekScannerToOffset(scan, max(s.Offset, segments[0].BaseOffset), size); err != nil {
		return err
	}
	for ; !s.isOver(); s.left-- {
		ok, err := scan.AdvanceToOffset(s.Offset)
		if !ok || err != nil || scan.Header.BaseOffset >= s.end {
			return err
		}
		isSkipped, err := s.isSkipped(segments, scan)
		if err == nil && !isSkipped {
			err = s.searchBatch(o, scan)
		}
		if err != nil || s.IsFound {
			return err
		}
		s.Offset = scan.Header.LastOffset + 1
	}
	return nil
}

// isSkipped reports whether the scanner's batch is a marker, is empty, or belongs to an aborted transaction.
func (s *recordSearch) isSkipped(segments segment.List, scan *segment.Scanner) (_ bool, err error) {
	b := &scan.Batch
	switch {
	case scan.Header.Magic < 2:
		return false, nil
	case b.IsControl(), b.RecordCount == 0:
		return true, nil
	case !b.IsTransactional():
		return false, nil
	}
	if b.BaseOffset >= s.abortedEnd {
		const window = 10_000 // offsets for each read of the transaction index
		s.abortedEnd = b.BaseOffset + window
		s.aborted, err = s.log.aborts.collect(segments, b.BaseOffset, s.abortedEnd)
	}
	return slices.ContainsFunc(s.aborted, func(t index.AbortedTxn) bool {
		return t.ProducerID == b.ProducerID && t.FirstOffset <= b.BaseOffset && b.BaseOffset <= t.LastOffset
	}), err
}

// searchBatch reads the records of the scanner's batch only if its header does not have the result.
func (s *recordSearch) searchBatch(o *segment.Handle, scan *segment.Scanner) error {
	b := &scan.Batch
	_, hasHorizon := b.DeleteHorizon() // it takes the place of the first timestamp
	isWhole := scan.Header.Magic >= 2 && b.RecordCount == b.LastOffsetDelta+1 && !hasHorizon
	first := b.BaseTimestamp
	if b.TimestampType() == protocol.LogAppendTime {
		first = b.MaxTimestamp
	}
	if isWhole && (s.Offset <= b.BaseOffset || b.MaxTimestamp-first <= shortBatchMs) {
		s.NextRecord = NextRecord{Offset: max(s.Offset, b.BaseOffset), TimestampMs: first, IsFound: true}
		return nil
	}
	return s.log.files.WalkBatch(o, scan.Header, s.log.Codecs(""), func(r *protocol.Record) error {
		if r.Offset < s.Offset {
			return nil
		}
		s.NextRecord = NextRecord{Offset: r.Offset, TimestampMs: r.Timestamp, IsFound: true}
		return segment.ErrFound
	})
}

// RetentionFigures returns what retention compares with its limits before it deletes the local segment that holds offset: the
// time of that segment, and the size of the later ones.
func (l *Log) RetentionFigures(offset int64) (timeMs, laterBytes int64, err error) {
	segments := l.files.Segments()
	i := max(0, segments.Floor(offset))
	timeMs, err = l.files.MaxTimestampOf(segments[i])
	if err == nil && timeMs < 0 {
		timeMs, err = l.files.LastModified(segments[i])
	}
	return timeMs, segments[i+1:].Size(), err
}
