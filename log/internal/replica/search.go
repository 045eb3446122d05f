package replica

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Special timestamp values for [Log.OffsetForClient].
const (
	TimestampLatest                int64 = -1
	TimestampEarliest              int64 = -2
	TimestampMax                   int64 = -3 // the record with the largest timestamp (KIP-734)
	TimestampEarliestLocal         int64 = -4 // KIP-405; the same as earliest without tiered storage
	TimestampLatestTiered          int64 = -5 // KIP-1005; finds no offset without tiered storage
	TimestampEarliestPendingUpload int64 = -6 // KIP-1023; finds no offset without tiered storage
)

// offsetForTimestamp finds the first local record whose timestamp is at or after timestamp and whose offset is below the limit
// that upTo selects. It also handles the special values such as TimestampLatest. If there is no match, Offset is -1.
func (l *Log) offsetForTimestamp(timestamp int64, upTo segment.UpTo, codecs protocol.CodecUser) (segment.TimestampOffset, error) {
	none := segment.NoTimestampOffset
	if err := l.Err(); err != nil {
		return none, err
	}
	end := l.LogEndOffset()
	limit := min(l.limitFor(upTo, end), end)
	switch timestamp {
	case TimestampLatest:
		return segment.TimestampOffset{Timestamp: -1, Offset: limit, LeaderEpoch: l.LatestEpoch()}, nil
	case TimestampEarliest, TimestampEarliestLocal:
		start := l.LocalStartOffset()
		return segment.TimestampOffset{Timestamp: -1, Offset: start, LeaderEpoch: l.EpochForOffset(start)}, nil
	case TimestampLatestTiered, TimestampEarliestPendingUpload:
		return none, nil
	}
	found, err := l.retryRead(func(seen segment.ReaderView) (segment.TimestampOffset, error) {
		if timestamp == TimestampMax {
			return l.files.RecordWithMaxTimestamp(*seen.Segments, codecs)
		}
		return l.files.FirstRecordFromTimestamp(*seen.Segments, timestamp, codecs)
	})
	if err == nil {
		err = l.checkNoDamageBefore(found.Offset, limit, timestamp == TimestampMax)
	}
	if err != nil || found.Offset >= limit {
		return none, l.files.Fail("search by timestamp", err)
	}
	return found, nil
}

// checkNoDamageBefore returns a [segment.DamageError] if damaged records could be the true result of a search that has found offset. Their
// timestamps are unknown, and a consumer that began at offset would skip them. For the largest timestamp, later damage counts too.
func (l *Log) checkNoDamageBefore(offset, limit int64, isForMax bool) error {
	// The search passes a segment by its largest timestamp, and does not notice if the segment is short or the next one is missing.
	if offset > l.LocalStartOffset() {
		data, err := l.ReadLocal(offset-1, 1, segment.UpToLogEnd, true)
		data.Region.Release()
		if err != nil && !errors.Is(err, protocol.ErrOffsetOutOfRange) {
			return err
		}
	}
	if offset >= 0 && !isForMax {
		limit = min(limit, offset)
	}
	return l.files.DamageErrorIn(0, limit)
}

