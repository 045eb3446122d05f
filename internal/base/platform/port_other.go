//go:build !linux || portable

package platform

import "net/netip"

// HoldPort does nothing: the system has no way to keep a port free for one listener.
func HoldPort(netip.AddrPort) (release func(), err error) { return func() {}, nil }
