//go:build !portable

package platform

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// MountID returns a text that changes when the file system that holds path is unmounted everywhere and mounted again, which
// empties its page cache. A bind mount, such as that of a new container, does not change it.
//
// It is the device's number and the inode number of the file system's directory in /sys/fs, which the kernel creates at each
// such mount. ext4 and XFS have that directory. For other file systems it is only the device's number.
func MountID(path string) string {
	var file, mount unix.Stat_t
	if unix.Stat(path, &file) != nil {
		return ""
	}
	id := fmt.Sprintf("%d:%d", unix.Major(uint64(file.Dev)), unix.Minor(uint64(file.Dev)))
	device, err := os.Readlink("/sys/dev/block/" + id)
	for _, kind := range []string{"ext4", "xfs"} {
		if err == nil && unix.Stat(filepath.Join("/sys/fs", kind, filepath.Base(device)), &mount) == nil {
			return fmt.Sprint(id, ":", mount.Ino)
		}
	}
	return id
}
