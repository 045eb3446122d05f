package log

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// A read can fail although the rest of the disk works: a sector is bad, or the file system has found a wrong checksum. Each reader treats
// such a range as it treats wrong bytes. Batches become damage, and all other files are rebuilt or ignored.
//
// If the whole disk has failed, that would list all records as damaged, and keep the broker in roles that it cannot fill. So a failed
// read leads to dataDir.checkDisk before it has any lasting effect.

var errUnreadable = errors.New("the disk cannot read the data")

// readBatchBytes fills b from the position pos of a segment's file, and returns how many bytes it has got. If the file is too short for
// the first least bytes, or if they are unreadable, the error is a [CorruptBatchError].
func readBatchBytes(f File, path string, b []byte, pos int64, least int) (int, error) {
	n, err := f.ReadAt(b, pos)
	if n < least && least < len(b) && vfs.IsUnreadable(err) { // the bad range may lie in the bytes that are not needed
		n, err = f.ReadAt(b[:least], pos)
	}
	switch {
	case n >= least:
		return n, nil
	case err == nil, errors.Is(err, io.EOF):
		return n, &CorruptBatchError{Path: path, Pos: pos, Err: errShortRegion}
	case vfs.IsUnreadable(err):
		return n, &CorruptBatchError{Path: path, Pos: pos, Err: errUnreadable}
	}
	return n, err
}

// checkDisk is called after a failed read. It returns a disk error unless the disk can still write a page, sync it and read it back.
// A lack of space or descriptors says nothing about the disk, so the check then passes.
func (d *dataDir) checkDisk() error {
	d.checkMu.Lock()
	defer d.checkMu.Unlock()
	fsys, path := d.manager.opts.FS, filepath.Join(d.path, probeName+".tmp")
	defer removeIfExists(fsys, path) //nolint:errcheck // the next check overwrites it
	page := make([]byte, pageSize)
	err := vfs.WriteFile(fsys, path, page, true)
	if err == nil {
		// Without direct I/O, the page cache would respond in place of the disk. A file system that lacks it fails with EINVAL.
		var f File
		if f, err = fsys.OpenFile(path, os.O_RDONLY|platform.DirectIO, 0); err == nil {
			_, err = f.ReadAt(page, 0)
			closeErr := f.Close()
			err = cmp.Or(err, closeErr)
		}
	}
	if vfs.IsUnreadable(err) || (vfs.IsDiskError(err) && !vfs.IsDiskFull(err)) {
		return fmt.Errorf("a read has failed, and the disk cannot store a new file either: %w (%s)", syscall.EIO, err.Error())
	}
	return nil
}

// checkDiskIfUnreadable calls checkDisk if the cause of a [CorruptBatchError] is a failed read.
func (l *Log) checkDiskIfUnreadable(cause error) error {
	if !errors.Is(cause, errUnreadable) {
		return nil
	}
	return l.location.Load().dir.checkDisk()
}

// checkEndReadableLocked is called after a write at the end of the active segment s has failed. The kernel reads the last page of a file
// before it appends to that page, so an unreadable page fails each append although the disk works. In that case the result is the error of
// the read, the batches in the page are noted as damaged, and the next append begins a new segment. Otherwise the result is nil.
func (l *Log) checkEndReadableLocked(s *segment, f File) error {
	info, err := f.Stat()
	if err != nil || info.Size() > s.size.Load() || info.Size() == 0 {
		return nil //nolint:nilerr // a part of the write may be in the file, so the caller handles a failed write
	}
	unreadable := vfs.CheckReadable(f, info.Size()-1)
	if unreadable == nil {
		return nil
	}
	s.hasUnreadableEnd = true
	return cmp.Or(l.noteDamageFromLocked(l.LogEndOffset()-1), unreadable)
}
