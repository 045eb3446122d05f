package node

import (
	"context"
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
