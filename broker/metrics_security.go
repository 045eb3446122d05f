package broker

import (
	"time"

	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// throttledMost limits how many clients the metric of throttled clients lists. Clients choose their own names, so the
// number of label values would otherwise be unbounded.
const throttledMost = 20

func (b *Broker) writeSecurityMetrics(w *exposition.Writer, detailed bool) {
	w.Counter("barnabas_broker_authorizations_refused_total", "Authorizations denied, including those that were allowed only because of a dry run.",
		b.Metrics.DeniedAuthorizations.Load())
	w.Counter("barnabas_broker_authentications_total", "Successful authentications by certificate or SASL, including re-authentications.",
		b.Sockets.Metrics.Authentications.Load())
	w.Counter("barnabas_broker_authentications_failed_total", "Authentications that failed.", b.Sockets.Metrics.FailedAuthentications.Load())
	w.Gauge("kafka_network_socketserver_expiredconnectionskilledcount", "Kafka's name for barnabas_broker_sessions_expired_total.",
		b.Sockets.Metrics.ExpiredSessions.Load())
	w.Counter("barnabas_broker_sessions_expired_total", "Connections closed because their session had expired.", b.Sockets.Metrics.ExpiredSessions.Load())
	unauthenticated := b.Sockets.Unauthenticated()
	w.Gauge("barnabas_broker_unauthenticated_connections", "Connections on TLS or SASL listeners that have not authenticated yet.",
		int64(unauthenticated.Connections))
	w.Gauge("barnabas_broker_unauthenticated_bytes", "Memory held for data received from unauthenticated connections.", unauthenticated.Bytes)
	w.Counter("barnabas_broker_unauthenticated_refused_total", "New connections refused because their address or listener has too many unfinished logins.",
		unauthenticated.Refused)
	w.Counter("barnabas_broker_unauthenticated_shed_total", "Unauthenticated connections closed to make room for others.", unauthenticated.Closed)
	acls := 0
	if b.ACLs != nil {
		acls = b.ACLs.Snapshot().Len()
	}
	w.Gauge("barnabas_acl_bindings", "ACLs in force.", int64(acls))
	written, lost := b.Audit.Counts()
	w.Counter("barnabas_audit_events_total", "Events written to the audit log.", written)
	w.Counter("barnabas_audit_events_lost_total", "Events that a sink of the audit log failed to write.", lost)

	b.writeCertExpiryMetrics(w)
	tokens := 0
	for range b.Image().DelegationTokens() {
		tokens++
	}
	w.Gauge("barnabas_delegation_tokens", "Delegation tokens, including expired ones that have not been removed yet.", int64(tokens))

	usages := b.Quotas.Usages(time.Now())
	var throttled [quota.Kinds]int64
	var waited [quota.Kinds]time.Duration
	for _, u := range usages {
		throttled[u.Kind] += u.Throttled
		waited[u.Kind] += u.Waited
	}
	w.Counter("barnabas_quota_throttled_total", "Times that a client had to wait for a quota.")
	for k, n := range throttled {
		w.Int(n, "quota", quota.Kind(k).String())
	}
	w.Counter("barnabas_quota_throttle_seconds_total", "How long clients had to wait for a quota.")
	for k, d := range waited {
		w.Float(d.Seconds(), "quota", quota.Kind(k).String())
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

// writeCertExpiryMetrics writes when certificates expire, so that an alert can fire some weeks before.
func (b *Broker) writeCertExpiryMetrics(w *exposition.Writer) {
	w.Gauge("barnabas_tls_certificate_expiry_timestamp_seconds",
		"When the earliest certificate in a listener's stores expires, in seconds since 1970, by use: key, chain or trusted.")
	for _, l := range b.listeners {
		written := map[string]bool{}
		for _, e := range l.security.Expiries() { // sorted by expiry, earliest first
			if !written[e.Role] {
				written[e.Role] = true
				w.Int(e.NotAfter.Unix(), "listener", l.name, "role", e.Role)
			}
		}
	}
}
