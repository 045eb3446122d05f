package log

import (
	"math"
	"slices"
)

// The state of a producer stays in the memory of all replicas for producer.id.expiration.ms (a day by default), and
// clients choose their producer ids themselves. A client that uses a new id for each batch, on purpose or because its
// processes live for seconds only, could use up the memory of every broker, as it can with Apache Kafka. So the producers
// in all logs together are limited. Beyond the limit, the logs with the most producers forget those that have not written
// for the longest time.
//
// A forgotten producer can continue: its next batch is accepted as if it came from a new producer. However, a retry of its
// last batch would not be recognized as a duplicate. That does not happen in practice, because retries come within minutes
// and the most recently active producers are kept.

// producerSize is the memory that one producer takes, including its map entry.
const producerSize = 256

// RunProducerLimit enforces the limit on the number of producers. The background loop calls it every second.
func (m *Manager) RunProducerLimit() {
	limit := m.opts.MaxProducers
	if m.producerCount+m.opts.ProducerState.Added() <= limit {
		return
	}
	m.opts.ProducerState.ResetAdded()
	logs := m.currentAndFutureLogs()
	counts := make([]int, len(logs))
	m.producerCount = 0
	for i, l := range logs {
		l.mu.Lock()
		if l.producers != nil {
			counts[i] = l.producers.ProducerCount()
		}
		l.mu.Unlock()
		m.producerCount += counts[i]
	}
	if m.producerCount <= limit {
		return
	}
	most, forgotten := maxMinFairCap(counts, limit-limit/10), 0
	for i, l := range logs {
		if counts[i] <= most {
			continue
		}
		l.mu.Lock()
		if l.producers != nil {
			forgotten += l.producers.ForgetOldest(most)
		}
		l.mu.Unlock()
	}
	m.producerCount -= forgotten
	m.opts.Logger.Warn("too many producer ids are in use, the oldest are forgotten", "limit", limit, "forgotten", forgotten)
}

// maxMinFairCap returns the largest cap such that, if every element of counts is reduced to at most that cap, their sum is at
// most total.
func maxMinFairCap(counts []int, total int) int {
	counts = slices.Sorted(slices.Values(counts))
	for i, n := range counts {
		if share := total / (len(counts) - i); n > share {
			return share
		}
		total -= n
	}
	return math.MaxInt
}
