package quota

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Options of a Manager. A field that is zero gets the default given in its comment.
type Options struct {
	Windows              int           // quota.window.num; 11
	WindowSize           time.Duration // quota.window.size.seconds; 1 s
	ControllerWindows    int           // controller.quota.window.num; 11
	ControllerWindowSize time.Duration // controller.quota.window.size.seconds; 1 s
	// MaxSensors limits the number of sensors, each of which measures the usage of one quota entity, such as a client id. The limit is
	// needed because clients choose their ids freely. One client (a user at an address) may create up to MaxSensors sensors, and all
	// clients together twice as many. If a client may create no more sensors, all its new client ids share one extra sensor, called its
	// overflow sensor. The default is 10,000.
	MaxSensors int
	// IdleAfter is how long the sensor of an idle client is kept. The default is one hour.
	IdleAfter time.Duration
}

// Manager holds the limits in force and the sensors of all clients. It is safe for concurrent use.
type Manager struct {
	opts   Options
	began  time.Time
	limits atomic.Pointer[Limits]

	mu               sync.Mutex
	sensors          map[sensorKey]*sensor
	sensorCounts     limit.FairShare[limit.Client] // counts the sensors of each client against MaxSensors; overflow sensors do not count
	nextExpiryScanMs int64                         // the earliest time for the next search for idle sensors
}

type sensorKey struct {
	kind       Kind
	entity     metadata.QuotaEntity
	overflowOf limit.Client // set only for an overflow sensor (see Options.MaxSensors): the client that it belongs to
}

// sensor measures one kind of use, for all clients that share the quota.
type sensor struct {
	key   sensorKey
	owner limit.Client // the client for which Manager.sensorCounts counts this sensor

	mu        sync.Mutex
	window    rateWindow
	bucket    tokenBucket
	bound     float64
	lastMs    int64 // when the sensor was last used; see Manager.elapsedMs
	throttled int64 // how often a client was throttled
	waitedMs  int64 // the total throttle time
	dead      bool  // the manager has removed the sensor, so a Client that has cached it must look it up again
}

// NewManager returns a manager without limits.
func NewManager(opts Options) *Manager {
	opts.Windows = cmp.Or(opts.Windows, 11)
	opts.WindowSize = cmp.Or(opts.WindowSize, time.Second)
	opts.ControllerWindows = cmp.Or(opts.ControllerWindows, 11)
	opts.ControllerWindowSize = cmp.Or(opts.ControllerWindowSize, time.Second)
	opts.MaxSensors = cmp.Or(opts.MaxSensors, 10_000)
	opts.IdleAfter = cmp.Or(opts.IdleAfter, time.Hour)
	m := &Manager{opts: opts, began: time.Now(), nextExpiryScanMs: math.MinInt64, sensors: map[sensorKey]*sensor{}}
	m.sensorCounts.Max = opts.MaxSensors
	m.limits.Store(&Limits{})
	return m
}

// SetLimits puts new limits in force. What was measured before still counts.
func (m *Manager) SetLimits(l *Limits) { m.limits.Store(l) }

// Limits returns the limits in force.
func (m *Manager) Limits() *Limits { return m.limits.Load() }

// maxClientIDBytes is the longest client id that a sensor stores in full. A longer id is truncated, and its digest is
// appended.
const maxClientIDBytes = 256

