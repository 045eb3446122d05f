package coordinator

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Options of a [Runtime]. All but Codec, Timeout, Clock and Budget are required.
type Options[M Machine[W], W Write] struct {
	Topic   string
	Keys    string // name of the log attribute that counts loaded keys, such as "groups"
	Storage Storage
	Logger  *slog.Logger
	New     func(*Partition[M, W]) M // returns an empty machine
	Codec   protocol.Codec           // compresses the batches
	Timeout time.Duration            // longest wait for the replication of a batch; 0: as long as this broker leads the partition
	Clock   *clock.Clock             // drives the periodic events
	Budget  *limit.Budget            // each machine gets an account in it; see Partition.Account
}

// Runtime manages the partitions of an internal topic that this broker coordinates. Lock order: Runtime.mu, then
// Partition.mu. Neither is held during a call to a [Storage], an effect or a reply.
type Runtime[M Machine[W], W Write] struct {
	opts     Options[M, W]
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	running  sync.WaitGroup // loads and periodic events
	readers  chan struct{}  // bounds how many partitions are read at the same time
	stats    struct{ appends, appendsFailed, loads, loadsFailed, skipped atomic.Int64 }
	failures WarningLimiter // limits the rate of warnings about failed writes

	mu         sync.RWMutex
	partitions map[int32]*Partition[M, W]
	takenOver  map[int32]bool // see SetTakenOver; it also has partitions that this broker does not lead
	closed     bool           // Invariant: once it is set, no goroutine is added to the wait group above
	loading    int            // number of load attempts that are running or about to start
	loaded     chan struct{}  // closed whenever the counter above is 0
	news       loadSummary    // what was loaded since the count of attempts was last 0
}

// Stats holds counters since the runtime was created, and the current numbers of partitions.
type Stats struct {
	Appends        int64 // batches appended
	AppendsFailed  int64
	Loads          int64 // partitions loaded
	LoadsFailed    int64
	RecordsSkipped int64 // records that could not be read while loading

	PartitionsLed     int
	PartitionsLoading int
}

// maxReaders bounds how many partitions are read at the same time.
//
// A reader holds deleted groups and offsets in memory until it has read their tombstones.
const maxReaders = 4

// New returns a runtime without partitions.
func New[M Machine[W], W Write](opts Options[M, W]) *Runtime[M, W] {
	r := &Runtime[M, W]{opts: opts, readers: make(chan struct{}, maxReaders), partitions: map[int32]*Partition[M, W]{}, loaded: make(chan struct{})}
	r.takenOver = map[int32]bool{}
	close(r.loaded)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close responds to all waiting requests with NOT_COORDINATOR, and waits for the runtime's goroutines to end.
func (r *Runtime[M, W]) Close() {
	r.mu.Lock()
	r.closed = true
	partitions := r.partitions
	r.partitions = nil
	r.mu.Unlock()
	r.cancel()
	for _, p := range partitions {
		p.resign()
	}
	r.running.Wait()
}

// Go runs f in a goroutine that Close waits for. f must return when ctx ends. After Close, Go does not run f and returns
// false.
func (r *Runtime[M, W]) Go(f func(ctx context.Context)) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.closed {
		return false
	}
	r.running.Go(func() { f(r.ctx) })
	return true
}

// Every sends event to all partitions at the given interval.
func (r *Runtime[M, W]) Every(interval time.Duration, event any) {
	send := func() {
		for _, p := range r.Partitions() {
			_ = p.Do(event) // an inactive partition skips this round
		}
	}
	context.AfterFunc(r.ctx, r.opts.Clock.OnAdvance(interval, send))
	r.Go(func(ctx context.Context) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
			send()
		}
	})
}

// Idle reports whether all partitions are loaded and have no pending writes or effects. Tests wait for this condition.
func (r *Runtime[M, W]) Idle() bool {
	return !slices.ContainsFunc(r.Partitions(), func(p *Partition[M, W]) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.status == loading || p.working || len(p.inFlight)+len(p.queue)+len(p.effects) > 0
	})
}

// BecomeLeader starts loading a partition. Until the load is done, requests for its keys get COORDINATOR_LOAD_IN_PROGRESS.
// If this broker already leads the partition, the call keeps the state and only raises the leader epoch.
func (r *Runtime[M, W]) BecomeLeader(partition, leaderEpoch int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	if p := r.partitions[partition]; p != nil {
		p.leaderEpoch.Store(max(p.LeaderEpoch(), leaderEpoch))
		return
	}
	p := &Partition[M, W]{runtime: r, id: partition}
	p.leaderEpoch.Store(leaderEpoch)
	p.ctx, p.cancel = context.WithCancel(r.ctx)
	r.partitions[partition] = p
	r.beginLoadLocked()
	r.running.Go(p.load)
}

// SetTakenOver says whether another broker is the preferred leader of a partition. While this broker leads such a partition, its
// stored state counts against the memory that is kept for a takeover.
func (r *Runtime[M, W]) SetTakenOver(partition int32, isTakenOver bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.takenOver[partition] == isTakenOver {
		return
	}
	r.takenOver[partition] = isTakenOver
	if p := r.partitions[partition]; p != nil {
		p.Account().SetTakenOver(isTakenOver)
	}
}

