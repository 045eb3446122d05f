package node

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// resolver is the subset of [net.Resolver] that is needed to find the fully qualified host name.
type resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupAddr(ctx context.Context, address string) ([]string, error)
}

// resolveTimeout is how long startup waits for name servers that do not respond.
const resolveTimeout = 3 * time.Second

// HostName returns this machine's fully qualified name, which is advertised for listeners that have no host of their own.
func HostName(ctx context.Context, network env.Network) string {
	name, err := os.Hostname()
	if err != nil || name == "" {
		return "localhost"
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	return canonicalHostName(ctx, env.ResolverOf(network), name)
}

// canonicalHostName resolves the name and then does a reverse lookup of its address, as Java's getCanonicalHostName does. It returns
// the name unchanged if the reverse lookup yields no qualified name that resolves to the same address.
func canonicalHostName(ctx context.Context, r resolver, name string) string {
	if strings.Contains(name, ".") {
		return name
	}
	addresses, err := r.LookupHost(ctx, name)
	if err != nil || len(addresses) == 0 {
		return name
	}
	names, _ := r.LookupAddr(ctx, addresses[0])
	for _, full := range names {
		full = strings.TrimSuffix(full, ".")
		if !strings.Contains(full, ".") {
			continue
		}
		if back, err := r.LookupHost(ctx, full); err == nil && slices.Contains(back, addresses[0]) {
			return full
		}
	}
	return name
}

// loopbackTimeout is shorter than resolveTimeout, because only the machine itself gives its name a loopback address.
const loopbackTimeout = time.Second

// hostLoopbacks returns the further addresses of a node that is local by default. Debian gives the host's name the address 127.0.1.1.
// A client on the same machine that uses this name would be refused if the node listened only on localhost.
func (n *Node) hostLoopbacks(ctx context.Context) []netip.Addr {
	name, err := os.Hostname()
	if err != nil || !n.opts.Config.IsLocalByDefault() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, loopbackTimeout)
	defer cancel()
	return otherLoopbacks(ctx, env.ResolverOf(n.opts.Env.Network), name)
}

// otherLoopbacks returns the loopback addresses of a name, except those of localhost.
func otherLoopbacks(ctx context.Context, r resolver, name string) (found []netip.Addr) {
	addresses, _ := r.LookupHost(ctx, name) // no client can use a name that does not resolve
	for _, text := range addresses {
		a, _ := netip.ParseAddr(text)
		if a = a.Unmap(); a.Is4() && a.IsLoopback() && a.String() != "127.0.0.1" && !slices.Contains(found, a) {
			found = append(found, a)
		}
	}
	return found
}
