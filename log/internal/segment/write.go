package segment

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// OpenForAppendLocked opens the active segment with its indexes.
func (set *Set) OpenForAppendLocked(s *Segment) (*Handle, *Indexes, error) {
	o := s.Open.Load()
	if o == nil {
		var err error
		if o, err = set.Acquire(s, s.Size.Load() == 0); err != nil {
			return nil, nil, err
		}
		// Acquire has taken a reference for us, which we do not need. The segment holds its own reference to the file, and an
		// active segment is closed only with mu held.
		o.File.Release()
	} else if !o.used.Load() {
		o.used.Store(true)
	}
	x := o.Indexes.Load()
	if x == nil {
		var err error
		if x, err = set.loadIndexesLocked(s); err != nil {
			return nil, nil, err
		}
		o.Indexes.Store(x)
		o.Cache.Reset() // the cache may hold index entries from before the indexes were loaded
	}
	return o, x, nil
}

// openIndexesLocked opens the two indexes of a segment. If nothing has been written to the segment, they are empty.
func (set *Set) openIndexesLocked(s *Segment) (offsets, times *index.Sparse, err error) {
	dir, inNewDir := set.Dir(), s.InNewDir
	s.InNewDir = false
	offsetsPath, timesPath := s.Path(dir, IndexSuffix), s.Path(dir, TimeIndexSuffix)
	if s.Size.Load() > 0 || s.MaxTimestamp.Load() != TimestampUnknown {
		if offsets, err = index.OpenSparse(set.FS, offsetsPath, index.OffsetEntrySize); err == nil {
			times, err = index.OpenSparse(set.FS, timesPath, index.TimeEntrySize)
		}
		return offsets, times, err
	}
	if !inNewDir {
		// Any index files under the segment's name are left over from an earlier segment.
		for _, path := range []string{offsetsPath, timesPath} {
			if err := vfs.RemoveIfExists(set.FS, path); err != nil {
				return nil, nil, err
			}
		}
	}
	return index.EmptySparse(set.FS, offsetsPath, index.OffsetEntrySize), index.EmptySparse(set.FS, timesPath, index.TimeEntrySize), nil
}

func (set *Set) loadIndexesLocked(s *Segment) (*Indexes, error) {
	offsets, times, err := set.openIndexesLocked(s)
	if err != nil {
		return nil, err
	}
	// The time index is always written first, so that its file is never behind the file of the offset index.
	offsets.WriteAfter(times)
	if _, err := set.maxTimestampOfLocked(s); err != nil {
		return nil, err
	}
	if s.MaxTimestamp.Load() == TimestampUnknown {
		s.MaxTimestamp.Store(NoTimestamp)
	}
	x := &Indexes{Offsets: offsets, Times: times, LastTime: index.Entry{Key: NoTimestamp}}
	if e, ok := times.Last(); ok && e.Key > s.MaxTimestamp.Load() {
		// The last entry of the time index has a larger timestamp than any batch in the segment, so it is wrong. Drop all such entries.
		if err := times.TruncateAbove(s.MaxTimestamp.Load(), false); err != nil {
			return nil, err
		}
	}
	if e, ok := times.Last(); ok {
		x.LastTime = e
	}
	return x, nil
}

// PublishLocked indexes whole batches that have been written behind the end of the active segment, and makes them visible to readers.
func (o *Handle) PublishLocked(x *Indexes, indexInterval int64, batches []byte, lastOffset int64) error {
	l, s := o.set, o.Segment
	pos := s.Size.Load()
	if err := s.indexWrittenBatches(x, indexInterval, pos, batches); err != nil {
		return err
	}
	s.Written.add(l.Period(), pos)
	o.File.lastBytes.Add(pos, batches)
	o.ends.add(lastOffset+1, pos+int64(len(batches)))

	// Readers take no lock, and need a segment size and a log end offset that belong together. So endVersion is odd while the two change, and
	// a reader that sees this tries again; see SegmentsAndEnd.
	l.endVersion.Add(1)
	s.Size.Store(pos + int64(len(batches)))
	l.logEndOffset.Store(lastOffset + 1)
	l.endVersion.Add(1)
	l.Missing = 0
	return nil
}

// indexWrittenBatches adds the index entries for whole batches that have been written at pos: one entry for each batch that
// begins more than interval bytes after the previous entry.
func (s *Segment) indexWrittenBatches(x *Indexes, interval, pos int64, batches []byte) error {
	for len(batches) > 0 {
		h, err := ParseHeader(batches, pos)
		if err != nil {
			return err
		}
		if pos == 0 {
			s.FirstTimestamp = h.MaxTime
		}
		if h.MaxTime > s.MaxTimestamp.Load() {
			s.MaxTimestamp.Store(h.MaxTime)
			s.MaxTimestampOffset = h.LastOffset
			s.TimeDirty = true
		}
		if s.bytesSinceIndex > interval {
			x.Offsets.Append(index.Entry{Key: h.LastOffset - s.BaseOffset, Value: uint32(pos)})
			x.MaybeAppendTimeEntry(s)
			s.bytesSinceIndex = 0
		}
		s.bytesSinceIndex += h.Size
		pos += h.Size
		batches = batches[h.Size:]
	}
	return nil
}

// MaybeAppendTimeEntry adds the segment's largest timestamp to the time index, if it is larger than the timestamp of the last entry.
func (x *Indexes) MaybeAppendTimeEntry(s *Segment) {
	s.TimeDirty = false
	largest := s.MaxTimestamp.Load()
	if largest <= x.LastTime.Key {
		return
	}
	e := index.Entry{Key: largest, Value: uint32(s.MaxTimestampOffset - s.BaseOffset)}
	x.Times.Append(e)
	x.LastTime = e
}

