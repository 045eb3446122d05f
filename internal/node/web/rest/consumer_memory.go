package rest

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// The bounds of memoryBudget.ownBytes.
const (
	minOwnBytes = 512 << 10
	maxOwnBytes = 4 << 20
)

// memoryBudget counts the bytes of records that all instances hold. Each may hold a fixed amount, so that an instance with small
// batches never depends on the others. These amounts add up to half of the pool's largest size. Principals share the pool for the rest.
type memoryBudget struct {
	// Constant after init.
	ownBytes   int // what each instance holds without a charge to shared
	fetchBytes int // the size limit of one fetch; a single larger batch is still fetched

	mu     sync.Mutex // guards the accounts too
	shared limit.Pool // by request.Caller.Client
}

// init divides a pool, and returns how many instances one principal may have. All principals may have twice as many.
func (b *memoryBudget) init(memory *mempool.Account) (instances int) {
	b.shared.Memory = memory
	ofOnePrincipal := int(memory.Max() / 4)
	b.ownBytes = min(max(ofOnePrincipal/maxInstances, minOwnBytes), maxOwnBytes)
	b.fetchBytes = min(b.ownBytes/2, maxFetchBytes)
	return min(max(ofOnePrincipal/b.ownBytes, 1), maxInstances)
}

// memoryAccount tracks the memory of one consumer instance and its Kafka client, which runs one fetch at a time. The client holds
// the records of its last fetch, and the instance holds those of its last poll. A record keeps its whole batch and the
// fetch response alive, so their full size is counted.
//
// If there is no memory to decompress a batch, it is left for a later fetch. Uncompressed batches cannot be rejected in this
// way, and if records that the client has already read were dropped, the consumer could skip them. So if those exceed the
// limit, the instance is closed, and its group resumes at the committed offsets.
type memoryAccount struct {
	all   *memoryBudget
	owner limit.Client
	end   func() // ends the instance; it is called at most once, in a goroutine of its own

	// Guarded by all.mu.
	fetched int // bytes of the last fetch
	peak    int // size of the largest fetch whose records the next poll may return
	polled  int // size of the fetches whose records the instance holds
	charged int // bytes currently charged to all.shared
	own     int // bytes within all.ownBytes, which count only in the account of the pool
	isOver  bool
	closed  bool

	decompressed atomic.Int64 // bytes decompressed in the last fetch

	// Used only by the goroutine that reads the batches of the fetch.
	isPaid  bool         // Decompress has already charged for the current batch's records
	records []kgo.Record // the records of the current batch
}

// tryCharge counts n more bytes of the fetch if there is room for them. A negative n gives bytes back.
func (a *memoryAccount) tryCharge(n int) bool {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	if !a.hasRoomLocked(n) {
		return false
	}
	a.fetched += n
	a.updateChargeLocked()
	return true
}

// chargeFetch charges n more bytes to the current fetch. Unlike take it cannot fail, because the Kafka client allocates them
// regardless. If there is no room for them, it closes the instance.
func (a *memoryAccount) chargeFetch(n int) {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	if !a.hasRoomLocked(n) && !a.isOver && !a.closed {
		a.isOver = true
		go a.end()
	}
	a.fetched += n
	a.peak = max(a.peak, a.fetched)
	a.updateChargeLocked()
}

func (a *memoryAccount) hasRoomLocked(n int) bool {
	return a.all.shared.HasRoom(a.owner, int64(a.fetched+a.polled+n-a.all.ownBytes-a.charged), limit.CannotWait)
}

func (a *memoryAccount) updateChargeLocked() {
	due := max(0, a.fetched+a.polled-a.all.ownBytes)
	own := a.fetched + a.polled - due
	if a.closed {
		due, own = 0, 0
	}
	a.all.shared.Memory.Add(int64(own - a.own))
	a.all.shared.Add(a.owner, int64(due-a.charged))
	a.charged, a.own = due, own
}

// chargePolled charges the instance for the records that it has just polled. It uses a.peak rather than a.fetched, because the next
// fetch may have arrived since the poll. It reports whether the instance holds less than one full fetch.
func (a *memoryAccount) chargePolled() (hasRoom bool) {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	a.polled, a.peak = a.polled+a.peak, a.fetched
	a.updateChargeLocked()
	return a.polled < a.all.fetchBytes
}

// releaseRecords notes that the instance has no records left.
func (a *memoryAccount) releaseRecords() {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	a.polled = 0
	a.updateChargeLocked()
}

// close releases all of the account's memory. It is called after the client has been closed.
func (a *memoryAccount) close() {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	a.closed = true
	a.updateChargeLocked()
}

// OnBrokerRead implements [kgo.HookBrokerRead]. It restarts the byte count for each new fetch, because the client no longer
// holds the previous one.
func (a *memoryAccount) OnBrokerRead(_ kgo.BrokerMetadata, key int16, size int, _, _ time.Duration, err error) {
	if key != kmsg.Fetch.Int16() || err != nil {
		return
	}
	a.all.mu.Lock()
	a.fetched = 0
	a.all.mu.Unlock()
	a.decompressed.Store(0)
	a.chargeFetch(size)
}

// GetRecords implements [kgo.PoolRecords], to learn how many records a batch has. It does not actually reuse memory.
func (a *memoryAccount) GetRecords(n int) []kgo.Record {
	if !a.isPaid {
		a.chargeFetch(n * recordMemory)
	}
	a.records = make([]kgo.Record, n)
	return a.records
}

// PutRecords implements [kgo.PoolRecords].
func (*memoryAccount) PutRecords([]kgo.Record) {}

// OnFetchBatchRead implements [kgo.HookFetchBatchRead]. It drops the headers, which this API does not return. They can use
// a lot of memory, because an encoded header can be as small as two bytes. Only the two that name schemas stay.
func (a *memoryAccount) OnFetchBatchRead(kgo.BrokerMetadata, string, int32, kgo.FetchBatchMetrics) {
	for i := range a.records {
		a.records[i].Headers = serde.SchemaHeaders(&a.records[i])
	}
	a.records, a.isPaid = nil, false
}
