package broker

import (
	"maps"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/log"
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
	b.writeRequestMetrics(w)
	b.writeCapacityMetrics(w)
	b.writeConnectionMetrics(w)
	b.writeSecurityMetrics(w, partitions)
	b.writeReplicaMetrics(w)
	b.cluster.Write(w)
	b.tenants.WriteMetrics(w)
	b.writeLogMetrics(w)
	b.writeGroupMetrics(w)
	b.groups.WriteChangeMetrics(w)
	b.shares.WriteMetrics(w)
	b.writeBudgetMetrics(w)
	b.writeConsumerLagMetrics(w)
	if partitions {
		b.writePartitionMetrics(w)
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

// writeRequestMetrics writes the metrics of each API that has received requests.
func (b *Broker) writeRequestMetrics(w *exposition.Writer) {
	w.Counter("kafka_network_requestmetrics_requests_total",
		"Requests by API and version. Fetch requests are also counted under FetchConsumer and FetchFollower, here and in the other metrics by API.")
	b.eachUsedAPI(func(name string, a *network.APIMetrics) {
		for version := range a.Versions {
			n := a.Versions[version].Load()
			if n == 0 {
				continue
			}
			label := strconv.Itoa(version)
			if version == len(a.Versions)-1 {
				label = "other"
			}
			w.Int(n, "request", name, "version", label)
		}
	})
	writeRequestTotals(w, b.RequestTotals())
	w.Gauge("barnabas_broker_requests_in_flight", "Requests that have been read but have no response yet, including delayed ones such as waiting fetches.")
	b.eachUsedAPI(func(name string, a *network.APIMetrics) { w.Int(a.InFlight(), "api", name) })
	bounds := make([]float64, len(network.LatencyBuckets))
	for i, bound := range network.LatencyBuckets {
		bounds[i] = bound.Seconds()
	}
	counts := make([]int64, len(network.LatencyBuckets)+1)
	w.Histogram("barnabas_broker_request_duration_seconds",
		"Time from reading a request until its response is ready for the socket, including intended delays such as a fetch's wait.")
	b.eachUsedAPI(func(name string, a *network.APIMetrics) {
		for i := range counts {
			counts[i] = a.Buckets[i].Load()
		}
		w.Buckets(bounds, counts, float64(a.Micros.Load())/1e6, "api", name)
	})
	w.Gauge("kafka_network_socketserver_memorypoolavailable", "Bytes of memory still available for decoded requests.",
		max(0, b.Sockets.Memory.Limit()-b.Sockets.Memory.Held()))
	w.Gauge("kafka_network_socketserver_memorypoolused", "Bytes of memory used by decoded requests.", b.Sockets.WorkBytes())
	responses := b.Sockets.ResponseUsage()
	w.Gauge("barnabas_broker_response_memory_bytes", "Bytes of memory reserved for large responses, without their records.", responses.HeldBytes)
	w.Gauge("barnabas_broker_response_memory_waiting_requests", "Requests that wait for memory for their responses.", int64(responses.Waiting))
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

// writeReplicaMetrics counts the replicas on this broker by their state in the metadata that it has applied.
func (b *Broker) writeReplicaMetrics(w *exposition.Writer) {
	var held, led, offline, underReplicated, underMinISR, atMinISR, lag int64
	for p := range b.Replicas.All() {
		role := p.Role()
		if role == nil {
			continue
		}
		held++
		lag = max(lag, p.Lag())
		if p.Err() != nil {
			offline++
		}
		if role.Leader != b.NodeID {
			continue
		}
		led++
		if role.IsUnderReplicated() {
			underReplicated++
		}
		if len(role.ISR) < role.MinISR {
			underMinISR++
		} else if len(role.ISR) == role.MinISR {
			atMinISR++
		}
	}
	const manager = "kafka_server_replicamanager_"
	w.Gauge(manager+"partitioncount", "Partitions that this broker holds a replica of.", held)
	w.Gauge(manager+"leadercount", "Partitions that this broker leads.", led)
	w.Gauge(manager+"offlinereplicacount", "Replicas here that cannot be used.", offline)
	w.Gauge(manager+"underreplicatedpartitions", "Partitions led here with fewer replicas in sync than assigned.", underReplicated)
	w.Gauge(manager+"underminisrpartitioncount", "Partitions led here with fewer replicas in sync than min.insync.replicas.", underMinISR)
	w.Gauge(manager+"atminisrpartitioncount", "Partitions led here with exactly min.insync.replicas replicas in sync.", atMinISR)
	w.Gauge("kafka_server_replicafetchermanager_maxlag", "Largest lag of any follower replica on this broker, in committed records.")
	w.Int(lag, "clientId", "Replica")
	w.Counter(manager+"failedisrupdates_total", "Changes of in-sync replicas for which the controller returned an error.", b.Replicas.FailedISRChanges())
	shrinks, expands := b.Replicas.ISRChanges()
	w.Counter("kafka_server_replicamanager_isrshrinks_total", "Followers of partitions led here that this broker took out of the in-sync replicas.", shrinks)
	w.Counter("kafka_server_replicamanager_isrexpands_total", "Followers of partitions led here that joined the in-sync replicas.", expands)
}

func (b *Broker) writeLogMetrics(w *exposition.Writer) {
	dirs := b.logs.Dirs()
	offline := int64(0)
	w.Gauge("kafka_log_logmanager_logdirectoryoffline", "1 if the directory failed and is not used.")
	for _, d := range dirs {
		if d.Err != nil {
			offline++
		}
		w.Bool(d.Err != nil, "logDirectory", d.Path)
	}
	w.Gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that failed.", offline)
	w.Gauge("barnabas_log_dir_full", "1 if the directory rejects writes because too little disk space is free.")
	for _, d := range dirs {
		w.Bool(d.Full != nil, "dir", d.Path)
	}
	w.Gauge("barnabas_log_dir_total_bytes", "Size of the file system that the directory is on.")
	for _, d := range dirs {
		if d.Total >= 0 {
			w.Int(d.Total, "dir", d.Path)
		}
	}
	w.Gauge("barnabas_log_dir_usable_bytes", "Free space on the file system that the directory is on.")
	for _, d := range dirs {
		if d.Usable >= 0 {
			w.Int(d.Usable, "dir", d.Path)
		}
	}
	sizes := map[string]int64{}
	for l := range b.logs.Logs() {
		sizes[l.DataDir()] += l.Size()
	}
	w.Gauge("barnabas_log_dir_logs_bytes", "Size of all logs in the directory.")
	for _, d := range dirs {
		w.Int(sizes[d.Path], "dir", d.Path)
	}
	w.Gauge("barnabas_log_logs", "Logs open.", int64(b.logs.Count()))
	if cleaner := b.logs.Cleaner(); cleaner != nil {
		writeCleanerMetrics(w, cleaner.Status())
		w.Gauge("barnabas_log_cleaner_held_records", "Expired tombstones and transaction markers that are kept for the replicas on a broker.")
		held := cleaner.HeldRecords()
		for _, id := range slices.Sorted(maps.Keys(held)) {
			w.Int(held[id], "replica", strconv.Itoa(int(id)))
		}
	}
	w.Gauge("barnabas_log_stale_logs", "Old logs that are kept while their compacted partitions are copied again.", int64(len(b.logs.StaleLogs())))
}

func writeCleanerMetrics(w *exposition.Writer, s log.CleanerStatus) {
	w.Gauge("kafka_log_logcleanermanager_uncleanable_partitions_count", "Logs that cannot be compacted because of an error.", int64(s.UncleanableCount))
	w.Gauge("kafka_log_logcleanermanager_max_dirty_percent", "Uncompacted fraction of the dirtiest log at the last check.")
	w.Float(s.MaxDirtyRatio * 100)
	w.Gauge("kafka_log_logcleaner_max_compaction_delay_secs", "Longest time by which a log has exceeded max.compaction.lag.ms.")
	w.Float(s.MaxOverdue.Seconds())
	w.Gauge("kafka_log_logcleaner_max_clean_time_secs", "How long the last compaction took.")
	w.Float(s.LastPassDuration.Seconds())
	w.Gauge("kafka_log_logcleaner_max_buffer_utilization_percent", "How full the offset map of the last compaction was.")
	w.Float(s.LastMapUtilization * 100)
}

func (b *Broker) writeGroupMetrics(w *exposition.Writer) {
	s := b.groups.Stats()
	const manager, coordinator = "kafka_coordinator_group_groupmetadatamanager_", "kafka_server_group_coordinator_metrics_"
	w.Gauge(manager+"numgroups", "Groups coordinated here.", int64(s.Groups))
	w.Gauge(manager+"numgroupsempty", "Groups without members.", int64(s.GroupsEmpty))
	w.Gauge(manager+"numgroupspreparingrebalance", "Groups that wait for their members to join.", int64(s.GroupsPreparing))
	w.Gauge(manager+"numgroupscompletingrebalance", "Groups that wait for their leader's assignment.", int64(s.GroupsCompleting))
	w.Gauge(manager+"numgroupsstable", "Groups whose members have their assignments.", int64(s.GroupsStable))
	w.Gauge(manager+"numoffsets", "Committed offsets kept.", int64(s.Offsets))
	w.Gauge(coordinator+"group_count",
		"Groups coordinated here, by protocol. Kafka 4.4 replaces the metrics of GroupMetadataManager with this one and the next two.")
	w.Int(int64(s.Classic.Total()), "protocol", "classic")
	w.Int(int64(s.ConsumerGroups), "protocol", "consumer")
	w.Int(int64(s.ShareGroups), "protocol", "share")
	w.Int(int64(s.StreamsGroups), "protocol", "streams")
	w.Gauge(coordinator+"classic_group_count", "Classic groups coordinated here, by state.")
	w.Int(int64(s.Classic.Empty), "state", "Empty")
	w.Int(int64(s.Classic.Preparing), "state", "PreparingRebalance")
	w.Int(int64(s.Classic.Completing), "state", "CompletingRebalance")
	w.Int(int64(s.Classic.Stable), "state", "Stable")
	w.Gauge(coordinator+"offset_count", "Committed offsets kept.", int64(s.Offsets))
	w.Counter(coordinator+"offset_commit_count", "Offsets committed.", s.OffsetCommits)
	w.Counter(coordinator+"offset_expiration_count", "Committed offsets that expired.", s.OffsetExpirations)
	w.Counter(coordinator+"offset_deletion_count", "Offsets deleted by OffsetDelete.", s.OffsetDeletions)
	w.Counter(coordinator+"group_completed_rebalance_count", "Rebalances completed.", s.RebalancesCompleted)
	w.Counter(coordinator+"consumer_group_rebalance_count", "New assignments of consumer groups (KIP-848).", s.ConsumerRebalances)
	w.Counter(coordinator+"share_group_rebalance_count", "New assignments of share groups.", s.ShareRebalances)
	w.Counter(coordinator+"streams_group_rebalance_count", "New assignments of streams groups.", s.StreamsRebalances)
	byState := func(kind string, n group.StateCounts) {
		w.Gauge(coordinator+kind+"_group_count", "Groups of the type "+kind+" coordinated here, by state.")
		w.Int(n.Empty, "state", "empty")
		w.Int(n.Assigning, "state", "assigning")
		w.Int(n.Reconciling, "state", "reconciling")
		w.Int(n.Stable, "state", "stable")
	}
	byState("consumer", s.Consumer)
	byState("streams", s.Streams)
	w.Int(s.Streams.NotReady, "state", "not_ready")
	w.Gauge(coordinator+"num_partitions", "Partitions of __consumer_offsets that this broker leads, by state.")
	w.Int(int64(s.PartitionsLed), "state", "active")
	w.Int(int64(s.PartitionsLoading), "state", "loading")
	w.Gauge("barnabas_group_members", "Members of all groups coordinated here.", int64(s.Members))
	w.Gauge("barnabas_group_partitions_led", "Partitions of __consumer_offsets for which this broker is the coordinator.", int64(s.PartitionsLed))
	w.Gauge("barnabas_group_partitions_loading", "Partitions of __consumer_offsets whose groups this broker is still loading.", int64(s.PartitionsLoading))
	w.Gauge("barnabas_group_pending_transactions", "Open transactions that have pending offset commits.", int64(s.PendingTransactions))
	w.Counter("barnabas_group_rebalances_begun_total", "Rebalances begun.", s.RebalancesBegun)
	w.Counter("barnabas_group_sessions_expired_total", "Members removed because their session timed out.", s.SessionsExpired)
	w.Counter("barnabas_group_removed_total", "Groups removed, for whatever reason.", s.GroupsRemoved)
	w.Counter("barnabas_group_appends_total", "Batches written to __consumer_offsets.", s.Appends)
	w.Counter("barnabas_group_appends_failed_total", "Batches that could not be written to __consumer_offsets.", s.AppendsFailed)
	w.Counter("barnabas_group_records_skipped_total", "Records of __consumer_offsets that could not be read during loading.", s.RecordsSkipped)
}

// logMetrics are the per-partition metrics that every replica reports, whether it is leader or follower.
var logMetrics = []struct {
	name, help string
	value      func(*log.Log) int64
}{
	{"kafka_log_log_size", "Bytes of the log.", (*log.Log).Size},
	{"kafka_log_log_logstartoffset", "First offset that can be read.", (*log.Log).LocalStartOffset},
	{"kafka_log_log_logendoffset", "Offset that the next record will get.", (*log.Log).LogEndOffset},
	{"kafka_log_log_numlogsegments", "Segments of the log.", func(l *log.Log) int64 { return int64(l.SegmentCount()) }},
	{"barnabas_log_high_watermark", "First offset that is not known to be on every in-sync replica.", (*log.Log).HighWatermark},
}

// leaderMetrics are 0 for the partitions that this broker does not lead.
var leaderMetrics = []struct {
	name, help string
	value      func(*replication.Role) int64
}{
	{"kafka_cluster_partition_replicascount", "Replicas assigned, where this broker leads; else 0.",
		func(r *replication.Role) int64 { return int64(r.Assigned()) }},
	{"kafka_cluster_partition_insyncreplicascount", "Replicas in sync, where this broker leads; else 0.",
		func(r *replication.Role) int64 { return int64(len(r.ISR)) }},
	{"kafka_cluster_partition_underreplicated", "1 where this broker leads and a replica is not in sync.",
		func(r *replication.Role) int64 { return oneIf(r.IsUnderReplicated()) }},
	{"kafka_cluster_partition_underminisr", "1 where this broker leads and fewer replicas are in sync than min.insync.replicas.",
		func(r *replication.Role) int64 { return oneIf(len(r.ISR) < r.MinISR) }},
	{"kafka_cluster_partition_atminisr", "1 where this broker leads and exactly min.insync.replicas replicas are in sync.",
		func(r *replication.Role) int64 { return oneIf(len(r.ISR) == r.MinISR) }},
}

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

func (b *Broker) writePartitionMetrics(w *exposition.Writer) {
	type one struct {
		p    *replication.Partition
		log  *log.Log
		role *replication.Role
	}
	var all []one
	for p := range b.Replicas.All() {
		l, err := p.Log()
		if role := p.Role(); err == nil && role != nil {
			all = append(all, one{p: p, log: l, role: role})
		}
	}
	write := func(name, help string, value func(one) int64) {
		w.Gauge(name, help)
		for _, o := range all {
			w.Int(value(o), "topic", o.p.Topic, "partition", strconv.Itoa(int(o.p.Partition)))
		}
	}
	for _, m := range logMetrics {
		write(m.name, m.help, func(o one) int64 { return m.value(o.log) })
	}
	w.Gauge("kafka_log_log_retentionsizein_percent", "Size of the log in percent of retention.bytes. Missing without that limit, and for tiered topics.")
	for _, o := range all {
		if c := o.log.Config(); c.RetentionSize > 0 && !c.RemoteStorage {
			w.Int(100*o.log.Size()/c.RetentionSize, "topic", o.p.Topic, "partition", strconv.Itoa(int(o.p.Partition)))
		}
	}
	w.Gauge("kafka_server_fetcherlagmetrics_consumerlag", "Committed records that a follower replica on this broker is known to lack.")
	for _, o := range all {
		if o.role.Leader != b.NodeID && o.role.Leader >= 0 {
			w.Int(o.p.Lag(), "topic", o.p.Topic, "partition", strconv.Itoa(int(o.p.Partition)))
		}
	}
	for _, m := range leaderMetrics {
		write(m.name, m.help, func(o one) int64 {
			if o.role.Leader != b.NodeID {
				return 0
			}
			return m.value(o.role)
		})
	}
}