// OffsetForClient is [Log.offsetForTimestamp] for all offsets from [Log.LogStartOffset] on. The error may be a [PendingError]. The
// argument codecs names the principal, and bounds the memory of the batches that the search reads; see [Log.Codecs].
func (l *Log) OffsetForClient(timestamp int64, upTo segment.UpTo, codecs protocol.CodecUser) (segment.TimestampOffset, error) {
	// The log comes first: records that leave it during the search are then below localStart.
	local, err := l.offsetForTimestamp(timestamp, upTo, codecs)
	localStart := l.LocalStartOffset()
	store, remote := l.remotePart()
	if err != nil || (remote.End == 0 && !l.Config().RemoteStorage) {
		return local, err
	}
	at := func(offset int64) (segment.TimestampOffset, error) {
		return segment.TimestampOffset{Timestamp: -1, Offset: offset, LeaderEpoch: l.epochsWithRemote().EpochForOffset(offset)}, nil
	}
	earliest := remote.earliest(localStart)
	switch timestamp {
	case TimestampLatest, TimestampEarliestLocal:
		return local, nil
	case TimestampEarliest:
		return at(earliest)
	case TimestampLatestTiered:
		return at(remote.End - 1)
	case TimestampEarliestPendingUpload:
		if max(remote.End, earliest) >= l.LogEndOffset() {
			return segment.NoTimestampOffset, nil
		}
		return at(max(remote.End, earliest))
	}
	if earliest >= l.LogEndOffset() {
		return segment.NoTimestampOffset, nil // the segment of the expired records may still be on the disk
	}
	if earliest >= localStart {
		return local, nil
	}
	var found segment.TimestampOffset
	s := remoteSearch{log: l, store: store, start: earliest, end: localStart, codecs: codecs}
	if timestamp == TimestampMax {
		found, err = s.recordWithMaxTimestamp(max(local.Timestamp, 0))
	} else {
		found, err = s.firstRecordFrom(timestamp)
	}
	if err == ErrGapBeforeLog && local.Offset != localStart { //nolint:errorlint // only the bare error means that nothing else has failed
		return local, nil // the first local record is too old already, so the missing ones before it count as too old
	}
	if found.Offset < 0 {
		return local, err
	}
	return found, err
}

// remoteSearch searches the remote segments for a record at an offset from start to below end.
type remoteSearch struct {
	log        *Log
	store      Remote
	start, end int64
	codecs     protocol.CodecUser
}

func (s remoteSearch) firstRecordFrom(timestamp int64) (segment.TimestampOffset, error) {
	for from := s.start; from < s.end; {
		block, err := s.store.Block(s.log, from, timestamp, s.codecs.Principal)
		if block == nil {
			return segment.NoTimestampOffset, err
		}
		found, err := s.searchBlock(block, timestamp, from)
		if err != nil || (found.Offset >= 0 && found.Offset < s.end) {
			return found, err
		}
		from = block.EndOffset
	}
	return segment.NoTimestampOffset, nil
}

// recordWithMaxTimestamp finds nothing if the largest timestamp is below least.
func (s remoteSearch) recordWithMaxTimestamp(least int64) (segment.TimestampOffset, error) {
	largest := max(least, s.store.MaxTimestamp(s.log))
	if found, err := s.firstRecordFrom(largest); err != nil || found.Offset >= 0 || largest == least {
		return found, err
	}
	// That record is deleted. Of the blocks that remain, only the first can have deleted records.
	block, err := s.store.Block(s.log, s.start, least, s.codecs.Principal)
	if block == nil {
		return segment.NoTimestampOffset, err
	}
	if largest, err = s.maxTimestampFrom(block); err != nil {
		return segment.NoTimestampOffset, err
	}
	return s.firstRecordFrom(max(least, largest))
}

// maxTimestampFrom returns the largest timestamp of the remote segments from s.start on, which lies in block. It releases the block.
func (s remoteSearch) maxTimestampFrom(block *RemoteBlock) (largest int64, err error) {
	o, largest := s.log.files.OpenBlock(block.Object, block.Batches, block.Release), block.LaterTimestamp
	defer o.File.Release()
	for h := (segment.Header{}); err == nil && h.End() < int64(len(block.Batches)); {
		switch h, err = block.header(h.End()); {
		case err != nil, h.LastOffset < s.start:
		case h.BaseOffset >= s.start:
			largest = max(largest, h.MaxTime)
		default:
			err = s.log.files.WalkBatch(o, h, s.codecs, func(r *protocol.Record) error {
				if r.Offset >= s.start {
					largest = max(largest, r.Timestamp)
				}
				return nil
			})
		}
	}
	return largest, err
}

// searchBlock finds the first record of a block that has at least the given timestamp and offset. It releases the block.
func (s remoteSearch) searchBlock(block *RemoteBlock, timestamp, from int64) (found segment.TimestampOffset, err error) {
	o := s.log.files.OpenBlock(block.Object, block.Batches, block.Release)
	defer o.File.Release()
	found = segment.NoTimestampOffset
	for h := (segment.Header{}); err == nil && found.Offset < 0 && h.End() < int64(len(block.Batches)); {
		if h, err = block.header(h.End()); err == nil && h.MaxTime >= timestamp && h.LastOffset >= from {
			found, err = s.log.files.SearchBatch(o, h, timestamp, from, s.codecs)
		}
	}
	return found, err
}

