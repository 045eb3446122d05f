package replica

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// CompactionBounds returns how far compaction has got in this log, or in the logs from which it was copied.
func (l *Log) CompactionBounds() datadir.CompactionBounds {
	b := l.disk.StoredBounds()
	b.CleanBelow = max(b.CleanBelow, l.LocalStartOffset())
	if checkpoint, _ := l.node.Cleaner.Checkpoint(l.DataDir(), l.files.Partition); checkpoint <= l.LogEndOffset() {
		b.CleanBelow = max(b.CleanBelow, checkpoint)
	}
	return b
}

// BoundsForCopy returns the bounds for a follower that begins to copy this log. RemovedBelow does not rise afterwards until
// the cleaner has asked the replicas anew, that follower among them.
func (l *Log) BoundsForCopy() datadir.CompactionBounds {
	l.files.Mu.Lock()
	l.copiesBegun.Add(1)
	l.files.Mu.Unlock()
	return l.CompactionBounds()
}

// IsPartialCopy reports whether the log has yet to reach the offset up to which its source was compacted.
func (l *Log) IsPartialCopy() bool { return l.LogEndOffset() < l.disk.StoredBounds().CleanBelow }

// InheritBounds prepares a follower's log for records from a log with the given bounds. [Log.SyncBounds] must succeed before
// they are appended. leaderEpoch is as for [Log.TruncateTo].
func (l *Log) InheritBounds(source datadir.CompactionBounds, leaderEpoch int32) error {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return err
	}
	before, end := l.disk.StoredBounds(), l.LogEndOffset()
	next := before
	if end == l.LocalStartOffset() {
		next.CleanBelow = source.CleanBelow
	} else {
		next.CleanBelow = min(before.CleanBelow, max(source.CleanBelow, end))
	}
	if end < source.RemovedBelow {
		next.RemovedBelow = max(before.RemovedBelow, source.RemovedBelow)
	}
	if next != before {
		l.disk.SetBounds(next)
	}
	return nil
}

// EndPartialCopy is called before a log gets records from another source than a replica. An unclean election can bring that
// about in the middle of a copy, and the inherited bounds say nothing about the new records.
func (l *Log) EndPartialCopy() error {
	if !l.IsPartialCopy() {
		return nil
	}
	before := l.disk.StoredBounds()
	l.disk.SetBounds(datadir.CompactionBounds{CleanBelow: l.LogEndOffset(), RemovedBelow: min(before.RemovedBelow, l.LogEndOffset())})
	err := l.SyncBounds()
	if err != nil {
		l.disk.SetBounds(before) // the next call writes them again
	}
	return err
}

// SyncBounds makes the bounds durable. The logs of a data directory share one write.
func (l *Log) SyncBounds() error { return l.files.DataDir.RecoveryPoints.StoreIfStaleOrFail() }

// Covers reports whether this log, which is the new copy, has each record of a stale log, or a record that cancels it. Offsets alone cannot
// show that, because the newer value of a key may lie anywhere in the leader's log. isDurable says that it would also do so after a power cut.
func (l *Log) Covers(stale datadir.OldLog) (isCovered, isDurable bool) {
	bounds := l.disk.StoredBounds()
	isCovered = stale.IsReplaced() && !l.disk.EndsBelowBounds() && l.DivergingOffset(stale.LastEpoch, stale.EndOffset) >= stale.EndOffset
	return isCovered, l.DurableOffset() >= max(stale.EndOffset, bounds.CleanBelow, bounds.RemovedBelow)
}

// RequestCompaction makes the log due for compaction, whatever its dirty ratio, until it is compacted up to offset.
func (l *Log) RequestCompaction(offset int64) {
	if c := l.node.Cleaner; c != nil && offset > 0 {
		c.Request(l.files.Partition, offset, l.LogEndOffset())
	}
}

// cleanableLog implements [cleaner.Log], which describes its methods.
type cleanableLog struct{ *Log }

// Cleanable returns the cleaner's view of a log.
func Cleanable(l *Log) cleaner.Log { return cleanableLog{l} }

func (l cleanableLog) CleanableSegments() []cleaner.Segment {
	segments := l.files.Segments()
	cleanable := make([]cleaner.Segment, len(segments))
	for i, s := range segments {
		cleanable[i] = &cleanableSegment{log: l.Log, segment: s}
	}
	return cleanable
}

func (l cleanableLog) LastRecordsOfProducers() map[int64]producer.LastRecord {
	records, _ := l.producers.Query((*producer.StateManager).LastRecords)
	return records
}

func (l cleanableLog) SyncForCompaction(offset int64) error {
	return l.disk.SyncForCompaction(offset)
}

func (l cleanableLog) EndCompaction() { l.files.EndCompaction() }

func (l cleanableLog) NewCleanedSegment(base int64) (cleaner.CleanedSegment, error) {
	return l.files.NewCleanedSegment(base)
}

