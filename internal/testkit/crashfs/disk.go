package crashfs

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Order says in which order changes of names reach the disk. Under both orders, the unsynced bytes of each file are lost
// independently of everything else.
type Order int

const (
	// PerDirectory keeps some first part of the changes of each directory. Only the directory's own sync commits them.
	PerDirectory Order = iota
	// PerMount is the order of ext4 and XFS. Changes of names and truncations reach a mount in the order in which they were
	// made, and a sync of anything that has changed commits all earlier ones.
	PerMount
)

// Disk is the storage of a machine, with its page cache.
type Disk struct {
	mu        sync.Mutex
	order     Order
	root      *node
	seq       int   // counts the changes; it also serves as the clock of modification times
	committed []int // for each mount: under PerMount, the changes of names up to this one are durable
	locked    map[string]bool
}

// node is a file or a directory.
type node struct {
	mount    int
	modified int64 // in nanoseconds
	metadata int   // the last change that a sync of this node commits under PerMount

	names, syncedNames map[string]*node // nil for a file
	renames            []rename         // lead from syncedNames to names

	data, syncedData contents
	writes           []write // lead from syncedData to data, unless pages were dropped
	dropped          bool    // a failed sync has dropped pages: they are readable, but will never be written
	unreported       bool    // no SyncAll has reported that failure yet
	unreadable       unreadablePages
}

// rename is a change of names: a creation if from is empty, a removal if to is empty.
type rename struct {
	seq      int
	from, to string
	node     *node
}

// write is a change of a file: a truncation to pos if data is nil.
type write struct {
	seq  int
	pos  int64
	data []byte
}

// New returns an empty disk. Each of the mounts, such as "/a", is a directory with a file system of its own.
func New(order Order, mounts ...string) *Disk {
	d := &Disk{order: order, root: newDirectory(0), committed: make([]int, len(mounts)+1)}
	for i, name := range mounts {
		d.root.names[path.Base(name)] = newDirectory(i + 1)
	}
	d.root.syncedNames = maps.Clone(d.root.names)
	return d
}

func newDirectory(mount int) *node {
	return &node{mount: mount, names: map[string]*node{}, syncedNames: map[string]*node{}}
}

func (r rename) apply(names map[string]*node) {
	delete(names, r.from)
	if r.to != "" {
		names[r.to] = r.node
	}
}

func (d *Disk) rename(dir *node, from, to string, n *node) {
	d.seq++
	r := rename{seq: d.seq, from: from, to: to, node: n}
	r.apply(dir.names)
	dir.renames, dir.metadata, dir.modified = append(dir.renames, r), d.seq, int64(d.seq)
}

func (d *Disk) create(dir *node, name string, n *node) {
	d.rename(dir, "", path.Base(name), n)
	n.metadata, n.modified = d.seq, int64(d.seq)
}

func (d *Disk) write(n *node, pos int64, data []byte) {
	d.seq++
	w, size := write{seq: d.seq, pos: pos, data: data}, n.data.size()
	n.data.apply(w)
	n.modified = int64(d.seq)
	if n.dropped && data != nil { // the kernel writes whole pages
		w.pos = pos / sectorSize * sectorSize
		w.data = slices.Clone(n.data.bytes[w.pos : pos+int64(len(data))])
	}
	n.writes = append(n.writes, w)
	if n.data.size() != size {
		n.metadata = d.seq
	}
}

// find returns the directory that would hold name, and the node of that name. Either is nil if it does not exist.
func (d *Disk) find(name string) (dir, n *node) {
	n = d.root
	for part := range strings.SplitSeq(strings.Trim(name, "/"), "/") {
		if n == nil || n.names == nil {
			return nil, nil
		}
		dir = n
		if part != "" {
			n = n.names[part]
		}
	}
	return dir, n
}

// withLockedNode calls do for an existing file or directory, with the lock held.
func (d *Disk) withLockedNode(op, name string, do func(dir, n *node) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	dir, n := d.find(name)
	if n == nil {
		return pathError(op, name, syscall.ENOENT)
	}
	return pathError(op, name, do(dir, n))
}

func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

func (d *Disk) exists(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, n := d.find(name)
	return n != nil
}

// OpenFile is like [os.OpenFile].
func (d *Disk) OpenFile(name string, flag int, _ fs.FileMode) (File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	dir, n := d.find(name)
	switch {
	case dir == nil, n == nil && flag&os.O_CREATE == 0:
		return nil, pathError("open", name, syscall.ENOENT)
	case n == nil:
		n = &node{mount: dir.mount}
		d.create(dir, name, n)
	case flag&os.O_EXCL != 0:
		return nil, pathError("open", name, syscall.EEXIST)
	case flag&os.O_TRUNC != 0:
		d.write(n, 0, nil)
		n.unreadable = nil
	}
	return &file{disk: d, node: n, name: name}, nil
}

