package env

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// lockOpenFile takes a record lock on the whole file that belongs to the open file, and not to the process. Linux keeps the
// locks of flock apart from record locks, so flock would not exclude Apache Kafka.
func lockOpenFile(f *os.File) error {
	err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart})
	if err == unix.EACCES {
		return unix.EWOULDBLOCK // POSIX allows either error for a lock that is held
	}
	return err
}
