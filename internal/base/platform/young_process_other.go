//go:build !linux || portable

package platform

import "time"

// HasYoungProcess returns false: on this system the program does not look at other processes.
func HasYoungProcess(string, time.Duration) bool { return false }
