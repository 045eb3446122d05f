package objectstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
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
// missing root can be a volume that is not mounted.
//
// Nothing can end a call that hangs in the file system, as on a hard NFS mount. So each call runs in a goroutine of its own and
// with its own buffer, and the caller leaves it behind at the deadline or when its context ends. [AwaitAbandonedCalls] waits
// for such calls.
type directory struct {
	path         string
	stallTimeout time.Duration
	calls        chan struct{} // has an element for each goroutine, so that a mount that hangs takes a bounded number of threads
}

const (
	maxDirectoryCalls = 64
	slowestRate       = 1 << 20 // bytes a second; the deadline of a call grows with its size
	entriesPerRead    = 1000
)

func openDirectory(o Options, name string) (Store, error) {
	if o != (Options{URL: o.URL, IsPatient: o.IsPatient, HostRule: o.HostRule, StallTimeout: o.StallTimeout, Scheduler: o.Scheduler, Logger: o.Logger}) {
		return nil, errors.New(SettingPrefix + "url names a directory, which has no endpoint, region, ca.file, credentials.file, " +
			"path.style, sse or class")
	}
	if filepath.VolumeName(name[1:]) != "" { // file:///C:/store
		name = name[1:]
	}
	return directory{path: filepath.Clean(name), stallTimeout: cmp.Or(o.StallTimeout, DefaultStallTimeout), calls: make(chan struct{}, maxDirectoryCalls)}, nil
}

// call runs use for about size bytes, unless invalid is an error. If call returns an error, use may still be running.
func (d directory) call(ctx context.Context, invalid error, size int, use func(*os.Root) error) error {
	if invalid != nil {
		return invalid
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	timeout := d.stallTimeout + time.Duration(size/slowestRate)*time.Second
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	done := make(chan error, 1)
	for slot := d.calls; ; slot = nil {
		select {
		case slot <- struct{}{}:
			go func() {
				defer func() { <-d.calls }()
				done <- d.withRoot(use)
			}()
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-deadline.C:
			return fmt.Errorf("directory %s: %w for %v; check the volume and its server", d.path, ErrStalled, timeout)
		}
	}
}

// AwaitAbandonedCalls waits for the calls of a directory that still run although their callers have left, so that no file
// changes afterwards. No new call may begin. It returns an error if a call hangs for the stall timeout, or if ctx ends first.
// For any other store, and for nil, it does nothing.
func AwaitAbandonedCalls(ctx context.Context, s Store) error {
	d, ok := s.(directory)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.stallTimeout)
	defer cancel()
	taken := 0 // slots of this function; each other slot belongs to a running call
	defer func() {
		for range taken {
			<-d.calls
		}
	}()
	for len(d.calls) > taken {
		select {
		case d.calls <- struct{}{}:
			taken++
		case <-ctx.Done():
			return fmt.Errorf("directory %s: %w", d.path, ErrStalled)
		}
	}
	return nil
}

// withRoot opens the root for one call, so that the call notices a volume that has come or gone.
func (d directory) withRoot(use func(*os.Root) error) error {
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return fmt.Errorf("%v; mount the volume of the object store, or create the directory for the broker's user", err)
	}
	defer root.Close() //nolint:errcheck // a directory handle
	if err := use(root); err != nil {
		return fmt.Errorf("directory %s: %w", d.path, err)
	}
	return nil
}

