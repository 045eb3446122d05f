package crashfs

import (
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// File is an open file.
type File = env.File

type file struct {
	disk *Disk
	node *node
	name string
}

func (f *file) OS() *os.File { return nil }
func (f *file) Close() error { return nil }

func (f *file) ReadAt(p []byte, pos int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	size := f.node.data.size()
	from, to := min(pos, size), min(pos+int64(len(p)), size)
	end := f.node.unreadable.readableEnd(from, to)
	n := copy(p, f.node.data.bytes[from:end])
	if end < to {
		return n, pathError(string(Read), f.name, syscall.EIO)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return len(p), nil
}

func (f *file) WriteAt(p []byte, pos int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if len(p) == 0 {
		return 0, nil
	}
	if err := f.node.unreadable.overwrite(pos, pos+int64(len(p))); err != nil {
		return 0, pathError(string(Write), f.name, err)
	}
	f.disk.write(f.node, pos, slices.Clone(p))
	return len(p), nil
}

func (f *file) Truncate(size int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if size == f.node.data.size() {
		return nil
	}
	if err := f.node.unreadable.overwrite(min(size, f.node.data.size()), math.MaxInt64); err != nil {
		return pathError(string(Truncate), f.name, err)
	}
	f.disk.write(f.node, size, nil)
	return nil
}

func (f *file) Sync() error {
	f.beginSync()(false)
	return nil
}

// beginSync returns the function that ends a sync. The sync covers only what was written before it began. If drop is set,
// the sync has failed as on Linux: those pages count as clean, and no later sync writes them.
func (f *file) beginSync() (end func(drop bool)) {
	d, n := f.disk, f.node
	d.mu.Lock()
	defer d.mu.Unlock()
	seq, metadata := d.seq, n.metadata
	return func(drop bool) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if !drop {
			d.syncData(n, seq, metadata)
			return
		}
		n.dropped = true
		n.unreported = true
		n.writes = slices.DeleteFunc(slices.Clone(n.writes), func(w write) bool { return w.seq <= seq && w.data != nil })
	}
}

// syncData makes the writes of a file up to the change seq durable.
func (d *Disk) syncData(n *node, seq, metadata int) {
	for ; len(n.writes) > 0 && n.writes[0].seq <= seq; n.writes = n.writes[1:] {
		n.syncedData.apply(n.writes[0])
	}
	d.committed[n.mount] = max(d.committed[n.mount], metadata)
}

func (f *file) Stat() (fs.FileInfo, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.node.info(f.name), nil
}

func (n *node) info(name string) fileInfo {
	return fileInfo{name: path.Base(name), isDir: n.names != nil, size: n.data.size(), modified: n.modified}
}

type fileInfo struct {
	name     string
	isDir    bool
	size     int64
	modified int64
}

func (i fileInfo) Name() string       { return i.name }
func (i fileInfo) Size() int64        { return i.size }
func (i fileInfo) ModTime() time.Time { return time.Unix(0, i.modified) }
func (i fileInfo) IsDir() bool        { return i.isDir }
func (i fileInfo) Sys() any           { return nil }

func (i fileInfo) Mode() fs.FileMode {
	if i.isDir {
		return fs.ModeDir | 0o755
	}
	return 0o644
}
