package log

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// CleanableSegments returns the segments for compaction, oldest first.
func (l *Log) CleanableSegments() []CleanableSegment {
	segments := *l.segments.Load()
	cleanable := make([]CleanableSegment, len(segments))
	for i, s := range segments {
		cleanable[i] = &cleanableSegment{log: l, segment: s}
	}
	return cleanable
}

// LastRecordsOfProducers returns what compaction must keep of each active producer.
func (l *Log) LastRecordsOfProducers() map[int64]LastRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	p, err := l.producersLocked()
	if err != nil {
		return nil
	}
	return p.LastRecords()
}

// cleanableSegment implements [CleanableSegment] for a segment of a Log.
type cleanableSegment struct {
	log     *Log
	segment *segment
}

func (s *cleanableSegment) BaseOffset() int64      { return s.segment.baseOffset }
func (s *cleanableSegment) Size() int64            { return s.segment.size.Load() }
func (s *cleanableSegment) OffsetIndexSize() int64 { return s.fileSize(indexSuffix) }
func (s *cleanableSegment) TimeIndexSize() int64   { return s.fileSize(timeIndexSuffix) }

func (s *cleanableSegment) fileSize(suffix string) int64 {
	info, err := s.log.fs().Stat(s.segment.path(s.log.Dir(), suffix))
	if err != nil {
		return 0
	}
	return info.Size()
}

func (s *cleanableSegment) LastModified() time.Time {
	ms, err := s.log.lastModified(s.segment)
	if err != nil {
		return s.log.manager.opts.Now()
	}
	return time.UnixMilli(ms)
}

func (s *cleanableSegment) LargestTimestamp() (int64, error) {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	return s.log.retentionTimestampLocked(s.segment)
}

