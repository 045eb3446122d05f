package simulation

import (
	"hash/fnv"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/log"
)

// disk is a file system in memory. When power fails, what was written and not synced is lost, or
// some of it is, or half of one write.
type disk struct {
	root     *inode
	clock    int64  // modification times
	mount    *mount // of the process that runs
	troubles troubles
}

// inode is a file or a directory.
type inode struct {
	modified int64

	names  map[string]*inode // of a directory, else nil
	onDisk map[string]*inode // names that a power cut leaves

	data    []byte
	synced  []byte        // data at the last sync
	written []inodeChange // since then
}

// inodeChange is a write, or without data a truncation.
type inodeChange struct {
	at   int64
	data []byte
}

const sectorSize = 512

func newDirectory(now int64) *inode {
	return &inode{modified: now, names: map[string]*inode{}, onDisk: map[string]*inode{}}
}

func newDisk() *disk { return &disk{root: newDirectory(0)} }

// mount is the disk as one process sees it. It is of no use when the next process has its own.
type mount struct {
	*disk
	locked map[string]bool
}

func (d *disk) open() *mount {
	d.mount = &mount{disk: d, locked: map[string]bool{}}
	return d.mount
}

// cutPower leaves what a start finds after a power cut.
func (d *disk) cutPower(r *rand.Rand) {
	d.mount = nil
	d.root = d.root.afterPowerCut(r.Uint64(), "/", d.clock)
}

// writeJournal makes all names durable, as file systems do every few seconds without being asked. Contents may follow later.
func (i *inode) writeJournal() {
	if i.names == nil {
		return
	}
	i.onDisk = maps.Clone(i.names)
	for _, inode := range i.names {
		inode.writeJournal()
	}
}

// afterPowerCut does not depend on the order of names, nor on names beside: some have random ids.
func (i *inode) afterPowerCut(seed uint64, name string, now int64) *inode {
	h := fnv.New64()
	io.WriteString(h, name)
	r := rand.New(rand.NewPCG(seed, h.Sum64()))
	if i.names != nil {
		next, names := newDirectory(now), i.onDisk
		if r.IntN(2) == 0 {
			names = i.names // the journal has just been written
		}
		for name, inode := range names {
			next.names[name] = inode.afterPowerCut(seed, name, now)
		}
		next.onDisk = maps.Clone(next.names)
		return next
	}
	data := slices.Clone(i.synced)
	switch r.IntN(4) {
	case 0: // nothing more
	case 1: // everything
		data = slices.Clone(i.data)
	case 2: // the first part, and half of the next
		n := r.IntN(len(i.written) + 1)
		for _, c := range i.written[:n] {
			data = c.apply(data)
		}
		if n < len(i.written) && i.written[n].data != nil {
			c := i.written[n]
			data = inodeChange{c.at, c.data[:r.IntN(len(c.data)+1)]}.apply(data)
		}
	case 3: // some sectors of it, in any order, with holes
		for _, c := range i.written {
			if c.data == nil {
				data = c.apply(data)
				continue
			}
			for len(c.data) > 0 {
				size := min(sectorSize-c.at%sectorSize, int64(len(c.data)))
				if r.IntN(4) > 0 {
					data = inodeChange{c.at, c.data[:size]}.apply(data)
				}
				c = inodeChange{c.at + size, c.data[size:]}
			}
		}
	}
	return &inode{modified: now, data: data, synced: slices.Clone(data)}
}

func (c inodeChange) apply(data []byte) []byte {
	if c.data == nil {
		return resize(data, c.at)
	}
	data = resize(data, max(int64(len(data)), c.at+int64(len(c.data))))
	copy(data[c.at:], c.data)
	return data
}

func resize(data []byte, size int64) []byte {
	if size <= int64(len(data)) {
		clear(data[size:])
		return data[:size]
	}
	return append(data, make([]byte, size-int64(len(data)))...)
}

func (i *inode) change(now int64, c inodeChange) {
	i.data, i.modified = c.apply(i.data), now
	i.written = append(i.written, c)
}

// find returns a directory and what has a name in it, which may be nil.
func (m *mount) find(op, name string) (dir, found *inode, err error) {
	if m.mount != m {
		return nil, nil, &fs.PathError{Op: op, Path: name, Err: syscall.EIO} // the process has ended
	}
	if err := m.troubles.refuse(op, name); err != nil {
		return nil, nil, err
	}
	m.clock++
	dir = m.root
	parent, last := path.Split(path.Clean(name))
	for part := range strings.SplitSeq(strings.Trim(parent, "/"), "/") {
		if part == "" {
			continue
		}
		if dir = dir.names[part]; dir == nil || dir.names == nil {
			return nil, nil, notExist(op, name)
		}
	}
	if last == "" {
		return dir, dir, nil
	}
	return dir, dir.names[last], nil
}

func (m *mount) mustFind(op, name string) (dir, found *inode, err error) {
	dir, found, err = m.find(op, name)
	if err == nil && found == nil {
		err = notExist(op, name)
	}
	return dir, found, err
}

func notExist(op, name string) error { return &fs.PathError{Op: op, Path: name, Err: syscall.ENOENT} }

// OpenFile implements [log.FS].
func (m *mount) OpenFile(name string, flag int, _ fs.FileMode) (log.File, error) {
	dir, i, err := m.find("open", name)
	switch {
	case err != nil:
		return nil, err
	case i == nil && flag&os.O_CREATE == 0:
		return nil, notExist("open", name)
	case i == nil:
		if err := m.troubles.refuse("create", name); err != nil {
			return nil, err
		}
		i = &inode{modified: m.clock}
		dir.names[path.Base(name)], dir.modified = i, m.clock
	case flag&os.O_EXCL != 0:
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EEXIST}
	case flag&os.O_TRUNC != 0:
		i.change(m.clock, inodeChange{})
	}
	return &file{m, i, name}, nil
}

