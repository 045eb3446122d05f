//go:build !linux || portable

package platform

import (
	"syscall"
	"time"
)

// SetTCPUserTimeout does nothing: the system's own limit on retransmissions applies.
func SetTCPUserTimeout(syscall.RawConn, time.Duration) error { return nil }