func (s *cleanableSegment) FirstBatchTimestamp() (int64, error) {
	if s.Size() == 0 {
		return noTimestamp, nil
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	return s.log.firstTimestampLocked(s.segment)
}

func (s *cleanableSegment) NextOffset() (int64, error) {
	next, err := s.log.endOfSegment(s.segment)
	if isCorruptBatch(err) || s.log.damage.Load() != nil {
		_, next = s.log.SegmentAround(s.segment.baseOffset) // the last headers cannot be trusted
		err = nil
	}
	return next, err
}

func (s *cleanableSegment) verify(progress func(bytes int) error) ([]byteRange, error) {
	v, err := s.log.openVerifier(s.segment)
	if err != nil {
		return nil, err
	}
	defer v.close()
	v.readTo, v.opensAll = v.size, true
	for reported := int64(0); ; {
		more, err := v.advance(0)
		if err == nil && v.pos-reported >= verifierWindowSize {
			err = progress(int(v.pos - reported))
			reported = v.pos
		}
		if !more || err != nil {
			return v.lost, err
		}
	}
}

func (s *cleanableSegment) PositionBefore(offset int64) (int64, error) {
	v, err := s.log.openVerifier(s.segment)
	if err != nil {
		return 0, err
	}
	defer v.close()
	err = v.seek(offset)
	return v.pos, err
}

func (s *cleanableSegment) ReadAt(p []byte, pos int64) (int, error) {
	o, err := s.log.acquireSegment(s.segment, false)
	if err != nil {
		return 0, err
	}
	defer o.file.release()
	return o.file.f.ReadAt(p, pos)
}

// cleanedSegment is a segment that compaction writes, in files that end in .cleaned.
type cleanedSegment struct {
	log     *Log
	segment *segment
	dir     string
	file    File
	indexes *activeIndexes
}

// NewCleanedSegment creates an empty segment whose files have the suffix .cleaned.
func (l *Log) NewCleanedSegment(baseOffset int64) (CleanedSegment, error) {
	c := &cleanedSegment{log: l, segment: newSegment(baseOffset, l.manager.nowMs()), dir: l.Dir()}
	c.segment.maxTimestamp.Store(noTimestamp)
	if err := c.remove(cleanedSuffix); err != nil {
		return nil, err
	}
	f, err := l.fs().OpenFile(c.path(logSuffix), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return nil, err
	}
	c.file = f
	c.indexes = &activeIndexes{lastTime: index.Entry{Key: noTimestamp}}
	if c.indexes.offsets, err = index.OpenSparse(l.fs(), c.path(indexSuffix), index.OffsetEntrySize); err == nil {
		c.indexes.times, err = index.OpenSparse(l.fs(), c.path(timeIndexSuffix), index.TimeEntrySize)
	}
	if err != nil {
		return nil, errors.Join(err, c.Discard())
	}
	return c, nil
}

// removeCleanedFiles removes the .cleaned files that an earlier compaction pass could not remove. They are dangerous: if
// startup finds a .cleaned file, it treats the .swap files of later segments as incomplete and removes them, even if the
// segments that they replace are already gone.
func (l *Log) removeCleanedFiles() error {
	dir := l.Dir()
	files, err := l.fs().ReadDir(dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		if _, suffix, ok := parseSegmentName(f.Name()); ok && !f.IsDir() && strings.HasSuffix(suffix, cleanedSuffix) {
			if err := removeIfExists(l.fs(), filepath.Join(dir, f.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *cleanedSegment) path(suffix string) string {
	return c.segment.path(c.dir, suffix) + cleanedSuffix
}

var segmentSuffixes = []string{logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix}

// remove deletes the segment's files whose names have the given extra suffix, such as .cleaned. The .log file is deleted
// last, so that startup never finds the index files without it.
func (c *cleanedSegment) remove(suffix string) error {
	for _, s := range slices.Backward(segmentSuffixes) {
		if err := removeIfExists(c.log.fs(), c.segment.path(c.dir, s)+suffix); err != nil {
			return err
		}
	}
	return nil
}

func (c *cleanedSegment) Size() int64 { return c.segment.size.Load() }

func (c *cleanedSegment) AppendAbortedTxn(t AbortedTxn) error {
	x := c.segment.txnIndex.Load()
	if x == nil {
		x = index.OpenTxn(c.log.fs(), c.path(txnIndexSuffix))
	}
	if err := x.Append(t); err != nil {
		return err
	}
	c.segment.txnIndex.Store(x)
	return nil
}

func (c *cleanedSegment) Append(lastOffset, maxTimestamp, offsetOfMaxTimestamp int64, batches []byte) error {
	s := c.segment
	pos := s.size.Load()
	if !s.canHoldOffset(lastOffset) || pos+int64(len(batches)) > 1<<31-1 {
		return fmt.Errorf("append to cleaned segment %d: offset %d or another %d bytes would overflow the segment", s.baseOffset, lastOffset, len(batches))
	}
	if _, err := c.file.WriteAt(batches, pos); err != nil {
		return err
	}
	if err := s.indexWrittenBatches(c.indexes, c.log.config.Load().IndexInterval, pos, batches); err != nil {
		return err
	}
	s.size.Store(pos + int64(len(batches)))
	return nil
}

func (c *cleanedSegment) Seal(modified time.Time) error {
	c.indexes.maybeAppendTimeEntry(c.segment)
	if err := errors.Join(c.indexes.offsets.Write(), c.indexes.times.Write(), vfs.SyncFile(c.file)); err != nil {
		return err
	}
	for _, suffix := range []string{indexSuffix, timeIndexSuffix, txnIndexSuffix} {
		if err := syncIfExists(c.log.fs(), c.path(suffix)); err != nil {
			return err
		}
	}
	for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix} {
		if err := c.log.fs().SetModTime(c.path(suffix), modified); err != nil {
			return err
		}
	}
	return nil
}

func (c *cleanedSegment) Discard() error {
	if c.file == nil {
		return nil
	}
	err := c.file.Close()
	c.file = nil
	removeErr := c.remove(cleanedSuffix)
	return cmp.Or(removeErr, err)
}

// ReplaceSegments replaces the old segments with the sealed segment that compaction has made from them. The names of the files
// show the next start how far it got (see [logLoad.finishSwaps]):
//
//	some .cleaned file   the new segment may be incomplete; it is removed, and the old segments stay
//	only .swap files     the new segment is complete and synced; it replaces the old segments that are left
//
// One sync of the directory at the end suffices, because the renames reach the disk in their order. The batches that supersede
// the removed records were synced before the pass, see [Log.SyncForCompaction].
func (l *Log) ReplaceSegments(cleaned CleanedSegment, old []CleanableSegment) error {
	c := cleaned.(*cleanedSegment)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Err(); err != nil {
		return err
	}
	segments := *l.segments.Load()
	first := segments.floor(old[0].BaseOffset())
	if first < 0 || first+len(old) >= len(segments) {
		return fmt.Errorf("replace segments of %v: %w", l.partition, errSegmentGone)
	}
	for i, o := range old {
		if segments[first+i] != o.(*cleanableSegment).segment {
			return fmt.Errorf("replace segments of %v: %w", l.partition, errSegmentGone)
		}
	}
	producers, err := l.producersLocked()
	if err != nil {
		return err
	}
	if err := l.renameSegment(c.segment, cleanedSuffix, swapSuffix); err != nil {
		// Some files may have been renamed already. Remove the .cleaned files last: if the next start finds only .swap
		// files, it assumes that the compaction pass was complete.
		_ = c.file.Close() // the file is removed
		c.file = nil       // there is nothing left to discard
		if undoErr := l.finishOrGoOfflineLocked("replace segments of", func() error {
			if err := c.remove(swapSuffix); err != nil {
				return err
			}
			return c.remove(cleanedSuffix)
		}); undoErr != nil {
			return l.fail("replace segments", undoErr)
		}
		return l.fail("replace segments", err)
	}
	if err := l.replaceSegmentsLocked(c, segments, first, len(old), producers); err != nil {
		return l.fail("replace segments", err)
	}
	return nil
}

func (l *Log) replaceSegmentsLocked(c *cleanedSegment, segments segmentList, first, count int, producers *producer.StateManager) error {
	s := c.segment
	// Readers use the open file of the new segment, so they do not need the final names of its files yet. The segment
	// cannot be closed while mu is held.
	o := &openSegment{log: l, segment: s, file: newOpenFile(c.file, &l.manager.tailCopies), path: s.path(l.Dir(), logSuffix)}
	o.used.Store(true)
	s.open.Store(o)
	c.file = nil
	if x := s.txnIndex.Load(); x != nil {
		x.SetPath(s.path(l.Dir(), txnIndexSuffix))
	}
	old := segments[first : first+count]
	for _, s := range old {
		l.markSegmentGone(s)
	}
	l.setSegmentsLocked(slices.Concat(segments[:first], segmentList{s}, segments[first+count:]))
	delay := l.config.Load().FileDeleteDelay
	return l.finishOrGoOfflineLocked("replace segments of", func() error {
		for len(old) > 0 {
			if err := l.deleteReplacedLocked(old[0], s, producers, delay); err != nil {
				return err
			}
			old = old[1:]
		}
		if err := l.renameSegment(s, swapSuffix, ""); err != nil {
			return err
		}
		o.cache.Reset() // a reader may have cached the index of a replaced segment
		if err := l.fs().SyncDir(l.Dir()); err != nil {
			return err
		}
		l.manager.cache.add(o)
		return nil
	})
}

// deleteReplacedLocked deletes the files of a segment that compaction has replaced. The argument dead is the old segment,
// and the argument by is its replacement.
func (l *Log) deleteReplacedLocked(dead, by *segment, producers *producer.StateManager, delay time.Duration) error {
	if err := l.closeSegmentLocked(dead); err != nil {
		return err
	}
	for _, suffix := range segmentSuffixes {
		if err := l.deleteLaterAs(dead.path(l.Dir(), suffix), replacedSuffix, delay); err != nil {
			return err
		}
	}
	if dead.baseOffset == by.baseOffset {
		return nil
	}
	if path, ok := producers.ForgetSnapshot(dead.baseOffset); ok {
		if err := l.deleteLater(path, delay); vfs.IsDiskError(err) {
			return err // other errors are ignored: the next start removes the file
		}
	}
	return nil
}

// renameSegment changes the extra suffix of a segment's files. It can be called again after a failure.
func (l *Log) renameSegment(s *segment, from, to string) error {
	dir := l.Dir()
	for _, suffix := range segmentSuffixes {
		path := s.path(dir, suffix)
		err := l.fs().Rename(path+from, path+to)
		if isNotExist(err) {
			if _, statErr := l.fs().Stat(path + to); statErr == nil || suffix == txnIndexSuffix {
				continue // already renamed, or the segment has no transaction index
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
