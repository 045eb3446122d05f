package recovery

import (
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// finishSwaps removes files that were to be deleted, and finishes or undoes an interrupted compaction: .cleaned files
// were not complete and are removed, .swap files replace the segments that they cover. It reports whether there were
// .swap files.
func (r *logLoad) finishSwaps(files []fs.DirEntry) (swapped bool, err error) {
	fsys := r.files.FS
	var swaps, cleaned []string
	minCleaned := int64(1<<63 - 1)
	for _, f := range files {
		name := f.Name()
		base, _, numbered := segment.ParseFileName(name)
		if f.IsDir() {
			continue
		}
		switch {
		case strings.HasSuffix(name, segment.LogSuffix+segment.DeletedSuffix):
			r.deletedLogs = append(r.deletedLogs, name)
		case strings.HasSuffix(name, segment.DeletedSuffix), strings.HasSuffix(name, ".tmp"):
			err = r.removeLeftover(name)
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
			return false, err
		}
	}
	kept, err := r.undoSwaps(swaps, cleaned, minCleaned)
	if err != nil || len(swaps) == 0 {
		return false, err
	}
	r.recovered, r.compacted = true, true
	low, high := int64(1<<63-1), int64(-1)
	for _, name := range kept {
		base, suffix, _ := segment.ParseFileName(name)
		if suffix != segment.LogSuffix+segment.SwapSuffix {
			continue
		}
		end, err := r.endOfSwap(name, base)
		if err != nil {
			return false, err
		}
		low, high = min(low, base), max(high, end)
	}
	for _, f := range files {
		base, _, ok := segment.ParseFileName(f.Name())
		if ok && base >= low && base < high && !strings.HasSuffix(f.Name(), segment.SwapSuffix) {
			if err := vfs.RemoveIfExists(fsys, filepath.Join(r.dir, f.Name())); err != nil {
				return false, err
			}
		}
	}
	for _, name := range kept {
		r.files.Logger.Info("finishing an interrupted compaction", "partition", r.files.Partition, "file", name)
		if err := fsys.Rename(filepath.Join(r.dir, name), filepath.Join(r.dir, strings.TrimSuffix(name, segment.SwapSuffix))); err != nil {
			return false, err
		}
	}
	return true, nil
}

// undoSwaps removes the incomplete .swap files, which are those with a base offset of minCleaned or higher, and returns the
// other .swap files. It removes the .cleaned files last: if the broker crashes again, they are the only sign that a swap is
// incomplete.
func (r *logLoad) undoSwaps(swaps, cleaned []string, minCleaned int64) (kept []string, err error) {
	for _, name := range swaps {
		if base, _, _ := segment.ParseFileName(name); base < minCleaned {
			kept = append(kept, name)
		} else if err := vfs.RemoveIfExists(r.files.FS, filepath.Join(r.dir, name)); err != nil {
			return nil, err
		}
	}
	if len(kept) < len(swaps) {
		if err := r.files.FS.SyncDir(r.dir); err != nil {
			return nil, err
		}
	}
	for _, name := range cleaned {
		if err := r.removeLeftover(name); err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// endOfSwap returns the offset after the last batch of a .log.swap file.
func (r *logLoad) endOfSwap(name string, base int64) (int64, error) {
	path := filepath.Join(r.dir, name)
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
