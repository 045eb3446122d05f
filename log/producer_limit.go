package log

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
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The state of a producer stays in the memory of all replicas for producer.id.expiration.ms (a day by default). A client that uses
// a new id for each batch could use up the memory of every broker, as it can with Apache Kafka. So the producers in all logs
// together are limited. A forgotten producer can continue, but a retry of its last batches would be stored twice. Therefore:
//
//  1. Above three quarters of the limit, the logs forget producers that have not written for producer.RetryWindow.
//  2. A new producer waits if its principal has used up its share. The logs then forget producers whose transaction has ended.
//  3. Replication and transactions may exceed the limit. If they do, the logs forget producers whose transaction has ended.
//     Then followers forget producers that may retry. A leader never does.
//  4. Open transactions cannot be forgotten. Far above the limit, a principal that has many cannot begin one in a further partition.
//
// Producers that come from replication, a transaction or a load are in no share. So that they cannot lock out every principal, a
// part of the limit is a reserve in which they do not count.
//
// The broker does not know when a producer of a log's history last wrote (see producer_history.go). If all of them counted as
// active, a start or a new replica would make new producers wait for producer.RetryWindow. So in steps 1 and 2 the timestamps
// decide for these producers, except for the latest of each log. A leader does that only in step 2.

const (
	// producerSize is the memory that one producer takes, including its map entry.
	producerSize = 196
	// producerReserveDivisor gives the part of the limit that is the reserve.
	producerReserveDivisor = 16
	// producerCeilingPercent is the part of the node's memory limit from which transactions wait. The pool is always smaller.
	producerCeilingPercent = 40

	// A census visits every producer, so it is frequent only near the limit.
	censusInterval        = time.Minute
	crowdedCensusInterval = 10 * time.Second

	// Each principal has three owners, which differ in their lowest bits.
	inTxns    producer.Owner = 0
	inShare   producer.Owner = 1
	inReserve producer.Owner = 2
)

// ProducerRetryWindow is how long after its last write a leader keeps a producer, however short the memory is.
const ProducerRetryWindow = producer.RetryWindow

// errProducerMustWait has a code that all clients retry, and that says that nothing was written.
var errProducerMustWait = protocol.Errorf(protocol.ErrNotEnoughReplicas, "The broker has no memory for another producer id of this principal.")

// ProducerUsage describes the memory for producers. A producer counts once for each partition. Times are those of
// [ManagerOptions.Now], and zero if the event has not happened.
type ProducerUsage struct {
	Count      int                     // at the last census
	ForgetFrom int                     // the count above which idle producers are forgotten
	Largest    protocol.TopicPartition // the partition with the most producers

	Waited           time.Time // a new producer was last rejected
	WaitingPrincipal limit.Principal
	Forgot           time.Time // producers were last forgotten before their expiry
	ForgotActive     time.Time // a follower last forgot producers that may retry

	Now time.Time
}

// producerLimit counts the producers of all logs.
type producerLimit struct {
	// Constant after init.
	seed   maphash.Seed
	origin time.Time // lies before every census

	lastCensus time.Duration // since origin; used by RunProducerLimit alone
	logCount   atomic.Int64  // at the start, or at the last census

	mu       sync.Mutex // a leaf lock
	usage    ProducerUsage
	byOwner  map[producer.Owner]int // at the last census, plus those admitted since
	reserved int                    // Invariant: the sum of byOwner for the owners in the reserve
}

func (p *producerLimit) init(now time.Time) {
	p.seed, p.origin, p.byOwner = maphash.MakeSeed(), now.Add(-censusInterval), map[producer.Owner]int{}
}

// maxProducers returns the present limit.
func (m *Manager) maxProducers() int {
	if m.opts.MaxProducers > 0 {
		return m.opts.MaxProducers
	}
	return int(m.opts.Memory.Account(mempool.Producers).Limit() / producerSize)
}

// ProducerUsage returns the present state.
func (m *Manager) ProducerUsage() ProducerUsage {
	m.producerLimit.mu.Lock()
	usage := m.producerLimit.usage
	m.producerLimit.mu.Unlock()
	usage.ForgetFrom, usage.Now = m.maxProducers()*3/4, m.opts.Now()
	return usage
}