// Put implements Store. The object appears whole, and is durable when Put returns.
func (d directory) Put(ctx context.Context, key string, body []byte) error {
	lent := lend(body)
	defer lent.takeBack()
	return d.call(ctx, CheckKey(key), len(body), func(root *os.Root) error {
		upload := uploadPrefix + rand.Text()
		err := writeSynced(root, upload, lent)
		if err == nil {
			err = moveIntoFolder(root, upload, key)
		}
		if err != nil {
			_ = root.Remove(upload) // else Scan removes it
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

func writeSynced(root *os.Root, name string, body *lentBuffer) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = body.eachChunk(func(pos int, chunk []byte) error {
		if err := body.access(func(b []byte) { copy(chunk, b[pos:]) }); err != nil {
			return err
		}
		_, err := f.Write(chunk)
		return err
	})
	if err == nil {
		err = platform.SyncData(f)
	}
	platform.Uncache(f, 0, int64(body.size))
	closeErr := f.Close()
	return cmp.Or(err, closeErr)
}

// moveIntoFolder tries again if Delete or Scan removes a new folder while it is still empty.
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
	lent := lend(dst)
	defer lent.takeBack()
	return d.call(ctx, CheckKey(key), len(dst), func(root *os.Root) error { return readAt(root, key, pos, lent) })
}

func readAt(root *os.Root, key string, pos int64, dst *lentBuffer) error {
	f, err := root.Open(key)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w", key, ErrNotFound)
	} else if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // read only
	platform.DisableReadAhead(f)
	defer platform.Uncache(f, pos, int64(dst.size))
	n := 0
	err = dst.eachChunk(func(at int, chunk []byte) error {
		read, err := f.ReadAt(chunk, pos+int64(at))
		n += read
		if err != nil {
			return err
		}
		return dst.access(func(b []byte) { copy(b[at:], chunk) })
	})
	if err == io.EOF { //nolint:errorlint // a file returns a bare io.EOF
		err = ErrTooShort
	}
	if err != nil {
		return fmt.Errorf("read %s: got %d of %d bytes at position %d: %w", key, n, dst.size, pos, err)
	}
	return nil
}

// Scan implements Store. It also removes what a killed process has left: old uploads and empty folders.
func (d directory) Scan(ctx context.Context, prefix string, visit func(Object) error) error {
	if err := d.call(ctx, CheckPrefix(prefix), 0, removeOldUploads); err != nil {
		return err
	}
	return d.scanFolder(ctx, path.Clean(prefix), visit)
}

func removeOldUploads(root *os.Root) error {
	uploads, _ := fs.Glob(root.FS(), uploadPrefix+"*")
	for _, name := range uploads {
		if info, err := root.Lstat(name); err == nil && time.Since(info.ModTime()) > leftoverAge {
			_ = root.Remove(name) // the next Scan tries again
		}
	}
	return nil
}

// scanFolder visits the files of a folder, and then its folders. It skips what is deleted while it runs.
func (d directory) scanFolder(ctx context.Context, folder string, visit func(Object) error) error {
	r := &folderReader{folder: folder}
	for !r.isDone {
		if err := d.call(ctx, nil, 0, r.readSome); err != nil {
			return err // readSome may still run, so the file is left to its finalizer
		}
		for _, o := range r.files {
			if err := visit(o); err != nil {
				r.close()
				return err
			}
		}
	}
	for _, inner := range r.folders {
		if err := d.scanFolder(ctx, inner, visit); err != nil {
			return err
		}
	}
	return nil
}

// folderReader reads a folder in parts, because that of a partition can have a million files.
type folderReader struct {
	folder  string
	file    *os.File // nil before the first part
	files   []Object // of the last part
	folders []string // of all parts
	isDone  bool
}

func (r *folderReader) readSome(root *os.Root) (err error) {
	isFirst := r.file == nil
	r.files = r.files[:0]
	if isFirst {
		r.file, err = root.Open(r.folder)
	}
	var entries []os.DirEntry
	if err == nil {
		entries, err = r.file.ReadDir(entriesPerRead)
	}
	if err != nil {
		r.close()
		if err != io.EOF { //nolint:errorlint // a file returns a bare io.EOF
			return unlessMissing(err)
		}
		if isFirst {
			removeEmptyFolders(root, r.folder)
		}
	}
	for _, entry := range entries {
		key := path.Join(r.folder, entry.Name())
		info, err := entry.Info()
		switch {
		case unlessMissing(err) != nil:
			r.close()
			return err
		case err != nil || strings.HasPrefix(key, "."):
		case info.IsDir():
			r.folders = append(r.folders, key)
		default:
			r.files = append(r.files, Object{key, info.Size()})
		}
	}
	return nil
}

func (r *folderReader) close() {
	if r.file != nil && !r.isDone {
		_ = r.file.Close()
	}
	r.isDone = true
}

// Delete implements Store. It does not sync, so a power cut can bring the object back.
func (d directory) Delete(ctx context.Context, key string) error {
	return d.call(ctx, CheckKey(key), 0, func(root *os.Root) error {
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
