package crashfs

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"
)

// Kind is a kind of operation.
type Kind string

// The kinds of operations.
const (
	Open       Kind = "open"
	Create     Kind = "create" // opens a file that does not exist yet
	Read       Kind = "read"
	Write      Kind = "write"
	Truncate   Kind = "truncate"
	Sync       Kind = "sync"
	Rename     Kind = "rename"
	Remove     Kind = "remove"
	Mkdir      Kind = "mkdir"
	Stat       Kind = "stat"
	ReadDir    Kind = "readdir"
	SetModTime Kind = "chtimes"
	SyncDir    Kind = "syncdir"
	SyncAll    Kind = "syncall"
)

// Op is an operation that is about to begin.
type Op struct {
	Kind    Kind
	Path    string
	To      string // the new path of a Rename
	Changes bool   // it changes or syncs something; the removal of a missing file does not
	Grows   bool   // it needs disk space

	Pos, Size int64 // the bytes of a Read or a Write
}

// NeedsDescriptor reports whether the operation opens a file or a directory.
func (op Op) NeedsDescriptor() bool {
	return op.Kind == Open || op.Kind == Create || op.Kind == ReadDir || op.Kind == SyncDir || op.Kind == SyncAll
}

// Faulty is a [Disk] whose operations can fail. Its methods are those of Disk.
type Faulty struct {
	disk   *Disk
	before func(Op) error
}

// WithFaults wraps a disk. The function before is called before each operation, without a lock. If it returns an error, the
// operation fails with it and has no effect, unless the error comes from [Midway].
func WithFaults(disk *Disk, before func(Op) error) *Faulty { return &Faulty{disk, before} }

// Midway marks an error as one that strikes during the operation. A write then leaves its first half in the file. The sync
// of a file drops the unsynced pages, as on Linux: they stay readable, and no later sync writes them.
func Midway(err error) error { return midwayError{err} }

type midwayError struct{ error }

func (e midwayError) Unwrap() error { return e.error }

func isMidway(err error) bool { return errors.As(err, new(midwayError)) }

func (f *Faulty) faultBefore(op Op) error { return pathError(string(op.Kind), op.Path, f.before(op)) }

// run does an operation that has no other result than an error.
func (f *Faulty) run(op Op, do func() error) error {
	if err := f.faultBefore(op); err != nil {
		return err
	}
	return do()
}

// OpenFile is [Disk.OpenFile].
func (f *Faulty) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	op := Op{Kind: Open, Path: name, Changes: flag&os.O_TRUNC != 0}
	if flag&os.O_CREATE != 0 && !f.disk.exists(name) {
		op.Kind, op.Changes, op.Grows = Create, true, true
	}
	if err := f.faultBefore(op); err != nil {
		return nil, err
	}
	opened, err := f.disk.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return faultyFile{opened.(*file), f}, nil
}

// Rename is [Disk.Rename].
func (f *Faulty) Rename(from, to string) error {
	exists := f.disk.exists(from)
	return f.run(Op{Kind: Rename, Path: from, To: to, Changes: exists, Grows: exists}, func() error { return f.disk.Rename(from, to) })
}

// Remove is [Disk.Remove].
func (f *Faulty) Remove(name string) error {
	return f.run(Op{Kind: Remove, Path: name, Changes: f.disk.exists(name)}, func() error { return f.disk.Remove(name) })
}

// RemoveAll is [Disk.RemoveAll].
func (f *Faulty) RemoveAll(name string) error { return ignoreError(f.Remove(name), fs.ErrNotExist) }

// Mkdir is [Disk.Mkdir].
func (f *Faulty) Mkdir(name string, perm fs.FileMode) error {
	return f.run(Op{Kind: Mkdir, Path: name, Changes: true, Grows: true}, func() error { return f.disk.Mkdir(name, perm) })
}

// MkdirAll is [Disk.MkdirAll].
func (f *Faulty) MkdirAll(name string, perm fs.FileMode) error {
	return f.run(Op{Kind: Mkdir, Path: name, Changes: true, Grows: !f.disk.exists(name)}, func() error { return f.disk.MkdirAll(name, perm) })
}

// Stat is [Disk.Stat].
func (f *Faulty) Stat(name string) (fs.FileInfo, error) {
	if err := f.faultBefore(Op{Kind: Stat, Path: name}); err != nil {
		return nil, err
	}
	return f.disk.Stat(name)
}

// Lstat is Stat, because a disk has no links.
func (f *Faulty) Lstat(name string) (fs.FileInfo, error) { return f.Stat(name) }

// Chmod is [Disk.Chmod]. It has no faults.
func (f *Faulty) Chmod(name string, mode fs.FileMode) error { return f.disk.Chmod(name, mode) }

// ReadDir is [Disk.ReadDir].
func (f *Faulty) ReadDir(name string) ([]fs.DirEntry, error) {
	if err := f.faultBefore(Op{Kind: ReadDir, Path: name}); err != nil {
		return nil, err
	}
	return f.disk.ReadDir(name)
}

// SetModTime is [Disk.SetModTime].
func (f *Faulty) SetModTime(name string, modified time.Time) error {
	return f.run(Op{Kind: SetModTime, Path: name, Changes: true}, func() error { return f.disk.SetModTime(name, modified) })
}

// SyncDir is [Disk.SyncDir].
func (f *Faulty) SyncDir(name string) error {
	return f.run(Op{Kind: SyncDir, Path: name, Changes: true}, func() error { return f.disk.SyncDir(name) })
}

// SyncAll is [Disk.SyncAll].
func (f *Faulty) SyncAll(name string) error {
	return f.run(Op{Kind: SyncAll, Path: name, Changes: true}, func() error { return f.disk.SyncAll(name) })
}

// Lock is [Disk.Lock]. It never gets a fault.
func (f *Faulty) Lock(name string) (io.Closer, error) { return f.disk.Lock(name) }

type faultyFile struct {
	*file
	fs *Faulty
}

func (f faultyFile) ReadAt(p []byte, pos int64) (int, error) {
	if err := f.fs.faultBefore(Op{Kind: Read, Path: f.name, Pos: pos, Size: int64(len(p))}); err != nil {
		return 0, err
	}
	return f.file.ReadAt(p, pos)
}

func (f faultyFile) WriteAt(p []byte, pos int64) (int, error) {
	info, _ := f.file.Stat()
	err := f.fs.faultBefore(Op{Kind: Write, Path: f.name, Changes: true, Grows: pos+int64(len(p)) > info.Size(), Pos: pos, Size: int64(len(p))})
	if isMidway(err) {
		p = p[:len(p)/2]
	} else if err != nil {
		return 0, err
	}
	n, writeErr := f.file.WriteAt(p, pos)
	return n, cmp.Or(err, writeErr)
}

func (f faultyFile) Truncate(size int64) error {
	return f.fs.run(Op{Kind: Truncate, Path: f.name, Changes: true}, func() error { return f.file.Truncate(size) })
}

func (f faultyFile) Sync() error {
	end := f.beginSync()
	err := f.fs.faultBefore(Op{Kind: Sync, Path: f.name, Changes: true})
	if err == nil || isMidway(err) {
		end(err != nil)
	}
	return err
}