// FinishIndexesLocked completes the indexes of a segment that will not be appended to again. It adds the segment's largest
// timestamp to the time index, writes both indexes, and drops them from memory. It has nothing to do with encryption.
func (set *Set) FinishIndexesLocked(s *Segment) error {
	_, x, err := set.OpenForAppendLocked(s)
	if err != nil {
		return err
	}
	x.MaybeAppendTimeEntry(s)
	o := s.Open.Load()
	if err := o.WriteIndexes(); err != nil {
		return err
	}
	o.Indexes.Store(nil)
	return nil
}

// SyncNamedFiles syncs those of the named files in the log's directory that exist.
func (set *Set) SyncNamedFiles(names ...string) error {
	for _, name := range names {
		if err := vfs.SyncIfExists(set.FS, filepath.Join(set.Dir(), name)); err != nil {
			return err
		}
	}
	return nil
}

// SyncLogDir syncs the log's directory, which makes its file names durable.
func (set *Set) SyncLogDir() error {
	changes := set.NameChanges.Load()
	if err := set.FS.SyncDir(set.Dir()); vfs.IsDiskFull(err) {
		return &vfs.SyncError{Err: err} // DeferFlushIfDiskFull must not take it for a failed write
	} else if err != nil {
		return err
	}
	set.syncedNameChanges.Store(changes) // a concurrent call may store a lower number, which only costs another sync
	return nil
}

// NeedsDirSync reports whether files were created or removed that no completed sync of the directory covers.
func (set *Set) NeedsDirSync() bool {
	return set.syncedNameChanges.Load() != set.NameChanges.Load()
}

// SyncSegment syncs a segment's batches. A segment that has been deleted or replaced needs no sync.
func (set *Set) SyncSegment(s *Segment) error { return set.SyncSegmentBy(s, vfs.SyncFile) }

func (set *Set) SyncSegmentBy(s *Segment, sync func(vfs.File) error) error {
	if s.Size.Load() == 0 {
		return nil
	}
	o, err := set.Acquire(s, false)
	if vfs.IsNotExist(err) && set.IsSegmentGone(s) {
		return nil
	}
	if err != nil {
		return err
	}
	defer o.File.Release()
	return s.Sync(o.File.Raw, sync)
}

const (
	WritebackUnit = 1 << 20           // bytes that StartWriteback hands to the disk at a time
	WritebackLag  = 2 * WritebackUnit // bytes before those, which it leaves in the page cache
)

// writebackFile is a [File] that takes advice about the page cache.
type writebackFile interface {
	StartWriteback(offset, n int64)
	Uncache(offset, n int64)
}

// StartWriteback asks the operating system to begin writing the last n bytes of the log to the disk, in whole MiB; the
// remainder is left for a later call. It also drops the ranges of earlier calls from the page cache, so that copying old
// records does not evict the records that clients read. It promises nothing about durability, and does nothing on
// systems other than Linux. It may be called from any goroutine.
func (set *Set) StartWriteback(n int64) {
	segments := set.Segments()
	s := segments[len(segments)-1]
	size := s.Size.Load()
	from, to := max(0, size-n)/WritebackUnit*WritebackUnit, size/WritebackUnit*WritebackUnit
	if from >= to {
		return
	}
	o, err := set.Acquire(s, false)
	if err != nil {
		return
	}
	defer o.File.Release()
	if f, ok := o.File.Raw.(writebackFile); ok {
		f.StartWriteback(from, to-from)
		if end := from - WritebackLag; end > 0 {
			// The range overlaps that of earlier calls, because pages that were still being written then have stayed.
			begin := max(0, end-(to-from)-2*WritebackLag)
			f.Uncache(begin, end-begin)
		}
	}
}

// ReplaceTxnIndexLocked makes entries the transaction index of s. A reader that uses the old index on the new file sees a mismatch, and
// waits for the lock.
func (set *Set) ReplaceTxnIndexLocked(s *Segment, entries []index.AbortedTxn) error {
	path := s.Path(set.Dir(), TxnIndexSuffix)
	x, content := index.NewTxn(set.FS, path, entries)
	if err := vfs.ReplaceFile(set.FS, path, content); err != nil {
		return err
	}
	s.TxnIndex.Store(x)
	set.DataDir.RecoveryPoints.MarkStale()
	return nil
}

// IndexesFromBatches verifies a segment, and returns the contents of its two indexes.
func (set *Set) IndexesFromBatches(ctx context.Context, s *Segment) (offsets, times []byte, _ error) {
	v, err := set.OpenVerifier(s)
	if err != nil {
		return nil, nil, err
	}
	defer v.Close()
	v.ReadTo = v.Size
	largest, indexedTime, indexedPos := index.Entry{Key: NoTimestamp}, int64(NoTimestamp), int64(0)
	addTimeEntry := func() {
		if largest.Key > indexedTime {
			times, indexedTime = index.AppendEntry(times, index.TimeEntrySize, largest), largest.Key
		}
	}
	for interval := set.Config().IndexInterval; ; {
		more, err := v.Advance(s.BaseOffset)
		if !more || ctx.Err() != nil {
			addTimeEntry()
			return offsets, times, errors.Join(err, ctx.Err())
		}
		h := &v.Header
		if !s.CanHoldOffset(h.LastOffset) {
			return nil, nil, ErrBatchOffsets
		}
		if h.MaxTime > largest.Key {
			largest = index.Entry{Key: h.MaxTime, Value: uint32(h.LastOffset - s.BaseOffset)}
		}
		if h.Pos-indexedPos > interval {
			offsets = index.AppendEntry(offsets, index.OffsetEntrySize, index.Entry{Key: h.LastOffset - s.BaseOffset, Value: uint32(h.Pos)})
			addTimeEntry()
			indexedPos = h.Pos
		}
	}
}
