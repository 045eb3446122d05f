//go:build !portable

package platform

import (
	"net/netip"

	"golang.org/x/sys/unix"
)

// HoldPort reserves an address while nothing listens on it. A listener that asks for this port explicitly can still be
// opened. The caller must call release.
//
// The address is held by a socket that is bound but not listening. The kernel then does not hand out its port as an
// ephemeral port, either for listening or for connecting.
func HoldPort(address netip.AddrPort) (release func(), err error) {
	var to unix.Sockaddr
	family, port, ip := unix.AF_INET, int(address.Port()), address.Addr().Unmap()
	if ip.Is4() {
		to = &unix.SockaddrInet4{Port: port, Addr: ip.As4()}
	} else {
		family, to = unix.AF_INET6, &unix.SockaddrInet6{Port: port, Addr: ip.As16()}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	if err == nil {
		err = unix.Bind(fd, to)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return func() { _ = unix.Close(fd) }, nil
}