// Rename implements [log.FS].
func (m *mount) Rename(from, to string) error {
	source, i, err := m.mustFind("rename", from)
	if err != nil {
		return err
	}
	target, _, err := m.find("rename", to)
	if err != nil {
		return err
	}
	delete(source.names, path.Base(from))
	target.names[path.Base(to)] = i
	source.modified, target.modified = m.clock, m.clock
	return nil
}

// Remove implements [log.FS].
func (m *mount) Remove(name string) error {
	dir, _, err := m.mustFind("remove", name)
	if err == nil {
		delete(dir.names, path.Base(name))
		dir.modified = m.clock
	}
	return err
}

// RemoveAll implements [log.FS].
func (m *mount) RemoveAll(name string) error {
	if err := m.Remove(name); err != nil && !os.IsNotExist(err) {
		return err
	}
	return nil
}

// Mkdir implements [log.FS].
func (m *mount) Mkdir(name string, _ fs.FileMode) error {
	dir, i, err := m.find("mkdir", name)
	if err != nil {
		return err
	}
	if i != nil {
		return &fs.PathError{Op: "mkdir", Path: name, Err: syscall.EEXIST}
	}
	dir.names[path.Base(name)], dir.modified = newDirectory(m.clock), m.clock
	return nil
}

// MkdirAll implements [log.FS].
func (m *mount) MkdirAll(name string, perm fs.FileMode) error {
	if parent := path.Dir(name); parent != name {
		if err := m.MkdirAll(parent, perm); err != nil {
			return err
		}
	}
	if err := m.Mkdir(name, perm); err != nil && !os.IsExist(err) {
		return err
	}
	return nil
}

// Stat implements [log.FS].
func (m *mount) Stat(name string) (fs.FileInfo, error) {
	_, i, err := m.mustFind("stat", name)
	if err != nil {
		return nil, err
	}
	return fileInfo{i, path.Base(name)}, nil
}

// ReadDir implements [log.FS].
func (m *mount) ReadDir(name string) ([]fs.DirEntry, error) {
	_, dir, err := m.mustFind("readdir", name)
	if err != nil {
		return nil, err
	}
	entries := make([]fs.DirEntry, 0, len(dir.names))
	for _, name := range slices.Sorted(maps.Keys(dir.names)) {
		entries = append(entries, fs.FileInfoToDirEntry(fileInfo{dir.names[name], name}))
	}
	return entries, nil
}

// SetModTime implements [log.FS].
func (m *mount) SetModTime(name string, modified time.Time) error {
	_, i, err := m.mustFind("chtimes", name)
	if err == nil {
		i.modified = modified.UnixNano()
	}
	return err
}

// SyncDir implements [log.FS].
func (m *mount) SyncDir(name string) error {
	_, dir, err := m.mustFind("sync", name)
	if err == nil {
		dir.onDisk = maps.Clone(dir.names)
	}
	return err
}

// Lock implements [log.FS].
func (m *mount) Lock(name string) (io.Closer, error) {
	if m.locked[name] {
		return nil, &fs.PathError{Op: "lock", Path: name, Err: syscall.EWOULDBLOCK}
	}
	m.locked[name] = true
	return lock{m, name}, nil
}

type lock struct {
	mount *mount
	name  string
}

func (l lock) Close() error {
	delete(l.mount.locked, l.name)
	return nil
}

type file struct {
	mount *mount
	inode *inode
	name  string // with its directory
}

func (f *file) err(op string) error {
	if f.mount.mount != f.mount {
		return &fs.PathError{Op: op, Path: f.name, Err: syscall.EIO}
	}
	f.mount.clock++
	return f.mount.troubles.refuse(op, f.name)
}

func (f *file) OS() *os.File { return nil }
func (f *file) Close() error { return nil }

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if err := f.err("read"); err != nil {
		return 0, err
	}
	n := 0
	if off < int64(len(f.inode.data)) {
		n = copy(p, f.inode.data[off:])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	err := f.err("write")
	if grows := off+int64(len(p)) > int64(len(f.inode.data)); err == nil && grows {
		if err = f.mount.troubles.refuse("grow", f.name); err != nil {
			p = p[:len(p)/2] // there was room for so much
		}
	} else if err != nil {
		return 0, err
	}
	f.inode.change(f.mount.clock, inodeChange{off, append(make([]byte, 0, len(p)), p...)})
	return len(p), err
}

func (f *file) Truncate(size int64) error {
	if err := f.err("write"); err != nil {
		return err
	}
	f.inode.change(f.mount.clock, inodeChange{at: size})
	return nil
}

func (f *file) Sync() error {
	if err := f.err("sync"); err != nil {
		return err
	}
	f.inode.synced, f.inode.written = slices.Clone(f.inode.data), nil
	return nil
}

func (f *file) Stat() (fs.FileInfo, error) {
	return fileInfo{f.inode, path.Base(f.name)}, f.err("stat")
}

type fileInfo struct {
	inode *inode
	name  string
}

func (i fileInfo) Name() string       { return i.name }
func (i fileInfo) Size() int64        { return int64(len(i.inode.data)) }
func (i fileInfo) ModTime() time.Time { return time.Unix(0, i.inode.modified) }
func (i fileInfo) IsDir() bool        { return i.inode.names != nil }
func (i fileInfo) Sys() any           { return nil }
func (i fileInfo) Mode() fs.FileMode {
	if i.IsDir() {
		return fs.ModeDir | 0o755
	}
	return 0o644
}
