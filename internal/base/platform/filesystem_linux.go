//go:build !portable

package platform

import (
	"os"

	"golang.org/x/sys/unix"
)

// HasSyncfs reports whether syncfs(2) makes all files durable in the file system that holds path. Others report success too, but FUSE and
// 9p do not pass the call on to their servers, and overlayfs may lie on such a file system. A sandbox may also lack the call.
func HasSyncfs(path string) bool {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC:
		return unix.Syncfs(-1) == unix.EBADF
	}
	return false
}

const noCopyOnWrite = 0x00800000 // FS_NOCOW_FL, which chattr calls C

// CopiesOnWrite reports whether each overwrite of a file takes new disk space, and [DisableCopyOnWrite] can change that. This is so on btrfs.
func CopiesOnWrite(f *os.File) bool {
	var st unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &st) != nil || uint32(st.Type) != unix.BTRFS_SUPER_MAGIC {
		return false
	}
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	return err == nil && flags&noCopyOnWrite == 0
}

// DisableCopyOnWrite makes btrfs overwrite an empty file's future blocks in place, and keep no checksums of them. It reports whether that has
// changed the file.
func DisableCopyOnWrite(f *os.File) bool {
	if !CopiesOnWrite(f) {
		return false
	}
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	return err == nil && unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite)) == nil && !CopiesOnWrite(f)
}
