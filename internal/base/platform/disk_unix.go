//go:build unix

package platform

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// DiskSpace returns how many bytes the file system that holds path has, and how many of them this process may still use.
func DiskSpace(path string) (total, usable int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return 0, 0, err
	}
	total, usable = spaceOf(&st)
	return total, usable, nil
}

func spaceOf(st *unix.Statfs_t) (total, usable int64) {
	return int64(st.Blocks) * blockUnit(st), int64(st.Bavail) * blockUnit(st)
}

// Inodes returns how many inodes the file system that holds path has, and how many of them are free. A file system
// without a fixed number of inodes reports 0 for both.
func Inodes(path string) (total, free int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return 0, 0, err
	}
	return int64(st.Files), int64(st.Ffree), nil
}

// Writable reports whether this process may create files in a directory.
func Writable(dir string) bool { return unix.Access(dir, unix.W_OK|unix.X_OK) == nil }

// LockFile locks a file, or fails at once if another process holds the lock. The lock is released when the file is closed or
// the process exits.
func LockFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// SyncDir makes the creations, renames and removals in a directory durable.
func SyncDir(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// ChownLike gives a file the user and the group of another.
func ChownLike(f *os.File, other os.FileInfo) error {
	stat := other.Sys().(*syscall.Stat_t)
	return f.Chown(int(stat.Uid), int(stat.Gid))
}
