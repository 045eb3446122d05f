package registry

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

// quotaClientID is the client id used to look up quotas for requests to the registry.
const quotaClientID = "barnabas-registry"

// workMeter measures a request's working time. It excludes the time spent waiting for the topic, for a work slot or for the
// request body. It is not safe for concurrent use. A nil meter measures nothing.
type workMeter struct {
	since time.Time // zero while the request waits
	used  time.Duration
}

// set starts or pauses the measurement, and returns whether it was running before.
func (m *workMeter) set(works bool) (worked bool) {
	if m == nil {
		return false
	}
	now := time.Now()
	if worked = !m.since.IsZero(); worked {
		m.used += now.Sub(m.since)
	}
	m.since = time.Time{}
	if works {
		m.since = now
	}
	return worked
}

// throttle delays the request if its caller is over the request_percentage quota, and then starts the meter. It delays
// instead of failing because HTTP has no field for a throttle time, and clients that get an error retry at once. As on
// other listeners, a delay is at most one quota window.
//
// throttle returns an error if the request is cancelled during the delay. Otherwise a client could skip the delay by
// closing only its side of the connection, and still read the response.
func (c *apiRequest) throttle() error {
	if !c.who.Context.Quotas.Limits().Any(quota.Request) {
		return nil
	}
	if wait := c.who.ChargeRequestTime(quotaClientID, 0); wait > 0 && pace.Sleep(c.Context(), wait) != nil {
		return context.Canceled
	}
	c.meter = &workMeter{since: time.Now()}
	return nil
}

// chargeQuota counts the request's time against the caller's quota.
func (c *apiRequest) chargeQuota() {
	if c.meter != nil {
		c.meter.set(false)
		c.who.ChargeRequestTime(quotaClientID, c.meter.used)
	}
}

// change calls Store.change, and charges only the time spent in the function decide to the caller's quota.
func (c *apiRequest) change(decide func(*State) ([]record, error)) error {
	defer c.meter.set(c.meter.set(false))
	return c.h.store.change(c.Context(), func(s *State) ([]record, error) {
		defer c.meter.set(c.meter.set(true))
		if err := c.checkAlias(s); err != nil {
			return nil, err
		}
		return decide(s)
	})
}

// administer is change with an event in the audit log.
func (c *apiRequest) administer(what string, decide func(*State) ([]record, error)) error {
	return c.who.Administer(c.auditResource(), what, func() error { return c.change(decide) })
}
