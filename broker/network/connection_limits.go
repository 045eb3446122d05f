package network

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// connectionLimits counts connections, and decides when the next one may be accepted. It enforces these settings:
//
//   - max.connections, for the broker or for one listener. At the limit, the goroutine that accepts connections (the acceptor) waits
//     until a connection closes. Further connections wait in the operating system's queue.
//   - max.connection.creation.rate, for the broker or for one listener. Above the limit, the acceptor sleeps before it serves a
//     connection. It sleeps for at most one sampling window of the rate.
//   - max.connections.per.ip and its overrides. A connection above the limit is closed at once.
//
// If there are several listeners, the limits for the whole broker do not apply to the inter-broker listener. If a new connection on that
// listener takes the total above max.connections, the least recently active connections of other listeners are closed.
//
// Another broker can open a connection on behalf of a client; see [Represented]. That connection counts against the client's address.
// Such connections may take at most half of max.connections, so that the brokers still have room for their own connections.
//
// Lock order: no other lock is taken while mu is held.
type connectionLimits struct {
	network env.Network // resolves the hosts of overrides; constant
	// Constant after newConnectionLimits.
	window  time.Duration // the length of one sampling window for connection rates
	windows int           // the number of windows that a rate is averaged over
	now     func() time.Time
	logger  *slog.Logger
	// maxFiles is the number of file descriptors available for connections. It works like max.connections, but no setting
	// can raise it.
	maxFiles int

	mu sync.Mutex
	// room uses mu. It is signaled when a slot is free, a delay is over, the settings change or the server closes.
	room        sync.Cond
	waiting     int // number of acceptors blocked in admit
	closed      bool
	settings    *Settings
	perIP       map[netip.Addr]int
	overrides   map[netip.Addr]int // max.connections.per.ip.overrides, by address
	warned      time.Time          // when the lack of file descriptors was last logged
	resolutions int                // counts the changes of settings, so that a late name resolution for older settings is dropped
	total       int
	rate        connectionRate
	listeners   map[string]*listenerLimit
}

// listenerLimit holds the limits and counts of one listener.
type listenerLimit struct {
	max         int // max.connections
	perSecond   int // max.connection.creation.rate
	interBroker bool
	count       int
	represented int // the part of count that other brokers have opened for their clients
	rate        connectionRate
}

func newConnectionLimits(window time.Duration, windows int, logger *slog.Logger) *connectionLimits {
	l := &connectionLimits{
		window: window, windows: windows, now: time.Now, logger: logger, maxFiles: math.MaxInt32, settings: &Settings{},
		perIP: map[netip.Addr]int{}, listeners: map[string]*listenerLimit{},
	}
	l.room.L = &l.mu
	return l
}

// addListener begins to count the connections of a listener.
func (l *connectionLimits) addListener(listener string, interBroker bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := &listenerLimit{interBroker: interBroker}
	own.configure(l.settings, listener)
	l.listeners[listener] = own
}

func (l *listenerLimit) configure(settings *Settings, listener string) {
	l.max, l.perSecond = -1, -1
	if s, ok := settings.Listeners[listener]; ok {
		l.max, l.perSecond = s.MaxConnections, s.MaxConnectionCreationRate
	}
	if l.max < 0 {
		l.max = math.MaxInt32
	}
	if l.perSecond < 0 {
		l.perSecond = math.MaxInt32
	}
}

// isExempt reports whether a listener is exempt from the broker-wide limits.
func (l *connectionLimits) isExempt(own *listenerLimit) bool {
	return own.interBroker && len(l.listeners) > 1
}

