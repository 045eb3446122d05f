package procfs

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// DeviceWrites returns the bytes that all processes and the kernel have written to the block device that holds a path.
func DeviceWrites(path string) (int64, error) {
	var file unix.Stat_t
	if err := unix.Stat(path, &file); err != nil {
		return 0, fmt.Errorf("stat %s: %w", path, err)
	}
	stat, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(uint64(file.Dev)), unix.Minor(uint64(file.Dev))))
	if err != nil {
		return 0, err
	}
	var skipped, sectors int64
	_, err = fmt.Sscan(string(stat), &skipped, &skipped, &skipped, &skipped, &skipped, &skipped, &sectors)
	return sectors * 512, err // whatever the size of the device's own sectors
}
