package log

import (
	"os"
)

// Region is a range of a segment's file. It holds the file open, so it stays readable until [Region.Release], even if
// the segment is deleted or the log truncated before that. The zero Region is empty. A Region is used by one goroutine
// and released once.
type Region struct {
	file *openFile // nil if empty
	pos  int64
	size int64
	// encrypted is the segment if its topic is encrypted, and otherwise nil.
	encrypted *openSegment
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
	return r.file.f.OS()
}

// ReadAt reads len(p) bytes from off bytes into the region, as io.ReaderAt does.
func (r *Region) ReadAt(p []byte, off int64) (int, error) {
	return r.file.readRange(p, r.pos, r.size, off)
}

// AppendStored appends the bytes of the region to dst as they are stored: for an encrypted topic they are ciphertext. A caller
// that needs the records uses [Region.AppendOpened].
func (r *Region) AppendStored(dst []byte) ([]byte, error) {
	return r.file.appendRange(dst, r.pos, r.size)
}

// Limit shortens the region to at most size bytes.
func (r *Region) Limit(size int64) { r.size = min(r.size, size) }

// Release drops the region's reference to the file. The region is empty afterwards.
func (r *Region) Release() {
	if r.file != nil {
		r.file.release()
	}
	*r = Region{}
}
