package tenant

import (
	"math"
	"sync/atomic"
)

// Meter counts the bytes that one broker adds to the topics of a tenant. It is safe for concurrent use.
type Meter struct {
	written atomic.Int64 // only grows
	alarm   atomic.Int64 // the value of written from which Growth.Add calls its function
}

// Written returns the bytes that have been counted so far.
func (m *Meter) Written() int64 { return m.written.Load() }

// Estimate is the stored bytes of a tenant as one broker knows them between two measurements.
type Estimate struct {
	Stored int64 // the last measurement, plus what this broker has added since
	IsDue  bool  // this broker has used its part of the room that was left, so a new measurement is needed
}

// Review estimates the stored bytes from the last measurement and the value of Written at that time. It sets the alarm
// to the next point at which the estimate becomes due or reaches the limit.
//
// Each of the brokers measures again after its part of the room, and stops at the whole room. So a tenant that writes
// faster than the brokers measure takes the room at most once for each broker.
func (m *Meter) Review(limit, measured, writtenThen int64, brokers int) Estimate {
	grown, room := m.Written()-writtenThen, min(limit-measured, math.MaxInt64/2)
	part := max(1, room/int64(max(2, brokers)))
	switch {
	case grown >= room:
		m.alarm.Store(math.MaxInt64)
	case grown >= part:
		m.alarm.Store(writtenThen + room)
	default:
		m.alarm.Store(writtenThen + part)
	}
	return Estimate{Stored: measured + grown, IsDue: room > 0 && grown >= part}
}

// Growth has the meters of the tenants with max.stored.bytes. Its fields do not change.
type Growth struct {
	Rules   *Rules
	Meters  map[string]*Meter // by Tenant.Prefix
	OnAlarm func()            // reviews the meters
}

// Add counts size bytes for the tenants of a topic. It neither allocates nor locks, but it calls OnAlarm when a meter
// has reached its alarm.
func (g *Growth) Add(topic string, size int64) {
	var few [8]*Tenant
	isAlarmed := false
	for _, t := range g.Rules.appendOf(few[:0], topic) {
		if m := g.Meters[t.Prefix]; m != nil && m.written.Add(size) >= m.alarm.Load() {
			isAlarmed = true
		}
	}
	if isAlarmed {
		g.OnAlarm()
	}
}
