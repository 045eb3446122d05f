package log

import (
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
)

// When a broker starts, or a replica catches up, the log rebuilds its producer state from old batches. These batches are called the history
// of the log (see history.go in package producer). They can name many producers that expired long ago. Two limits keep those producers from
// filling the memory. Both limits keep the producers that wrote last, that is, those with the highest offsets:
//
//  1. While a log reads its history, it drops the expired producers that exceed Manager.historyLimit.
//  2. With thousands of logs, that would still be too many. So all logs together keep at most Manager.maxExpiredProducers, and the
//     logs with the most expired producers drop them first. If the other logs have few, one log can thus keep more than an equal
//     share. That helps a log in which clients are writing records with old timestamps (a backfill), whose producers only look expired.

const (
	// A log keeps the expired producers that wrote last: at least minHistoryProducers of them, and up to maxHistoryProducers if there is
	// enough memory.
	minHistoryProducers = 8
	maxHistoryProducers = 4096

	// All logs together keep at most Manager.maxProducers / historyDivisor old producers from their history. While new producers need the
	// memory, crowdedHistoryDivisor is used instead.
	historyDivisor        = 4
	crowdedHistoryDivisor = 16

	// Even if Manager.maxProducers is high, all logs together keep at most expiredProducersPerNode expired producers, plus
	// expiredProducersPerLog for each log. Otherwise a broker would need many times more memory after a restart than before it, when it had
	// already removed the expired producers.
	expiredProducersPerNode = 40_000
	expiredProducersPerLog  = 64
)

// maxExpiredProducers returns how many expired producers from their history all logs together may keep.
func (m *Manager) maxExpiredProducers() int {
	return min(m.maxProducers()/historyDivisor, expiredProducersPerNode+expiredProducersPerLog*int(m.producerLimit.logCount.Load()))
}

// producerTime returns the timestamps up to which a producer counts as expired or as idle. They are used for the history, and for a census,
// which is a count of the producers in all logs.
//
// It uses the broker's own clock instead of [Manager.ExpiryTime]. With ExpiryTime nothing expires until the brokers have compared their
// clocks, and they do that only after the logs have been loaded. If this broker's clock is far ahead, all producers look expired, but each
// log still keeps those that wrote last.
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
		// Many logs can read their history at the same time, and add producers faster than the periodic census removes them. So while the
		// total is over the limit, each log keeps only an equal share.
		equalPart := m.maxExpiredProducers() / int(max(1, m.producerLimit.logCount.Load()))
		limit.Keep = min(max(equalPart, minHistoryProducers), maxHistoryProducers)
	}
	return limit
}

// NoteCopied records that the batches below the offset end were already committed when this replica copied them, so they are history. The
// log then drops the expired producers of these batches, except those that wrote last. A replica that is in sync must not call NoteCopied
// for new batches, because it has to know every producer that its leader knows.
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
	// Recent history can contain too many producers for the memory, even if none of them has expired. So if the total is over the limit, we
	// also drop idle producers. The next census would drop them too, but a fast copy can add hundreds of thousands before that census runs.
	dropsIdle := m.isOverProducerLimit()
	if dropsIdle {
		limit.UntilMs = m.producerTime().IdleMs
	}
	dropped := l.producers.NoteHistory(min(end, l.producers.EndOffset()), limit)
	if dropsIdle {
		l.noteForgottenLocked(dropped)
	}
}

// noteForgottenLocked records that count producers were dropped before their expiry. If the broker is killed before the next snapshot, it
// loads them again at the start. So this function makes the next snapshot due earlier, by adding to l.snapshotBytes. The snapshot is due at
// the latest when the dropped producers amount to about an eighth of the remaining ones.
func (l *Log) noteForgottenLocked(count int) {
	l.snapshotBytes += 8 * snapshotEvery * int64(count) / int64(1+l.producers.ProducerCount())
}

// loadedHistory enforces Manager.maxExpiredProducers while the broker loads its logs. The periodic census, which does that later, is not
// running yet.
type loadedHistory struct {
	mu         sync.Mutex // taken before Manager.mu and Log.mu
	countAfter int        // how many producers were left after dropExpired last dropped some
}

// dropExpired drops the expired producers that exceed Manager.maxExpiredProducers. It is called after each log has been loaded. Dropping
// visits the producers of all logs, so dropExpired does nothing unless their number exceeds that limit and has grown by a quarter since the
// last drop.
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
