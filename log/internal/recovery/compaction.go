package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// finishSwaps removes files that were to be deleted, and finishes or undoes an interrupted compaction: .cleaned files
// were not complete and are removed, .swap files replace the segments that they cover. It returns the directory's entries,
// which it reads again if there were .swap files.
func (r *logLoad) finishSwaps(files []fs.DirEntry) (_ []fs.DirEntry, err error) {
	fsys := r.files.FS
	var swaps, cleaned []string
	minCleaned := int64(math.MaxInt64)
	for _, f := range files {
		name := f.Name()
		base, _, numbered := segment.ParseFileName(name)
		switch {
		case f.IsDir():
		case strings.HasSuffix(name, segment.LogSuffix+segment.DeletedSuffix):
			r.deletedLogs = append(r.deletedLogs, name)
		case strings.HasSuffix(name, segment.DeletedSuffix), strings.HasSuffix(name, ".tmp"):
			err = r.removeLeftovers(name)
		case strings.HasSuffix(name, segment.CleanedSuffix):
			r.compacted = true
			if numbered {
				minCleaned = min(minCleaned, base)
			}
			cleaned = append(cleaned, name)
		case strings.HasSuffix(name, segment.SwapSuffix) && numbered:
			swaps = append(swaps, name)
		}
		if err != nil {
			return nil, err
		}
	}
	kept, err := r.undoSwaps(swaps, cleaned, minCleaned)
	if err != nil || len(swaps) == 0 {
		return files, err
	}
	r.recovered, r.compacted = true, true
	low, high := int64(math.MaxInt64), int64(-1)
	for _, name := range kept {
		base, suffix, _ := segment.ParseFileName(name)
		if suffix != segment.LogSuffix+segment.SwapSuffix {
			continue
		}
		end, err := r.endOfSwap(name, base)
		if err != nil {
			return nil, err
		}
		low, high = min(low, base), max(high, end)
	}
	for _, f := range files {
		base, _, ok := segment.ParseFileName(f.Name())
		if ok && base >= low && base < high && !strings.HasSuffix(f.Name(), segment.SwapSuffix) {
			if err := vfs.RemoveIfExists(fsys, r.path(f.Name())); err != nil {
				return nil, err
			}
		}
	}
	for _, name := range kept {
		r.files.Logger.Info("finishing an interrupted compaction", "partition", r.files.Partition, "file", name)
		if err := fsys.Rename(r.path(name), r.path(strings.TrimSuffix(name, segment.SwapSuffix))); err != nil {
			return nil, err
		}
	}
	return fsys.ReadDir(r.dir)
}

// undoSwaps removes the incomplete .swap files, which are those with a base offset of minCleaned or higher, and returns the
// other .swap files. It removes the .cleaned files last: if the broker crashes again, they are the only sign that a swap is
// incomplete.
func (r *logLoad) undoSwaps(swaps, cleaned []string, minCleaned int64) (kept []string, err error) {
	for _, name := range swaps {
		if base, _, _ := segment.ParseFileName(name); base < minCleaned {
			kept = append(kept, name)
		} else if err := vfs.RemoveIfExists(r.files.FS, r.path(name)); err != nil {
			return nil, err
		}
	}
	if len(kept) < len(swaps) {
		if err := r.files.FS.SyncDir(r.dir); err != nil {
			return nil, err
		}
	}
	return kept, r.removeLeftovers(cleaned...)
}

// endOfSwap returns the offset after the last batch of a .log.swap file.
func (r *logLoad) endOfSwap(name string, base int64) (int64, error) {
	path := r.path(name)
	f, err := r.files.FS.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // read only
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	scan := segment.PooledScanner()
	defer scan.Release()
	scan.Reset(f, path, 0, info.Size())
	_, err = scan.AdvanceToOffset(math.MaxInt64) // leaves the header of the last valid batch
	if segment.IsCorruptBatch(err) {
		err = nil
	}
	if scan.Header.Size == 0 {
		return base, err
	}
	return scan.Header.LastOffset + 1, err
}

// The cleaner of Apache Kafka before 2.0 could write a segment with offsets that do not fit its indexes (KAFKA-6264). Such a
// segment can be read, but compaction fails on it and recovery would truncate it. So it is split at startup:
//
//  1. The batches from the first one that does not fit are copied to a temporary file, which is synced.
//  2. The transaction indexes of both parts are marked as damaged, and the segment's indexes are removed.
//  3. The temporary file is renamed and becomes a new segment.
//  4. The original segment is replaced with a copy of the batches that fit. It is not truncated in place, because a power
//     cut during a truncation could leave a damaged tail.
//
// Each step is durable before the next begins. After a crash, startup either repeats the split, or finds the new segment
// from step 3 and continues with step 4. Recovery then rebuilds the indexes of both parts.

// splitOffsetOverflowSegments splits the segments whose offsets are too far apart. It skips the last segment: the cleaner never writes
// that one, so an out-of-range offset in it can only be damage.
func (r *logLoad) splitOffsetOverflowSegments() error {
	for i := 0; i < len(r.segments)-1; i++ { // a segment created by a split is examined in the next iteration
		s, next := r.segments[i], r.segments[i+1]
		// After an interrupted split, the new segment may begin less than 2^31 offsets after s, so that s no longer looks
		// too wide. The damaged-index mark from step 2 is then the only sign of the split.
		wide := !s.CanHoldOffset(next.BaseOffset - 1)
		if !wide && !slices.Contains(r.damagedTxnIndexes, s.BaseOffset) {
			continue
		}
		pos, base, err := r.findSplit(s, next)
		// Only compaction spreads offsets this far apart. Record that, because a split may leave s empty, and recovery may
		// treat an empty segment of an uncompacted log as lost data.
		r.compacted = r.compacted || wide || pos >= 0
		if err = errors.Join(err, r.files.CloseSegmentLocked(s)); err == nil && pos >= 0 {
			err = r.split(i, pos, base)
		}
		if err != nil {
			return fmt.Errorf("split segment %d, whose offsets may be more than 2^31 apart: %w", s.BaseOffset, err)
		}
	}
	return nil
}