// Resign drops a partition and responds to its waiting requests with NOT_COORDINATOR. The call is ignored if leaderEpoch is
// older than the epoch passed to BecomeLeader. A leaderEpoch of -1 is never ignored.
func (r *Runtime[M, W]) Resign(partition, leaderEpoch int32) {
	r.mu.Lock()
	p := r.partitions[partition]
	if p == nil || (leaderEpoch >= 0 && leaderEpoch < p.LeaderEpoch()) {
		r.mu.Unlock()
		return
	}
	delete(r.partitions, partition)
	r.mu.Unlock()
	p.resign()
}

// PartitionOf returns the partition that a key belongs to: the absolute value of the key's Java hash, modulo the number of
// partitions.
func PartitionOf(key string, partitionCount int32) int32 {
	var h int32
	for _, r := range key {
		if r > 0xffff { // Java hashes the two halves of the surrogate pair
			r -= 0x10000
			h = 31*h + (0xd800 + r>>10)
			h = 31*h + (0xdc00 + r&0x3ff)
			continue
		}
		h = 31*h + r
	}
	if h == math.MinInt32 { // has no absolute value
		return 0
	}
	return max(h, -h) % partitionCount
}

// PartitionFor returns the partition of the topic that a key belongs to; ok is false while the topic does not exist.
func (r *Runtime[M, W]) PartitionFor(key string) (partition int32, ok bool) {
	n := r.opts.Storage.PartitionCount()
	if n <= 0 {
		return 0, false
	}
	return PartitionOf(key, n), true
}

// Partition returns the partition that coordinates a key, or the error for requests about it.
func (r *Runtime[M, W]) Partition(key string) (*Partition[M, W], protocol.ErrorCode) {
	n, ok := r.PartitionFor(key)
	if !ok {
		// Another broker may have just created the topic, and named this broker as the coordinator before our metadata has the
		// topic. Apache Kafka returns NOT_COORDINATOR then, and the client looks for the coordinator again. After
		// COORDINATOR_NOT_AVAILABLE, sarama would give up its JoinGroup request.
		return nil, protocol.ErrNotCoordinator
	}
	// While a disk hangs, the call of Resign waits behind it, so the storage is asked too. Otherwise the former coordinator
	// would accept heartbeats and leave joins without a response, and its members would not look for the successor.
	if p := r.ledPartition(n); p != nil && !r.opts.Storage.HasMoved(n) {
		return p, protocol.None
	}
	return nil, protocol.ErrNotCoordinator
}

// LeaderEpochOf returns the leader epoch in which this broker coordinates a partition, or -1.
func (r *Runtime[M, W]) LeaderEpochOf(partition int32) int32 {
	if p := r.ledPartition(partition); p != nil {
		return p.LeaderEpoch()
	}
	return -1
}

func (r *Runtime[M, W]) ledPartition(partition int32) *Partition[M, W] {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.partitions[partition]
}

// Partitions returns all partitions that this broker leads, in order.
func (r *Runtime[M, W]) Partitions() []*Partition[M, W] {
	r.mu.RLock()
	defer r.mu.RUnlock()
	list := make([]*Partition[M, W], 0, len(r.partitions))
	for _, p := range r.partitions {
		list = append(list, p)
	}
	slices.SortFunc(list, func(a, b *Partition[M, W]) int { return cmp.Compare(a.id, b.id) })
	return list
}

// Do sends a request to the partition that coordinates a key. It returns an error code if the request cannot be handled now.
func (r *Runtime[M, W]) Do(key string, event any) protocol.ErrorCode {
	p, code := r.Partition(key)
	if code != protocol.None {
		return code
	}
	return p.Do(event)
}

// Deliver sends an event that must not be lost to a partition, if this broker leads it. While the partition is being loaded the
// event is kept, and handled before the first request.
func (r *Runtime[M, W]) Deliver(partition int32, event any) {
	if p := r.ledPartition(partition); p != nil {
		p.doOrQueueUntilLoaded(event)
	}
}

// DeliverAll is like Deliver, for all partitions.
func (r *Runtime[M, W]) DeliverAll(event any) {
	for _, p := range r.Partitions() {
		p.doOrQueueUntilLoaded(event)
	}
}

// Stats returns the counters.
func (r *Runtime[M, W]) Stats() Stats {
	s := Stats{
		Appends: r.stats.appends.Load(), AppendsFailed: r.stats.appendsFailed.Load(),
		Loads: r.stats.loads.Load(), LoadsFailed: r.stats.loadsFailed.Load(), RecordsSkipped: r.stats.skipped.Load(),
	}
	for _, p := range r.Partitions() {
		switch p.errorCode() {
		case protocol.None:
			s.PartitionsLed++
		case protocol.ErrCoordinatorLoadInProgress:
			s.PartitionsLoading++
		}
	}
	return s
}

// WarningLimiter allows one warning every ten seconds. Failed writes are often retried for as long as other brokers are down,
// which would otherwise flood the log.
type WarningLimiter struct{ last atomic.Int64 }

// Allow reports whether to log a warning now.
func (l *WarningLimiter) Allow() bool {
	now, before := time.Now().UnixNano(), l.last.Load()
	return now-before >= int64(10*time.Second) && l.last.CompareAndSwap(before, now)
}