// SegmentOffsetsBefore serves ListOffsets v0. It returns at most maxCount offsets, newest first: the base offsets of
// the segments whose files were not written after timestamp, preceded by the log end offset if timestamp is not in the
// past. TimestampLatest selects all of these offsets and TimestampEarliest only the oldest. Offsets above the limit
// that upTo names are replaced by one entry with the limit.
func (l *Log) SegmentOffsetsBefore(timestamp int64, maxCount int, upTo segment.UpTo) ([]int64, error) {
	if maxCount < 0 {
		return nil, protocol.Errorf(protocol.ErrUnknownServerError, "invalid maximum number of offsets: %d", maxCount)
	}
	segments, end, activeSize := l.files.SegmentsAndEnd()
	start := l.LocalStartOffset()
	type place struct{ offset, time int64 }
	places := make([]place, 0, len(segments)+1)
	if earliest := l.LogStartOffset(); earliest < start {
		places = append(places, place{earliest, 0}) // the remote segments count as one old segment
	}
	for _, s := range segments {
		modified := l.files.NowMs()
		switch info, err := l.files.FS.Stat(s.Path(l.Dir(), segment.LogSuffix)); {
		case err == nil:
			modified = info.ModTime().UnixMilli()
		case !errors.Is(err, fs.ErrNotExist): // a segment that was just deleted counts as just written
			return nil, l.files.Fail("read the time", err)
		}
		places = append(places, place{max(s.BaseOffset, start), modified})
	}
	if activeSize > 0 {
		places = append(places, place{end, l.files.NowMs()})
	}
	last := len(places) - 1
	switch timestamp {
	case TimestampLatest:
	case TimestampEarliest:
		last = 0
	default:
		for last >= 0 && places[last].time > timestamp {
			last--
		}
	}
	limit := l.limitFor(upTo, end)
	offsets := []int64{}
	capped := false
	for ; last >= 0 && maxCount > 0; last, maxCount = last-1, maxCount-1 {
		offset := places[last].offset
		if offset > limit {
			if capped {
				continue
			}
			offset, capped = limit, true
		}
		offsets = append(offsets, offset)
	}
	return offsets, nil
}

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
	found, err := l.retryRead(func(segment.ReaderView) (NextRecord, error) {
		s := recordSearch{log: l, end: l.HighWatermark(), left: MaxSkippedBatches}
		segments := l.files.Segments() // after the high watermark, so that they have all offsets below it
		s.Offset = max(offset, l.LocalStartOffset())
		if err := s.run(segments); err != nil {
			return NextRecord{}, err
		}
		return s.NextRecord, nil
	})
	return found, l.files.Fail("search for a record", err)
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
	scan, err := s.log.files.OpenScanner(segments[0])
	if err != nil {
		return err
	}
	defer scan.Release()
	if err := scan.Open.SeekScannerToOffset(scan, max(s.Offset, segments[0].BaseOffset), size); err != nil {
		return err
	}
	for ; !s.isOver(); s.left-- {
		ok, err := scan.AdvanceToOffset(s.Offset)
		if !ok || err != nil || scan.Header.BaseOffset >= s.end {
			return err
		}
		isSkipped, err := s.isSkipped(segments, scan)
		if err == nil && !isSkipped {
			err = s.searchBatch(scan)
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
func (s *recordSearch) searchBatch(scan *segment.Scanner) error {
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
	return s.log.files.WalkBatch(scan.Open, scan.Header, s.log.Codecs(""), func(r *protocol.Record) error {
		if r.Offset < s.Offset {
			return nil
		}
		s.NextRecord = NextRecord{Offset: r.Offset, TimestampMs: r.Timestamp, IsFound: true}
		return segment.ErrFound
	})
}
