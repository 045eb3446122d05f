package log

import (
	"math"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A segment's base offset is the offset that follows the last batch of the previous segment. This holds even if the
// segment's own first batch has a higher offset, which can happen on a follower of a compacted log or after a truncation
// into the middle of a batch. Recovery can therefore detect lost batches by the gap that they leave between segments. Such
// a loss is possible because a power cut can remove all of an unsynced segment, or its tail exactly at a batch boundary,
// and yet keep the next segment.
//
// Some gaps are not losses. Compaction leaves gaps, but only below the recovery point: everything up to there is synced
// before compaction begins, see [Log.SyncForCompaction]. A few other gaps can lie above the recovery point, but only below
// [Log.gapsBelow]. While gapsBelow is above the recovery point, it is stored as an extra entry in the recovery point
// checkpoint.
//
// Apache Kafka, and earlier versions of this program, name a segment after its first batch, and compact batches that are not
// synced. A checkpoint that they wrote is recognized by its lack of the checksum entry that this program adds
// (see [checkpoint.File]). In that case recovery cannot know whether a gap is a loss, and accepts it, except for an empty segment
// that compaction cannot have left (see hasLostBatches). The same holds for a log that is not in the checkpoint. Such a log has been
// moved here by hand, because a creation and a start add their logs to the checkpoint before the first append.
//
// Apache Kafka ignores our entries and drops them when it writes the file. The checksum covers
// all other entries: if one of them were damaged, gaps that are not losses would seem to lie above the recovery point.

// gapsPrefix and a topic name make the name of the checkpoint entry for [Log.gapsBelow].
const gapsPrefix = checkpoint.OwnPrefix + "gaps-below:"

// withPrefix returns the name of one of this program's own entries for a partition.
func withPrefix(prefix string, tp protocol.TopicPartition) protocol.TopicPartition {
	tp.Topic = prefix + tp.Topic
	return tp
}

// extractOwnEntries removes this program's own entries from a parsed recovery point checkpoint, and returns them.
func extractOwnEntries(recoveryPoints map[protocol.TopicPartition]int64) (own map[protocol.TopicPartition]int64) {
	own = make(map[protocol.TopicPartition]int64)
	for tp, offset := range recoveryPoints {
		if strings.HasPrefix(tp.Topic, checkpoint.OwnPrefix) {
			own[tp] = offset
			delete(recoveryPoints, tp)
		}
	}
	return own
}

// SyncForCompaction makes everything below offset durable and writes the new recovery point to the checkpoint. After that,
// compaction may leave gaps below offset without recovery mistaking them for lost data.
// It also removes the files that a failed pass has left. [Log.EndCompaction] must follow, also after an error.
func (l *Log) SyncForCompaction(offset int64) error {
	if err := l.allowCompactionBelow(offset); err != nil {
		return err
	}
	l.isCompacting.Store(true)
	return l.syncForRewrite(offset)
}

// syncForRepair is [Log.SyncForCompaction] for a repair, which rewrites segments that are known to be damaged. If a disk has damaged
// thousands of logs, most of their recovery points are high enough, and the checkpoint of all logs is not written for each.
func (l *Log) syncForRepair(offset int64) error {
	l.mu.Lock() // a flush raises the recovery point before it marks the checkpoint as stale
	isFlushed := l.recoveryPoint.Load() >= offset
	l.mu.Unlock()
	if !isFlushed {
		return l.syncForRewrite(offset)
	}
	if err := l.removeCleanedFiles(); err != nil {
		return err
	}
	return l.location.Load().dir.recoveryPoints.writeIfStaleOrFail()
}

func (l *Log) syncForRewrite(offset int64) error {
	if err := l.flushTo(offset); err != nil {
		return l.fail("flush", err)
	}
	if l.recoveryPoint.Load() < offset {
		return errSegmentGone // the log was truncated during the flush
	}
	if err := l.removeCleanedFiles(); err != nil {
		return err
	}
	d := l.location.Load().dir
	if err := d.recoveryPoints.write(); err != nil {
		return d.fail("write a checkpoint", err)
	}
	return nil
}

// nextSegmentBaseLocked returns the base offset for a new segment that follows the active one and must be able to hold offsets up
// to lastOffset.
func (l *Log) nextSegmentBaseLocked(firstOffset, lastOffset int64) (int64, error) {
	end := l.logEndOffset.Load()
	if base := end - max(l.missing, 0); l.missing >= 0 && lastOffset-base <= math.MaxInt32 {
		return base, nil
	}
	// The offsets are too far apart for one segment, or the active segment is damaged.
	base := max(firstOffset, end)
	l.gapsBelow.Store(base)
	return base, l.location.Load().dir.recoveryPoints.write()
}
