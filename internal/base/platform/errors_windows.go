package platform

import "golang.org/x/sys/windows"

// The errors for a broken or refused connection and for an address in use. Windows has its own numbers for these.
const (
	ErrAddressInUse      = windows.WSAEADDRINUSE
	ErrBrokenPipe        = windows.ERROR_NO_DATA
	ErrConnectionRefused = windows.WSAECONNREFUSED
	ErrConnectionReset   = windows.WSAECONNRESET
)
