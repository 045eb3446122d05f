package replay

import (
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
)

// When a broker starts, or a replica catches up, the log rebuilds its producer state from old batches. These batches are called the history
// of the log (see history.go in package producer). They can name many producers that expired long ago. Two limits keep those producers from
// filling the memory. Both limits keep the producers that wrote last, that is, those with the highest offsets:
//
//  1. While a log reads its history, it drops the expired producers that exceed Limit.HistoryLimit.
//  2. With thousands of logs, that would still be too many. So all logs together keep at most Limit.maxExpiredProducers, and the
//     logs with the most expired producers drop them first. If the other logs have few, one log can thus keep more than an equal
//     share. That helps a log in which clients are writing records with old timestamps (a backfill), whose producers only look expired.

const (
	// A log keeps the expired producers that wrote last: at least MinHistoryProducers of them, and up to MaxHistoryProducers if there is
	// enough memory.
	MinHistoryProducers = 8
	MaxHistoryProducers = 4096

	// All logs together keep at most Limit.maxProducers / HistoryDivisor old producers from their history. While new producers need the
	// memory, crowdedHistoryDivisor is used instead.
	HistoryDivisor        = 4
	crowdedHistoryDivisor = 16

	// Even if Limit.maxProducers is high, all logs together keep at most expiredProducersPerNode expired producers, plus
	// expiredProducersPerLog for each log. Otherwise a broker would need many times more memory after a restart than before it, when it had
	// already removed the expired producers.
	expiredProducersPerNode = 40_000
	expiredProducersPerLog  = 64
)

// maxExpiredProducers returns how many expired producers from their history all logs together may keep.
func (p *Limit) maxExpiredProducers() int {
	return min(p.maxProducers()/HistoryDivisor, expiredProducersPerNode+expiredProducersPerLog*int(p.LogCount.Load()))
}

// producerTime returns the timestamps up to which a producer counts as expired or as idle. They are used for the history, and for a census,
// which is a count of the producers in all logs.
//
// It uses the broker's own clock instead of the expiry time of [datadir.Env]. With that time nothing expires until the brokers have compared their
// clocks, and they do that only after the logs have been loaded. If this broker's clock is far ahead, all producers look expired, but each
// log still keeps those that wrote last.
func (p *Limit) producerTime() producer.Time {
	nowMs := p.NowMs()
	expiredMs := nowMs - p.state.ExpirationMs.Load()
	return producer.Time{ExpiredMs: expiredMs, IdleMs: max(expiredMs, nowMs-producer.RetryWindow.Milliseconds())}
}

// isOverProducerLimit reports whether all logs together have more producers than the limit.
func (p *Limit) isOverProducerLimit() bool {
	return p.Usage().Count+p.state.Added() > p.maxProducers()
}

// HistoryLimit returns which expired producers one log drops while it reads its history.
func (p *Limit) HistoryLimit() producer.HistoryLimit {
	limit := producer.HistoryLimit{UntilMs: p.producerTime().ExpiredMs, Keep: MaxHistoryProducers}
	if p.isOverProducerLimit() {
		// Many logs can read their history at the same time, and add producers faster than the periodic census removes them. So while the
		// total is over the limit, each log keeps only an equal share.
		equalPart := p.maxExpiredProducers() / int(max(1, p.LogCount.Load()))
		limit.Keep = min(max(equalPart, MinHistoryProducers), MaxHistoryProducers)
	}
	return limit
}

// MarkCopiedLocked treats the batches below end as history, and drops the producers that exceed the limits for that.
func (ps *Producers) MarkCopiedLocked(end int64) {
	if ps.Live == nil || ps.Live.IsEmpty() {
		return
	}
	limit := ps.Limit.HistoryLimit()
	// Recent history can contain too many producers for the memory, even if none of them has expired. So if the total is over the limit, we
	// also drop idle producers. The next census would drop them too, but a fast copy can add hundreds of thousands before that census runs.
	dropsIdle := ps.Limit.isOverProducerLimit()
	if dropsIdle {
		limit.UntilMs = ps.Limit.producerTime().IdleMs
	}
	dropped := ps.Live.PassHistory(min(end, ps.Live.EndOffset()), limit)
	if dropsIdle {
		ps.countForgottenLocked(dropped)
	}
}

// countForgottenLocked records that count producers were dropped before their expiry. If the broker is killed before the next snapshot, it
// loads them again at the start. So this function makes the next snapshot due earlier, by adding to SnapshotBytes. The snapshot is due at
// the latest when the dropped producers amount to about an eighth of the remaining ones.
func (ps *Producers) countForgottenLocked(count int) {
	ps.SnapshotBytes += 8 * SnapshotEvery * int64(count) / int64(1+ps.Live.ProducerCount())
}

// LoadedHistory enforces Limit.maxExpiredProducers while the broker loads its logs. The periodic census, which does that later, is not
// running yet.
type LoadedHistory struct {
	mu         sync.Mutex // taken before the manager's lock and Limit.mu
	countAfter int        // how many producers were left after DropExpired last dropped some
}

// DropExpired drops the expired producers that exceed Limit.maxExpiredProducers. It is called after each log has been loaded. Dropping
// visits the producers of all logs, so DropExpired does nothing unless their number exceeds that limit and has grown by a quarter since the
// last drop.
func (h *LoadedHistory) DropExpired(m *Limit, logs func() []CountedLog) {
	h.mu.Lock()
	defer h.mu.Unlock()
	state, keep := m.state, m.maxExpiredProducers()
	if state.Added() <= max(keep, h.countAfter+h.countAfter/4) {
		return
	}
	dropped := takeProducerCensus(logs(), m.producerTime()).forget(producer.Expired, 0, keep)
	state.SubtractCounted(dropped)
	h.countAfter = state.Added()
}
