// Package privatefile creates and replaces small files that may hold secrets. From its first byte on, only its owner can
// read such a file.
//
// The files of logs do not use it: package log writes through a file system that tests substitute.
package privatefile

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// Options change how [Replace] writes a file.
type Options struct {
	// Like, if not nil, is a file whose owner, group and mode the new file gets.
	Like fs.FileInfo
	// Concurrent says that no lock keeps other processes from replacing the file at the same time. The temporary file then
	// has a random name. Otherwise its name is fixed, so that the next call removes what a killed process has left.
	Concurrent bool
	// NoSync skips the syncs of the file and its directory. A power cut can then leave an incomplete file.
	NoSync bool
}

// Create writes a new file, and syncs it and its directory. It fails if the file exists.
func Create(path string, content []byte) error {
	if err := writeNew(path, content, Options{}); err != nil {
		return err
	}
	return platform.SyncDir(filepath.Dir(path))
}

// Replace writes a temporary file, syncs it, renames it to path, and syncs the directory. A crash leaves the old file, if
// there was one, or the new one.
func Replace(path string, content []byte, opts Options) error {
	temporary := path + ".tmp"
	if opts.Concurrent {
		temporary = filepath.Join(filepath.Dir(path), ".new-"+rand.Text())
	} else {
		_ = os.Remove(temporary) // if it stays, writeNew fails
	}
	if err := writeNew(temporary, content, opts); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	if opts.NoSync {
		return nil
	}
	return platform.SyncDir(filepath.Dir(path))
}

// writeNew creates a file, and removes it again after an error. It follows no link at path.
func writeNew(path string, content []byte, opts Options) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil && opts.Like != nil {
		err = platform.ChownLike(f, opts.Like)
		if err == nil {
			err = f.Chmod(opts.Like.Mode().Perm())
		}
	}
	if err == nil && !opts.NoSync {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(path)
	}
	return err
}
