package share

import (
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// writeDeadLetterMetrics writes the counters of KIP-1191, for the groups that have tried to write a dead letter.
func writeDeadLetterMetrics(w *exposition.Writer, all []activity) {
	write := func(name, help string, value func(*activity) int64) {
		byGroup := map[string]int64{}
		for i := range all {
			if a := &all[i]; a.deadLetterBatches > 0 {
				byGroup[a.group] += value(a)
			}
		}
		w.Counter("kafka_server_sharegroupmetrics_deadletterqueue"+name, help)
		for group, sum := range byGroup {
			w.Int(sum, "group", group)
		}
	}
	write("recordcount_count", "Dead letters written, by share group.", func(a *activity) int64 { return a.deadLetters })
	write("totalproducerequests_total", "Batches of dead letters sent, without retries.", func(a *activity) int64 { return a.deadLetterBatches })
	write("failedproducerequests_total", "Those of them that have failed.", func(a *activity) int64 { return a.failedDeadLetterBatches })
}

func (p *sharedPartition) countDeadLetters(records int64, err error) {
	p.count(func(a *activity) {
		a.deadLetterBatches++
		if err != nil {
			a.failedDeadLetterBatches++
		} else {
			a.deadLetters += records
		}
	})
}

// writeStateMetrics writes what the broker holds for share groups now. The series by group are those of the table of activities.
func (h *Handlers) writeStateMetrics(w *exposition.Writer, all []activity) {
	h.shared.mu.Lock()
	sessions, cached := len(h.shared.sessions), 0
	for _, readers := range h.shared.readers {
		cached += readers
	}
	partitions := slices.Collect(maps.Values(h.shared.partitions))
	h.shared.mu.Unlock()
	w.Gauge("kafka_server_sharesessioncache_sharesessionscount", "Share sessions.", int64(sessions))
	w.Gauge("kafka_server_sharesessioncache_sharepartitionscount", "Partitions in all share sessions.", int64(cached))

	inFlight := map[activityKey]int64{}
	for _, p := range partitions {
		p.mu.Lock()
		if p.core != nil && p.err == nil {
			inFlight[activityKey{p.key.Group, p.hosted.Topic}] += p.core.EndOffset() - p.core.StartOffset()
		}
		p.mu.Unlock()
	}
	w.Gauge("kafka_server_sharepartitionmetrics_inflightmessagecount",
		"Offsets from the first unfinished record to the last delivered one, by share group and topic, in the partitions that are being read.")
	for i := range all {
		if count, ok := inFlight[all[i].activityKey]; ok {
			w.Int(count, "group", all[i].group, "topic", all[i].topic)
		}
	}

	s := h.states.Stats()
	w.Gauge("kafka_server_share_coordinator_metrics_num_partitions", "Partitions of __share_group_state that this broker leads, by state.")
	w.Int(int64(s.PartitionsLed), "state", "active")
	w.Int(int64(s.PartitionsLoading), "state", "loading")
	w.Counter("kafka_server_share_coordinator_metrics_write_total", "Batches written to __share_group_state. Several calls can share one.", s.Appends)
}
