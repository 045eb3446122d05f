package registry

import (
	"time"

	"github.com/barnabas-broker/barnabas/broker/quota"
)

// quotaClientID is the client id under which quotas apply to requests of the registry.
const quotaClientID = "barnabas-registry"

// meter measures how long a request works, without the time in which it waits for the topic, for its turn or for its body. It is
// for one goroutine. A nil meter measures nothing.
type meter struct {
	since time.Time // zero while the request waits
	used  time.Duration
}

// set notes whether the request works from now on, and returns whether it did until now.
func (m *meter) set(works bool) (worked bool) {
	if m == nil {
		return false
	}
	now := time.Now()
	if worked = !m.since.IsZero(); worked {
		m.used += now.Sub(m.since)
	}
	if m.since = (time.Time{}); works {
		m.since = now
	}
	return worked
}

// throttle lets the request wait if its caller is over the quota request_percentage, and then begins to measure it. HTTP has
// no field for a throttle time, and clients that get an error ask again at once. As on other listeners, one wait is at most
// one window of the quota.
func (c *call) throttle() {
	if !c.who.Context.Quotas.Limits().Any(quota.Request) {
		return
	}
	if wait := c.use(0); wait > 0 {
		select {
		case <-time.After(wait):
		case <-c.Context().Done():
		}
	}
	c.meter = &meter{since: time.Now()}
}

// charge counts the request's time against the caller's quota.
func (c *call) charge() {
	if c.meter != nil {
		c.meter.set(false)
		c.use(c.meter.used)
	}
}

// use counts some time against the caller's quota, and returns how long the caller has to wait.
func (c *call) use(d time.Duration) time.Duration {
	client := quota.Client{Address: c.who.Host}
	return client.Record(c.who.Context.Quotas, quota.Request, c.who.Principal.Name, quotaClientID, d.Seconds()*100, time.Now())
}

// change is Store.change, of which only the time of decide counts.
func (c *call) change(decide func(*State) ([]record, error)) error {
	defer c.meter.set(c.meter.set(false))
	return c.h.store.change(c.Context(), func(s *State) ([]record, error) {
		defer c.meter.set(c.meter.set(true))
		return decide(s)
	})
}
