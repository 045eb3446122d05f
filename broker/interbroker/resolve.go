package interbroker

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// Resolve returns an address for each machine that the host of an address stands for. If there are several, each has the form
// name/IP:port: a [Dialer] connects to the IP address, and uses the name for TLS and SASL. Otherwise, or if the lookup fails,
// the result is the address itself.
func Resolve(ctx context.Context, network env.Network, address string) []string {
	host, port, _ := net.SplitHostPort(address)
	ips, _ := env.ResolverOf(network).LookupNetIP(ctx, "ip", host) // the connection reports the error
	return pinAddresses(host, port, ips)
}

func pinAddresses(host, port string, ips []netip.Addr) (addresses []string) {
	hasIPv4 := slices.ContainsFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() })
	for _, ip := range ips {
		pinned := net.JoinHostPort(host+"/"+ip.Unmap().String(), port)
		// One machine often has an address of each family, and listens on only one.
		if ip.Unmap().Is4() == hasIPv4 && !slices.Contains(addresses, pinned) {
			addresses = append(addresses, pinned)
		}
	}
	if len(addresses) < 2 {
		return []string{net.JoinHostPort(host, port)}
	}
	return addresses
}

// splitPinned returns the two addresses in a result of Resolve. For any other address, both are that address.
func splitPinned(address string) (named, socket string) {
	host, port, _ := net.SplitHostPort(address)
	name, ip, isPinned := strings.Cut(host, "/")
	if !isPinned {
		return address, address
	}
	return net.JoinHostPort(name, port), net.JoinHostPort(ip, port)
}
