package objectstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

const (
	uploadPrefix = ".upload-" // begins the files in the root that Put is writing; no key begins with a dot
	leftoverAge  = time.Hour  // after this time, an upload or an object of Check belongs to a process that has ended
)

// directory is a Store with a file for each object. Several processes may share it. It never creates its root, because a
// missing root can be a volume that is not mounted. A context cannot end a call that hangs in the file system.
type directory struct{ path string }

func openDirectory(o Options, name string) (Store, error) {
	if o != (Options{URL: o.URL, StallTimeout: o.StallTimeout}) {
		return nil, errors.New(keyPrefix + "url names a directory, which has no endpoint, region, ca.file, credentials.file or path.style")
	}
	if filepath.VolumeName(name[1:]) != "" { // file:///C:/store
		name = name[1:]
	}
	return directory{filepath.Clean(name)}, nil
}

// withRoot opens the root for one call, so that the call notices a volume that has come or gone.
func (d directory) withRoot(ctx context.Context, invalid error, use func(*os.Root) error) error {
	if err := cmp.Or(invalid, ctx.Err()); err != nil {
		return err
	}
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return fmt.Errorf("%v; mount the volume of the object store, or create the directory for the broker's user", err)
	}
	defer root.Close()
	if err := use(root); err != nil {
		return fmt.Errorf("directory %s: %w", d.path, err)
	}
	return nil
}

// Put implements Store. The object appears whole, and is durable when Put returns.
func (d directory) Put(ctx context.Context, key string, body []byte) error {
	return d.withRoot(ctx, checkKey(key), func(root *os.Root) error {
		upload := uploadPrefix + rand.Text()
		err := writeSynced(root, upload, body)
		if err == nil {
			err = moveIntoFolder(root, upload, key)
		}
		if err != nil {
			_ = root.Remove(upload) // else List removes it
			return err
		}
		// Another writer may have created one of the folders, and not synced it yet.
		for folder := key; folder != "." && err == nil; {
			folder = path.Dir(folder)
			err = platform.SyncDir(filepath.Join(d.path, folder))
		}
		return err
	})
}

func writeSynced(root *os.Root, name string, body []byte) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(body); err == nil {
		err = platform.SyncData(f)
	}
	platform.Uncache(f, 0, int64(len(body)))
	closeErr := f.Close()
	return cmp.Or(err, closeErr)
}

// moveIntoFolder tries again if Delete or List removes a new folder while it is still empty.
func moveIntoFolder(root *os.Root, upload, key string) (err error) {
	for range 100 {
		if err = root.MkdirAll(path.Dir(key), 0o700); err == nil {
			err = root.Rename(upload, key)
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return err
}

// Read implements Store.
func (d directory) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	if len(dst) == 0 {
		return nil
	}
	return d.withRoot(ctx, checkKey(key), func(root *os.Root) error {
		f, err := root.Open(key)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("read %s: %w", key, ErrNotFound)
		} else if err != nil {
			return err
		}
		defer f.Close()
		platform.DisableReadAhead(f)
		defer platform.Uncache(f, pos, int64(len(dst)))
		if n, err := f.ReadAt(dst, pos); err != nil {
			return fmt.Errorf("read %s: got %d of %d bytes at position %d: %v", key, n, len(dst), pos, err)
		}
		return nil
	})
}

// List implements Store. It also removes what a killed process has left: old uploads and empty folders.
func (d directory) List(ctx context.Context, prefix string) (objects []Object, err error) {
	err = d.withRoot(ctx, checkPrefix(prefix), func(root *os.Root) (err error) {
		uploads, _ := fs.Glob(root.FS(), uploadPrefix+"*")
		for _, name := range uploads {
			if info, err := root.Lstat(name); err == nil && time.Since(info.ModTime()) > leftoverAge {
				_ = root.Remove(name) // the next List tries again
			}
		}
		objects, err = appendFolder(ctx, nil, root, path.Clean(prefix))
		return err
	})
	return sortedOnce(objects), err
}

// appendFolder skips files and folders that are deleted while it runs.
func appendFolder(ctx context.Context, objects []Object, root *os.Root, folder string) ([]Object, error) {
	entries, err := fs.ReadDir(root.FS(), folder)
	if err := cmp.Or(ctx.Err(), unlessMissing(err)); err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		removeEmptyFolders(root, folder)
	}
	for _, entry := range entries {
		key := path.Join(folder, entry.Name())
		info, err := entry.Info()
		switch {
		case err != nil || strings.HasPrefix(key, "."):
		case info.IsDir():
			objects, err = appendFolder(ctx, objects, root, key)
		default:
			objects = append(objects, Object{key, info.Size()})
		}
		if unlessMissing(err) != nil {
			return nil, err
		}
	}
	return objects, nil
}

// Delete implements Store. It does not sync, so a power cut can bring the object back.
func (d directory) Delete(ctx context.Context, key string) error {
	return d.withRoot(ctx, checkKey(key), func(root *os.Root) error {
		err := root.Remove(key)
		removeEmptyFolders(root, path.Dir(key))
		return unlessMissing(err)
	})
}

// removeEmptyFolders removes a folder and its parents, up to the first one that is not empty.
func removeEmptyFolders(root *os.Root, folder string) {
	for ; folder != "."; folder = path.Dir(folder) {
		if info, err := root.Lstat(folder); err != nil || !info.IsDir() || root.Remove(folder) != nil {
			return
		}
	}
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
