//go:build unix

package platform

import (
	"time"

	"golang.org/x/sys/unix"
)

// OpenFileLimit returns the soft and the hard limit on the number of files that the process may have open.
func OpenFileLimit() (current, most uint64, err error) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return 0, 0, err
	}
	return uint64(limit.Cur), uint64(limit.Max), nil
}

// DataLimit returns how many bytes of private memory the process may map (ulimit -d, LimitDATA of systemd). Without a limit
// the number is above any machine's memory.
func DataLimit() (uint64, error) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_DATA, &limit); err != nil {
		return 0, err
	}
	return uint64(limit.Cur), nil
}

// ProcessorTime returns the CPU time, user plus system, that the process has used since it started.
func ProcessorTime() (time.Duration, error) {
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		return 0, err
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), nil
}