// sensorOf returns the sensor for the key, and creates it if there is none. The limit.Client argument is the client that asks, and a new
// sensor counts against its Options.MaxSensors. If that client may create no more sensors, the result is an overflow sensor.
func (m *Manager) sensorOf(key sensorKey, by limit.Client, now time.Time) *sensor {
	if id := &key.entity.ClientID.Name; len(*id) > maxClientIDBytes {
		*id = fmt.Sprintf("%s...%x", (*id)[:maxClientIDBytes], sha256.Sum256([]byte(*id)))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.sensors[key]; s != nil {
		return s
	}
	if nowMs := m.elapsedMs(now); len(m.sensors) >= m.opts.MaxSensors && nowMs >= m.nextExpiryScanMs {
		m.expireLocked(now)
		m.nextExpiryScanMs = nowMs + 1000 // otherwise each new client id would trigger a scan of all sensors
	}
	if !m.sensorCounts.Take(by) {
		// The client may create no more sensors, so it gets its overflow sensor. Many clients could fill the memory with overflow sensors
		// too. So beyond a second limit, all further clients share a single sensor for each kind.
		key = sensorKey{kind: key.kind, entity: metadata.QuotaEntity{User: namedQuota(by.Principal.Name)}, overflowOf: by}
		if m.sensors[key] == nil && len(m.sensors) >= 4*m.opts.MaxSensors {
			key = sensorKey{kind: key.kind}
		}
		if s := m.sensors[key]; s != nil {
			return s
		}
	}
	s := &sensor{key: key, owner: by, window: newWindow(m.opts.Windows, m.opts.WindowSize.Milliseconds()), lastMs: m.elapsedMs(now)}
	m.sensors[key] = s
	return s
}

// isOverflow reports whether this is the key of an overflow sensor; see Options.MaxSensors.
func (k *sensorKey) isOverflow() bool {
	return k.overflowOf != limit.Client{} || k.entity == metadata.QuotaEntity{}
}

// elapsedMs returns the time since the manager began, in milliseconds. It uses the monotonic clock: if the wall clock were set
// back, clients would be throttled until it had caught up.
func (m *Manager) elapsedMs(now time.Time) int64 { return now.Sub(m.began).Milliseconds() }

// Expire removes the sensors that have not been used for Options.IdleAfter. The manager has no goroutine, so its owner must call Expire
// periodically.
func (m *Manager) Expire(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expireLocked(now)
}

func (m *Manager) expireLocked(now time.Time) {
	limit := m.elapsedMs(now) - m.opts.IdleAfter.Milliseconds()
	for key, s := range m.sensors {
		s.mu.Lock()
		if s.lastMs <= limit {
			s.dead = true
			delete(m.sensors, key)
			if !key.isOverflow() {
				m.sensorCounts.Add(s.owner, -1)
			}
		}
		s.mu.Unlock()
	}
}

// Record counts amount against a client's quota of a kind, and returns how long the client must be throttled. It is
// [Client.Record] for callers that keep no Client.
func (m *Manager) Record(kind Kind, user, clientID string, amount float64, now time.Time) time.Duration {
	var c Client
	return c.Record(m, kind, user, clientID, amount, now)
}

// RecordConnection counts a new connection from an address, and returns 0 if it is within the quota. Otherwise the connection is not
// counted, and the result is how long the caller should wait before it closes the connection. That is at most Options.WindowSize.
func (m *Manager) RecordConnection(ip netip.Addr, now time.Time) time.Duration {
	bound, ok := m.limits.Load().FindIP(ip.String())
	if !ok {
		return 0
	}
	s := m.sensorOf(sensorKey{kind: ConnectionCreation, entity: metadata.QuotaEntity{IP: namedQuota(ip.String())}}, limit.ByNetwork("", ip), now)
	s.mu.Lock()
	defer s.mu.Unlock()
	nowMs := m.elapsedMs(now)
	s.bound, s.lastMs = bound, nowMs
	s.window.record(nowMs, 1)
	ms := s.window.throttleMs(nowMs, bound)
	if ms == 0 {
		return 0
	}
	s.window.record(nowMs, -1)
	return s.recordThrottle(min(ms, s.window.sizeMs))
}

// recordThrottle records that a client is throttled for ms milliseconds, and returns that time as a Duration. The caller holds s.mu.
func (s *sensor) recordThrottle(ms int64) time.Duration {
	if ms > 0 {
		s.throttled++
		s.waitedMs += ms
	}
	return time.Duration(ms) * time.Millisecond
}

// Usage is what one sensor has measured.
type Usage struct {
	Kind      Kind
	Entity    metadata.QuotaEntity // for an overflow sensor (see Options.MaxSensors), it is empty or names only the user
	Bound     float64
	Rate      float64       // usage per second; for ControllerMutation, the tokens left
	Throttled int64         // how often a client was throttled
	Waited    time.Duration // the total throttle time
}

// Usages returns the measurements of all sensors. The sensors with the longest total throttle time come first.
func (m *Manager) Usages(now time.Time) []Usage {
	m.mu.Lock()
	all := make([]*sensor, 0, len(m.sensors))
	for _, s := range m.sensors {
		all = append(all, s)
	}
	m.mu.Unlock()
	usages := make([]Usage, len(all))
	for i, s := range all {
		s.mu.Lock()
		u := Usage{Kind: s.key.kind, Entity: s.key.entity, Bound: s.bound, Throttled: s.throttled, Waited: time.Duration(s.waitedMs) * time.Millisecond}
		if u.Kind == ControllerMutation {
			u.Rate = s.bucket.tokens
		} else {
			u.Rate, _ = s.window.rate(m.elapsedMs(now))
		}
		s.mu.Unlock()
		usages[i] = u
	}
	slices.SortFunc(usages, func(a, b Usage) int {
		return cmp.Or(cmp.Compare(b.Waited, a.Waited), cmp.Compare(a.Kind, b.Kind), cmp.Compare(entityKeyString(a.Entity), entityKeyString(b.Entity)))
	})
	return usages
}

func entityKeyString(e metadata.QuotaEntity) string {
	return e.User.Name + "\x00" + e.ClientID.Name + "\x00" + e.IP.Name
}
