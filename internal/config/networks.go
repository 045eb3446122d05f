package config

import (
	"fmt"
	"net/netip"
)

// ParseNetwork reads a network or an address. The bits after the prefix must be 0: 10.1.2.3/8
// may be a typing error for 10.1.2.3/32.
func ParseNetwork(text string) (netip.Prefix, error) {
	if ip, err := netip.ParseAddr(text); err == nil && ip.Zone() == "" {
		ip = ip.Unmap()
		return netip.PrefixFrom(ip, ip.BitLen()), nil
	}
	prefix, err := netip.ParsePrefix(text)
	switch {
	case err != nil:
		return prefix, fmt.Errorf("%s is neither a network, such as 10.1.0.0/16, nor an address", text)
	case prefix != prefix.Masked():
		return prefix, fmt.Errorf("%s has host bits set; the network is %s", text, prefix.Masked())
	case prefix.Addr().Is4In6():
		return prefix, fmt.Errorf("%s: write the network as an IPv4 one", text)
	}
	return prefix, nil
}

// trustedProxies reads barnabas.http.trusted.proxies.
func (c *Config) trustedProxies(fail func(key, format string, args ...any)) []netip.Prefix {
	const key = "barnabas.http.trusted.proxies"
	return parseProxies(key, c.list(key), fail)
}

// parseProxies reads the networks that may state the address of a client.
func parseProxies(key string, list []string, fail func(key, format string, args ...any)) (networks []netip.Prefix) {
	for _, text := range list {
		switch network, err := ParseNetwork(text); {
		case err != nil:
			fail(key, "%v", err)
		case network.Bits() == 0:
			fail(key, "%s would let every client choose its address: name the proxies", text)
		default:
			networks = append(networks, network)
		}
	}
	return networks
}
