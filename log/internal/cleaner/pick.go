package cleaner

import (
	"math"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// logToClean is a candidate for compaction: a log, with the range and size of its dirty part.
type logToClean struct {
	log                    Log
	config                 *segment.Config
	partition              protocol.TopicPartition
	firstDirtyOffset       int64
	firstUncleanableOffset int64 // the base offset of a segment
	checkpointInvalid      bool
	cleanBytes             int64
	cleanableBytes         int64
	overdueMs              int64 // by how much max.compaction.lag.ms is exceeded
	isDueForHold           bool  // see hold
}

func (l *logToClean) totalBytes() int64 { return l.cleanBytes + l.cleanableBytes }

// dirtyRatio returns the dirty ratio: the cleanable bytes as a fraction of the clean and cleanable bytes together.
func (l *logToClean) dirtyRatio() float64 {
	if l.totalBytes() == 0 {
		return 0
	}
	return float64(l.cleanableBytes) / float64(l.totalBytes())
}

func (l *logToClean) isDue() bool {
	return l.isDueForHold || (l.overdueMs > 0 && l.cleanableBytes > 0) || l.dirtyRatio() > l.config.MinDirtyRatio
}

// findCleanable determines which part of a log can be compacted. That part starts at the checkpoint, or at the log start offset
// if the checkpoint is missing or outside the log. It ends at the earliest of: the active segment, the last stable offset,
// and the first segment with a record younger than min.compaction.lag.ms.
func findCleanable(log Log, checkpoint int64, hasCheckpoint bool, nowMs int64) (*logToClean, error) {
	l := &logToClean{log: log, config: log.Config(), partition: log.Partition()}
	logStartOffset := log.LocalStartOffset()
	l.firstDirtyOffset = logStartOffset
	if hasCheckpoint {
		l.firstDirtyOffset = checkpoint
		if checkpoint < logStartOffset || checkpoint > log.LogEndOffset() {
			l.firstDirtyOffset, l.checkpointInvalid = logStartOffset, true
		}
	}
	segments := log.CleanableSegments()
	if len(segments) == 0 {
		return l, nil
	}
	active := segments[len(segments)-1]
	dirty := segmentsIn(segments, l.firstDirtyOffset, active.BaseOffset())

	uncleanable := min(log.LastStableOffset(), active.BaseOffset())
	if lagMs := l.config.MinCompactLag.Milliseconds(); lagMs > 0 {
		for _, s := range dirty {
			largest, err := s.LargestTimestamp()
			if err != nil {
				return nil, err
			}
			if largest > nowMs-lagMs {
				uncleanable = min(uncleanable, s.BaseOffset())
				break
			}
		}
	}
	uncleanable = max(uncleanable, l.firstDirtyOffset)

	// Only whole segments are compacted.
	l.firstUncleanableOffset = active.BaseOffset()
	if rest := segmentsIn(segments, uncleanable, active.BaseOffset()); len(rest) > 0 {
		l.firstUncleanableOffset = rest[0].BaseOffset()
	}
	l.cleanBytes = totalSize(segmentsIn(segments, -1, l.firstDirtyOffset))
	l.cleanableBytes = totalSize(segmentsIn(segments, min(l.firstDirtyOffset, l.firstUncleanableOffset), l.firstUncleanableOffset))

	var err error
	l.overdueMs, err = compactionOverdueMs(dirty, nowMs-max(l.config.MaxCompactLag.Milliseconds(), 0))
	return l, err
}

// compactionOverdueMs returns by how many milliseconds the oldest dirty record has exceeded max.compaction.lag.ms.
func compactionOverdueMs(dirty []Segment, cleanUntilMs int64) (int64, error) {
	if cleanUntilMs <= 0 {
		return 0, nil
	}
	earliest := int64(math.MaxInt64)
	for _, s := range dirty {
		timestamp, err := s.FirstBatchTimestamp()
		if err != nil {
			return 0, err
		}
		if timestamp > 0 {
			earliest = min(earliest, timestamp)
		}
	}
	return max(cleanUntilMs-earliest, 0), nil
}

func totalSize(segments []Segment) int64 {
	total := int64(0)
	for _, s := range segments {
		total += s.Size()
	}
	return total
}

// reassessAfterClaim assesses a log again after this goroutine has claimed it, because the log may have been truncated between
// the first assessment and the claim. If the log is no longer due or cannot be assessed, reassessAfterClaim releases it and
// returns nil. It drops the error, which the next call of grabFilthiest finds and reports.
func (c *Cleaner) reassessAfterClaim(old *logToClean) *logToClean {
	checkpoint, hasCheckpoint := c.Checkpoint(old.log.DataDir(), old.partition)
	l, err := findCleanable(old.log, checkpoint, hasCheckpoint, c.opts.ExpiryTime().UnixMilli())
	if err == nil {
		l.isDueForHold = c.isDueForHold(l)
	}
	if err != nil || !l.config.Compact || !l.isDue() {
		c.release(old.partition)
		return nil
	}
	return l
}
