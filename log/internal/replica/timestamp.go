package replica

import (
	"errors"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// OffsetForTimestamp finds the first record whose timestamp is at or after timestamp and whose offset is below the limit
// that UpTo selects. It also handles the special values such as TimestampLatest. If there is no match, Offset is -1.
func (l *Log) OffsetForTimestamp(timestamp int64, upTo segment.UpTo) (segment.TimestampOffset, error) {
	return l.offsetForTimestamp(timestamp, upTo, l.Codecs(""))
}

// offsetForTimestamp is OffsetForTimestamp for a client, whose batches are read and decompressed within the bound of codecs.
func (l *Log) offsetForTimestamp(timestamp int64, upTo segment.UpTo, codecs protocol.CodecUser) (segment.TimestampOffset, error) {
	none := segment.TimestampOffset{Timestamp: -1, Offset: -1, LeaderEpoch: -1}
	if err := l.Err(); err != nil {
		return none, err
	}
	limit := l.LogEndOffset()
	switch upTo {
	case segment.UpToHighWatermark:
		limit = min(limit, l.HighWatermark())
	case segment.UpToLastStable:
		limit = min(limit, l.LastStableOffset())
	}
	var found segment.TimestampOffset
	var err error
	switch timestamp {
	case TimestampLatest:
		return segment.TimestampOffset{Timestamp: -1, Offset: limit, LeaderEpoch: l.LatestEpoch()}, nil
	case TimestampEarliest, TimestampEarliestLocal:
		start := l.LocalStartOffset()
		return segment.TimestampOffset{Timestamp: -1, Offset: start, LeaderEpoch: l.EpochForOffset(start)}, nil
	case TimestampLatestTiered, TimestampEarliestPendingUpload:
		return none, nil
	case TimestampMax:
		found, err = l.retrySearch(func(segments segment.List) (segment.TimestampOffset, error) {
			return l.files.RecordWithMaxTimestamp(segments, codecs)
		})
	default:
		found, err = l.retrySearch(func(segments segment.List) (segment.TimestampOffset, error) {
			return l.files.FirstRecordFromTimestamp(segments, timestamp, codecs)
		})
	}
	if err == nil {
		err = l.checkNoDamageBefore(found.Offset, limit, timestamp == TimestampMax)
	}
	if err != nil {
		return none, l.files.Fail("search by timestamp", err)
	}
	if found.Offset >= limit {
		return none, nil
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

// retrySearch calls search again if the batches that it read were deleted or truncated during the search.
func (l *Log) retrySearch(search func(segment.List) (segment.TimestampOffset, error)) (segment.TimestampOffset, error) {
	for {
		seen := l.files.CaptureReaderView()
		found, err := search(*seen.Segments)
		if err == nil || !l.changedSince(seen, err) {
			return found, err
		}
	}
}
