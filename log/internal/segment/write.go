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
		// active segment is closed only with Mu held.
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
	set, s := o.set, o.Segment
	pos := s.Size.Load()
	if err := s.indexWrittenBatches(x, indexInterval, pos, batches); err != nil {
		return err
	}
	s.Written.add(set.Period(), pos)
	o.File.lastBytes.Add(pos, batches)
	o.ends.add(lastOffset+1, pos+int64(len(batches)))

	// Readers take no lock, and need a segment size and a log end offset that belong together. So endVersion is odd while the two change, and
	// a reader that sees this tries again; see SegmentsAndEnd.
	set.endVersion.Add(1)
	s.Size.Store(pos + int64(len(batches)))
	set.logEndOffset.Store(lastOffset + 1)
	set.endVersion.Add(1)
	set.Missing = 0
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
// timestamp to the time index, writes both indexes, and drops them from memory.
func (set *Set) FinishIndexesLocked(s *Segment) error {
	o, x, err := set.OpenForAppendLocked(s)
	if err != nil {
		return err
	}
	x.MaybeAppendTimeEntry(s)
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
		return &vfs.SyncError{Err: err} // a flush must not take it for a failed write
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

// SyncSegmentBy is [Set.SyncSegment] with another function in the place of the sync.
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

// writebackFile is a [vfs.File] that takes advice about the page cache.
type writebackFile interface {
	StartWriteback(offset, n int64)
	Uncache(offset, n int64)
}

// StartWriteback asks the operating system to begin writing the last n bytes of the log to the disk, in whole MiB; the
// remainder is left for a later call. It also drops the ranges of earlier calls from the page cache, so that copying old
// records does not evict the records that clients read. It promises nothing about durability, and does nothing on
// systems other than Linux. It may be called from any goroutine.
func (set *Set) StartWriteback(n int64) {
	s := set.Segments().Active()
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

// FindTruncationPoint returns the offset and the size to truncate a segment to. The offset is normally the given one. If that lies in damage or
// just after it, FindTruncationPoint returns the end of the last intact batch.
func (set *Set) FindTruncationPoint(s *Segment, offset int64) (end, size int64, err error) {
	if offset == s.BaseOffset || s.Size.Load() == 0 {
		return offset, 0, nil
	}
	v, err := set.OpenVerifierAt(s, offset-1)
	if err != nil {
		return 0, 0, err
	}
	defer v.Close()
	v.OnlyFinds = true
	// The walk begins one offset early, because damage that ends at offset would become the log's end.
	for from := offset - 1; ; from = offset {
		found, err := v.Advance(from)
		if damage, ok := errors.AsType[*DamageError](err); ok {
			size = v.Size
			if n := len(v.Lost); n > 0 && v.Lost[n-1].To == v.Pos {
				size = v.Lost[n-1].From
			}
			return min(offset, damage.From), size, nil
		}
		switch {
		case !found:
			return offset, v.Size, err
		case v.Header.LastOffset >= offset:
			return offset, v.Header.Pos, nil
		}
	}
}

// TruncateSegmentLocked truncates the files of the last segment that remains, and prepares it for appends. The transaction index keeps
// its entries for a hole, which lies between the offsets intactEnd and end.
func (set *Set) TruncateSegmentLocked(s *Segment, pos, intactEnd, end int64) error {
	o, x, err := set.OpenForAppendLocked(s)
	if err != nil {
		return err
	}
	if err := truncateIndexes(x, s, intactEnd); err != nil {
		return err
	}
	if aborts := s.TxnIndex.Load(); aborts != nil {
		if err := aborts.TruncateTo(end); err != nil {
			return err
		}
	}
	if err := o.File.Raw.Truncate(pos); err != nil {
		return err
	}
	s.bytesSinceIndex, s.HasUnreadableEnd = 0, false
	if pos == 0 {
		s.FirstTimestamp, s.Created = TimestampUnknown, set.NowMs()
	}
	if err := set.rescanMaxTimestampLocked(s, x, o); err != nil {
		return err
	}
	// The positions cached with the open segment are wrong now. Closing it drops them.
	return set.CloseSegmentLocked(s)
}

// truncateIndexes removes the entries for offset and above.
func truncateIndexes(x *Indexes, s *Segment, offset int64) error {
	relative := offset - s.BaseOffset
	if err := x.Offsets.TruncateAbove(relative-1, false); err != nil {
		return err
	}
	if err := x.Times.TruncateAbove(relative-1, true); err != nil {
		return err
	}
	x.LastTime = index.Entry{Key: NoTimestamp}
	if e, ok := x.Times.Last(); ok {
		x.LastTime = e
	}
	return nil
}

// rescanMaxTimestampLocked recomputes the largest timestamp after a truncation. It is either the timestamp of the newest
// time index entry or that of a later batch.
func (set *Set) rescanMaxTimestampLocked(s *Segment, x *Indexes, o *Handle) error {
	largest, at := x.LastTime.Key, s.BaseOffset+int64(x.LastTime.Value)
	e, _, err := o.ignoreUnreadableIndex(x.Offsets.Lookup(int64(x.LastTime.Value), false))
	if err != nil {
		return err
	}
	later, laterAt, err := o.largestTimestampFrom(int64(e.Value), false)
	if IsCorruptBatch(err) {
		later, err = max(later, set.NowMs()), nil // the batches behind the damage may be that young
	}
	if err != nil {
		return err
	}
	if later > largest {
		largest, at = later, laterAt
	}
	s.MaxTimestamp.Store(largest)
	s.MaxTimestampOffset = at
	return nil
}
