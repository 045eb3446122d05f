//go:build !linux || portable

package platform

import (
	"syscall"
	"time"
)

// SetAcknowledgeTimeout does nothing: the system's own limit on retransmissions applies.
func SetAcknowledgeTimeout(syscall.RawConn, time.Duration) error { return nil }