// cleanableSegment implements [cleaner.Segment] for a segment of a Log.
type cleanableSegment struct {
	log     *Log
	segment *segment.Segment
}

func (s *cleanableSegment) BaseOffset() int64 { return s.segment.BaseOffset }

func (s *cleanableSegment) Size() int64 { return s.segment.Size.Load() }

func (s *cleanableSegment) OffsetIndexSize() int64 { return s.fileSize(segment.IndexSuffix) }

func (s *cleanableSegment) TimeIndexSize() int64 { return s.fileSize(segment.TimeIndexSuffix) }

func (s *cleanableSegment) fileSize(suffix string) int64 {
	info, err := s.log.files.FS.Stat(s.segment.Path(s.log.Dir(), suffix))
	if err != nil {
		return 0
	}
	return info.Size()
}

func (s *cleanableSegment) LastModified() time.Time {
	ms, err := s.log.files.LastModified(s.segment)
	if err != nil {
		return s.log.files.Now()
	}
	return time.UnixMilli(ms)
}

func (s *cleanableSegment) LargestTimestamp() (int64, error) {
	s.log.files.Mu.Lock()
	defer s.log.files.Mu.Unlock()
	return s.log.files.RetentionTimestampLocked(s.segment)
}

func (s *cleanableSegment) FirstBatchTimestamp() (int64, error) {
	if s.Size() == 0 {
		return segment.NoTimestamp, nil
	}
	s.log.files.Mu.Lock()
	defer s.log.files.Mu.Unlock()
	return s.log.files.FirstTimestampLocked(s.segment)
}

func (s *cleanableSegment) NextOffset() (int64, error) {
	next, err := s.log.files.EndOfSegment(s.segment)
	if segment.IsCorruptBatch(err) || s.log.files.KnownDamage() != nil {
		_, next = s.log.SegmentAround(s.segment.BaseOffset) // the last headers cannot be trusted
		err = nil
	}
	return next, err
}

func (s *cleanableSegment) Verify(progress func(bytes int) error) ([]segment.ByteRange, error) {
	v, err := s.log.files.OpenVerifier(s.segment)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	v.ReadTo, v.OpensAll = v.Size, true
	for reported := int64(0); ; {
		more, err := v.Advance(0)
		if err == nil && v.Pos-reported >= segment.VerifierWindowSize {
			err = progress(int(v.Pos - reported))
			reported = v.Pos
		}
		if !more || err != nil {
			return v.Lost, err
		}
	}
}

func (s *cleanableSegment) PositionBefore(offset int64) (int64, error) {
	v, err := s.log.files.OpenVerifierAt(s.segment, offset)
	if err != nil {
		return 0, err
	}
	defer v.Close()
	return v.Pos, nil
}

func (s *cleanableSegment) ReadAt(p []byte, pos int64) (int, error) {
	o, err := s.log.files.Acquire(s.segment, false)
	if err != nil {
		return 0, err
	}
	defer o.File.Release()
	return o.File.Raw.ReadAt(p, pos)
}

// ReplaceSegments replaces the old segments with the sealed segment that compaction has made from them. The names of the files
// show the next start how far it got (see swaps.go in package recovery):
//
//	some .cleaned file   the new segment may be incomplete; it is removed, and the old segments stay
//	only .swap files     the new segment is complete and synced; it replaces the old segments that are left
//
// One sync of the directory at the end suffices, because the renames reach the disk in their order. The batches that supersede
// the removed records were synced before the pass, see [cleanableLog.SyncForCompaction].
func (l cleanableLog) ReplaceSegments(cleaned cleaner.CleanedSegment, old []cleaner.Segment) error {
	c := cleaned.(*segment.Cleaned)
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if err := l.Err(); err != nil {
		return err
	}
	segments := l.files.Segments()
	first := segments.Floor(old[0].BaseOffset())
	isSame := func(s *segment.Segment, o cleaner.Segment) bool { return s == o.(*cleanableSegment).segment }
	if first < 0 || first+len(old) >= len(segments) || !slices.EqualFunc(segments[first:first+len(old)], old, isSame) {
		return fmt.Errorf("replace segments of %v: %w", l.files.Partition, segment.ErrGone)
	}
	producers, err := l.producers.StateLocked()
	if err != nil {
		return err
	}
	if err := l.files.RenameSegment(c.Segment, segment.CleanedSuffix, segment.SwapSuffix); err != nil {
		// Some files may have been renamed already. Remove the .cleaned files last: if the next start finds only .swap
		// files, it assumes that the compaction pass was complete.
		_ = c.File.Close() // the file is removed
		c.File = nil       // there is nothing left to discard
		if undoErr := l.disk.FinishOrGoOfflineLocked("replace segments of", func() error {
			if err := c.Remove(segment.SwapSuffix); err != nil {
				return err
			}
			return c.Remove(segment.CleanedSuffix)
		}); undoErr != nil {
			return l.files.Fail("replace segments", undoErr)
		}
		return l.files.Fail("replace segments", err)
	}
	err = l.replaceSegmentsLocked(c, segments, first, len(old), producers)
	return l.files.Fail("replace segments", err)
}

