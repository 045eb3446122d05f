//go:build unix

package platform

import "syscall"

// The errors for a broken or refused connection and for an address in use. Windows has its own numbers for these.
const (
	ErrAddressInUse      = syscall.EADDRINUSE
	ErrBrokenPipe        = syscall.EPIPE
	ErrConnectionRefused = syscall.ECONNREFUSED
	ErrConnectionReset   = syscall.ECONNRESET
)