// Rename is like [os.Rename]. Between directories it is atomic: a power cut may leave both names, but never neither.
func (d *Disk) Rename(from, to string) error {
	return d.withLockedNode("rename", from, func(dir, n *node) error {
		target, old := d.find(to)
		switch {
		case target == nil:
			return syscall.ENOENT
		case target.mount != dir.mount:
			return syscall.EXDEV
		case old != nil && len(old.names) > 0:
			return syscall.ENOTEMPTY
		case target == dir:
			d.rename(dir, path.Base(from), path.Base(to), n)
		default:
			target.names[path.Base(to)], target.syncedNames[path.Base(to)] = n, n
			d.rename(dir, path.Base(from), "", nil)
		}
		return nil
	})
}

// Remove removes a file, or a directory with everything in it.
func (d *Disk) Remove(name string) error {
	return d.withLockedNode("remove", name, func(dir, _ *node) error {
		d.rename(dir, path.Base(name), "", nil)
		return nil
	})
}

// RemoveAll is like [os.RemoveAll].
func (d *Disk) RemoveAll(name string) error { return ignoreError(d.Remove(name), fs.ErrNotExist) }

func ignoreError(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}

// Mkdir is like [os.Mkdir].
func (d *Disk) Mkdir(name string, _ fs.FileMode) error {
	return d.withLockedNode("mkdir", path.Dir(name), func(_, dir *node) error {
		if _, n := d.find(name); n != nil {
			return syscall.EEXIST
		}
		d.create(dir, name, newDirectory(dir.mount))
		return nil
	})
}

// MkdirAll is like [os.MkdirAll].
func (d *Disk) MkdirAll(name string, perm fs.FileMode) error {
	if d.exists(name) {
		return nil
	}
	if err := d.MkdirAll(path.Dir(name), perm); err != nil {
		return err
	}
	return ignoreError(d.Mkdir(name, perm), fs.ErrExist)
}

// Stat is like [os.Stat].
func (d *Disk) Stat(name string) (info fs.FileInfo, err error) {
	err = d.withLockedNode("stat", name, func(_, n *node) error {
		info = n.info(name)
		return nil
	})
	return info, err
}

// Lstat is Stat, because a disk has no links.
func (d *Disk) Lstat(name string) (fs.FileInfo, error) { return d.Stat(name) }

// Chmod only checks that the file exists, because a disk stores no modes.
func (d *Disk) Chmod(name string, _ fs.FileMode) error {
	return d.withLockedNode("chmod", name, func(_, _ *node) error { return nil })
}

// ReadDir is like [os.ReadDir].
func (d *Disk) ReadDir(name string) (entries []fs.DirEntry, err error) {
	err = d.withLockedNode("readdir", name, func(_, n *node) error {
		for _, name := range slices.Sorted(maps.Keys(n.names)) {
			entries = append(entries, fs.FileInfoToDirEntry(n.names[name].info(name)))
		}
		return nil
	})
	return entries, err
}

// SetModTime sets a file's modification time. The time is durable at once.
func (d *Disk) SetModTime(name string, modified time.Time) error {
	return d.withLockedNode("chtimes", name, func(_, n *node) error {
		n.modified = modified.UnixNano()
		return nil
	})
}

// SyncDir makes the creations, renames and removals in a directory durable.
func (d *Disk) SyncDir(name string) error {
	return d.withLockedNode("sync", name, func(_, n *node) error {
		d.syncNames(n)
		return nil
	})
}

func (d *Disk) syncNames(dir *node) {
	if len(dir.renames) > 0 {
		dir.syncedNames, dir.renames = maps.Clone(dir.names), nil
	}
	d.committed[dir.mount] = max(d.committed[dir.mount], dir.metadata)
}

// SyncAll makes everything in and below a directory durable. For "/" that is what the system's writeback does in time.
// Like syncfs on Linux, it fails once after a file has lost pages, although the sync of that file has reported the error too.
func (d *Disk) SyncAll(name string) error {
	return d.withLockedNode("sync", name, func(_, top *node) (err error) {
		top.walk(name, func(_ string, n *node) {
			if n.unreported {
				n.unreported = false
				err = syscall.EIO
			}
			if n.names != nil {
				d.syncNames(n)
			} else {
				d.syncData(n, d.seq, n.metadata)
			}
		})
		return err
	})
}

// SyncNames makes all names durable but no contents, as a file system does every few seconds when it writes its journal.
func (d *Disk) SyncNames() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.root.walk("/", func(_ string, n *node) { d.syncNames(n) })
}

// walk visits n and everything below it, in no particular order.
func (n *node) walk(name string, visit func(name string, n *node)) {
	visit(name, n)
	for base, child := range n.names {
		child.walk(path.Join(name, base), visit)
	}
}

// Lock takes an exclusive lock on a name, or fails with EWOULDBLOCK. A copy of the disk has no locks.
func (d *Disk) Lock(name string) (io.Closer, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.locked[name] {
		return nil, pathError("lock", name, syscall.EWOULDBLOCK)
	}
	if d.locked == nil {
		d.locked = map[string]bool{}
	}
	d.locked[name] = true
	return lock{d, name}, nil
}

type lock struct {
	disk *Disk
	name string
}

func (l lock) Close() error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	delete(l.disk.locked, l.name)
	return nil
}
