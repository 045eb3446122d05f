package env

import (
	"context"
	"net"
	"net/netip"
)

// Network replaces TCP. Wherever one is passed, nil means the operating system's. A replaced network has no DNS. The addresses of its
// listeners and connections must be of type [*net.TCPAddr].
type Network interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
	Listen(ctx context.Context, network, address string) (net.Listener, error)
}

// Dial connects to a host and port on n.
func Dial(ctx context.Context, n Network, address string) (net.Conn, error) {
	return DialWith(ctx, n, new(net.Dialer), address)
}

// DialWith is [Dial] with socket options, which a replaced network ignores.
func DialWith(ctx context.Context, n Network, options *net.Dialer, address string) (net.Conn, error) {
	if n != nil {
		return n.DialContext(ctx, "tcp", address)
	}
	return options.DialContext(ctx, "tcp", address)
}

// Listen binds a host and port on n. A replaced network ignores the socket options.
func Listen(ctx context.Context, n Network, options *net.ListenConfig, address string) (net.Listener, error) {
	if n != nil {
		return n.Listen(ctx, "tcp", address)
	}
	return options.Listen(ctx, "tcp", address)
}

// Resolver is the part of [net.Resolver] that a node uses.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupAddr(ctx context.Context, address string) ([]string, error)
}

// ResolverOf returns the resolver for the hosts of n.
func ResolverOf(n Network) Resolver {
	if n != nil {
		return literalResolver{}
	}
	return net.DefaultResolver
}

// literalResolver resolves IP literals and no names.
type literalResolver struct{}

func (r literalResolver) LookupHost(ctx context.Context, host string) ([]string, error) {
	if _, err := r.LookupNetIP(ctx, "ip", host); err != nil {
		return nil, err
	}
	return []string{host}, nil
}

func (literalResolver) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return nil, noSuchHost(host)
	}
	return []netip.Addr{ip}, nil
}

func (literalResolver) LookupAddr(_ context.Context, address string) ([]string, error) {
	return nil, noSuchHost(address)
}

func noSuchHost(name string) error {
	return &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}
