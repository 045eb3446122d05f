package testkit

import (
	"context"
	"net"
)

// Hosts resolves names like a hosts file: it returns the addresses of a name in the same order each time.
type Hosts map[string][]string

// LookupHost is like [net.Resolver.LookupHost].
func (h Hosts) LookupHost(_ context.Context, host string) ([]string, error) {
	if addresses, ok := h[host]; ok {
		return addresses, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}
