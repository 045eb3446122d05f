package network

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// maxLoginSteps is more CPU slots than a login with TLS and SASL needs. A client can ask for any number, for example by repeating
// ApiVersions. Its further steps get no priority, and their waits count against it. It could otherwise keep its place forever.
const maxLoginSteps = 32

// loginClock measures how long a login has waited for its client. It is stopped while the broker works for the login, or makes it wait
// for a CPU slot, a password hash or a directory. The timeouts of a login and stalledAge use this time. With the real time, a busy
// broker would close its clients for its own delay, and they would come back with more work.
type loginClock struct {
	mu     sync.Mutex // a leaf
	before time.Duration
	since  time.Time // zero while the clock is stopped
}

// start starts the clock, and reports whether it was stopped.
func (k *loginClock) start() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.since.IsZero() {
		return false
	}
	k.since = time.Now()
	return true
}

func (k *loginClock) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.since.IsZero() {
		k.before += time.Since(k.since)
		k.since = time.Time{}
	}
}

func (k *loginClock) elapsed() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.since.IsZero() {
		return k.before
	}
	return k.before + time.Since(k.since)
}

// pauseLoginClock stops the loginClock, and the timer that depends on it. Only the reading goroutine calls it.
func (c *Conn) pauseLoginClock() {
	if c.loginSteps > maxLoginSteps {
		return
	}
	c.loginClock.stop()
	if c.authPending.Load() {
		c.authTimer.stop()
	}
}

func (c *Conn) resumeLoginClock() {
	wasStopped := c.loginClock.start()
	if wasStopped && c.authPending.Load() {
		c.armAuthTimer()
	}
}

// acquireCPUSlot waits for one of the slots that limit CPU use by unauthenticated clients. It reports false if the connection has ended
// instead. In both cases the caller must call releaseCPUSlot.
//
// A login takes several steps. If each of them waited behind all new logins of a storm, every client would time out halfway, and the
// work would be wasted. So new logins wait in a queue of their own, and a login that has begun waits only for a few of them.
func (c *Conn) acquireCPUSlot() bool {
	u, from := c.server.unauthenticated, limit.ByNetwork(c.listener.name, c.address())
	c.loginSteps++
	c.pauseLoginClock()
	if !c.hasLoginBegun.Load() || c.loginSteps > maxLoginSteps {
		if !u.newLogins.AcquireBy(from, c.awaitTurn) {
			return false
		}
		defer u.newLogins.Release()
	}
	c.hasCPUSlot = u.cpuSlots.AcquireBy(from, c.awaitTurn)
	return c.hasCPUSlot
}

func (c *Conn) releaseCPUSlot() {
	if c.hasCPUSlot {
		c.hasCPUSlot = false
		c.server.unauthenticated.cpuSlots.Release()
	}
	c.resumeLoginClock()
}

// awaitTurn waits until granted is closed. It reports false if the login is of no use any more.
//
// If a client disconnects before the broker's first TLS message, its handshake can never finish, and the broker saves the signature.
// Any other client may have sent the rest of its login and a Produce request with acks=0 before it disconnected, so its login goes on.
func (c *Conn) awaitTurn(granted <-chan struct{}) bool {
	isAbandoned := func() bool { return c.gate == nil && !c.hasLoginBegun.Load() && c.hasClientDisconnected() }
	check := time.NewTicker(disconnectCheckInterval)
	defer check.Stop()
	for {
		select {
		case <-granted:
			return !isAbandoned()
		case <-c.gone:
			return false
		case <-check.C:
			if isAbandoned() {
				return false
			}
		}
	}
}

// handshakeConn is the socket underneath a TLS connection. During the handshake it holds a CPU slot from the end of each read to the
// start of the next one, and applies the timeout.
type handshakeConn struct {
	net.Conn
	conn     *Conn
	deadline time.Duration // on the loginClock
	over     atomic.Bool   // the handshake has ended; atomic, because any goroutine may close the connection, which writes an alert
	heard    bool          // the client has sent at least one byte; used by the reading goroutine alone
}

// Read implements net.Conn.
func (h *handshakeConn) Read(b []byte) (int, error) {
	if h.over.Load() {
		return h.Conn.Read(b)
	}
	c := h.conn
	c.releaseCPUSlot()
	h.SetReadDeadline(time.Now().Add(h.deadline - c.loginClock.elapsed()))
	c.isReading.Store(true)
	n, err := h.Conn.Read(b)
	c.isReading.Store(false)
	if n == 0 {
		return 0, err
	}
	h.heard = true
	if !c.acquireCPUSlot() {
		return 0, errLeftQueue
	}
	return n, err
}

// Write implements net.Conn. It blocks if the client does not read, so its time counts against the client.
func (h *handshakeConn) Write(b []byte) (int, error) {
	if h.over.Load() {
		return h.Conn.Write(b)
	}
	clock := &h.conn.loginClock
	h.conn.hasLoginBegun.Store(true)
	wasStopped := clock.start()
	if wasStopped {
		defer clock.stop()
	}
	h.SetWriteDeadline(time.Now().Add(h.deadline - clock.elapsed()))
	return h.Conn.Write(b)
}
