package log

import (
	"errors"
	"io"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/protocol"
)

// OffsetForTimestamp finds the first record whose timestamp is at or after timestamp and whose offset is below the limit
// that upTo selects. It also handles the special values such as TimestampLatest. If there is no match, Offset is -1.
func (l *Log) OffsetForTimestamp(timestamp int64, upTo UpTo) (TimestampOffset, error) {
	return l.offsetForTimestamp(timestamp, upTo, l.Codecs(""))
}

// offsetForTimestamp is OffsetForTimestamp for a client, whose batches are read and decompressed within the bound of codecs.
func (l *Log) offsetForTimestamp(timestamp int64, upTo UpTo, codecs protocol.CodecUser) (TimestampOffset, error) {
	none := TimestampOffset{Timestamp: -1, Offset: -1, LeaderEpoch: -1}
	if err := l.Err(); err != nil {
		return none, err
	}
	limit := l.logEndOffset.Load()
	switch upTo {
	case UpToHighWatermark:
		limit = min(limit, l.highWatermark.Load())
	case UpToLastStable:
		limit = min(limit, l.LastStableOffset())
	}
	var found TimestampOffset
	var err error
	switch timestamp {
	case TimestampLatest:
		return TimestampOffset{Timestamp: -1, Offset: limit, LeaderEpoch: l.LatestEpoch()}, nil
	case TimestampEarliest, TimestampEarliestLocal:
		start := l.logStartOffset.Load()
		return TimestampOffset{Timestamp: -1, Offset: start, LeaderEpoch: l.EpochForOffset(start)}, nil
	case TimestampLatestTiered, TimestampEarliestPendingUpload:
		return none, nil
	case TimestampMax:
		found, err = l.retrySearch(func(segments segmentList) (TimestampOffset, error) {
			return l.recordWithMaxTimestamp(segments, codecs)
		})
	default:
		found, err = l.retrySearch(func(segments segmentList) (TimestampOffset, error) {
			return l.firstRecordFromTimestamp(segments, timestamp, codecs)
		})
	}
	if err == nil {
		err = l.checkNoDamageBefore(found.Offset, limit, timestamp == TimestampMax)
	}
	if err != nil {
		return none, l.fail("search by timestamp", err)
	}
	if found.Offset >= limit {
		return none, nil
	}
	return found, nil
}

// checkNoDamageBefore returns a [DamageError] if damaged records could be the true result of a search that has found offset. Their
// timestamps are unknown, and a consumer that began at offset would skip them. For the largest timestamp, later damage counts too.
func (l *Log) checkNoDamageBefore(offset, limit int64, isForMax bool) error {
	// The search passes a segment by its largest timestamp, and does not notice if the segment is short or the next one is missing.
	if offset > l.LocalStartOffset() {
		data, err := l.ReadLocal(offset-1, 1, UpToLogEnd, true)
		data.Region.Release()
		if err != nil && !errors.Is(err, protocol.ErrOffsetOutOfRange) {
			return err
		}
	}
	if offset >= 0 && !isForMax {
		limit = min(limit, offset)
	}
	return l.damageErrorIn(0, limit)
}

// retrySearch calls search again if the batches that it read were deleted or truncated during the search.
func (l *Log) retrySearch(search func(segmentList) (TimestampOffset, error)) (TimestampOffset, error) {
	for {
		seen := l.captureReaderView()
		found, err := search(*seen.segments)
		if err == nil || !l.changedSince(seen, err) {
			return found, err
		}
	}
}

var noTimestampOffset = TimestampOffset{Timestamp: -1, Offset: -1, LeaderEpoch: -1}

// recordWithMaxTimestamp finds the first record with the largest timestamp of all.
func (l *Log) recordWithMaxTimestamp(segments segmentList, codecs protocol.CodecUser) (TimestampOffset, error) {
	var in *segment
	largest := int64(noTimestamp)
	for _, s := range segments {
		if s.size.Load() == 0 {
			continue
		}
		t, err := l.maxTimestampOf(s)
		if err != nil {
			return noTimestampOffset, err
		}
		if t > largest {
			in, largest = s, t
		}
	}
	if in == nil {
		return noTimestampOffset, nil
	}
	return l.searchSegment(in, largest, 0, codecs)
}

// firstRecordFromTimestamp finds the first record whose timestamp is not below timestamp.
func (l *Log) firstRecordFromTimestamp(segments segmentList, timestamp int64, codecs protocol.CodecUser) (TimestampOffset, error) {
	start := l.logStartOffset.Load()
	for i, s := range segments {
		if s.size.Load() == 0 || (i+1 < len(segments) && segments[i+1].baseOffset <= start) {
			continue
		}
		t, err := l.maxTimestampOf(s)
		if err != nil {
			return noTimestampOffset, err
		}
		if t < timestamp {
			continue
		}
		if found, err := l.searchSegment(s, timestamp, start, codecs); found.Offset >= 0 || err != nil {
			return found, err
		}
	}
	return noTimestampOffset, nil
}

