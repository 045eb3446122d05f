package replay

import (
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Every replica keeps the state of a producer in memory for producer.id.expiration.ms (a day by default). A client that uses a
// new producer id for each batch could use up the memory of every broker, as it can with Apache Kafka. So the number of producers
// in all logs together is limited. A periodic census counts them, and makes the logs forget some if necessary.
//
// Forgetting has a price: the producer can continue, but a retry of its last batches would be stored twice. So the broker takes
// these steps, the most harmless first:
//
//  1. Above three quarters of the limit, the logs forget producers that have not written for producer.RetryWindow.
//  2. Each principal has a share of the limit (see limit.Share). If it has used that up, its new producers get a retriable error.
//     The logs then also forget producers whose transaction has ended.
//  3. Replicated and transactional batches may add producers beyond the limit. If they do, the logs forget producers whose
//     transaction has ended. If that is not enough, followers forget producers that may still retry. A leader never does that.
//  4. A producer with an open transaction cannot be forgotten, so the count can still grow. If it gets far above the limit, a
//     principal that has many transactional producers cannot begin a transaction in a further partition.
//
// Some producers count against the limit, but not in any principal's share: transactional producers, and producers that a log knows only
// from replication or from its disk. They could fill the whole limit, and leave no room in any share. Therefore a part of the limit, the
// reserve, is kept for new producers without transactions.
//
// Batches that a log has loaded from its disk, or has copied while catching up, are called history (see below). The broker
// does not know when their producers last wrote. If all these producers counted as active, they could fill the limit after a restart or on
// a new replica, and new producers would have to wait for producer.RetryWindow. So such a producer counts as idle if the timestamp of its
// last record is old, unless it is among the latest producers of its log. Followers forget these producers from step 1 on. Leaders forget
// them only if a principal has used up its share (step 2).

const (
	// ProducerSize is the memory that one producer takes, including its map entry.
	ProducerSize = 196
	// producerReserveDivisor sets the size of the reserve: the limit divided by this number.
	producerReserveDivisor = 16
	// producerCeilingPercent is the point at which step 4 above begins: when producers take this percentage of the node's memory limit.
	// The memory pool for producers is always smaller than that.
	producerCeilingPercent = 40

	// A census visits every producer, so it is frequent only near the limit.
	censusInterval        = time.Minute
	crowdedCensusInterval = 10 * time.Second

	// Each principal has three counts of producers: its transactional producers, the producers in its share, and its producers in the
	// reserve. The key of a count is a producer.Owner: a hash of the principal, with one of these values in the two lowest bits.
	inTxns    producer.Owner = 0
	inShare   producer.Owner = 1
	inReserve producer.Owner = 2
)

// ProducerRetryWindow is how long after its last write a producer may still retry, as far as the broker assumes. A leader remembers the
// producer for that long, even if memory is short. There are two exceptions: a producer whose transaction has ended, and a producer that is
// known only from history (see above).
const ProducerRetryWindow = producer.RetryWindow

// errProducerMustWait rejects a new producer for lack of memory. It uses NOT_ENOUGH_REPLICAS because all clients retry that code,
// and because the code means that nothing was written.
var errProducerMustWait = protocol.Errorf(protocol.ErrNotEnoughReplicas, "The broker has no memory for another producer id of this principal.")

// ProducerUsage describes how much of the limit on producers is in use. A producer counts once for each partition that it has written to.
// The times come from the broker's clock, and are zero if the event has not happened.
type ProducerUsage struct {
	Count      int                     // the number of producers at the last census
	ForgetFrom int                     // the count above which idle producers are forgotten
	Largest    protocol.TopicPartition // the partition with the most producers

	Waited           time.Time // when a new producer was last rejected
	WaitingPrincipal limit.Principal
	Forgot           time.Time // when producers were last forgotten before their expiry
	ForgotActive     time.Time // when a follower last forgot producers that may still retry

	Now time.Time
}

// Limit counts the producers of all logs.
type Limit struct {
	// Constant after NewLimit.
	*datadir.Env
	state    *producer.Config
	memory   *mempool.Budget
	maxCount int // 0 means as many as fit in their pool
	seed     maphash.Seed
	origin   time.Time // the zero point of census times; it lies before the first census, so that all these times are positive

	lastCensus time.Duration // since origin; used by Run alone
	LogCount   atomic.Int64  // the number of logs at startup, or at the last census

	mu       sync.Mutex // no other lock is taken while it is held
	usage    ProducerUsage
	byOwner  map[producer.Owner]int // producers per owner at the last census, plus those admitted since
	reserved int                    // Invariant: the sum of byOwner for the owners in the reserve
}

// NewLimit returns the limit of a node. If maxCount is 0, the limit follows the node's memory.
func NewLimit(e *datadir.Env, state *producer.Config, memory *mempool.Budget, maxCount int) *Limit {
	return &Limit{Env: e, state: state, memory: memory, maxCount: maxCount, seed: maphash.MakeSeed(), origin: e.Now().Add(-censusInterval),
		byOwner: map[producer.Owner]int{}}
}

// CountedLog is a log as a census sees it.
type CountedLog struct {
	Producers *Producers
	// IsFollower is false for a log without a role, because it may be about to lead. So it is for a future log, because that may replace the log
	// of a leader.
	IsFollower func() bool
}

// maxProducers returns how many producers all logs together may have now. The number changes with the node's free memory.
func (p *Limit) maxProducers() int {
	if p.maxCount > 0 {
		return p.maxCount
	}
	return int(p.memory.Account(mempool.Producers).Limit() / ProducerSize)
}

// Usage returns the current use of the limit on producers.
func (p *Limit) Usage() ProducerUsage {
	p.mu.Lock()
	usage := p.usage
	p.mu.Unlock()
	usage.ForgetFrom, usage.Now = p.maxProducers()*3/4, p.Now()
	return usage
}

// Admit decides whether there is memory for the producer of the batch h. It is called after [producer.StateManager.Prepare], if the
// log does not count this producer for any principal yet. If there is memory, Admit counts the producer for principal. Otherwise it
// returns errProducerMustWait. principal is nil if the broker itself appends, which is always allowed.
func (p *Limit) Admit(producers *producer.StateManager, h *protocol.RecordBatch, principal *limit.Principal) error {
	if principal == nil {
		return nil
	}
	most, now := p.maxProducers(), p.Now()
	reserve := most / producerReserveDivisor
	ceiling := p.memory.LimitBytes() / ProducerSize * producerCeilingPercent / 100
	owner := producer.Owner(maphash.Comparable(p.seed, limit.ByPrincipal(*principal))) &^ (inShare | inReserve)
	p.mu.Lock()
	defer p.mu.Unlock()
	hasRoom := func(own, all, size int, priority limit.Priority) bool {
		return int64(own) < limit.Share(int64(size), int64(max(0, all-own)), priority)
	}
	// A transactional producer is admitted if the total is below the ceiling, or if its principal has only a few such producers. In all
	// other cases, the producer needs room in its principal's share. If the share is used up, a producer without a transaction may still
	// use the reserve.
	switch count := p.usage.Count + p.state.Added(); {
	case h.IsTransactional() && (int64(count) < ceiling || p.byOwner[owner|inTxns] < reserve):
		owner |= inTxns
	case hasRoom(p.byOwner[owner|inShare], count-p.reserved, most-reserve, limit.Established):
		owner |= inShare
	case !h.IsTransactional() && hasRoom(p.byOwner[owner|inReserve], p.reserved, reserve, limit.CanWait):
		owner |= inReserve
		p.reserved++
	default:
		p.usage.Waited, p.usage.WaitingPrincipal = now, *principal
		return errProducerMustWait
	}
	p.byOwner[owner]++
	producers.SetOwner(h.ProducerID, owner)
	return nil
}

// Run counts the producers, and forgets some if they are too many. The background loop calls it every second.
func (p *Limit) Run(logs func() []CountedLog) {
	usage, added := p.Usage(), p.state.Added()
	now, count := usage.Now.Sub(p.origin), usage.Count+added
	interval := censusInterval
	if count > usage.ForgetFrom {
		interval = crowdedCensusInterval
	}
	hasGrown := added > usage.ForgetFrom/32
	if count > 0 && (hasGrown || now-p.lastCensus >= interval) {
		p.lastCensus = now
		count = p.enforceProducerLimit(now, logs())
	}
	bytes := int64(count) * ProducerSize
	p.memory.Account(mempool.Producers).SetWithRoom(bytes, bytes/int64(limit.Established))
}

// enforceProducerLimit takes a census, forgets producers as needed, and returns how many are left. Producers that are added while
// it runs may count twice until the next census.
func (p *Limit) enforceProducerLimit(now time.Duration, logs []CountedLog) int {
	p.mu.Lock()
	before, added := maps.Clone(p.byOwner), p.state.Added()
	isShareUsedUp := p.reserved > 0
	p.mu.Unlock()

	at := p.producerTime()
	at.Monotonic = now
	c, most := takeProducerCensus(logs, at), p.maxProducers()
	c.isShareUsedUp = isShareUsedUp
	p.LogCount.Store(int64(len(c.logs)))
	// Forget producers in the order of the steps at the top of this file. A step that is triggered forgets a little more than necessary: a
	// sixteenth of the limit. For example, a count above 12/16 of the limit is reduced to 11/16.
	c.forget(producer.Expired, 0, p.maxExpiredProducers())
	var forgotten, active int
	if c.count > most*3/4 {
		forgotten = c.forget(producer.Idle, most*11/16, 0)
	}
	if !isShareUsedUp && c.count > most*3/4 {
		forgotten += c.forget(producer.LooksIdle, most*11/16, most/HistoryDivisor)
	}
	if isShareUsedUp && c.count > most*3/4 {
		forgotten += c.forget(producer.BetweenTxns, most*11/16, 0)
		forgotten += c.forgetOldHistory(most*11/16, most/crowdedHistoryDivisor)
	} else if c.count > most {
		forgotten += c.forget(producer.BetweenTxns, most*15/16, 0)
		forgotten += c.forgetOldHistory(most*15/16, most/crowdedHistoryDivisor)
	}
	if c.count > most {
		// Followers keep their newest producers, up to an eighth of the limit, even if the leaders alone fill the limit.
		active = c.forget(producer.MayRetry, most*15/16, most/8)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	// Admit has kept counting during the census. Add the producers that it has admitted since the census began.
	for owner, count := range p.byOwner {
		c.byOwner[owner] += count - before[owner]
	}
	maps.DeleteFunc(c.byOwner, func(_ producer.Owner, count int) bool { return count <= 0 })
	p.byOwner, p.reserved = c.byOwner, 0
	for owner, count := range p.byOwner {
		if owner&inReserve != 0 {
			p.reserved += count
		}
	}
	p.state.SubtractCounted(added)
	p.usage.Count, p.usage.Largest = c.count, c.largest
	if forgotten+active > 0 {
		p.usage.Forgot = p.origin.Add(now)
	}
	if active > 0 {
		p.usage.ForgotActive = p.usage.Forgot
	}
	return c.count
}

// producerCensus is one count of the producers in all logs.
type producerCensus struct {
	isShareUsedUp bool // some principal has needed the reserve

	now     producer.Time
	logs    []CountedLog
	byLog   []producer.Census
	byOwner map[producer.Owner]int
	count   int
	largest protocol.TopicPartition
}

func takeProducerCensus(logs []CountedLog, now producer.Time) *producerCensus {
	c := &producerCensus{now: now, logs: logs, byLog: make([]producer.Census, len(logs)), byOwner: map[producer.Owner]int{}}
	most := 0
	for i, each := range logs {
		ps, count := each.Producers, 0
		ps.files.Mu.Lock()
		if ps.Live != nil {
			c.byLog[i], count = ps.Live.TakeCensus(now, c.byOwner), ps.Live.ProducerCount()
		}
		ps.files.Mu.Unlock()
		c.count += count
		if count > most {
			most, c.largest = count, ps.files.Partition
		}
	}
	return c
}

// forget makes the logs forget producers of one [producer.Risk] class, and returns how many were forgotten. It stops as soon as the total
// of all producers is down to target, or the number in this class is down to keep. The logs with the most producers of this class lose them
// first.
func (c *producerCensus) forget(risk producer.Risk, target, keep int) (forgotten int) {
	counts, candidates := make([]int, len(c.logs)), 0
	for i, l := range c.logs {
		if c.mayForget(l, risk) {
			counts[i] = c.byLog[i][risk]
			candidates += counts[i]
		}
	}
	most := MaxMinFairCap(counts, max(keep, candidates-(c.count-target)))
	if risk == producer.Expired || risk == producer.LooksIdle {
		most = max(most, MinHistoryProducers)
	}
	for i, each := range c.logs {
		if counts[i] <= most {
			continue
		}
		ps := each.Producers
		ps.files.Mu.Lock()
		if ps.Live != nil && c.mayForget(each, risk) {
			n := ps.Live.ForgetOldest(counts[i]-most, risk, c.now, c.byOwner)
			forgotten += n
			c.byLog[i][risk] -= n
			if risk != producer.Expired { // the next start drops expired producers anyway
				ps.countForgottenLocked(n)
			}
		}
		ps.files.Mu.Unlock()
	}
	c.count -= forgotten
	return forgotten
}

// forgetOldHistory is like forget, for producers that are known only from history and whose last timestamps are old. It forgets
// the expired producers first, and does not count them in its result.
func (c *producerCensus) forgetOldHistory(target, keep int) (forgotten int) {
	c.forget(producer.Expired, target, keep)
	return c.forget(producer.LooksIdle, target, keep)
}

// mayForget reports whether the log may forget producers that have the given risk. Only a follower may forget producers that can
// still retry.
func (c *producerCensus) mayForget(l CountedLog, risk producer.Risk) bool {
	switch risk {
	case producer.LooksIdle:
		return l.IsFollower() || c.isShareUsedUp
	case producer.MayRetry:
		return l.IsFollower()
	}
	return true
}

// MaxMinFairCap returns the largest cap for the elements of counts that keeps their sum within total. For example, for the counts 1, 5
// and 10 and a total of 9 it returns 4, because 1+4+4 is 9. It returns math.MaxInt if no cap is needed.
func MaxMinFairCap(counts []int, total int) int {
	counts = slices.Sorted(slices.Values(counts))
	for i, n := range counts {
		if share := total / (len(counts) - i); n > share {
			return share
		}
		total -= n
	}
	return math.MaxInt
}

// When a broker starts, or a replica catches up, the log rebuilds its producer state from old batches. These batches are called the history
// of the log (see [producer.HistoryLimit]). They can name many producers that expired long ago. Two limits keep those producers from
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
