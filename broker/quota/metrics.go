package quota

import (
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// throttledMost limits how many clients the metric of throttled clients lists. Clients choose their own names, so the
// number of label values would otherwise be unbounded.
const throttledMost = 20

// WriteMetrics writes how often and how long clients were throttled. If detailed is set, it also names the clients that were throttled longest.
func (m *Manager) WriteMetrics(w *exposition.Writer, detailed bool) {
	usages := m.Usages(time.Now())
	var throttled [Kinds]int64
	var waited [Kinds]time.Duration
	for _, u := range usages {
		throttled[u.Kind] += u.Throttled
		waited[u.Kind] += u.Waited
	}
	w.Counter("barnabas_quota_throttled_total", "Times that a client had to wait for a quota.")
	for k, n := range throttled {
		w.Int(n, "quota", Kind(k).String())
	}
	w.Counter("barnabas_quota_throttle_seconds_total", "How long clients had to wait for a quota.")
	for k, d := range waited {
		w.Float(d.Seconds(), "quota", Kind(k).String())
	}
	if !detailed {
		return
	}
	w.Gauge("barnabas_quota_throttled_client_seconds", "Total throttle time of each of the twenty clients that were throttled longest.")
	for i, u := range usages {
		if i == throttledMost || u.Waited == 0 {
			break
		}
		w.Float(u.Waited.Seconds(), "quota", u.Kind.String(), "user", u.Entity.User.Name, "client_id", u.Entity.ClientID.Name, "ip", u.Entity.IP.Name)
	}
}