// maxTimestampOf is the largest timestamp in the segment, or noTimestamp.
func (l *Log) maxTimestampOf(s *segment) (int64, error) {
	if t := s.maxTimestamp.Load(); t != timestampUnknown {
		return t, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.maxTimestampOfLocked(s)
}

func (l *Log) maxTimestampOfLocked(s *segment) (int64, error) {
	if t := s.maxTimestamp.Load(); t != timestampUnknown || s.size.Load() == 0 {
		return t, nil
	}
	largest, offset, err := l.findMaxTimestamp(s)
	if err != nil {
		return 0, err
	}
	s.maxTimestampOffset = offset
	s.maxTimestamp.Store(largest)
	return largest, nil
}

// findMaxTimestamp returns the largest timestamp of a closed segment and its offset. It uses the last time index entry if
// the batches confirm that entry, and otherwise scans all batches.
func (l *Log) findMaxTimestamp(s *segment) (largest, offset int64, err error) {
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return 0, 0, err
	}
	defer o.file.release()
	e, count, err := index.LastEntry(l.fs(), s.path(l.Dir(), timeIndexSuffix), index.TimeEntrySize)
	if err != nil {
		return 0, 0, err
	}
	if count > 0 {
		confirmed, err := o.confirmsTimeIndexEntry(e)
		if err == nil && confirmed {
			// Entries may be missing at the end of the index, so check the newest batches for a larger timestamp.
			var last index.Entry
			if last, _, err = o.lookupPosition(s.size.Load() - 1); err == nil {
				largest, _, err = o.largestTimestampFrom(int64(last.Value), false)
			}
		}
		if err != nil && !isCorruptBatch(err) {
			return 0, 0, err
		}
		if err == nil && confirmed && largest <= e.Key {
			return e.Key, s.baseOffset + int64(e.Value), nil
		}
		l.manager.opts.Logger.Warn("time index is invalid, reading the timestamps from the segment", "partition", l.partition, "baseOffset", s.baseOffset)
	}
	largest, offset, err = o.largestTimestampFrom(0, count > 0)
	if isCorruptBatch(err) {
		// The batches after the corrupt one cannot be read. They were written no later than the file was modified, so use
		// the modification time in place of their timestamps.
		if modified, err := l.lastModified(s); err == nil && modified > largest {
			return modified, offset, nil
		}
		err = nil
	}
	return largest, offset, err
}

// largestTimestampFrom scans the batch headers starting at pos. It returns the largest timestamp and the last offset of
// the batch that has it. isDoubted is as for [Log.batchTimestamp].
func (o *openSegment) largestTimestampFrom(pos int64, isDoubted bool) (largest, offset int64, err error) {
	m := o.log.manager
	scan := m.longScanners.Get().(*batchScanner)
	defer m.longScanners.Put(scan)
	scan.reset(o.file.f, o.path, pos, o.segment.size.Load())
	largest, offset = noTimestamp, o.segment.baseOffset
	for {
		ok, err := scan.scan()
		if err != nil || !ok {
			return largest, offset, err
		}
		timestamp, err := o.log.batchTimestamp(o.segment, scan, isDoubted)
		if err != nil {
			return largest, offset, err
		}
		if timestamp > largest {
			largest, offset = timestamp, scan.header.lastOffset
		}
	}
}

// batchTimestamp returns the largest timestamp of the scanner's batch. If damage has lowered it, retention would delete the
// segment early. So a damaged batch counts as no older than its file.
//
// Verifying each checksum would read the whole segment. The header is trusted if its timestamp is not far below that of its first
// record, unless isDoubted says that the time index contradicts the segment.
func (l *Log) batchTimestamp(s *segment, scan *batchScanner, isDoubted bool) (int64, error) {
	h := &scan.header
	const clockSkewMs = 60_000 // with LogAppendTime, only the first timestamp is the producer's
	isPlausible := h.magic >= 2 && h.maxTime >= scan.batch.BaseTimestamp-clockSkewMs
	if isPlausible && !isDoubted {
		return h.maxTime, nil
	}
	b, err := scan.batchBytes(new([]byte))
	if err != nil || protocol.CheckCRC(b) == nil {
		return h.maxTime, err
	}
	modified, err := l.lastModified(s)
	return max(h.maxTime, modified), err
}

// confirmsTimeIndexEntry reports whether the batch that a time index entry points to has the timestamp of the entry.
func (o *openSegment) confirmsTimeIndexEntry(e index.Entry) (bool, error) {
	m := o.log.manager
	scan := m.pooledScanner()
	defer m.scanners.Put(scan)
	offset := o.segment.baseOffset + int64(e.Value)
	if err := o.seekScannerToOffset(scan, offset, o.segment.size.Load()); err != nil {
		return false, err
	}
	found, err := scan.advanceToOffset(offset)
	h := &scan.header
	return found && h.maxTime == e.Key && (h.baseOffset <= offset || h.magic < 2), err
}