// findSplit returns the file position of the first batch that does not fit into s, and the base offset of a segment for it.
// pos is -1 if all batches fit. It is also -1 if the segment is damaged: the checksum does not cover the base offset of a
// batch, so an out-of-range offset is accepted as real only if all offsets ascend and stay below the next segment.
func (r *logLoad) findSplit(s, next *segment.Segment) (pos, base int64, err error) {
	if end, err := r.files.EndOfSegment(s); err == nil && (end == s.BaseOffset || s.CanHoldOffset(end-1)) {
		return -1, 0, nil
	}
	scan, err := r.files.OpenLongScanner(s)
	if err != nil {
		return -1, 0, err
	}
	defer scan.Release()
	var buf []byte
	pos = -1
	for end := s.BaseOffset; ; end = scan.Header.LastOffset + 1 {
		ok, err := scan.Scan()
		h := &scan.Header
		switch {
		case segment.IsCorruptBatch(err), ok && h.BaseOffset < end:
			return -1, 0, nil
		case !ok:
			return pos, base, err
		case s.CanHoldOffset(h.LastOffset):
			continue
		case pos < 0:
			pos, base = h.Pos, baseOfSplit(h, end)
			if base == next.BaseOffset && next.Size.Load() == s.Size.Load()-pos {
				return pos, base, nil // the next segment is the copy of an interrupted split
			}
		}
		scan.Whole = true
		b, err := scan.BatchBytes(&buf)
		if err != nil || h.LastOffset >= next.BaseOffset || protocol.CheckCRC(b) != nil {
			return -1, 0, err
		}
	}
}

// baseOfSplit returns the base offset of a segment that begins with the batch h. The argument end is the offset that follows
// the previous batch.
func baseOfSplit(h *segment.Header, end int64) int64 {
	lowest := h.LastOffset - math.MaxInt32
	if h.Magic < 2 || lowest <= end {
		return max(end, lowest) // the header of a compressed legacy message does not have its first offset
	}
	return h.BaseOffset
}

// split moves the batches of r.segments[i] from the file position pos on to a segment with the given base offset.
func (r *logLoad) split(i int, pos, base int64) error {
	fsys, s := r.files.FS, r.segments[i]
	r.files.Logger.Info("splitting a segment whose offsets are more than 2^31 apart", "partition", r.files.Partition, "baseOffset", s.BaseOffset, "at", base)
	r.recovered = true
	path := s.Path(r.dir, segment.LogSuffix)
	temporary := path + ".tmp"
	defer vfs.RemoveIfExists(fsys, temporary) //nolint:errcheck // best effort; the file is only a copy
	if base < r.segments[i+1].BaseOffset {
		rest := segment.New(base, s.Created)
		rest.Jitter = s.Jitter
		rest.Size.Store(s.Size.Load() - pos)
		if err := copyRangeToNewFile(fsys, path, temporary, pos, rest.Size.Load()); err != nil {
			return err
		}
		if err := r.removeIndexes(s, base); err != nil {
			return err
		}
		if err := fsys.Rename(temporary, rest.Path(r.dir, segment.LogSuffix)); err != nil {
			return err
		}
		r.segments = slices.Insert(r.segments, i+1, rest)
	}
	if err := fsys.SyncDir(r.dir); err != nil {
		return err
	}
	if err := copyRangeToNewFile(fsys, path, temporary, 0, pos); err != nil {
		return err
	}
	if err := fsys.Rename(temporary, path); err != nil {
		return err
	}
	s.Size.Store(pos)
	return fsys.SyncDir(r.dir)
}

// removeIndexes durably removes the indexes of s. Before that it marks the transaction indexes of s and of the future
// segment at base as damaged, so that this start or a later one rebuilds them.
func (r *logLoad) removeIndexes(s *segment.Segment, base int64) error {
	fsys := r.files.FS
	for _, b := range []int64{s.BaseOffset, base} {
		if err := vfs.WriteFile(fsys, r.path(segment.FileName(b, damagedTxnIndexSuffix)), nil, false); err != nil {
			return err
		}
		r.damagedTxnIndexes = append(r.damagedTxnIndexes, b)
	}
	if err := fsys.SyncDir(r.dir); err != nil {
		return err
	}
	for _, suffix := range []string{segment.IndexSuffix, segment.TimeIndexSuffix, segment.TxnIndexSuffix} {
		if err := vfs.RemoveIfExists(fsys, s.Path(r.dir, suffix)); err != nil {
			return err
		}
	}
	delete(r.indexed, s.BaseOffset)
	s.TxnIndex.Store(nil)
	return fsys.SyncDir(r.dir)
}

// copyRangeToNewFile copies size bytes at pos of a file to a new file, and syncs it. The copy keeps the modification time, which
// retention uses if the records have no timestamps.
func copyRangeToNewFile(fsys vfs.FS, from, to string, pos, size int64) error {
	in, err := fsys.OpenFile(from, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // read only
	info, err := in.Stat()
	if err != nil {
		return err
	}
	if err := vfs.CopyToNewFile(fsys, to, vfs.ZerosForUnreadable{File: in}, pos, size); err != nil {
		return err
	}
	return fsys.SetModTime(to, info.ModTime())
}
