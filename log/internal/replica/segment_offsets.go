package replica

import (
	"errors"
	"io/fs"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// SegmentOffsetsBefore serves ListOffsets v0. It returns at most maxCount offsets, newest first: the base offsets of
// the segments whose files were not written after timestamp, preceded by the log end offset if timestamp is not in the
// past. TimestampLatest selects all of these offsets and TimestampEarliest only the oldest. Offsets above the limit
// that UpTo names are replaced by one entry with the limit.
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
		switch info, err := l.files.FS.Stat(s.Path(l.Dir(), ".log")); {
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
	limit := end
	switch upTo {
	case segment.UpToHighWatermark:
		limit = l.HighWatermark()
	case segment.UpToLastStable:
		limit = l.LastStableOffset()
	}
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
