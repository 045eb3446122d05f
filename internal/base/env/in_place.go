package env

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// KeepInPlace is for a file that must be writable on a full disk. btrfs takes new space for each overwrite, unless a file was told otherwise
// while it was empty. So KeepInPlace replaces such a file with a copy that is overwritten in place, and has the given bytes reserved. A
// small file is padded with zeros. KeepInPlace returns the file to use from now on, also with an error.
//
// If the copy cannot be made, for example because the disk is full already, the file stays as it is, and that is no error.
func KeepInPlace(fsys FS, f File, path string, reserved int64) (File, error) {
	if f.OS() == nil || !platform.CopiesOnWrite(f.OS()) {
		return f, nil
	}
	temporary := filepath.Join(filepath.Dir(path), "in-place.tmp") // the next call replaces one that a crash has left
	_ = fsys.Remove(temporary)
	err := copyInPlace(fsys, f, temporary, reserved)
	if err == nil {
		err = fsys.Rename(temporary, path)
	}
	if err != nil {
		_ = fsys.Remove(temporary)
		return f, nil
	}
	copied, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return f, err
	}
	return copied, errors.Join(f.Close(), fsys.SyncDir(filepath.Dir(path)))
}

func copyInPlace(fsys FS, from File, path string, reserved int64) error {
	info, err := from.Stat()
	if err != nil {
		return err
	}
	to, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	defer to.Close() //nolint:errcheck // durability rests on the sync alone
	if !platform.DisableCopyOnWrite(to.OS()) {
		return errors.ErrUnsupported
	}
	platform.ReserveSpace(to.OS(), reserved)
	// btrfs would keep a file of less than a block inside its metadata, and each write to such a file needs free space.
	const blockSize = 4096
	if _, err := to.WriteAt(make([]byte, blockSize), 0); err != nil {
		return err
	}
	if _, err := io.Copy(io.NewOffsetWriter(to, 0), io.NewSectionReader(from, 0, info.Size())); err != nil {
		return err
	}
	return to.Sync()
}
