package broker

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// Kafka's values of the BrokerState metric.
const (
	brokerStarting     = 1
	brokerRunning      = 3
	brokerShuttingDown = 7
)

// WriteMetrics writes the broker's metrics. A metric that also exists in Kafka gets the name that Prometheus' JMX exporter
// gives it, and lag metrics get the names of kafka_exporter. The other metrics have names of our own. docs/reference/metrics.md lists
// them all. If the argument partitions is true, per-topic and per-partition metrics are included.
func (b *Broker) WriteMetrics(w *exposition.Writer, partitions bool) {
	b.writeTrafficMetrics(w, partitions)
	b.Sockets.WriteRequestMetrics(w, b.eachUsedAPI)
	b.writeCapacityMetrics(w)
	b.writeConnectionMetrics(w)
	b.writeSecurityMetrics(w)
	b.Quotas.WriteMetrics(w, partitions)
	b.Replicas.WriteMetrics(w)
	b.cluster.Write(w)
	b.tenants.WriteMetrics(w)
	b.logs.WriteMetrics(w)
	b.groups.WriteMetrics(w)
	b.shares.WriteMetrics(w)
	b.writeBudgetMetrics(w)
	b.writeConsumerLagMetrics(w)
	if partitions {
		b.Replicas.WritePartitionMetrics(w)
	}
}

// writeTrafficMetrics writes how much clients produced and fetched, for all topics together. If topics is set, it adds the
// numbers of each topic under the same names, as Kafka does.
func (b *Broker) writeTrafficMetrics(w *exposition.Writer, topics bool) {
	m := &b.Metrics
	var traffic map[string]*replication.Traffic
	var names []string
	if topics {
		traffic = maps.Collect(b.Replicas.TrafficByTopic())
		names = slices.Sorted(maps.Keys(traffic))
	}
	byTopic := func(value func(*replication.Traffic) *atomic.Int64) {
		for _, name := range names {
			w.Int(value(traffic[name]).Load(), "topic", name)
		}
	}
	w.Counter("kafka_server_brokertopicmetrics_messagesin_total", "Records appended.", m.MessagesIn.Load())
	byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.MessagesIn })
	w.Counter("kafka_server_brokertopicmetrics_bytesin_total", "Bytes of records appended.", m.BytesIn.Load())
	byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.BytesIn })
	w.Counter("kafka_server_brokertopicmetrics_bytesout_total", "Bytes of records sent to consumers.", m.BytesOut.Load())
	byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.BytesOut })
	w.Counter("kafka_server_brokertopicmetrics_replicationbytesout_total", "Bytes of records sent to followers.", m.ReplicationBytesOut.Load())
	w.Gauge("barnabas_replication_streamed_partitions", "Partitions that this broker follows by replica streams, and not by Fetch.",
		int64(b.Replicas.StreamedPartitions()))
	b.writeRackMetrics(w)
	w.Counter("kafka_server_brokertopicmetrics_replicationbytesin_total", "Bytes of records received from leaders.", b.Replicas.ReplicationBytesIn.Load())
	if topics { // Kafka has no such series by topic, so dashboards add up all series of the two names above
		w.Counter("barnabas_replication_sent_bytes_total", "Bytes of a topic's records sent to followers.")
		byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.ReplicationBytesOut })
		w.Counter("barnabas_replication_received_bytes_total", "Bytes of a topic's records received from leaders.")
		byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.ReplicationBytesIn })
	}
	w.Counter("kafka_server_brokertopicmetrics_bytesrejected_total", "Bytes of records rejected because a batch was larger than max.message.bytes.",
		m.BytesRejected.Load())
	w.Counter("kafka_server_brokertopicmetrics_totalproducerequests_total",
		"Produce requests, counted once for each partition that had records for a log on this broker.", m.Produces.Load())
	byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.Produces })
	w.Counter("kafka_server_brokertopicmetrics_totalfetchrequests_total",
		"Fetch requests, counted once for each partition read; a request that waits for records reads its partitions again.", m.Fetches.Load())
	byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.Fetches })
	w.Counter("kafka_server_brokertopicmetrics_failedproducerequests_total",
		"Produce requests that failed, counted per partition. As in Kafka, these errors are not counted: unknown topic, "+
			"not the leader, failed disk, corrupt or too large batch.", m.FailedProduce.Load())
	byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.FailedProduces })
	w.Counter("kafka_server_brokertopicmetrics_failedfetchrequests_total",
		"Fetch requests that failed, counted per partition. As in Kafka, these errors are not counted: unknown topic, "+
			"not the leader, wrong epoch, failed disk, offset out of range.", m.FailedFetch.Load())
	byTopic(func(t *replication.Traffic) *atomic.Int64 { return &t.FailedFetches })
	w.Counter("kafka_server_brokertopicmetrics_producemessageconversions_total", "Batches of an old format converted when they were produced.",
		m.ProduceConversion.Load())
	w.Counter("kafka_server_brokertopicmetrics_fetchmessageconversions_total", "Partitions of Fetch requests converted to an old format.",
		m.FetchConversion.Load())
	w.Counter("barnabas_broker_sendfile_bytes_total", "Bytes of records sent from file to socket inside the kernel (zero-copy).",
		b.Sockets.Metrics.SendfileBytes.Load())
	sessions, cached, evicted := b.fetches.Sessions()
	w.Gauge("kafka_server_fetchsessioncache_numincrementalfetchsessions", "Fetch sessions (KIP-227).", int64(sessions))
	w.Gauge("kafka_server_fetchsessioncache_numincrementalfetchpartitionscached", "Partitions in all fetch sessions.", int64(cached))
	w.Counter("kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total", "Fetch sessions evicted to make room for new ones.", evicted)
}

