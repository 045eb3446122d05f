package segment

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
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Cleaned is a segment that compaction writes, in files that end in .cleaned.
type Cleaned struct {
	set     *Set
	Segment *Segment
	dir     string
	File    vfs.File
	indexes *Indexes
}

// NewCleanedSegment creates an empty segment whose files have the suffix .cleaned.
func (set *Set) NewCleanedSegment(baseOffset int64) (*Cleaned, error) {
	c := &Cleaned{set: set, Segment: New(baseOffset, set.NowMs()), dir: set.Dir()}
	c.Segment.MaxTimestamp.Store(NoTimestamp)
	if err := c.Remove(CleanedSuffix); err != nil {
		return nil, err
	}
	f, err := set.FS.OpenFile(c.Path(LogSuffix), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return nil, err
	}
	c.File = f
	c.indexes = &Indexes{LastTime: index.Entry{Key: NoTimestamp}}
	if c.indexes.Offsets, err = index.OpenSparse(set.FS, c.Path(IndexSuffix), index.OffsetEntrySize); err == nil {
		c.indexes.Times, err = index.OpenSparse(set.FS, c.Path(TimeIndexSuffix), index.TimeEntrySize)
	}
	if err != nil {
		return nil, errors.Join(err, c.Discard())
	}
	return c, nil
}

// RemoveCleanedFiles removes the .cleaned files that an earlier compaction pass could not remove. They are dangerous: if
// startup finds a .cleaned file, it treats the .swap files of later segments as incomplete and removes them, even if the
// segments that they replace are already gone.
func (set *Set) RemoveCleanedFiles() error {
	dir := set.Dir()
	files, err := set.FS.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		if _, suffix, ok := ParseFileName(f.Name()); ok && !f.IsDir() && strings.HasSuffix(suffix, CleanedSuffix) {
			if err := vfs.RemoveIfExists(set.FS, filepath.Join(dir, f.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// Path returns the present path of one of the segment's files.
func (c *Cleaned) Path(suffix string) string {
	return c.Segment.Path(c.dir, suffix) + CleanedSuffix
}

// Remove deletes the segment's files whose names have the given extra suffix, such as .cleaned. The .log file is deleted
// last, so that startup never finds the index files without it.
func (c *Cleaned) Remove(suffix string) error {
	for _, s := range slices.Backward(Suffixes) {
		if err := vfs.RemoveIfExists(c.set.FS, c.Segment.Path(c.dir, s)+suffix); err != nil {
			return err
		}
	}
	return nil
}

// Size returns the number of bytes that have been appended.
func (c *Cleaned) Size() int64 { return c.Segment.Size.Load() }

// AppendAbortedTxn adds an entry to the segment's transaction index.
func (c *Cleaned) AppendAbortedTxn(t index.AbortedTxn) error {
	x := c.Segment.TxnIndex.Load()
	if x == nil {
		x = index.OpenTxn(c.set.FS, c.Path(TxnIndexSuffix))
	}
	if err := x.Append(t); err != nil {
		return err
	}
	c.Segment.TxnIndex.Store(x)
	return nil
}

// AppendBatches writes and indexes whole batches, the last of which ends at lastOffset.
func (c *Cleaned) AppendBatches(lastOffset int64, batches []byte) error {
	s := c.Segment
	pos := s.Size.Load()
	if !s.CanHoldOffset(lastOffset) || pos+int64(len(batches)) > 1<<31-1 {
		return fmt.Errorf("append to cleaned segment %d: offset %d or another %d bytes would overflow the segment", s.BaseOffset, lastOffset, len(batches))
	}
	if _, err := c.File.WriteAt(batches, pos); err != nil {
		return err
	}
	if err := s.indexWrittenBatches(c.indexes, c.set.Config().IndexInterval, pos, batches); err != nil {
		return err
	}
	s.Size.Store(pos + int64(len(batches)))
	return nil
}

// Seal completes and syncs the files, and sets their modification time.
func (c *Cleaned) Seal(modified time.Time) error {
	c.indexes.MaybeAppendTimeEntry(c.Segment)
	if err := errors.Join(c.indexes.Offsets.Write(), c.indexes.Times.Write(), vfs.SyncFile(c.File)); err != nil {
		return err
	}
	for _, suffix := range []string{IndexSuffix, TimeIndexSuffix, TxnIndexSuffix} {
		if err := vfs.SyncIfExists(c.set.FS, c.Path(suffix)); err != nil {
			return err
		}
	}
	for _, suffix := range []string{LogSuffix, IndexSuffix, TimeIndexSuffix} {
		if err := c.set.FS.SetModTime(c.Path(suffix), modified); err != nil {
			return err
		}
	}
	return nil
}

// Discard closes and removes the files. It does nothing after [Cleaned.OpenLocked].
func (c *Cleaned) Discard() error {
	if c.File == nil {
		return nil
	}
	err := c.File.Close()
	c.File = nil
	removeErr := c.Remove(CleanedSuffix)
	return cmp.Or(removeErr, err)
}

// OpenLocked hands the open file over to the new segment, so that readers do not need the final names of its files yet. The segment stays open
// until the caller calls [Handle.AllowEviction].
func (c *Cleaned) OpenLocked() *Handle {
	set, s := c.set, c.Segment
	o := &Handle{set: set, Segment: s, File: newOpenFile(c.File, &set.endCopies), Path: s.Path(set.Dir(), LogSuffix)}
	o.used.Store(true)
	s.Open.Store(o)
	c.File = nil
	return o
}

// AllowEviction lets the segment cache close the segment.
func (o *Handle) AllowEviction() { o.set.cache.add(o) }

// RenameSegment changes the extra suffix of a segment's files. It can be called again after a failure.
func (set *Set) RenameSegment(s *Segment, from, to string) error {
	dir := set.Dir()
	for _, suffix := range Suffixes {
		path := s.Path(dir, suffix)
		err := set.FS.Rename(path+from, path+to)
		if vfs.IsNotExist(err) {
			if _, statErr := set.FS.Stat(path + to); statErr == nil || suffix == TxnIndexSuffix {
				continue // already renamed, or the segment has no transaction index
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
