//go:build !portable

package platform

import "golang.org/x/sys/unix"

// Memory returns how many bytes of memory the machine has.
func Memory() (uint64, error) {
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return 0, err
	}
	return uint64(machine.Totalram) * uint64(machine.Unit), nil
}
