package storage

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"hash"
	"hash/crc64"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// This file reads and writes snapshots in the format of raft.FileSnapshotStore, which itself works only on the real disk. A
// snapshot is a directory with two files. The directory has a suffix until both are complete.
const (
	snapshotsName       = "snapshots"
	snapshotMetaName    = "meta.json"
	snapshotContentName = "state.bin"
	incompleteSuffix    = ".tmp"
)

// snapshotMeta is the content of meta.json.
type snapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte // of state.bin
}

func newContentHash() hash.Hash { return crc64.New(crc64.MakeTable(crc64.ECMA)) }

func createFile(fsys env.FS, path string) (env.File, error) {
	return fsys.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o666)
}

// makeWritableDir creates a directory if it is missing. It returns an error if no file can be created there.
func makeWritableDir(fsys env.FS, dir string) error {
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	path := filepath.Join(dir, "permTest")
	probe, err := createFile(fsys, path)
	if err != nil {
		return err
	}
	return errors.Join(probe.Close(), fsys.Remove(path))
}

// openContent opens state.bin after it has verified the whole file.
func openContent(fsys env.FS, path string, crc []byte) (io.ReadCloser, error) {
	file, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	sum := newContentHash()
	size, err := io.Copy(sum, io.NewSectionReader(file, 0, math.MaxInt64))
	if err == nil && !bytes.Equal(sum.Sum(nil), crc) {
		err = errChecksum
	}
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{bufio.NewReader(io.NewSectionReader(file, 0, size)), file}, nil
}

// snapshotWriter writes the files of one snapshot. It implements raft.SnapshotSink.
type snapshotWriter struct {
	fs      env.FS
	dir     string // of the complete snapshot
	meta    snapshotMeta
	content env.File // nil after Close or Cancel
	buffer  *bufio.Writer
	sum     hash.Hash
}

func newSnapshotWriter(fsys env.FS, dir string, meta raft.SnapshotMeta) (_ *snapshotWriter, err error) {
	w := &snapshotWriter{fs: fsys, dir: dir, meta: snapshotMeta{SnapshotMeta: meta}, sum: newContentHash()}
	if err := fsys.MkdirAll(w.incompleteDir(), 0o755); err != nil {
		return nil, err
	}
	if err := w.writeMeta(); err != nil {
		return nil, err
	}
	w.content, err = createFile(fsys, filepath.Join(w.incompleteDir(), snapshotContentName))
	if err != nil {
		return nil, err
	}
	w.buffer = bufio.NewWriter(io.MultiWriter(io.NewOffsetWriter(w.content, 0), w.sum))
	return w, nil
}

func (w *snapshotWriter) ID() string { return w.meta.ID }

func (w *snapshotWriter) Write(p []byte) (int, error) {
	n, err := w.buffer.Write(p)
	w.meta.Size += int64(n)
	return n, err
}

// Close syncs both files, and then gives the directory its name.
func (w *snapshotWriter) Close() error {
	if w.content == nil {
		return nil
	}
	err := w.buffer.Flush()
	if err == nil {
		err = env.SyncWithAttributes(w.content)
	}
	err = errors.Join(err, w.content.Close())
	w.content = nil
	if err != nil {
		return errors.Join(err, w.fs.RemoveAll(w.incompleteDir()))
	}
	w.meta.CRC = w.sum.Sum(nil)
	if err := w.writeMeta(); err != nil {
		return err
	}
	if err := w.fs.Rename(w.incompleteDir(), w.dir); err != nil {
		return err
	}
	return w.fs.SyncDir(filepath.Dir(w.dir))
}

// Cancel removes what has been written. It does nothing after Close.
func (w *snapshotWriter) Cancel() error {
	if w.content == nil {
		return nil
	}
	err := w.content.Close()
	w.content = nil
	return errors.Join(err, w.fs.RemoveAll(w.incompleteDir()))
}

func (w *snapshotWriter) incompleteDir() string { return w.dir + incompleteSuffix }

func (w *snapshotWriter) writeMeta() error {
	file, err := createFile(w.fs, filepath.Join(w.incompleteDir(), snapshotMetaName))
	if err != nil {
		return err
	}
	err = json.NewEncoder(io.NewOffsetWriter(file, 0)).Encode(w.meta)
	if err == nil {
		err = env.SyncWithAttributes(file)
	}
	return errors.Join(err, file.Close())
}
