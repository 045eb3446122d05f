package log

import (
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
)

// A start and a replica that catches up learn of producers from the history of a log (see package producer). Two bounds keep the
// expired ones from filling the memory, and both spare the producers with the highest offsets:
//
//  1. Each log drops those beyond Manager.historyLimit while it reads.
//  2. Thousands of logs would still keep too many. So all logs together keep Manager.maxExpiredProducers, and the logs with the most
//     lose them first. A log with a backfill thus keeps more than an equal part if other logs have few.

const (
	// A log keeps at least minHistoryProducers of its latest old producers, and maxHistoryProducers if the memory allows that.
	minHistoryProducers = 8
	maxHistoryProducers = 4096

	// historyDivisor gives the part of the limit that all logs together keep. crowdedHistoryDivisor applies while new producers need
	// the memory.
	historyDivisor        = 4
	crowdedHistoryDivisor = 16

	// Even if the limit is high, all logs together keep only so many expired producers. Otherwise a start would need many times the
	// memory of the running broker, which had none of them.
	expiredProducersPerNode = 40_000
	expiredProducersPerLog  = 64
)

// maxExpiredProducers returns how many expired producers of their history all logs together keep.
func (m *Manager) maxExpiredProducers() int {
	return min(m.maxProducers()/historyDivisor, expiredProducersPerNode+expiredProducersPerLog*int(m.producerLimit.logCount.Load()))
}

// producerTime returns the time for a census.
//
// It does not use [Manager.ExpiryTime], because that lets nothing expire until the brokers have compared their clocks, which is
// after the start. If this broker's clock is far ahead, the logs still keep their latest producers.
func (m *Manager) producerTime() producer.Time {
	nowMs := m.nowMs()
	expiredMs := nowMs - m.opts.ProducerState.ExpirationMs.Load()
	return producer.Time{ExpiredMs: expiredMs, IdleMs: max(expiredMs, nowMs-producer.RetryWindow.Milliseconds())}
}

// isOverProducerLimit reports whether all logs together have more producers than the limit.
func (m *Manager) isOverProducerLimit() bool {
	return m.ProducerUsage().Count+m.opts.ProducerState.Added() > m.maxProducers()
}

// historyLimit returns which expired producers one log drops while it reads its history.
func (m *Manager) historyLimit() producer.HistoryLimit {
	limit := producer.HistoryLimit{UntilMs: m.producerTime().ExpiredMs, Keep: maxHistoryProducers}
	if m.isOverProducerLimit() {
		// Many logs can read at once, faster than a census follows them. Until it does, each keeps only an equal part.
		equalPart := m.maxExpiredProducers() / int(max(1, m.producerLimit.logCount.Load()))
		limit.Keep = min(max(equalPart, minHistoryProducers), maxHistoryProducers)
	}
	return limit
}

// NoteCopied records that the batches below end were committed before this replica got them. The log then drops expired producers of
// these batches, except the latest. A replica that is in sync must not call it for new batches: it has to know every producer that
// its leader knows.
func (l *Log) NoteCopied(end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteCopiedLocked(end)
}

func (l *Log) noteCopiedLocked(end int64) {
	if l.producers == nil || l.producers.IsEmpty() {
		return
	}
	m := l.manager
	limit := m.historyLimit()
	// The history of one day can exceed the memory too, although none of its producers has expired. The next census would forget
	// the idle ones, but a fast copy adds hundreds of thousands until then.
	dropsIdle := m.isOverProducerLimit()
	if dropsIdle {
		limit.UntilMs = m.producerTime().IdleMs
	}
	dropped := l.producers.NoteHistory(min(end, l.producers.EndOffset()), limit)
	if dropsIdle {
		l.noteForgottenLocked(dropped)
	}
}

// noteForgottenLocked records that count producers were forgotten before their expiry. A start after a kill would load them again, so
// a snapshot is due when they are an eighth of those that are left.
func (l *Log) noteForgottenLocked(count int) {
	l.snapshotBytes += 8 * snapshotEvery * int64(count) / int64(1+l.producers.ProducerCount())
}

// loadedHistory applies the bound for all logs during a start, when no census runs yet.
type loadedHistory struct {
	mu         sync.Mutex // taken before Manager.mu and Log.mu
	countAfter int        // the producers that were left after the last drop
}

// dropExpired is called after each log has been loaded. It visits all producers, so it waits until their number has grown enough.
func (h *loadedHistory) dropExpired(m *Manager) {
	h.mu.Lock()
	defer h.mu.Unlock()
	state, keep := m.opts.ProducerState, m.maxExpiredProducers()
	if state.Added() <= max(keep, h.countAfter+h.countAfter/4) {
		return
	}
	dropped := takeProducerCensus(m.currentAndFutureLogs(), m.producerTime()).forget(producer.Expired, 0, keep)
	state.NoteCounted(dropped)
	h.countAfter = state.Added()
}
