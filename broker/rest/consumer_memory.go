package rest

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/places"
)

const (
	// Each instance may hold ownMemory bytes of records. For what they hold above that, the instances of one network have
	// sharedMemory bytes together; see package places.
	ownMemory    = 4 << 20
	sharedMemory = 256 << 20
)

// memory counts the bytes of records that all instances hold.
type memory struct {
	mu     sync.Mutex                // guards the accounts too
	shared places.Places[netip.Addr] // by auth.NetworkOf
}

// account counts the memory of one Kafka client that has one fetch at a time. The client holds the records of its last
// fetch, and the instance those of its last poll. A record keeps its whole batch and the fetch response alive, so these are
// counted.
//
// A compressed batch is left for a later fetch if there is no room for it. The client cannot be made to leave other batches,
// and records that it has read cannot be dropped without the risk of skipping them. So the instance ends then, and its group
// goes on at the committed offsets.
type account struct {
	all     *memory
	network netip.Addr
	end     func() // ends the instance; it is called at most once, in a goroutine of its own

	// Guarded by all.mu.
	fetched int // bytes of the last fetch
	peak    int // of the largest fetch whose records the next poll may return
	polled  int // of the fetch whose records the instance holds
	charged int // in all.shared
	isOver  bool
	closed  bool

	decompressed atomic.Int64 // bytes of the last fetch

	// Used only by the goroutine that reads the batches of the fetch.
	isPaid  bool         // Decompress has counted the records of the batch
	records []kgo.Record // of the batch
}

// take counts n more bytes of the fetch if there is room for them. A negative n gives bytes back.
func (a *account) take(n int) bool {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	if !a.hasRoomLocked(n) {
		return false
	}
	a.fetched += n
	a.settleLocked()
	return true
}

// keep counts n more bytes of the fetch that cannot be refused. It ends the instance if there is no room for them.
func (a *account) keep(n int) {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	if !a.hasRoomLocked(n) && !a.isOver && !a.closed {
		a.isOver = true
		go a.end()
	}
	a.fetched += n
	a.peak = max(a.peak, a.fetched)
	a.settleLocked()
}

func (a *account) hasRoomLocked(n int) bool {
	return a.all.shared.HasRoom(a.network, a.fetched+a.polled+n-ownMemory-a.charged)
}

func (a *account) settleLocked() {
	due := max(0, a.fetched+a.polled-ownMemory)
	if a.closed {
		due = 0
	}
	a.all.shared.Add(a.network, due-a.charged)
	a.charged = due
}

// hold notes that the instance has polled records. The next fetch may have come since the poll.
func (a *account) hold() {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	a.polled, a.peak = a.peak, a.fetched
	a.settleLocked()
}

// release notes that the instance has no records left.
func (a *account) release() {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	a.polled = 0
	a.settleLocked()
}

// close gives all back, after the client was closed.
func (a *account) close() {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	a.closed = true
	a.settleLocked()
}

// OnBrokerRead implements [kgo.HookBrokerRead]. It begins the count of a fetch: the client no longer holds the one before.
func (a *account) OnBrokerRead(_ kgo.BrokerMetadata, key int16, size int, _, _ time.Duration, err error) {
	if key != kmsg.Fetch.Int16() || err != nil {
		return
	}
	a.all.mu.Lock()
	a.fetched = 0
	a.all.mu.Unlock()
	a.decompressed.Store(0)
	a.keep(size)
}

// GetRecords implements [kgo.PoolRecords], to learn how many records a batch has. Nothing is used again.
func (a *account) GetRecords(n int) []kgo.Record {
	if !a.isPaid {
		a.keep(n * recordMemory)
	}
	a.records = make([]kgo.Record, n)
	return a.records
}

// PutRecords implements [kgo.PoolRecords].
func (*account) PutRecords([]kgo.Record) {}

// OnFetchBatchRead implements [kgo.HookFetchBatchRead]. It drops the headers, which this API does not return. Two bytes of a
// batch can be a header.
func (a *account) OnFetchBatchRead(kgo.BrokerMetadata, string, int32, kgo.FetchBatchMetrics) {
	for i := range a.records {
		a.records[i].Headers = nil
	}
	a.records, a.isPaid = nil, false
}
