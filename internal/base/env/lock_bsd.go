//go:build unix && !linux

package env

import (
	"os"

	"golang.org/x/sys/unix"
)

// lockOpenFile takes a flock. On macOS and the BSDs, that also conflicts with record locks.
func lockOpenFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }
