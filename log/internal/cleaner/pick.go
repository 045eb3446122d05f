package cleaner

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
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

// dirtyRatio returns the cleanable bytes as a fraction of the clean and cleanable bytes together.
func (l *logToClean) dirtyRatio() float64 {
	return float64(l.cleanableBytes) / float64(max(l.totalBytes(), 1))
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

func totalSize(segments []Segment) (total int64) {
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

// grabFilthiest checks how much there is to compact in each log. Among those that are due for compaction, by dirty ratio
// or by age, it claims and returns the one with the highest dirty ratio.
func (c *Cleaner) grabFilthiest() (*logToClean, error) {
	nowMs := c.opts.ExpiryTime().UnixMilli()
	var maxDirtyRatio float64
	var maxOverdueMs int64
	var filthiest *logToClean
	var errs []error
	present := make(map[protocol.TopicPartition]bool)
	for log := range c.opts.Logs {
		tp := log.Partition()
		present[tp] = true
		checkpoint, hasCheckpoint, ok := c.mayClean(log)
		if !ok || !log.Config().Compact {
			continue
		}
		log.RollIfOverdue(nowMs)
		if len(log.Damage()) > 0 {
			continue // a pass would remove tombstones whose older values come back with the repair
		}
		l, err := findCleanable(log, checkpoint, hasCheckpoint, nowMs)
		if errors.Is(err, segment.ErrGone) || errors.Is(err, datadir.ErrClosed) {
			continue // deleted or replaced during the assessment; the next call assesses it again
		}
		if err != nil {
			// A range that cannot be read is repaired when a reader or the background check has found it.
			if !vfs.IsUnreadable(err) && !errors.Is(err, segment.ErrDamaged) {
				c.markUncleanable(tp)
			}
			errs = append(errs, fmt.Errorf("assess %s for compaction: %w", tp, err))
			continue
		}
		if l.checkpointInvalid {
			if !log.Config().Delete {
				c.opts.Logger.Warn("cleaner checkpoint is outside the log's offset range, compaction starts over", "partition", tp, "offset", checkpoint)
			}
			errs = append(errs, c.SetCheckpoint(log.DataDir(), tp, l.firstDirtyOffset))
		}
		if l.totalBytes() == 0 {
			continue
		}
		maxDirtyRatio, maxOverdueMs = max(maxDirtyRatio, l.dirtyRatio()), max(maxOverdueMs, l.overdueMs)
		l.isDueForHold = c.isDueForHold(l)
		if l.isDue() && (filthiest == nil || l.dirtyRatio() > filthiest.dirtyRatio()) {
			filthiest = l
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.uncleanable, func(tp protocol.TopicPartition, _ bool) bool { return !present[tp] }) // their logs have been deleted
	c.status.MaxDirtyRatio, c.status.MaxOverdue = maxDirtyRatio, time.Duration(maxOverdueMs)*time.Millisecond
	c.status.UncleanableCount = len(c.uncleanable)
	// The log may have been paused, or claimed by another goroutine, since it was assessed.
	if filthiest != nil && !c.tryClaimLocked(filthiest.partition) {
		filthiest = nil
	}
	return filthiest, errors.Join(errs...)
}

// mayClean reports whether the cleaner may work on a log now, and returns the log's first dirty offset from the
// checkpoint.
func (c *Cleaner) mayClean(log Log) (checkpoint int64, hasCheckpoint, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	tp, dir := log.Partition(), c.dirs[log.DataDir()]
	if dir == nil || c.partitions[tp] != nil || c.uncleanable[tp] {
		return 0, false, false
	}
	checkpoint, hasCheckpoint = dir.offsets[tp]
	return checkpoint, hasCheckpoint, true
}

func (c *Cleaner) markUncleanable(tp protocol.TopicPartition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.uncleanable[tp] = true
}
