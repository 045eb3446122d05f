package failover

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// ConnectPatience is how long a connection to one address may take before the next address is tried too. It is the delay
	// after which Go's dialer falls back from IPv6 to IPv4.
	ConnectPatience = 300 * time.Millisecond
	// maxRemembered bounds the failures of a Rotation, because the addresses of a name can keep changing.
	maxRemembered = 256
)

// Resolver is the part of [net.Resolver] that a Rotation uses.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// Rotation remembers which addresses have failed, so that the next attempt begins after the one that failed last. An address is a
// host and a port.
type Rotation struct {
	resolver Resolver

	mu     sync.Mutex // a leaf
	failed []string   // the oldest failure first
}

// NewRotation returns a Rotation without failures.
func NewRotation(resolver Resolver) *Rotation { return &Rotation{resolver: resolver} }

// Resolve looks up the host of hostPort, and returns all its addresses in the order of [Rotation.Sort]. Without an error, there
// is at least one.
func (r *Rotation) Resolve(ctx context.Context, hostPort string) ([]string, error) {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	if host == "" { // Go's dialer takes that for this machine
		return []string{hostPort}, nil
	}
	ips, err := r.resolver.LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	var addresses []string
	for _, ip := range ips {
		if address := net.JoinHostPort(ip, port); !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("the host %s has no address", host)
	}
	r.Sort(addresses)
	return addresses, nil
}

// Sort puts first the addresses that have never failed, in their given order. The others follow in the order of their failures.
// A position in the list would not do, because many resolvers return the addresses in another order each time.
func (r *Rotation) Sort(addresses []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortStableFunc(addresses, func(a, b string) int { return slices.Index(r.failed, a) - slices.Index(r.failed, b) })
}

// Fail moves an address to the end of the order.
func (r *Rotation) Fail(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = append(slices.DeleteFunc(r.failed, func(a string) bool { return a == address }), address)
	if len(r.failed) > maxRemembered {
		r.failed = slices.Delete(r.failed, 0, 1)
	}
}

// First calls try for one address after the other, and returns the first success with the index of its address. If all calls fail,
// the error wraps all their errors. The list must not be empty.
//
// A call can take long, for example if a firewall drops the packets. So the next call begins after the time patience, while the
// earlier ones go on. The first success cancels the other calls. If one of these still succeeds, discard gets its result.
//
// All addresses before the returned one have failed or were slower, and First reports them to r.
func First[T any](ctx context.Context, r *Rotation, addresses []string, patience time.Duration,
	try func(ctx context.Context, address string) (T, error), discard func(T)) (value T, index int, err error) {
	type result struct {
		value T
		index int
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	call := func(i int) {
		value, err := try(ctx, addresses[i])
		select {
		case results <- result{value, i, err}:
		case <-returned:
			if err == nil {
				discard(value)
			}
		}
	}
	for begun, failures := 0, 0; failures < len(addresses); {
		var nextIsDue <-chan time.Time
		if begun < len(addresses) {
			go call(begun)
			begun++
			nextIsDue = time.After(patience)
		}
		select {
		case <-nextIsDue:
		case got := <-results:
			if got.err == nil {
				for _, address := range addresses[:got.index] {
					r.Fail(address)
				}
				return got.value, got.index, nil
			}
			failures++
			err = Join(err, got.err)
		}
	}
	return value, 0, err
}

// Join is [errors.Join] for a message of one line. Only earlier may be nil.
func Join(earlier, later error) error {
	if earlier == nil {
		return later
	}
	return fmt.Errorf("%w; %w", earlier, later)
}
