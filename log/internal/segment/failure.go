package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Err returns nil while the log is in service, and otherwise a [datadir.StorageError] or [datadir.ErrClosed].
func (set *Set) Err() error {
	if set.Closed.Load() {
		return datadir.ErrClosed
	}
	if e := set.Failure.Load(); e != nil {
		return e
	}
	return set.DataDir.Err()
}

// Fail decides what a failed operation means for the log, and returns the error for the caller:
//
//   - If the disk has failed, the whole data directory goes offline.
//   - If the operation was left half done, this log goes offline, because its state in memory differs from its files.
//   - If only file descriptors, memory or disk space were lacking, the log stays in service. It is unchanged, and the caller may try
//     again. The same applies if a read finds that its segment has just been removed.
//   - If a range of a file is unreadable and the rest of the disk works, the log stays in service too.
//   - After any other I/O error, this log goes offline.
//
// Nil, protocol errors, damaged batches and errors that are already a [datadir.StorageError] are returned as they are.
func (set *Set) Fail(op string, err error) error {
	switch {
	case err == nil:
		return nil
	case set.Closed.Load():
		return datadir.ErrClosed
	case errors.As(err, new(*datadir.StorageError)), IsCorruptBatch(err), errors.As(err, new(protocol.ErrorCode)):
		return err
	}
	dir := set.DataDir
	op = fmt.Sprintf("%s of %v", op, set.Partition)
	if vfs.IsUnreadable(err) || vfs.IsUnreadableName(err) {
		if diskErr := dir.CheckDisk(); diskErr != nil {
			return dir.Fail(op, diskErr)
		}
	}
	switch {
	case errors.Is(err, ErrGone): // a read ran into a truncation or compaction in progress
		return &datadir.StorageError{Dir: dir.Path, Op: op, Err: err, Temporary: true}
	case vfs.IsUnreadableName(err): // only this log goes offline
	case vfs.IsDiskError(err):
		return dir.Fail(op, err)
	case errors.As(err, new(*datadir.UnfinishedError)): // take the log offline below, even if the cause was only a shortage
	case vfs.IsUnreadable(err):
		dir.WarnRateLimited(op, err)
		return &datadir.StorageError{Dir: dir.Path, Op: op, Err: err, Temporary: true}
	case vfs.IsDescriptorOrMemoryShortage(err), vfs.IsDiskFull(err):
		return dir.Fail(op, err)
	}
	return set.TakeOffline(&datadir.StorageError{Dir: dir.Path, Op: op, Err: err})
}

// TakeOffline takes this log out of service, but not its data directory. It does nothing if the log has already failed.
// The next start checks the log's files.
func (set *Set) TakeOffline(failure *datadir.StorageError) error {
	if !set.Failure.CompareAndSwap(nil, failure) {
		return failure
	}
	set.Failures.Add(1)
	dir := set.DataDir
	if err := dir.Progress.InvalidateNote(set.Partition, set.TopicID()); err != nil {
		_ = dir.Fail("note progress", err)
	}
	logger := set.Logger.With("partition", set.Partition, "dir", set.Dir(), "operation", failure.Op, "err", failure.Err)
	if failure.Temporary {
		logger.Error("partition is offline until there is enough disk space, or enough file descriptors, to finish an interrupted operation")
	} else {
		logger.Error("partition is offline, it is not served until it is repaired and the broker restarted")
	}
	return failure
}

// CloseAndAwaitOpens closes the log, and waits until none of its files is being opened or created. After that, another log may
// reuse the directory's name.
func (set *Set) CloseAndAwaitOpens() {
	set.Mu.Lock()
	set.OpenMu.Lock()
	set.Closed.Store(true)
	set.OpenMu.Unlock()
	set.Mu.Unlock()
	if c := set.Epochs.Load(); c != nil {
		c.DisableWrites()
	}
}

// CloseUnloaded closes the files of a log that could not be loaded or is retired. What is only in memory is not written.
func (set *Set) CloseUnloaded() {
	set.DropUnwrittenIndexEntries()
	for _, s := range set.Segments() {
		_ = set.CloseSegmentLocked(s) // the log is not used any more
		if x := s.TxnIndex.Load(); x != nil {
			x.DropPending()
		}
	}
}

// DropUnwrittenIndexEntries forgets the index entries that are only in memory, so that closing the log does not write them.
func (set *Set) DropUnwrittenIndexEntries() {
	for _, s := range set.Segments() {
		if o := s.Open.Load(); o != nil {
			o.Indexes.Store(nil)
		}
	}
}

// Close closes the log's files.
func (set *Set) Close() error {
	set.Mu.Lock()
	defer set.Mu.Unlock()
	var err error
	for _, s := range set.Segments() {
		closeErr := set.CloseSegmentLocked(s)
		err = cmp.Or(err, closeErr)
	}
	if err != nil {
		return set.Fail("close", err)
	}
	set.Closed.Store(true)
	return nil
}

// A read can fail although the rest of the disk works: a sector is bad, or the file system has found a wrong checksum. Each reader treats
// such a range as it treats wrong bytes. Batches become damage, and all other files are rebuilt or ignored.
//
// If the whole disk has failed, that would list all records as damaged, and keep the broker in roles that it cannot fill. So a failed
// read leads to [datadir.Dir.CheckDisk] before it has any lasting effect.

// CheckDiskIfUnreadable calls CheckDisk if the cause of a [CorruptBatchError] is a failed read.
func (set *Set) CheckDiskIfUnreadable(cause error) error {
	if !errors.Is(cause, ErrUnreadable) {
		return nil
	}
	return set.DataDir.CheckDisk()
}

// CheckEndReadableLocked is called after a write at the end of the active segment s has failed. The kernel reads the last page of a file
// before it appends to that page, so an unreadable page fails each append although the disk works. In that case the result is the error of
// the read, the batches in the page are listed as damaged, and the next append begins a new segment. Otherwise the result is nil.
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

// Salvaged wraps the file of o. The result is valid until the caller releases that file.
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
	if direct := f.OpenDirect(); direct != nil {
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

// OpenDirect opens the file for direct I/O, or returns nil. While a segment is replaced, its name can belong to another file.
func (f *SalvagedFile) OpenDirect() vfs.File {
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
