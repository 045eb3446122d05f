package log

import (
	"errors"
	"io"
	"os"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// The page cache reads a large folio as a whole, so one bad sector makes up to a megabyte unreadable, and all its batches are listed as
// damaged. Direct I/O still gets the other pages. A repair must not replace those with zeros, and no operator should give them up.

// salvagedFile reads what the disk still has of a segment. It reads zeros in the place of unreadable pages, which then count as bad
// bytes like any others.
type salvagedFile struct {
	File
	fs       FS
	path     string
	badPages map[int64]bool // a disk can take seconds for each failure, so none is read twice
	// hasRescued says that direct I/O has read a page for which the page cache has failed.
	hasRescued bool
}

func (l *Log) salvaged(o *openSegment) *salvagedFile {
	return &salvagedFile{File: o.file.f, fs: l.fs(), path: o.segment.path(l.Dir(), logSuffix)}
}

// ReadAt implements io.ReaderAt.
func (f *salvagedFile) ReadAt(b []byte, pos int64) (n int, err error) {
	if n, err = f.File.ReadAt(b, pos); !vfs.IsUnreadable(err) {
		return n, err
	}
	if f.badPages == nil {
		f.badPages = map[int64]bool{}
	}
	source, page := f.File, make([]byte, pageSize) // Go aligns a buffer of this size, as direct I/O needs it
	if direct := f.openDirect(); direct != nil {
		defer direct.Close() //nolint:errcheck // read only
		source = direct
	}
	for failedAt := pos + int64(n); n < len(b); {
		at := pos + int64(n)
		start, read := at-at%pageSize, 0
		if !f.badPages[start] {
			read, err = source.ReadAt(page, start)
			if read == 0 && source != f.File && !vfs.IsUnreadable(err) {
				read, err = f.File.ReadAt(page, start) // the file system has no direct I/O, or needs larger blocks
			}
			if vfs.IsUnreadable(err) {
				f.badPages[start] = true
			} else if err != nil && !errors.Is(err, io.EOF) {
				return n, err
			}
		}
		if f.badPages[start] {
			clear(page)
			read = pageSize
		} else if source != f.File && !f.hasRescued {
			_, err := f.File.ReadAt(make([]byte, 1), max(start, failedAt))
			f.hasRescued = vfs.IsUnreadable(err)
		}
		n += copy(b[n:], page[min(int(at-start), read):read])
		if read < pageSize && n < len(b) {
			return n, io.EOF
		}
	}
	return n, nil
}

// openDirect opens the file for direct I/O, or returns nil. While a segment is replaced, its name can belong to another file.
func (f *salvagedFile) openDirect() File {
	if platform.DirectIO == 0 {
		return nil
	}
	direct, err := f.fs.OpenFile(f.path, os.O_RDONLY|platform.DirectIO, 0)
	if err != nil {
		return nil
	}
	if f.OS() != nil && !isSameFile(direct, f.File) {
		_ = direct.Close() // read only
		return nil
	}
	return direct
}

// copyTo writes the first size bytes to a new file, and syncs it.
func (f *salvagedFile) copyTo(path string, size int64) error {
	out, err := f.fs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(io.NewOffsetWriter(out, 0), io.NewSectionReader(f, 0, size), make([]byte, repairPieceSize))
	return errors.Join(err, vfs.SyncFile(out), out.Close())
}

// Salvage takes those of the damaged offsets off the list that this log's own disk still has. undecided has those that must stay listed
// all the same; see [ErrTxnUndecided].
//
// A read error may have passed, or some batches may be unreadable only because of a bad sector near them. In that case Salvage writes
// their segment anew, with zeros for the bad pages. A later read might have got those pages, so it is for offsets that no source has.
func (l *Log) Salvage(damaged OffsetRange) (undecided []OffsetRange, _ error) {
	l.repairMu.Lock()
	defer l.repairMu.Unlock()
	defer l.manager.pauseCleaning(l.partition)()
	rest := []OffsetRange{damaged}
	for _, d := range l.Damage() {
		offsets := OffsetRange{d.From, d.To}
		if d.To <= damaged.From || damaged.To <= d.From || !l.isIntactAgain(d) {
			continue
		}
		rest = withoutRange(rest, offsets)
		if err := l.releaseIntact(offsets); errors.Is(err, ErrTxnUndecided) {
			undecided = append(undecided, offsets)
		} else if err != nil {
			return nil, err
		}
	}
	for _, offsets := range rest {
		if err := l.salvageNeighbors(offsets); err != nil {
			return nil, err
		}
	}
	return undecided, nil
}

// salvageNeighbors gets the batches back that share a folio with a bad sector.
func (l *Log) salvageNeighbors(damaged OffsetRange) error {
	r, err := l.newReplacement(damaged, nil)
	if err != nil {
		return err
	}
	segments, end, _ := l.segmentsAndEnd()
	for i := max(segments.floor(damaged.From), 0); i < len(segments) && segments[i].baseOffset < damaged.To; i++ {
		offsets := OffsetRange{max(damaged.From, segments[i].baseOffset), min(damaged.To, end)}
		if i+1 < len(segments) {
			offsets.To = min(offsets.To, segments[i+1].baseOffset)
		}
		isRewritten, err := r.rewriteIfRescued(segments[i], offsets)
		if isRewritten && err == nil {
			err = l.releaseIntactIn(segments[i], offsets)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rewriteIfRescued replaces the file of a segment with what can be read of it, if direct I/O reads more of offsets than the page cache.
func (r *replacement) rewriteIfRescued(s *segment, offsets OffsetRange) (isRewritten bool, _ error) {
	l := r.log
	walk, err := l.walkIntactBatches(s, s.size.Load(), l.LogEndOffset(), offsets.From-1)
	if err != nil {
		return false, err
	}
	defer walk.close()
	hasBatch := false
	for !hasBatch && walk.next() && walk.header.baseOffset < offsets.To {
		hasBatch = walk.header.baseOffset >= offsets.From
	}
	file, _ := walk.scan.file.(*salvagedFile)
	if !hasBatch || !file.hasRescued {
		return false, walk.err
	}
	if err := r.rollIfActive(s.baseOffset + 1); err != nil {
		return false, err
	}
	defer removeIfExists(l.fs(), r.path) //nolint:errcheck // the next start removes it
	if err := file.copyTo(r.path, s.size.Load()); err != nil {
		return false, err
	}
	return true, r.whileUnchanged(func() error {
		if l.isSegmentGone(s) {
			return ErrRepairOutdated
		}
		if err := l.fs().Rename(r.path, file.path); err != nil {
			return err
		}
		l.nameChanges.Add(1)
		l.manager.opts.Logger.Warn("a segment has been written again without its unreadable pages", "partition", l.partition, "file", file.path,
			"pages", len(file.badPages))
		return errors.Join(l.syncLogDir(), l.closeSegmentLocked(s))
	})
}

// releaseIntactIn verifies a segment, and takes those of its damaged offsets off the list that it finds intact.
func (l *Log) releaseIntactIn(s *segment, damaged OffsetRange) error {
	v, err := l.openVerifier(s)
	if err != nil {
		return err
	}
	defer v.close()
	v.readTo, v.opensAll, v.onlyFinds = v.size, true, true
	var intact []OffsetRange
	for _, d := range l.Damage() {
		if !d.IsMissing && d.From < damaged.To && damaged.From < d.To {
			intact = append(intact, OffsetRange{max(d.From, damaged.From), min(d.To, damaged.To)})
		}
	}
	for more := true; more; {
		more, err = v.advance(0)
		if found, isDamaged := errors.AsType[*DamageError](err); isDamaged {
			intact, more = withoutRange(intact, OffsetRange{found.From, found.To}), true
		} else if err != nil {
			return err
		}
	}
	for _, offsets := range intact {
		err := l.releaseIntact(offsets)
		if errors.Is(err, ErrTxnUndecided) {
			// The transaction may end in the bad pages. These batches are not a copy, so the index knows as much of it as before, and if the
			// index was rebuilt, the remaining damage says so. They must count as intact, or no new marker would be written for them.
			err = l.clearIntact(offsets)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