// admitProducer counts the producer of a prepared batch, which has no owner in its log, or returns errProducerMustWait.
func (m *Manager) admitProducer(producers *producer.StateManager, h *protocol.RecordBatch, principal *limit.Principal) error {
	if principal == nil {
		return nil
	}
	p, most, now := &m.producerLimit, m.maxProducers(), m.opts.Now()
	reserve := most / producerReserveDivisor
	ceiling := m.opts.Memory.LimitBytes() / producerSize * producerCeilingPercent / 100
	owner := producer.Owner(maphash.Comparable(p.seed, limit.ByPrincipal(*principal))) &^ (inShare | inReserve)
	p.mu.Lock()
	defer p.mu.Unlock()
	hasRoom := func(own, all, size int, priority limit.Priority) bool {
		return int64(own) < limit.Share(int64(size), int64(max(0, all-own)), priority)
	}
	switch count := p.usage.Count + m.opts.ProducerState.Added(); {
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

// RunProducerLimit counts the producers, and forgets some if they are too many. The background loop calls it every second.
func (m *Manager) RunProducerLimit() {
	p, usage, added := &m.producerLimit, m.ProducerUsage(), m.opts.ProducerState.Added()
	now, count := usage.Now.Sub(p.origin), usage.Count+added
	interval := censusInterval
	if count > usage.ForgetFrom {
		interval = crowdedCensusInterval
	}
	hasGrown := added > usage.ForgetFrom/32
	if count > 0 && (hasGrown || now-p.lastCensus >= interval) {
		p.lastCensus = now
		count = m.enforceProducerLimit(now)
	}
	bytes := int64(count) * producerSize
	m.opts.Memory.Account(mempool.Producers).SetWithRoom(bytes, bytes/int64(limit.Established))
}

// enforceProducerLimit takes a census, forgets producers as needed, and returns how many are left. Producers that are added while
// it runs may count twice until the next census.
func (m *Manager) enforceProducerLimit(now time.Duration) int {
	p := &m.producerLimit
	p.mu.Lock()
	before, added := maps.Clone(p.byOwner), m.opts.ProducerState.Added()
	isShareUsedUp := p.reserved > 0
	p.mu.Unlock()

	at := m.producerTime()
	at.Monotonic = now
	c, most := takeProducerCensus(m.currentAndFutureLogs(), at), m.maxProducers()
	c.isShareUsedUp = isShareUsedUp
	p.logCount.Store(int64(len(c.logs)))
	c.forget(producer.Expired, 0, m.maxExpiredProducers())
	var forgotten, active int
	if c.count > most*3/4 {
		forgotten = c.forget(producer.Idle, most*11/16, 0)
	}
	if !isShareUsedUp && c.count > most*3/4 {
		forgotten += c.forget(producer.LooksIdle, most*11/16, most/historyDivisor)
	}
	if isShareUsedUp && c.count > most*3/4 {
		forgotten += c.forget(producer.BetweenTxns, most*11/16, 0)
		forgotten += c.forgetOldHistory(most*11/16, most/crowdedHistoryDivisor)
	} else if c.count > most {
		forgotten += c.forget(producer.BetweenTxns, most*15/16, 0)
		forgotten += c.forgetOldHistory(most*15/16, most/crowdedHistoryDivisor)
	}
	if c.count > most {
		active = c.forget(producer.MayRetry, most*15/16, most/8) // followers keep their newest, even if leaders fill the limit
	}

	p.mu.Lock()
	defer p.mu.Unlock()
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
	m.opts.ProducerState.NoteCounted(added)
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
	logs    []*Log
	byLog   []producer.Census
	byOwner map[producer.Owner]int
	count   int
	largest protocol.TopicPartition
}

func takeProducerCensus(logs []*Log, now producer.Time) *producerCensus {
	c := &producerCensus{now: now, logs: logs, byLog: make([]producer.Census, len(logs)), byOwner: map[producer.Owner]int{}}
	most := 0
	for i, l := range logs {
		count := 0
		l.mu.Lock()
		if l.producers != nil {
			c.byLog[i], count = l.producers.TakeCensus(now, c.byOwner), l.producers.ProducerCount()
		}
		l.mu.Unlock()
		c.count += count
		if count > most {
			most, c.largest = count, l.partition
		}
	}
	return c
}

// forget forgets producers with this risk until all logs together have target producers, or only keep with this risk are left.
// The logs with the most lose them first. It returns how many it has forgotten.
func (c *producerCensus) forget(risk producer.Risk, target, keep int) (forgotten int) {
	counts, candidates := make([]int, len(c.logs)), 0
	for i, l := range c.logs {
		if c.mayForget(l, risk) {
			counts[i] = c.byLog[i][risk]
			candidates += counts[i]
		}
	}
	most := maxMinFairCap(counts, max(keep, candidates-(c.count-target)))
	if risk == producer.Expired || risk == producer.LooksIdle {
		most = max(most, minHistoryProducers)
	}
	for i, l := range c.logs {
		if counts[i] <= most {
			continue
		}
		l.mu.Lock()
		if l.producers != nil && c.mayForget(l, risk) {
			n := l.producers.ForgetOldest(counts[i]-most, risk, c.now, c.byOwner)
			forgotten += n
			c.byLog[i][risk] -= n
			if risk != producer.Expired { // a start drops these by itself
				l.noteForgottenLocked(n)
			}
		}
		l.mu.Unlock()
	}
	c.count -= forgotten
	return forgotten
}

// forgetOldHistory is forget for the producers of the history that have old timestamps. It returns how many had not expired.
func (c *producerCensus) forgetOldHistory(target, keep int) (forgotten int) {
	c.forget(producer.Expired, target, keep)
	return c.forget(producer.LooksIdle, target, keep)
}

// mayForget reports whether the log may forget producers with this risk. A log without a role may be about to lead, and a future
// log may replace a leader's.
func (c *producerCensus) mayForget(l *Log, risk producer.Risk) bool {
	isFollower := !l.leading.Load() && l.LeaderEpoch() != noLeaderEpoch && !l.IsFuture()
	switch risk {
	case producer.LooksIdle:
		return isFollower || c.isShareUsedUp
	case producer.MayRetry:
		return isFollower
	}
	return true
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