func (l cleanableLog) replaceSegmentsLocked(c *segment.Cleaned, segments segment.List, first, count int, producers *producer.StateManager) error {
	s := c.Segment
	o := c.OpenLocked()
	if x := s.TxnIndex.Load(); x != nil {
		x.SetPath(s.Path(l.Dir(), segment.TxnIndexSuffix))
	}
	old := segments[first : first+count]
	for _, s := range old {
		l.files.MarkSegmentGone(s)
	}
	l.files.SetSegmentsLocked(slices.Concat(segments[:first], segment.List{s}, segments[first+count:]))
	delay := l.Config().FileDeleteDelay
	return l.disk.FinishOrGoOfflineLocked("replace segments of", func() error {
		for len(old) > 0 {
			if err := l.deleteReplacedLocked(old[0], s, producers, delay); err != nil {
				return err
			}
			old = old[1:]
		}
		if err := l.files.RenameSegment(s, segment.SwapSuffix, ""); err != nil {
			return err
		}
		o.Cache.Reset() // a reader may have cached the index of a replaced segment
		if err := l.files.FS.SyncDir(l.Dir()); err != nil {
			return err
		}
		o.AllowEviction()
		return nil
	})
}

// deleteReplacedLocked deletes the files of a segment that compaction has replaced. The argument dead is the old segment,
// and the argument by is its replacement.
func (l cleanableLog) deleteReplacedLocked(dead, by *segment.Segment, producers *producer.StateManager, delay time.Duration) error {
	if err := l.files.CloseSegmentLocked(dead); err != nil {
		return err
	}
	for _, suffix := range segment.Suffixes {
		if err := l.disk.DeleteLater(dead.Path(l.Dir(), suffix), segment.ReplacedSuffix, delay); err != nil {
			return err
		}
	}
	if dead.BaseOffset == by.BaseOffset {
		return nil
	}
	if path, ok := producers.ForgetSnapshot(dead.BaseOffset); ok {
		if err := l.disk.DeleteLater(path, segment.DeletedSuffix, delay); vfs.IsDiskError(err) {
			return err // other errors are ignored: the next start removes the file
		}
	}
	return nil
}

// RollIfOverdue implements [cleaner.Log]. It rolls the active segment if that is older than max.compaction.lag.ms. The cleaner
// never compacts the active segment, so otherwise the last records of an idle log would stay uncompacted until the next append.
//
// It rolls at most once in each max.compaction.lag.ms. If a producer writes old timestamps, each new segment is overdue at once,
// and would otherwise keep the cleaner busy.
func (l cleanableLog) RollIfOverdue(nowMs int64) {
	cfg := l.Config()
	if cfg.MaxCompactLag <= 0 || cfg.MaxCompactLag == segment.Forever || cfg.MinCompactLag == segment.Forever {
		return
	}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	s, lagMs := l.files.Segments().Active(), cfg.MaxCompactLag.Milliseconds()
	hasJustRolled := l.overdueRollMs <= nowMs && nowMs-l.overdueRollMs <= lagMs
	isTooSmall := s.Size.Load() == 0 || (s.Size.Load() < MinCrowdedSegmentSize && l.isCrowded())
	isDamaged := l.Err() != nil || l.files.Missing != 0
	if isDamaged || hasJustRolled || isTooSmall {
		return
	}
	ageMs, err := l.files.SegmentAgeMsLocked(s, nowMs, nowMs)
	if err == nil && ageMs > lagMs {
		_, err = l.rollLocked(0, 0, l.files.NowMs())
		if err == nil {
			l.overdueRollMs = nowMs
		}
	}
	_ = l.files.Fail("roll a segment", err) // it reports the error
}

// PermitRemovals returns the present limit. If that is above offset, it first records durably that the log may lack tombstones
// and markers below the limit.
func (l cleanableLog) PermitRemovals(ctx context.Context, offset int64) (cleaner.RemovalLimit, error) {
	if l.node.AskRemovalLimit.Load() == nil {
		return cleaner.RemovalLimit{Offset: math.MaxInt64}, nil
	}
	copies := l.copiesBegun.Load()
	limit := l.node.RemovalLimits(ctx, []cleaner.RemovalQuery{{Partition: l.files.Partition}})[0]
	l.files.Mu.Lock()
	if l.copiesBegun.Load() != copies {
		limit.Offset = 0 // see BoundsForCopy
	}
	if b := l.disk.StoredBounds(); limit.Offset > max(offset, b.RemovedBelow) {
		b.RemovedBelow = limit.Offset
		l.disk.SetBounds(b)
	}
	l.files.Mu.Unlock()
	if limit.Offset <= offset {
		return limit, nil
	}
	if err := l.SyncBounds(); err != nil {
		return cleaner.RemovalLimit{}, err
	}
	return limit, nil
}
