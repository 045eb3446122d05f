package platform

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// DiskSpace returns how many bytes the file system that holds path has, and how many of them this process may still use.
func DiskSpace(path string) (total, usable int64, err error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return 0, 0, err
	}
	var ours, all, free uint64
	if err := windows.GetDiskFreeSpaceEx(name, &ours, &all, &free); err != nil {
		return 0, 0, err
	}
	return int64(all), int64(ours), nil
}

// Inodes returns 0 for both numbers, because the file systems of Windows have no fixed number of files.
func Inodes(string) (total, free int64, err error) { return 0, 0, nil }

// Writable reports whether this process may create files in a directory. On Windows the only way to know is to try.
func Writable(dir string) bool {
	f, err := os.CreateTemp(dir, ".writable-*")
	if err != nil {
		return false
	}
	f.Close()
	return os.Remove(f.Name()) == nil
}

// LockFile is not supported on Windows, where a locked file can be neither renamed nor removed.
func LockFile(*os.File) error { return errors.ErrUnsupported }

// SyncDir does nothing, because Windows cannot sync a directory. Directory entries become durable soon, but a program cannot
// wait for that.
func SyncDir(string) error { return nil }

// ChownLike does nothing: a new file inherits the permissions of its directory.
func ChownLike(*os.File, os.FileInfo) error { return nil }
