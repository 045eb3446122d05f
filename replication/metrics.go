package replication

import (
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/log"
)

// WriteMetrics counts the replicas on this broker by their state in the metadata that it has applied.
func (m *Manager) WriteMetrics(w *exposition.Writer) {
	var held, led, offline, underReplicated, underMinISR, atMinISR, lag int64
	for p := range m.All() {
		role := p.Role()
		if role == nil {
			continue
		}
		held++
		lag = max(lag, p.Lag())
		if p.Err() != nil {
			offline++
		}
		if role.Leader != m.opts.BrokerID {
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
	w.Counter(manager+"failedisrupdates_total", "Changes of in-sync replicas for which the controller returned an error.", m.FailedISRChanges())
	shrinks, expands := m.ISRChanges()
	w.Counter("kafka_server_replicamanager_isrshrinks_total", "Followers of partitions led here that this broker took out of the in-sync replicas.", shrinks)
	w.Counter("kafka_server_replicamanager_isrexpands_total", "Followers of partitions led here that joined the in-sync replicas.", expands)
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
	value      func(*Role) int64
}{
	{"kafka_cluster_partition_replicascount", "Replicas assigned, where this broker leads; else 0.",
		func(r *Role) int64 { return int64(r.Assigned()) }},
	{"kafka_cluster_partition_insyncreplicascount", "Replicas in sync, where this broker leads; else 0.",
		func(r *Role) int64 { return int64(len(r.ISR)) }},
	{"kafka_cluster_partition_underreplicated", "1 where this broker leads and a replica is not in sync.",
		func(r *Role) int64 { return oneIf(r.IsUnderReplicated()) }},
	{"kafka_cluster_partition_underminisr", "1 where this broker leads and fewer replicas are in sync than min.insync.replicas.",
		func(r *Role) int64 { return oneIf(len(r.ISR) < r.MinISR) }},
	{"kafka_cluster_partition_atminisr", "1 where this broker leads and exactly min.insync.replicas replicas are in sync.",
		func(r *Role) int64 { return oneIf(len(r.ISR) == r.MinISR) }},
}

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

// WritePartitionMetrics writes the metrics of each replica.
func (m *Manager) WritePartitionMetrics(w *exposition.Writer) {
	type one struct {
		p    *Partition
		log  *log.Log
		role *Role
	}
	var all []one
	for p := range m.All() {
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
	for _, metric := range logMetrics {
		write(metric.name, metric.help, func(o one) int64 { return metric.value(o.log) })
	}
	w.Gauge("kafka_log_log_retentionsizein_percent", "Size of the log in percent of retention.bytes. Missing without that limit, and for tiered topics.")
	for _, o := range all {
		if c := o.log.Config(); c.RetentionSize > 0 && !c.RemoteStorage {
			w.Int(100*o.log.Size()/c.RetentionSize, "topic", o.p.Topic, "partition", strconv.Itoa(int(o.p.Partition)))
		}
	}
	w.Gauge("kafka_server_fetcherlagmetrics_consumerlag", "Committed records that a follower replica on this broker is known to lack.")
	for _, o := range all {
		if o.role.Leader != m.opts.BrokerID && o.role.Leader >= 0 {
			w.Int(o.p.Lag(), "topic", o.p.Topic, "partition", strconv.Itoa(int(o.p.Partition)))
		}
	}
	for _, metric := range leaderMetrics {
		write(metric.name, metric.help, func(o one) int64 {
			if o.role.Leader != m.opts.BrokerID {
				return 0
			}
			return metric.value(o.role)
		})
	}
}
