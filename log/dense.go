package log

import (
	"math"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
)

// This program begins each segment at the offset that follows the previous one (see gaps.go). So if a segment ends below the base
// offset of the next, a file is short or missing, unless compaction or another program has been at work. The topic's settings do
// not tell, because the topic may have been compacted earlier. So each log has a dense offset: a gap before a segment is damage
// only if that segment begins above the dense offset.
//
// The dense offset is an entry in the recovery point checkpoint. Apache Kafka and earlier versions drop that entry when they write
// the file. The start then accepts the gaps that they can have left, which lie below the recovery point.

// densePrefix and a topic name make the name of the checkpoint entry for [Log.denseOffset].
const densePrefix = checkpoint.OwnPrefix + "dense-from:"

func (l *Log) denseOffset() int64 { return max(l.denseFrom.Load(), l.gapsBelow.Load()) }

// allowGapsBelow raises the dense offset. It is durable with the next recovery point checkpoint.
func (l *Log) allowGapsBelow(offset int64) {
	for before := l.denseFrom.Load(); before < offset; before = l.denseFrom.Load() {
		if l.denseFrom.CompareAndSwap(before, offset) {
			l.location.Load().dir.recoveryPoints.changed.Store(true)
		}
	}
}

// allowCompactionBelow raises the dense offset for a pass of the cleaner. It first verifies that the segments below offset end where
// they should, because a missing segment would afterwards pass for a gap that compaction has left.
func (l *Log) allowCompactionBelow(offset int64) error {
	segments := *l.segments.Load()
	for i := max(segments.floor(l.denseOffset()), 0); i+1 < len(segments) && segments[i+1].baseOffset <= offset; i++ {
		v, err := l.openVerifier(segments[i])
		if err != nil {
			return err
		}
		last := max(v.endOffset-1, l.LocalStartOffset())
		if err = v.seek(last); err == nil {
			_, err = v.advance(last)
		}
		v.close()
		if err != nil {
			return err
		}
	}
	l.allowGapsBelow(offset)
	return nil
}

// allowRepairedGaps is called after a repair of the offsets [from, to). If a segment still ends with a gap there, the source of the
// repair has that gap too, for example because it is compacted further. It would otherwise be repaired again and again.
func (l *Log) allowRepairedGaps(from, to int64) {
	if to == math.MaxInt64 {
		return // a truncation
	}
	segments := *l.segments.Load()
	for i := max(segments.floor(from), 0); i+1 < len(segments) && segments[i+1].baseOffset <= to; i++ {
		if end, err := l.endOfSegment(segments[i]); err == nil && from <= end && end < segments[i+1].baseOffset {
			l.allowGapsBelow(segments[i+1].baseOffset)
		}
	}
}

// appendDenseEntry appends the log's entry for a checkpoint that has the given recovery point. A young log needs none.
func (l *Log) appendDenseEntry(entries []checkpoint.PartitionOffset, recoveryPoint int64) []checkpoint.PartitionOffset {
	if recoveryPoint == 0 && l.SegmentCount() == 1 {
		return entries
	}
	return append(entries, checkpoint.PartitionOffset{Partition: withPrefix(densePrefix, l.partition), Offset: l.denseOffset()})
}

// denseOffset returns the dense offset of the log that is being loaded.
func (r *logLoad) denseOffset() int64 {
	switch {
	case r.hasDenseFrom:
		return r.denseFrom
	case r.gapsBelow < 0:
		return r.segments.active().baseOffset
	}
	return r.segments[max(r.segments.floor(r.recoveryPoint), 0)].baseOffset // above the recovery point, gapsBelow covers all gaps
}