// configure applies new settings. Host names among the overrides are resolved in the background, and take effect once they
// are resolved.
func (l *connectionLimits) configure(ctx context.Context, s *Settings) {
	overrides, names := map[netip.Addr]int{}, map[string]int{}
	for host, n := range s.MaxConnectionsPerIPOverrides {
		if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
			overrides[ip.Unmap().WithZone("")] = n
		} else {
			names[host] = n
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.settings = s
	for name, own := range l.listeners {
		own.configure(s, name)
	}
	l.resolutions++
	if len(names) == 0 {
		l.overrides = overrides
	} else {
		for ip, n := range l.overrides { // keep the old addresses until the names are resolved again
			if _, ok := overrides[ip]; !ok {
				overrides[ip] = n
			}
		}
		l.overrides = overrides
		go l.resolveOverrideHosts(ctx, names, l.resolutions)
	}
	l.room.Broadcast()
}

func (l *connectionLimits) resolveOverrideHosts(ctx context.Context, names map[string]int, resolution int) {
	found := map[netip.Addr]int{}
	for host, n := range names {
		ips, err := env.ResolverOf(l.network).LookupNetIP(ctx, "ip", host)
		if err != nil {
			l.logger.Warn("a host of max.connections.per.ip.overrides cannot be resolved", "host", host, "err", err)
			continue
		}
		for _, ip := range ips {
			found[ip.Unmap().WithZone("")] = n
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resolutions != resolution {
		return
	}
	for host, n := range l.settings.MaxConnectionsPerIPOverrides {
		if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
			found[ip.Unmap().WithZone("")] = n
		}
	}
	l.overrides = found
}

// connectionVerdict is the result of admit.
type connectionVerdict int8

const (
	connectionServed  connectionVerdict = iota
	connectionRefused                   // the address has too many connections
	connectionsClosed                   // the broker is stopping
)

// admit waits until the listener may serve another connection, and counts the connection unless it is refused. The second result is true
// if the broker now exceeds max.connections. The caller must then close a connection of another listener.
func (l *connectionLimits) admit(listener string, ip netip.Addr) (verdict connectionVerdict, evict bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.listeners[listener]
	l.awaitSlotLocked(listener, own)
	if l.closed {
		return connectionsClosed, false
	}
	if l.perIP[ip] >= l.maxForAddress(ip) {
		return connectionRefused, false
	}
	l.perIP[ip]++
	own.count++
	l.total++
	return connectionServed, l.total > l.maxConnections()
}

// awaitSlotLocked waits until the listener may serve another connection, or the server closes.
func (l *connectionLimits) awaitSlotLocked(listener string, own *listenerLimit) {
	now := l.now()
	delay := l.recordAndThrottle(&own.rate, own.perSecond, now)
	if !l.isExempt(own) {
		delay = max(delay, l.recordAndThrottle(&l.rate, l.settings.MaxConnectionCreationRate, now))
	}
	end := now.Add(delay)
	l.waiting++
	for !l.closed {
		if left := end.Sub(l.now()); left > 0 {
			wake := time.AfterFunc(left, func() {
				l.mu.Lock()
				l.room.Broadcast()
				l.mu.Unlock()
			})
			l.room.Wait()
			wake.Stop()
			continue
		}
		if own.count < own.max && (l.isExempt(own) || l.total < l.maxConnections()) {
			break
		}
		// Read the clock again, because the wait may have been long.
		if now := l.now(); l.total >= l.maxFiles && now.Sub(l.warned) > time.Minute {
			l.warned = now
			l.logger.Warn("new connections wait: the open file limit (ulimit -n) is used up by connections and log files", "listener", listener, "connections", l.total)
		}
		l.room.Wait()
	}
	l.waiting--
}

// admitWithoutAddress is like admit, for a connection that comes through a proxy. The client's address is not known yet; the caller
// passes it to addAddress later. admitWithoutAddress returns false if the server is closing.
//
// When the connection ends, the caller must call release if addAddress has succeeded, and releaseWithoutAddress otherwise.
func (l *connectionLimits) admitWithoutAddress(listener string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.listeners[listener]
	l.awaitSlotLocked(listener, own)
	if l.closed {
		return false
	}
	own.count++
	l.total++
	return true
}

// addAddress counts a connection from admitWithoutAddress against its client's address. It returns false if the address is at its limit.
func (l *connectionLimits) addAddress(ip netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.perIP[ip] >= l.maxForAddress(ip) {
		return false
	}
	l.perIP[ip]++
	return true
}

// maxForAddress returns how many connections an address may have.
func (l *connectionLimits) maxForAddress(ip netip.Addr) int {
	if most, ok := l.overrides[ip]; ok {
		return most
	}
	return l.settings.MaxConnectionsPerIP
}

// moveToClientAddress moves an admitted connection from the address of another broker to that of its client. If it fails, nothing
// has changed.
func (l *connectionLimits) moveToClientAddress(listener string, broker, client netip.Addr) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.listeners[listener]
	switch {
	case client != broker && l.perIP[client] >= l.maxForAddress(client):
		return errors.New("the client's address has reached max.connections.per.ip")
	case own.represented >= min(own.max, l.maxConnections())/2:
		return errors.New("clients of other brokers have half of max.connections")
	}
	own.represented++
	l.perIP[client]++
	l.perIP[broker]--
	if l.perIP[broker] == 0 {
		delete(l.perIP, broker)
	}
	return nil
}

// releaseRepresented is like release, for a connection that moveToClientAddress has moved.
func (l *connectionLimits) releaseRepresented(listener string, client netip.Addr) {
	l.mu.Lock()
	l.listeners[listener].represented--
	l.mu.Unlock()
	l.release(listener, client)
}

// maxConnections returns how many connections there may be in all.
func (l *connectionLimits) maxConnections() int { return min(l.settings.MaxConnections, l.maxFiles) }

// release stops counting a connection that admit has counted.
func (l *connectionLimits) release(listener string, ip netip.Addr) {
	l.mu.Lock()
	l.perIP[ip]--
	if l.perIP[ip] == 0 {
		delete(l.perIP, ip)
	}
	l.mu.Unlock()
	l.releaseWithoutAddress(listener)
}

// releaseWithoutAddress stops counting a connection that counts for no address.
func (l *connectionLimits) releaseWithoutAddress(listener string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listeners[listener].count--
	l.total--
	if l.waiting > 0 {
		l.room.Broadcast()
	}
}

// openCount returns how many connections a listener has.
func (l *connectionLimits) openCount(listener string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.listeners[listener].count
}

// excess returns by how many connections max.connections is exceeded, for example after it was lowered.
func (l *connectionLimits) excess() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total - l.maxConnections()
}

