//go:build !linux || portable

package platform

import (
	"errors"
	"net/netip"
)

// PeerUser is not supported: the system does not tell who has opened a TCP connection.
func PeerUser(_, _ netip.AddrPort) (uid int, err error) { return 0, errors.ErrUnsupported }

// TellsPeerUser reports that [PeerUser] does not work.
func TellsPeerUser() bool { return false }
