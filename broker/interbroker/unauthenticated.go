package interbroker

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// maxUnauthenticated is how many connections to a controller listener may be authenticating at the same time.
const maxUnauthenticated = 128

// pendingLogins holds the incoming connections that have not finished authenticating.
//
// If there are too many, the oldest connection of the IP network with the most connections is closed. So an attacker's idle
// connections cannot lock out nodes on other networks. They cannot lock out nodes on the attacker's own network either,
// because a real node finishes its login within milliseconds, before its connection becomes the oldest.
type pendingLogins struct {
	mu    sync.Mutex
	conns []pendingConn // the oldest first
}

type pendingConn struct {
	conn net.Conn
	from netip.Addr // the peer's IP network; see limit.NetworkOf
}

// cancelingConn is a connection whose Close also ends the context of its login. A displaced connection would otherwise stay in the queue
// for handshakes, and maxUnauthenticated would not bound that queue.
type cancelingConn struct {
	net.Conn
	cancel context.CancelFunc
}

// Close implements net.Conn.
func (c *cancelingConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

// add adds a connection. If there are too many now, it returns the one to close, else nil.
func (u *pendingLogins) add(conn net.Conn, address netip.Addr) (displaced net.Conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.conns = append(u.conns, pendingConn{conn, limit.NetworkOf(address)})
	if len(u.conns) <= maxUnauthenticated {
		return nil
	}
	counts := map[netip.Addr]int{}
	most := 0
	for _, c := range u.conns {
		counts[c.from]++
		most = max(most, counts[c.from])
	}
	i := slices.IndexFunc(u.conns, func(c pendingConn) bool { return counts[c.from] == most })
	displaced = u.conns[i].conn
	u.conns = slices.Delete(u.conns, i, i+1)
	return displaced
}

// remove removes a connection, if it is still there.
func (u *pendingLogins) remove(conn net.Conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.conns = slices.DeleteFunc(u.conns, func(c pendingConn) bool { return c.conn == conn })
}

// handshake performs the TLS handshake. A client can make this node compute a signature at no cost to itself. To bound that
// CPU use, a handshake must hold one of the few slots of the semaphore n.computes while it computes.
func (n *Network) handshake(ctx context.Context, conn net.Conn, config *tls.Config) (*tls.Conn, error) {
	under := &handshakeConn{Conn: conn, turns: n.computes, from: limit.ByNetwork("", peerAddress(conn)), done: ctx.Done()}
	t := tls.Server(under, config)
	defer under.releaseTurn()
	err := t.HandshakeContext(ctx)
	under.over = true
	return t, err
}

// handshakeConn is the socket under a TLS connection. During the handshake it releases its compute slot while it waits for
// bytes, so that a slow peer does not hold up other handshakes.
type handshakeConn struct {
	net.Conn
	turns *limit.FairSemaphore
	from  limit.Client
	done  <-chan struct{} // ends the wait for a slot

	hasTurn bool
	over    bool // the handshake has finished
}

func (h *handshakeConn) releaseTurn() {
	if h.hasTurn {
		h.hasTurn = false
		h.turns.Release()
	}
}

// Read implements net.Conn.
func (h *handshakeConn) Read(b []byte) (int, error) {
	if h.over {
		return h.Conn.Read(b)
	}
	h.releaseTurn()
	n, err := h.Conn.Read(b)
	if n == 0 {
		return 0, err
	}
	h.hasTurn = h.turns.AcquireUnless(h.from, h.done)
	if !h.hasTurn {
		return 0, net.ErrClosed
	}
	return n, err
}