// close makes admit return in all goroutines that are blocked in it.
func (l *connectionLimits) close() {
	l.mu.Lock()
	l.closed = true
	l.room.Broadcast()
	l.mu.Unlock()
}

// recordAndThrottle counts a connection, and returns how long the acceptor must wait so that the rate comes down to the limit.
func (l *connectionLimits) recordAndThrottle(r *connectionRate, perSecond int, now time.Time) time.Duration {
	if perSecond >= math.MaxInt32 {
		return 0
	}
	rate := r.record(now, l.window, l.windows)
	if rate <= float64(perSecond) {
		return 0
	}
	if perSecond == 0 {
		return l.window
	}
	span := r.measuredSpan(now, l.window, l.windows)
	// Choose the delay so that the same number of connections, spread over span plus the delay, gives the allowed rate.
	over := (rate - float64(perSecond)) / float64(perSecond) * float64(span)
	return time.Duration(min(over, float64(l.window)))
}

// connectionRate is the number of connections per second over the last windows, as computed by Kafka's Rate. Windows
// before the first connection count as empty, so a burst at the start is let through.
type connectionRate struct {
	counts []int64 // a ring buffer of connection counts, indexed by window number
	newest int64   // number of the newest window; 0: none yet
}

// record counts one connection and returns the new rate.
func (r *connectionRate) record(now time.Time, window time.Duration, windows int) float64 {
	n := now.UnixNano() / int64(window)
	if r.counts == nil {
		r.counts = make([]int64, windows)
	}
	for w := max(r.newest+1, n-int64(windows)+1); w <= n; w++ {
		r.counts[w%int64(windows)] = 0
	}
	r.newest = max(r.newest, n)
	r.counts[r.newest%int64(windows)]++
	sum := int64(0)
	for _, c := range r.counts {
		sum += c
	}
	return float64(sum) / r.measuredSpan(now, window, windows).Seconds()
}

// measuredSpan returns the time over which the rate is computed: all windows before the current one, and the part of the current
// one that has passed.
func (r *connectionRate) measuredSpan(now time.Time, window time.Duration, windows int) time.Duration {
	return max(time.Duration(windows-1)*window+time.Duration(now.UnixNano()%int64(window)), window)
}