func (b *Broker) writeRackMetrics(w *exposition.Writer) {
	w.Counter("barnabas_broker_cross_rack_bytes_total", "Bytes to and from clients and followers in other or unknown racks, without packet headers. "+
		"A sum over the brokers has each byte once. It is 0 without broker.rack.")
	for kind := range request.TrafficKinds {
		w.Int(b.Metrics.Racks[kind].Other.Load(), "peer_rack", "other", "traffic", kind.String())
		w.Int(b.Metrics.Racks[kind].Unknown.Load(), "peer_rack", "unknown", "traffic", kind.String())
	}
}

// writeCapacityMetrics writes how much load the broker could still take. Apache has separate threads for the network and for
// handling requests. Here the same threads do both, so the idle metrics for the two thread pools have the same value.
func (b *Broker) writeCapacityMetrics(w *exposition.Writer) {
	idle := b.cpu.idleShare()
	w.Gauge("kafka_network_socketserver_networkprocessoravgidle_percent",
		"Idle fraction, from 0 to 1, of the CPU time available to the broker in the last minute or two.")
	w.Float(idle)
	w.Gauge("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
		"Same as the idle fraction of the network processors, because the threads that serve connections also handle requests.")
	w.Float(idle)
	totals := processIOTotals()
	for _, m := range processIOMetrics {
		if n, ok := totals[m.field]; ok {
			w.Gauge("kafka_server_kafkaserver_linux_disk_"+m.field, m.help, n)
		}
	}
}

// processIOMetrics are the fields of /proc/self/io (KIP-1291).
var processIOMetrics = []struct{ field, help string }{
	{"read_bytes", "Bytes that the process has read from disk."},
	{"write_bytes", "Bytes that the process has written to disk."},
	{"cancelled_write_bytes", "Bytes that the process has written, and deleted before they reached the disk."},
	{"rchar", "Bytes that the process has read by system calls, also from the page cache and from sockets."},
	{"wchar", "Bytes that the process has written by system calls, also to sockets."},
	{"syscr", "System calls of the process that read."},
	{"syscw", "System calls of the process that write."},
}

func (b *Broker) writeConnectionMetrics(w *exposition.Writer) {
	m := &b.Sockets.Metrics
	w.Gauge("kafka_server_socket_server_metrics_connection_count", "Connections open.")
	for _, l := range b.listeners {
		w.Int(int64(l.Open()), "listener", l.name)
	}
	w.Counter("kafka_server_socket_server_metrics_connection_creation_total", "Connections accepted.", m.Connections.Load())
	w.Counter("barnabas_broker_connections_refused_total", "Connections refused by max.connections and related limits.", m.RefusedConnections.Load())
	w.Counter("barnabas_broker_bad_frames_total", "Connections closed because the client sent something that is not a valid request.", m.BadFrames.Load())
	w.Counter("barnabas_broker_slow_connections_closed_total", "Connections closed because a request arrived too slowly, or the client did not read its response.")
	w.Int(m.SlowRequests.Load(), "of", "request")
	w.Int(m.StalledResponses.Load(), "of", "answer")
	w.Counter("barnabas_broker_panics_total", "Panics while a request was decoded or a client authenticated. They end the connection; the log says where.",
		m.Panics.Load())
	w.Gauge("kafka_server_kafkaserver_brokerstate", "1 starting, 3 running, 7 shutting down.")
	switch {
	case b.Sockets.Closing():
		w.Int(brokerShuttingDown)
	case b.Ready():
		w.Int(brokerRunning)
	default:
		w.Int(brokerStarting)
	}
}

// eachUsedAPI calls fn for each API that has received requests. Like Apache Kafka, it reports Fetch requests a second time, split
// into FetchConsumer and FetchFollower.
func (b *Broker) eachUsedAPI(fn func(name string, a *network.APIMetrics)) {
	for i := range b.table {
		if a := &b.Sockets.Metrics.APIs[network.Slot(b.table[i].Key)]; a.Requests() > 0 {
			fn(b.table[i].Name, a)
		}
	}
	if a := &b.fetches.ByConsumers; a.Requests() > 0 {
		fn("FetchConsumer", a)
	}
	if a := &b.fetches.ByFollowers; a.Requests() > 0 {
		fn("FetchFollower", a)
	}
}

// RequestTotals returns the sums of each API that has received requests.
func (b *Broker) RequestTotals() (all []network.Totals) {
	b.eachUsedAPI(func(name string, a *network.APIMetrics) { all = append(all, a.Totals(name)) })
	return all
}

// ProduceTotals returns the number of finished Produce requests, and the sum of their times.
func (b *Broker) ProduceTotals() (count int64, totalMs float64) {
	t := b.Sockets.Metrics.APIs[protocol.KeyProduce].Totals("")
	return t.Count, t.TotalMs()
}

func (b *Broker) writeSecurityMetrics(w *exposition.Writer) {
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
