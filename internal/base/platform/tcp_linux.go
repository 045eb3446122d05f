//go:build !portable

package platform

import (
	"cmp"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// SetTCPUserTimeout makes a TCP socket fail if the other machine acknowledges nothing that was sent for that long. Without
// it, the kernel tries for a quarter of an hour, and sends no keepalive in that time.
func SetTCPUserTimeout(socket syscall.RawConn, timeout time.Duration) error {
	var setErr error
	err := socket.Control(func(fd uintptr) {
		setErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
	})
	return cmp.Or(err, setErr)
}
