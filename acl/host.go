package acl

import (
	"net/netip"
	"strings"
)

// hostPattern is the host of an ACL, parsed when the ACL is stored. The zero value matches no client.
type hostPattern struct {
	every   bool
	address netip.Addr   // set if the ACL is for a single address
	network netip.Prefix // set if the ACL is for a network; the host bits are zero
}

// everyHost is the parsed form of the host *. Most ACLs have that host, so they all point to this value.
var everyHost = hostPattern{every: true}

// parseHost parses the host of an ACL: *, an address, or, as of Kafka 4.4, a network such as 10.0.0.0/8, whose host bits are
// ignored. Apache Kafka compares addresses as text, in Java's full form for IPv6 (0:0:0:0:0:0:0:1); here all forms of an
// address are equal. Anything else, such as a host name, matches no client, as in Apache Kafka.
func parseHost(text string) (h hostPattern, ok bool) {
	if text == Wildcard {
		return everyHost, true
	}
	if strings.Contains(text, "/") {
		network, err := netip.ParsePrefix(text)
		if err != nil || network.Addr().Is4In6() {
			return hostPattern{}, false
		}
		return hostPattern{network: network.Masked()}, true
	}
	address, err := netip.ParseAddr(text)
	return hostPattern{address: address.Unmap()}, err == nil
}

// matches reports whether the host matches a client's address. The caller must have called Unmap on the address.
func (h *hostPattern) matches(client netip.Addr) bool {
	switch {
	case h.every:
		return true
	case h.network.IsValid():
		return h.network.Contains(client.WithZone(""))
	}
	return h.address.IsValid() && h.address == client
}

// includes reports whether h matches every address that the other host matches.
func (h *hostPattern) includes(other *hostPattern) bool {
	switch {
	case h.every:
		return true
	case !h.network.IsValid():
		return *h == *other
	case other.network.IsValid():
		return h.network.Bits() <= other.network.Bits() && h.network.Contains(other.network.Addr())
	}
	return other.address.IsValid() && h.matches(other.address)
}
