package segment

import (
	"cmp"
	"errors"
	"io"
	"os"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// A read can fail although the rest of the disk works: a sector is bad, or the file system has found a wrong checksum. Each reader treats
// such a range as it treats wrong bytes. Batches become damage, and all other files are rebuilt or ignored.
//
// If the whole disk has failed, that would list all records as damaged, and keep the broker in roles that it cannot fill. So a failed
// read leads to datadir.Dir.CheckDisk before it has any lasting effect.

// CheckDiskIfUnreadable calls CheckDisk if the cause of a [CorruptBatchError] is a failed read.
func (set *Set) CheckDiskIfUnreadable(cause error) error {
	if !errors.Is(cause, ErrUnreadable) {
		return nil
	}
	return set.DataDir.CheckDisk()
}

// CheckEndReadableLocked is called after a write at the end of the active segment s has failed. The kernel reads the last page of a file
// before it appends to that page, so an unreadable page fails each append although the disk works. In that case the result is the error of
// the read, the batches in the page are noted as damaged, and the next append begins a new segment. Otherwise the result is nil.
func (set *Set) CheckEndReadableLocked(s *Segment, f vfs.File) error {
	info, err := f.Stat()
	if err != nil || info.Size() > s.Size.Load() || info.Size() == 0 {
		return nil //nolint:nilerr // a part of the write may be in the file, so the caller handles a failed write
	}
	unreadable := vfs.CheckReadable(f, info.Size()-1)
	if unreadable == nil {
		return nil
	}
	s.HasUnreadableEnd = true
	return cmp.Or(set.FindDamageFromLocked(set.LogEndOffset()-1), unreadable)
}

// SalvagedFile reads what the disk still has of a segment. It reads zeros in the place of unreadable pages, which then count as bad
// bytes like any others.
//
// The page cache reads a large folio as a whole, so one bad sector makes up to a megabyte unreadable, and all its batches are listed as
// damaged. Direct I/O still gets the other pages. A repair must not replace those with zeros, and no operator should give them up.
type SalvagedFile struct {
	vfs.File
	fs       vfs.FS
	Path     string
	BadPages map[int64]bool // a disk can take seconds for each failure, so none is read twice
	// HasRescued says that direct I/O has read a page for which the page cache has failed.
	HasRescued bool
}

func (set *Set) Salvaged(o *Handle) *SalvagedFile {
	return &SalvagedFile{File: o.File.Raw, fs: set.FS, Path: o.Segment.Path(set.Dir(), LogSuffix)}
}

// ReadAt implements io.ReaderAt.
func (f *SalvagedFile) ReadAt(b []byte, pos int64) (n int, err error) {
	if n, err = f.File.ReadAt(b, pos); !vfs.IsUnreadable(err) {
		return n, err
	}
	if f.BadPages == nil {
		f.BadPages = map[int64]bool{}
	}
	source, page := f.File, make([]byte, vfs.PageSize) // Go aligns a buffer of this size, as direct I/O needs it
	if direct := f.openDirect(); direct != nil {
		defer direct.Close() //nolint:errcheck // read only
		source = direct
	}
	for failedAt := pos + int64(n); n < len(b); {
		at := pos + int64(n)
		start, read := at-at%vfs.PageSize, 0
		if !f.BadPages[start] {
			read, err = source.ReadAt(page, start)
			if read == 0 && source != f.File && !vfs.IsUnreadable(err) {
				read, err = f.File.ReadAt(page, start) // the file system has no direct I/O, or needs larger blocks
			}
			if vfs.IsUnreadable(err) {
				f.BadPages[start] = true
			} else if err != nil && !errors.Is(err, io.EOF) {
				return n, err
			}
		}
		if f.BadPages[start] {
			clear(page)
			read = vfs.PageSize
		} else if source != f.File && !f.HasRescued {
			_, err := f.File.ReadAt(make([]byte, 1), max(start, failedAt))
			f.HasRescued = vfs.IsUnreadable(err)
		}
		n += copy(b[n:], page[min(int(at-start), read):read])
		if read < vfs.PageSize && n < len(b) {
			return n, io.EOF
		}
	}
	return n, nil
}

// openDirect opens the file for direct I/O, or returns nil. While a segment is replaced, its name can belong to another file.
func (f *SalvagedFile) openDirect() vfs.File {
	if platform.DirectIO == 0 {
		return nil
	}
	direct, err := f.fs.OpenFile(f.Path, os.O_RDONLY|platform.DirectIO, 0)
	if err != nil {
		return nil
	}
	if f.OS() != nil && !vfs.IsSameFile(direct, f.File) {
		_ = direct.Close() // read only
		return nil
	}
	return direct
}

// CopyTo writes the first size bytes to a new file, and syncs it.
func (f *SalvagedFile) CopyTo(path string, size int64) error {
	out, err := f.fs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(io.NewOffsetWriter(out, 0), io.NewSectionReader(f, 0, size), make([]byte, LongScanWindow))
	return errors.Join(err, vfs.SyncFile(out), out.Close())
}
