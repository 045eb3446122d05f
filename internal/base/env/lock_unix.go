//go:build unix

package env

import (
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Lock implements [FS] with a POSIX record lock over the whole file. The Java virtual machine takes the same lock, so
// a running Apache Kafka and this broker exclude each other. POSIX locks do not exclude users within one process, so
// Lock also takes a flock on the file.
func (OS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, &fs.PathError{Op: "flock", Path: name, Err: err}
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock); err != nil {
		_ = f.Close()
		if err == unix.EACCES {
			err = unix.EWOULDBLOCK // POSIX allows either error for a lock that is held
		}
		return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
	}
	return f, nil
}