// retentionTimestampLocked returns the time that retention uses: the segment's largest timestamp or, if its records have
// none, the time at which its file was last written.
func (l *Log) retentionTimestampLocked(s *segment) (int64, error) {
	t, err := l.maxTimestampOfLocked(s)
	if err == nil && t < 0 {
		t, err = l.lastModified(s)
	}
	if err != nil || l.damage.Load() == nil {
		return t, err
	}
	// Damaged records may be younger than the rest of the segment. If the leader deleted it now, the followers would delete their good
	// copies early. So the segment is kept as long as the next one.
	segments := *l.segments.Load()
	if i := segments.floor(s.baseOffset) + 1; i < len(segments) && l.damageErrorIn(s.baseOffset, segments[i].baseOffset) != nil {
		later, err := l.retentionTimestampLocked(segments[i])
		return max(t, later), err
	}
	if s == segments.active() && l.damageErrorIn(s.baseOffset, l.LogEndOffset()) != nil {
		modified, err := l.lastModified(s)
		return max(t, modified), err
	}
	return t, nil
}

// lastModified returns the time of the last write to a segment's file. If that file has been removed from outside, the segment counts as
// written just now. Its records wait for a repair, and an error would take the whole log offline.
func (l *Log) lastModified(s *segment) (int64, error) {
	info, err := l.fs().Stat(s.path(l.Dir(), logSuffix))
	switch {
	case err == nil:
		return info.ModTime().UnixMilli(), nil
	case !isNotExist(err):
		return 0, err
	case s.size.Load() == 0:
		return s.created, nil
	case s.gone.Load():
		return 0, errSegmentGone
	}
	return l.manager.nowMs(), nil
}

// searchSegment finds the first record in the segment with an offset >= from and a timestamp >= timestamp.
func (l *Log) searchSegment(s *segment, timestamp, from int64, codecs protocol.CodecUser) (TimestampOffset, error) {
	v, err := l.openVerifier(s)
	if err != nil {
		return noTimestampOffset, err
	}
	defer v.close()
	o := v.open
	t, slot, err := o.lookupTime(timestamp)
	if err != nil {
		return noTimestampOffset, err
	}
	// All batches before the one that a time index entry points to have smaller timestamps.
	offset := max(from, s.baseOffset)
	if slot >= 0 {
		confirmed, err := o.confirmsTimeIndexEntry(t)
		if err != nil && !isCorruptBatch(err) {
			return noTimestampOffset, err
		}
		if confirmed {
			offset = max(offset, s.baseOffset+int64(t.Value))
		}
	}
	if err := v.seek(offset); err != nil {
		return noTimestampOffset, err
	}
	// A damaged header may have too low a timestamp, so the batches that are passed are verified too.
	for {
		ok, err := v.advance(offset)
		if !ok {
			return noTimestampOffset, err
		}
		h := v.header
		if h.maxTime < timestamp {
			continue
		}
		if found, err := l.searchBatch(o, h, timestamp, from, codecs); found.Offset >= 0 || err != nil {
			return found, err
		}
	}
}

var errFound = errors.New("found")

// searchBatch is searchSegment within one batch.
func (l *Log) searchBatch(o *openSegment, h batchHeader, timestamp, from int64, codecs protocol.CodecUser) (TimestampOffset, error) {
	found := noTimestampOffset
	err := l.walkBatch(o, h, codecs, func(r *protocol.Record) error {
		if r.Timestamp < timestamp || r.Offset < from {
			return nil
		}
		found = TimestampOffset{Timestamp: r.Timestamp, Offset: r.Offset, LeaderEpoch: h.epoch}
		return errFound
	})
	return found, err
}

// walkBatch calls visit for the records of a batch, until it returns errFound. They have only offsets and timestamps.
func (l *Log) walkBatch(o *openSegment, h batchHeader, codecs protocol.CodecUser, visit func(*protocol.Record) error) error {
	// Any number of clients can search at the same time, and no pool of requests counts the batches that they read.
	release := codecs.Keep(int(h.size))
	defer release()
	b := make([]byte, h.size)
	if _, err := o.file.f.ReadAt(b, h.pos); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	batch, err := protocol.ParseBatch(b)
	header := &batch
	if err == nil {
		header, b, err = new(batchOpener).open(l.Config(), l.partition.Partition, header, b)
	}
	if err == nil {
		err = codecs.SkimRecords(b, header, visit)
	}
	if err != nil && err != errFound { //nolint:errorlint // only the bare sentinel is a success
		return &CorruptBatchError{Path: o.path, Pos: h.pos, Err: err}
	}
	return nil
}
