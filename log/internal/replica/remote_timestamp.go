package replica

import (
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// OffsetForClient is [Log.OffsetForTimestamp] for all offsets from [Log.LogStartOffset] on. The error may be a [PendingError]. The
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
		found, err := s.log.searchBlock(block, timestamp, from, s.codecs)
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
	if largest, err = s.log.maxTimestampFrom(block, s.start, s.codecs); err != nil {
		return segment.NoTimestampOffset, err
	}
	return s.firstRecordFrom(max(least, largest))
}

// maxTimestampFrom returns the largest timestamp of the remote segments from an offset in block on. It releases the block.
func (l *Log) maxTimestampFrom(block *RemoteBlock, from int64, codecs protocol.CodecUser) (largest int64, err error) {
	o, largest := l.files.OpenBlock(block.Object, block.Batches, block.Release), block.LaterTimestamp
	defer o.File.Release()
	for h := (segment.Header{}); err == nil && h.End() < int64(len(block.Batches)); {
		switch h, err = block.header(h.End()); {
		case err != nil, h.LastOffset < from:
		case h.BaseOffset >= from:
			largest = max(largest, h.MaxTime)
		default:
			err = l.files.WalkBatch(o, h, codecs, func(r *protocol.Record) error {
				if r.Offset >= from {
					largest = max(largest, r.Timestamp)
				}
				return nil
			})
		}
	}
	return largest, err
}

// searchBlock is searchSegment for a block, which it releases.
func (l *Log) searchBlock(block *RemoteBlock, timestamp, from int64, codecs protocol.CodecUser) (found segment.TimestampOffset, err error) {
	o := l.files.OpenBlock(block.Object, block.Batches, block.Release)
	defer o.File.Release()
	found = segment.NoTimestampOffset
	for h := (segment.Header{}); err == nil && found.Offset < 0 && h.End() < int64(len(block.Batches)); {
		if h, err = block.header(h.End()); err == nil && h.MaxTime >= timestamp && h.LastOffset >= from {
			found, err = l.files.SearchBatch(o, h, timestamp, from, codecs)
		}
	}
	return found, err
}
