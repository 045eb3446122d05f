package tenants

import (
	"maps"
	"time"

	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// minInterval is the least time between a measurement and one that the growth of a tenant asks for.
const minInterval = 250 * time.Millisecond

// replaceMetersLocked publishes a meter for each tenant of m.rules that has max.stored.bytes. A prefix keeps its meter.
func (m *Monitor) replaceMetersLocked() {
	meters := map[string]*tenant.Meter{}
	for _, t := range m.rules.Tenants {
		if _, ok := t.Limits[tenant.MaxStoredBytes]; !ok {
			continue
		}
		meters[t.Prefix] = m.meters[t.Prefix]
		if meters[t.Prefix] == nil {
			meters[t.Prefix] = &tenant.Meter{}
		}
	}
	m.meters = meters
	if len(meters) == 0 {
		m.broker.TenantGrowth.Store(nil)
		return
	}
	m.broker.TenantGrowth.Store(&tenant.Growth{Rules: m.rules, Meters: meters, OnAlarm: m.publish})
}

// readMeters returns the value of each meter. It is called before a measurement, so that no write is missed.
func (m *Monitor) readMeters() map[*tenant.Meter]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	written := map[*tenant.Meter]int64{}
	for _, meter := range m.meters {
		written[meter] = meter.Written()
	}
	return written
}

func (m *Monitor) publish() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.publishLocked()
}

// publishLocked publishes the tenants that are full by the last measurement and by what this broker has written since.
// It asks for a measurement if one of them has grown fast.
func (m *Monitor) publishLocked() {
	estimated := bytesByPrefix{}
	maps.Copy(estimated, m.stored)
	for _, t := range m.rules.Tenants {
		meter := m.meters[t.Prefix]
		if meter == nil {
			continue
		}
		e := meter.Review(t.Limits[tenant.MaxStoredBytes], m.stored[t.Prefix], m.writtenThen[meter], m.brokers)
		estimated[t.Prefix] = e.Stored
		if e.IsDue {
			select {
			case m.grown <- struct{}{}:
			default:
			}
		}
	}
	m.broker.FullTenants.Store(m.rules.Full(estimated))
}
