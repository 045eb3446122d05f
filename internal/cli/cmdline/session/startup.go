package session

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
)

// A command often follows `barnabas start &` at once, before the broker listens. So a command whose only bootstrap address is
// on loopback repeats a refused connection for startupGrace, or for half of its timeout if that is less.
const (
	startupGrace         = 3 * time.Second
	startupRetryInterval = 50 * time.Millisecond
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// dialer returns the function that connects to a broker. It waits for a broker that is starting.
func (e *Env) dialer(c *clientconf.Client) dialFunc {
	dial := e.noteAdvertised(e.leaveTimeForOthers(c.Dialer(e.Timeout)))
	if !e.waitsForStartup() {
		return dial
	}
	e.firstConnect.Do(func() { e.firstConnectAt = time.Now() })
	mayBeStarting := func() bool { return time.Since(e.firstConnectAt) < min(startupGrace, e.Timeout/2) }
	return retryWhileRefused(dial, e.Addresses()[0], mayBeStarting)
}

// leaveTimeForOthers shortens the wait for a connection, except to the only bootstrap address. The client library sends many requests
// to any broker, and tries the next after a timeout. One broker behind a firewall would otherwise use up the command's time.
func (e *Env) leaveTimeForOthers(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if slices.Equal(e.Addresses(), []string{address}) {
			return dial(ctx, network, address)
		}
		wait := e.Timeout / 4
		if _, wasSilent := e.silent.Load(address); wasSilent {
			wait = e.Timeout / 20
		}
		limited, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		conn, err := dial(limited, network, address)
		if err == nil {
			e.silent.Delete(address)
		} else if os.IsTimeout(err) {
			e.silent.Store(address, true)
		}
		return conn, err
	}
}

func (e *Env) waitsForStartup() bool {
	servers := e.Addresses()
	return !e.FailFast && len(servers) == 1 && isLoopback(servers[0]) && !hasPrivilegedPort(servers[0])
}

// hasPrivilegedPort reports whether the port of a host:port is below 1024, where a user's broker cannot listen.
func hasPrivilegedPort(server string) bool {
	_, port, _ := net.SplitHostPort(server) // after an error the port is empty
	number, err := strconv.Atoi(port)
	return err == nil && number < 1024
}

// retryWhileRefused returns a dial function that repeats refused connections to one address while mayBeStarting returns true.
func retryWhileRefused(dial dialFunc, bootstrap string, mayBeStarting func() bool) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		for {
			conn, err := dial(ctx, network, address)
			if address != bootstrap || !errors.Is(err, platform.ErrConnectionRefused) || !mayBeStarting() {
				return conn, err
			}
			if pace.Sleep(ctx, startupRetryInterval) != nil {
				return nil, err
			}
		}
	}
}

// isLoopback reports whether the host of a host:port is localhost or a loopback address.
func isLoopback(server string) bool {
	host, _, err := net.SplitHostPort(server)
	if err != nil {
		return false
	}
	address, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && address.IsLoopback())
}
