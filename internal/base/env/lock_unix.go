//go:build unix

package env

import (
	"io"
	"io/fs"
	"os"
)

// Lock implements [FS]. It takes one lock, which excludes the POSIX record lock of the Java virtual machine, and also a second
// Lock in this process. Two locks of different kinds would not do: on NFS, they conflict with each other.
func (OS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	if err := lockOpenFile(f); err != nil {
		_ = f.Close()
		return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
	}
	return f, nil
}
