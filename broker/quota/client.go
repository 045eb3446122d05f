package quota

import (
	"math"
	"net/netip"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Client gives one connection access to its sensors, which measure its use of each quota. It looks them up once, and caches
// them until the limits, the user or the client id change. The zero value is ready for use.
type Client struct {
	Address netip.Addr // the peer's address; never changes

	mu       sync.Mutex
	limits   *Limits
	user     string
	clientID string
	found    [kindCount]cachedSensor
}

// cachedSensor is the result of looking up a client's quota of one kind.
type cachedSensor struct {
	sensor *sensor // nil if the client has no such quota
	bound  float64
	known  bool // the lookup has been done
}

// sensorAndLimit returns the sensor and the limit for the client's quota of the given kind. The sensor is nil if no such quota
// applies.
func (c *Client) sensorAndLimit(m *Manager, kind Kind, user, clientID string, now time.Time) (*sensor, float64) {
	l := m.limits.Load()
	if !l.Any(kind) {
		return nil, 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limits != l || c.user != user || c.clientID != clientID {
		c.limits, c.user, c.clientID = l, user, clientID
		c.found = [kindCount]cachedSensor{}
	}
	f := &c.found[kind]
	if !f.known {
		f.known = true
		if bound, shared, ok := l.Find(kind, user, clientID); ok {
			f.bound, f.sensor = bound, m.sensorOf(sensorKey{kind: kind, entity: shared}, limit.ByPrincipalAndNetwork(auth.User(user), c.Address), now)
		}
	}
	return f.sensor, f.bound
}

// dropSensor clears the cached sensor of a kind, so that the next use looks it up again.
func (c *Client) dropSensor(kind Kind) {
	c.mu.Lock()
	c.found[kind] = cachedSensor{}
	c.mu.Unlock()
}

// lockSensor returns the client's sensor with its lock held, or nil if the client has no quota of this kind.
func (c *Client) lockSensor(m *Manager, kind Kind, user, clientID string, now time.Time) *sensor {
	for {
		s, bound := c.sensorAndLimit(m, kind, user, clientID, now)
		if s == nil {
			return nil
		}
		s.mu.Lock()
		if !s.dead {
			s.bound, s.lastMs = bound, m.elapsedMs(now)
			return s
		}
		// The sensor was idle, and the manager has removed it since we cached it. Other connections of the client would get a new sensor,
		// and would not see usage recorded in this one. So look it up again.
		s.mu.Unlock()
		c.dropSensor(kind)
	}
}

// Record counts amount against the client's quota of the given kind, and returns how long the client must be throttled. A negative amount
// is a refund. For the kind Request, the result is at most Options.WindowSize.
//
// ControllerMutation uses a token bucket. If its balance is negative, the client is "in debt". Record spends the tokens even then,
// whereas [Client.Admit] rejects the request.
func (c *Client) Record(m *Manager, kind Kind, user, clientID string, amount float64, now time.Time) time.Duration {
	s := c.lockSensor(m, kind, user, clientID, now)
	if s == nil {
		return 0
	}
	defer s.mu.Unlock()
	if kind == ControllerMutation {
		s.spendTokens(m, amount, now)
		return s.recordThrottle(s.bucket.throttleMs(s.bound))
	}
	nowMs := m.elapsedMs(now)
	s.window.record(nowMs, amount)
	ms := s.window.throttleMs(nowMs, s.bound)
	if kind == Request {
		ms = min(ms, s.window.sizeMs)
	}
	return s.recordThrottle(ms)
}

// Take is like Record, but counts nothing if the client must be throttled. Fetch uses it: a fetch that exceeds the quota
// gets an empty response, so its bytes must not be counted.
func (c *Client) Take(m *Manager, kind Kind, user, clientID string, amount float64, now time.Time) time.Duration {
	s := c.lockSensor(m, kind, user, clientID, now)
	if s == nil {
		return 0
	}
	defer s.mu.Unlock()
	nowMs := m.elapsedMs(now)
	s.window.record(nowMs, amount)
	ms := s.window.throttleMs(nowMs, s.bound)
	if ms > 0 {
		s.window.record(nowMs, -amount)
	}
	return s.recordThrottle(ms)
}

// Admit spends amount from the client's ControllerMutation quota, and returns the throttle time and true. If the client is already in
// debt, Admit spends nothing, and returns the time until the debt is paid and false.
func (c *Client) Admit(m *Manager, user, clientID string, amount float64, now time.Time) (time.Duration, bool) {
	s := c.lockSensor(m, ControllerMutation, user, clientID, now)
	if s == nil {
		return 0, true
	}
	defer s.mu.Unlock()
	s.spendTokens(m, 0, now) // only refills the bucket
	if s.bucket.tokens < 0 {
		return s.recordThrottle(s.bucket.throttleMs(s.bound)), false
	}
	s.spendTokens(m, amount, now)
	return s.recordThrottle(s.bucket.throttleMs(s.bound)), true
}

func (s *sensor) spendTokens(m *Manager, amount float64, now time.Time) {
	burst := float64(m.opts.ControllerWindows) * m.opts.ControllerWindowSize.Seconds() * s.bound
	s.bucket.refill(m.elapsedMs(now), s.bound, burst)
	s.bucket.tokens = min(burst, s.bucket.tokens-amount)
}

// MaxFetchBytes returns how many bytes one fetch response may carry, or false if the client has no quota.
//
// A rate is averaged over at least Options.Windows-1 samples, and the result is what the quota allows in that time. A larger response could
// exceed the quota all by itself, so [Client.Take] could reject it even if the client had been idle.
func (c *Client) MaxFetchBytes(m *Manager, user, clientID string, now time.Time) (int64, bool) {
	s, bound := c.sensorAndLimit(m, Fetch, user, clientID, now)
	if s == nil {
		return 0, false
	}
	// Clamp before converting, because a quota can be as large as the maximum float.
	return int64(min(bound*float64(m.opts.Windows-1)*m.opts.WindowSize.Seconds(), math.MaxInt32)), true
}
