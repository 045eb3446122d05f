package tiering

import (
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

const apacheMetric = "kafka_server_brokertopicmetrics_remote"

// WriteMetrics writes the metrics of tiered storage. A broker without a store has no samples but that of its failures.
func (m *Manager) WriteMetrics(w *exposition.Writer, byTopic bool) {
	sample := func(value int64) {
		if m.opts.Store != nil {
			w.Int(value)
		}
	}
	counter := func(name, help string, value int64) {
		w.Counter(apacheMetric+name+"_total", help)
		sample(value)
	}
	counter("copyrequests", "Writes of records to the object store.", m.Copies.Requests.Load())
	counter("copyerrors", "Writes to the object store that have failed.", m.Copies.Errors.Load())
	counter("copybytes", "Bytes that were written to the object store.", m.Copies.Bytes.Load())
	counter("fetchrequests", "Reads from the object store.", m.Fetches.Requests.Load())
	counter("fetcherrors", "Reads from the object store that have failed.", m.Fetches.Errors.Load())
	counter("fetchbytes", "Bytes that were read from the object store.", m.Fetches.Bytes.Load())
	counter("deleterequests", "Deletions in the object store.", m.Deletes.Requests.Load())
	counter("deleteerrors", "Deletions in the object store that have failed.", m.Deletes.Errors.Load())

	gauge := func(name, help string, topics map[string]int64) {
		w.Gauge(apacheMetric+name, help)
		var sum int64
		for _, topic := range slices.Sorted(maps.Keys(topics)) {
			sum += topics[topic]
			if byTopic {
				w.Int(topics[topic], "topic", topic)
			}
		}
		sample(sum)
	}
	sizes, counts, lags := m.measureLedTopics()
	gauge("logsizebytes", "Bytes of records in the object store, of the tiered partitions that this broker leads.", sizes)
	gauge("logmetadatacount", "Remote segments of those partitions.", counts)
	gauge("copylagbytes", "Bytes of those partitions that have yet to be copied. Unlike in Kafka, the active segment counts.", lags)

	w.Gauge("barnabas_tiering_checkpoint_timestamp_seconds",
		"When the cluster wrote its newest checkpoint to the object store; 0 before the first.")
	sample(m.image.Load().BucketOwnership().Newest.TimeMs / 1000)
	w.Gauge("barnabas_tiering_failing_tasks",
		"Kinds of work with the object store that have failed for a minute or longer.", int64(len(m.LastingFailures())))
	w.Gauge("barnabas_tiering_topics_with_losses",
		"Topics with records that are neither in the object store nor on the disk, in the partitions that this broker leads.",
		int64(len(m.lossIncidents())))
}

// measureLedTopics sums figures of the tiered partitions that this broker leads, by topic.
func (m *Manager) measureLedTopics() (sizes, counts, lags map[string]int64) {
	if m.opts.Store == nil {
		return nil, nil, nil
	}
	sizes, counts, lags = map[string]int64{}, map[string]int64{}, map[string]int64{}
	for _, p := range m.ledPartitions(tieredTopics) {
		topic, remote := p.log.Partition().Topic, m.remoteLog(p.id)
		sizes[topic] += remote.Size()
		for _, o := range remote.Objects {
			counts[topic] += o.Count
		}
		lag, err := p.log.SizeFrom(max(remote.EndOffset(), p.log.LocalStartOffset()))
		if err == nil && !p.log.Config().RemoteCopyDisabled {
			lags[topic] += lag
		}
	}
	return sizes, counts, lags
}
