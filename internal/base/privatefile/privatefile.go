// Package privatefile creates and replaces small files that may hold secrets. Only the file's owner can read it, even while it is being
// written.
package privatefile

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// Options change how [Replace] writes a file.
type Options struct {
	// Like describes an existing file. If Like is not nil, the new file gets the same owner, group and mode. That works only on the
	// operating system's file system.
	Like fs.FileInfo
	// Concurrent must be set if other processes may replace the same file at the same time. The temporary file then gets a random name.
	// Otherwise its name is fixed, so that the next call can remove a temporary file that a killed process has left behind.
	Concurrent bool
	// NoSync skips the syncs of the file and its directory. A power cut can then leave an incomplete file.
	NoSync bool
}

// Create writes a new file, and syncs it and its directory. It fails if the file exists.
func Create(path string, content []byte) error {
	fsys := env.OS{}
	if err := writeNew(fsys, path, content, Options{}); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// Replace writes a temporary file, syncs it, renames it to path, and syncs the directory. A crash leaves the old file, if
// there was one, or the new one.
func Replace(path string, content []byte, opts Options) error {
	return ReplaceOn(env.OS{}, path, content, opts)
}

// ReplaceOn is [Replace] on the file system of a node.
func ReplaceOn(fsys env.FS, path string, content []byte, opts Options) error {
	temporary := path + ".tmp"
	if opts.Concurrent {
		temporary = filepath.Join(filepath.Dir(path), ".new-"+rand.Text())
	} else {
		_ = fsys.Remove(temporary) // if it stays, writeNew fails
	}
	if err := writeNew(fsys, temporary, content, opts); err != nil {
		return err
	}
	if err := fsys.Rename(temporary, path); err != nil {
		return errors.Join(err, fsys.Remove(temporary))
	}
	if opts.NoSync {
		return nil
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// writeNew creates a file, and removes it again after an error. It follows no link at path.
func writeNew(fsys env.FS, path string, content []byte, opts Options) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	if err == nil && opts.Like != nil {
		err = platform.ChownLike(f.OS(), opts.Like)
		if err == nil {
			err = f.OS().Chmod(opts.Like.Mode().Perm())
		}
	}
	if err == nil && !opts.NoSync {
		err = env.SyncWithAttributes(f)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = fsys.Remove(path)
	}
	return err
}
