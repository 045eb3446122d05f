package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/endcopy"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Region is a range of a segment's file, as a read returns it. It keeps the file open until [Region.Release], so it stays
// readable if the segment is deleted or replaced before that. A truncation is different, because it shortens the file in place.
// Reading the removed part then fails, or returns the bytes that were appended there since.
//
// The zero Region is empty. A Region is used by one goroutine and released once.
type Region struct {
	file *OpenFile // nil if empty
	pos  int64
	size int64
	// encrypted is the segment if its topic is encrypted, and otherwise nil.
	encrypted *Handle
}

// Size is the number of bytes in the region.
func (r *Region) Size() int64 { return r.size }

// Pos is where the region begins in the file.
func (r *Region) Pos() int64 { return r.pos }

// File returns the operating system's file for sendfile, or nil if the region is empty or the file system is not the
// operating system's. Other regions share the file, so callers must pass explicit positions and not rely on the file's
// current read position.
func (r *Region) File() *os.File {
	if r.file == nil {
		return nil
	}
	return r.file.Raw.OS()
}

// ReadAt reads len(p) bytes from off bytes into the region, as io.ReaderAt does.
func (r *Region) ReadAt(p []byte, off int64) (int, error) {
	if off >= r.size {
		return 0, io.EOF
	}
	n, err := io.NewSectionReader(r.file.Raw, r.pos, r.size).ReadAt(p, off)
	if errors.Is(err, io.EOF) && off+int64(n) < r.size {
		err = io.ErrUnexpectedEOF // the file is shorter than the region
	}
	return n, r.distrustOnFailure(err)
}

// distrustOnFailure takes the result of a read of the region. A region may have been trusted without a read (see [TrustPeriod]). If the disk then cannot
// deliver it, the reader gets an error that it retries, and the next read verifies these batches and lists their damage. Otherwise that read
// would return the same region.
func (r *Region) distrustOnFailure(err error) error {
	isShort := errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, ErrShortRegion)
	if !isShort && !vfs.IsUnreadable(err) {
		return err
	}
	r.file.distrustedEnd.Store(max(r.file.distrustedEnd.Load(), r.pos+r.size)) // if a concurrent call wins, this read fails once more
	if isShort {
		return err
	}
	return fmt.Errorf("%w: %w", protocol.ErrKafkaStorageError, err)
}

// mayBeTrusted reports whether the region lies behind all regions of its file that could not be read.
func (r *Region) mayBeTrusted() bool { return r.pos >= r.file.distrustedEnd.Load() }

// AppendStored appends the bytes of the region to dst as they are stored: for an encrypted topic they are ciphertext. A caller
// that needs the records uses [Region.AppendOpened].
func (r *Region) AppendStored(dst []byte) ([]byte, error) {
	dst, err := r.file.AppendRange(dst, r.pos, r.size)
	return dst, r.distrustOnFailure(err)
}

// Limit shortens the region to at most size bytes.
func (r *Region) Limit(size int64) { r.size = min(r.size, size) }

// Release drops the region's reference to the file. The region is empty afterwards.
func (r *Region) Release() {
	if r.file != nil {
		r.file.Release()
	}
	*r = Region{}
}

// OpenFile is an open segment file with a reference count. Its segment and any number of regions hold references. The
// file is closed when the last one is released.
type OpenFile struct {
	Raw       vfs.File
	refs      atomic.Int32
	lastBytes endcopy.Buffer

	distrustedEnd atomic.Int64 // see Region.distrustOnFailure
}

func newOpenFile(f vfs.File, endCopies *atomic.Int32) *OpenFile {
	o := &OpenFile{Raw: f, lastBytes: endcopy.New(endCopies)}
	o.refs.Store(1)
	return o
}

// TryAcquire adds a reference, unless the file has been closed.
func (o *OpenFile) TryAcquire() bool {
	for {
		n := o.refs.Load()
		if n <= 0 {
			return false
		}
		if o.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Release drops a reference, and ignores a failure to close the file. That is safe because data counts as durable only after a
// sync, and a sync reports its own errors.
func (o *OpenFile) Release() { _ = o.releaseChecked() }

// releaseChecked drops a reference. If that was the last one, it closes the file and returns the error of doing so.
func (o *OpenFile) releaseChecked() error {
	if n := o.refs.Add(-1); n == 0 {
		o.lastBytes.Free()
		return o.Raw.Close()
	} else if n < 0 {
		panic("log: a file was released more often than acquired")
	}
	return nil
}

// ErrShortRegion says that a read has reached the end of a segment's file too early.
var ErrShortRegion = errors.New("the file is shorter than its batches")

// AppendRange appends the size bytes at pos to dst. It needs no system call if the in-memory copy of the file's end contains
// them.
func (o *OpenFile) AppendRange(dst []byte, pos, size int64) ([]byte, error) {
	if size == 0 {
		return dst, nil
	}
	dst, isCopied := o.lastBytes.AppendRange(dst, pos, size)
	if isCopied {
		return dst, nil
	}
	start := len(dst)
	dst = slices.Grow(dst, int(size))[:start+int(size)]
	n, err := o.Raw.ReadAt(dst[start:], pos)
	if n == int(size) {
		return dst, nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = ErrShortRegion
	}
	return dst[:start], err
}

// InMemory returns the bytes of a region from the object store, and the size of the whole block that it keeps in memory. It returns
// nil for any other region. The bytes must not be changed.
func (r *Region) InMemory() (stored []byte, blockSize int64) {
	if r.file != nil {
		if f, ok := r.file.Raw.(blockFile); ok {
			return f.batches[r.pos:][:r.size], int64(cap(f.batches))
		}
	}
	return nil, 0
}

// blockFile is a File that reads from a block in memory. It implements only the methods that a [Region] calls; the embedded File is nil.
type blockFile struct {
	vfs.File
	batches []byte
	release func()
}

func (f blockFile) ReadAt(p []byte, pos int64) (int, error) {
	return bytes.NewReader(f.batches).ReadAt(p, pos)
}

func (f blockFile) OS() *os.File { return nil }

func (f blockFile) Close() error {
	f.release()
	return nil
}

// OpenBlock wraps batches in memory, so that they can be read like a segment's file. release is called when the last reference to that
// file is dropped. name is for messages.
func (set *Set) OpenBlock(name string, batches []byte, release func()) *Handle {
	return &Handle{set: set, Path: name, File: newOpenFile(blockFile{batches: batches, release: release}, nil)}
}

// Region returns a range of the file, with a reference of its own. The caller has one too, so the file is open.
func (o *Handle) Region(pos, size int64) Region {
	o.File.refs.Add(1)
	r := Region{file: o.File, pos: pos, size: size}
	if o.set.Config().Cipher != nil {
		r.encrypted = o
	}
	return r
}
