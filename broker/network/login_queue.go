package network

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// maxLoginSteps is more steps than a normal login with TLS and SASL needs. A step is a piece of work for which the login needs a CPU slot;
// see acquireCPUSlot.
//
// A client can cause any number of steps, for example by repeating ApiVersions. If the loginClock stopped for each of them, the client
// could stay unauthenticated forever. So after maxLoginSteps the clock keeps running, and each further step waits in the queue for new
// logins.
const maxLoginSteps = 32

// loginClock measures how long a login has waited for its client. The clock is stopped while the broker works on the login, and while the
// login waits for a CPU slot, a password hash or an LDAP directory. The timeouts of a login and stalledAge are measured with this clock. If
// they used real time, a busy broker would close connections because of its own delay. The clients would connect again, and cause even more
// work.
type loginClock struct {
	mu     sync.Mutex    // a leaf
	before time.Duration // the elapsed time up to the last stop
	since  time.Time     // zero while the clock is stopped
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

// acquireCPUSlot waits for one of the slots that limit CPU use by unauthenticated clients. It returns false if the connection ends first.
// The caller must call releaseCPUSlot even then, to restart the loginClock, which acquireCPUSlot pauses.
//
// A login takes several steps, and each step needs a slot. If thousands of clients connect at once and each step waited behind all of them,
// every client would time out halfway, and the work would be wasted. So a new login must first pass the queue newLogins, which lets only a
// few through at a time. A login that has begun skips that queue.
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

// awaitTurn waits until granted is closed. It returns false if the connection is closed, or if the client has abandoned the login.
//
// A login counts as abandoned only if the client has disconnected before the broker's first TLS message. That handshake can never finish,
// so the broker saves the cost of the signature. In all other cases the login continues after a disconnect, because the client may already
// have sent the rest of its login and a Produce request with acks=0.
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

// handshakeConn wraps the socket underneath a TLS connection. During the handshake it applies the timeout. It also holds a CPU slot from
// the end of each read to the start of the next read, because crypto/tls does its computations in that time.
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

// Write implements net.Conn. A write blocks if the client does not read, so the loginClock runs during the write.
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
