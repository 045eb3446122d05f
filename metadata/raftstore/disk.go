package raftstore

import (
	"os"
	"path/filepath"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// walFS is the file system under raft-wal. It ensures that an append to the metadata log does not wait until unrelated files
// are flushed. The append overwrites blocks that were written earlier, and fdatasync makes it durable. Allocating a new
// block, or calling fsync, would make ext4 commit its journal, which first flushes the data appended to other files. With
// gigabytes of unflushed partition data, that delayed each step of startup by a fifth of a second.
type walFS struct{ *walfs.FS }

func newDisk() walFS { return walFS{walfs.New()} }

// Create implements types.VFS.
func (d walFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := d.FS.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	return &diskFile{File: &f.(*walfs.File).File, newIn: dir}, nil
}

// Delete implements types.VFS.
func (d walFS) Delete(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); err != nil {
		return err
	}
	return platform.SyncDir(dir)
}

// OpenWriter implements types.VFS.
func (d walFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := d.FS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return &diskFile{File: f.(*os.File)}, nil
}

// zeroedBytes is the chunk size in which a file is filled with zeros ahead of the end of the log, so that later appends
// overwrite existing blocks. raft-wal treats zeros as the end of the log.
const zeroedBytes = 128 << 10

// diskFile is a segment that is written to. One goroutine at a time uses it.
type diskFile struct {
	*os.File
	newIn string // directory of a new file; the first Sync also syncs it, to make the name durable
}

// WriteAt implements io.WriterAt. A write that crosses a multiple of zeroedBytes also fills the file with zeros up to the
// next one.
func (f *diskFile) WriteAt(b []byte, at int64) (int, error) {
	end := at + int64(len(b))
	if at > 0 && at/zeroedBytes == end/zeroedBytes {
		return f.File.WriteAt(b, at)
	}
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	filled := min((end/zeroedBytes+1)*zeroedBytes, max(end, info.Size())) - at
	n, err := f.File.WriteAt(append(make([]byte, 0, filled), b...)[:filled], at)
	return min(n, len(b)), err
}

// Sync implements types.WritableFile.
func (f *diskFile) Sync() error {
	if f.newIn != "" {
		if err := f.File.Sync(); err != nil {
			return err
		}
		if err := platform.SyncDir(f.newIn); err != nil {
			return err
		}
		f.newIn = ""
		return nil
	}
	return platform.SyncData(f.File)
}

// unsyncedDisk is the file system for Options.NoSync.
type unsyncedDisk struct{ walFS }

// Create implements types.VFS. It does not preallocate the file, because that only makes syncs faster.
func (d unsyncedDisk) Create(dir, name string, _ uint64) (types.WritableFile, error) {
	return unsynced(d.walFS.Create(dir, name, 0))
}

// OpenWriter implements types.VFS.
func (d unsyncedDisk) OpenWriter(dir, name string) (types.WritableFile, error) {
	return unsynced(d.walFS.OpenWriter(dir, name))
}

func unsynced(f types.WritableFile, err error) (types.WritableFile, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f.(*diskFile).File}, nil
}

type unsyncedFile struct{ *os.File }

// Sync implements types.WritableFile.
func (unsyncedFile) Sync() error { return nil }
