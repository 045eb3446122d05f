//go:build !portable

package platform

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// SyncData makes the content and the length of a file durable, but not its timestamps.
func SyncData(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err == nil {
			return nil
		}
		if err != unix.EINTR {
			return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
		}
	}
}
