package platform

import (
	"errors"
	"time"

	"golang.org/x/sys/windows"
)

// OpenFileLimit returns an error: Windows has no such limit.
func OpenFileLimit() (current, most uint64, err error) { return 0, 0, errors.ErrUnsupported }

// DataLimit returns an error, because Windows has no such limit.
func DataLimit() (uint64, error) { return 0, errors.ErrUnsupported }

// ProcessorTime returns the CPU time, user plus system, that the process has used since it started.
func ProcessorTime() (time.Duration, error) {
	var created, exited, kernel, user windows.Filetime
	if err := windows.GetProcessTimes(windows.CurrentProcess(), &created, &exited, &kernel, &user); err != nil {
		return 0, err
	}
	return duration(kernel) + duration(user), nil
}

// duration converts a Filetime that holds a duration, in units of 100 nanoseconds, and not a date.
func duration(t windows.Filetime) time.Duration {
	return time.Duration(int64(t.HighDateTime)<<32|int64(t.LowDateTime)) * 100
}
