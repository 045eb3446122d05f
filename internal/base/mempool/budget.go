package mempool

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// unlimited stands for no limit. It is more bytes than any machine has, but small enough to be multiplied by the sizes in table.go without
// an overflow.
const unlimited = 1 << 50

// Budget is the memory of one node. It is safe for concurrent use. A component that runs without a node may use a nil Budget. Each account
// then gets a new budget of its own, with the memory limit of the process.
type Budget struct {
	limitBytes   int64
	all, lasting area // lasting is a part of all
	single       [singleCount]*Account

	mu     sync.Mutex // no other lock is taken while it is held
	opened [poolCount][]*Account
	onTick []func()
}

// area is an amount of memory that several accounts share.
type area struct {
	sizeBytes int64
	// taken is the sum of the bytes that the accounts take. Each account takes its count or its reserve, whichever is larger.
	taken atomic.Int64
}

// New returns the budget for a memory limit. 0 means the limit of the process.
func New(limitBytes int64) *Budget {
	if limitBytes == 0 {
		limitBytes = platform.MemoryLimit()
	}
	b := &Budget{limitBytes: limitBytes}
	b.all.sizeBytes = (limitBytes - min(baseBytes, limitBytes/6)) / 100 * livePercent
	b.lasting.sizeBytes = (b.all.sizeBytes - limitBytes/1000*(table[Metadata].most+table[Replicas].most)) / 100 * lastingPercent
	for p := range singleCount {
		b.single[p] = b.Open(p)
	}
	for _, a := range b.single {
		a.maxBytes = a.Limit() // nothing is in use yet, so only the other accounts' reserves lower this
	}
	return b
}

func (b *Budget) orNew() *Budget {
	if b == nil {
		return New(0)
	}
	return b
}

// Account returns the single account of pool p, which all users of the pool share. Only the pools from [Metadata] to [Segments] have such
// an account. For the other pools, use [Budget.Open].
func (b *Budget) Account(p Pool) *Account { return b.orNew().single[p] }

// Open returns a new account in pool p. It is for the pools in which each user has its own account. An account cannot be closed, so its
// reserve stays set aside for the life of the budget.
func (b *Budget) Open(p Pool) *Account {
	b = b.orNew()
	row := table[p]
	a := &Account{budget: b, class: row.class, maxBytes: b.MaxOf(p)}
	a.reserveBytes = min(b.limitBytes/1000*row.reserve, a.maxBytes)
	a.take(a.reserveBytes)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.opened[p] = append(b.opened[p], a)
	return a
}

// Accounts returns all accounts of a pool. The caller must not modify the slice.
func (b *Budget) Accounts(p Pool) []*Account {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opened[p]
}

// MaxOf returns the largest size that the table allows for a pool, regardless of what other pools use.
func (b *Budget) MaxOf(p Pool) int64 {
	return min(b.LimitBytes()/1000*cmp.Or(table[p].most, 1000), cmp.Or(table[p].maxMiB<<20, unlimited))
}

// OpenFixed returns a new account with a constant limit, for memory whose size is given by a setting. The bytes that it counts
// are not available to work pools and caches.
func (b *Budget) OpenFixed(limitBytes int64) *Account {
	return &Account{budget: b.orNew(), class: fixed, maxBytes: limitBytes}
}

// Fixed returns an account with a constant limit that belongs to no node.
func Fixed(limitBytes int64) *Account { return new(Budget).OpenFixed(limitBytes) }

// LimitBytes returns the memory limit of the node.
func (b *Budget) LimitBytes() int64 { return b.orNew().limitBytes }

// MaxBatchBytes returns the size of the largest record batch that the node accepts. It does not depend on how much memory is in
// use.
func (b *Budget) MaxBatchBytes() int64 { return b.orNew().all.sizeBytes / 1000 * batchPerMille }

// MaxNodeRequestBytes returns how much memory a single decoded request from another node may take. That is more than the size of
// the pool for such requests. A controller on ZooKeeper sends all partitions in one request, and the broker cannot work if it
// rejects that request.
func (b *Budget) MaxNodeRequestBytes() int64 { return min(b.LimitBytes()/4, 512<<20) }

// OnTick registers a function that shrinks a cache to its limit, or updates a count that is too costly to keep exact.
func (b *Budget) OnTick(f func()) {
	b = b.orNew()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.onTick = append(b.onTick, f)
}

// Tick calls the functions that were registered with [Budget.OnTick]. The socket server calls it every second, so the budget
// needs no timer of its own that would wake an idle node.
func (b *Budget) Tick() {
	b.mu.Lock()
	all := b.onTick
	b.mu.Unlock()
	for _, f := range all {
		f()
	}
}

// Account counts the memory of one user of a pool. It is safe for concurrent use, and takes no lock. As long as the count stays
// within the account's reserve, a change touches no counter that is shared with other accounts. A nil Account counts nothing, and
// has no limit.
type Account struct {
	budget                 *Budget
	class                  class
	reserveBytes, maxBytes int64

	held atomic.Int64
}

// Add counts more bytes, or fewer if the number is negative. It always succeeds.
func (a *Account) Add(bytes int64) {
	if a != nil && bytes != 0 {
		after := a.held.Add(bytes)
		a.take(max(after, a.reserveBytes) - max(after-bytes, a.reserveBytes))
	}
}

// Set replaces the count.
func (a *Account) Set(bytes int64) {
	if a != nil {
		before := a.held.Swap(bytes)
		a.take(max(bytes, a.reserveBytes) - max(before, a.reserveBytes))
	}
}

func (a *Account) take(bytes int64) {
	if bytes == 0 {
		return
	}
	a.budget.all.taken.Add(bytes)
	if a.class == lasting {
		a.budget.lasting.taken.Add(bytes)
	}
}

// Held returns the count.
func (a *Account) Held() int64 {
	if a == nil {
		return 0
	}
	return a.held.Load()
}

// Reserve returns what is set aside for the account. [Account.Limit] is never lower.
func (a *Account) Reserve() int64 {
	if a == nil {
		return 0
	}
	return a.reserveBytes
}

// Max returns a constant that [Account.Limit] never exceeds.
func (a *Account) Max() int64 {
	if a == nil {
		return unlimited
	}
	return a.maxBytes
}

// Limit returns how many bytes the account may count now: its own bytes plus the free memory, but at least its reserve and at
// most its maximum. If other pools have grown, the limit can be lower than the current count.
func (a *Account) Limit() int64 {
	if a == nil || a.class == fixed {
		return a.Max()
	}
	from := &a.budget.all
	if a.class == lasting {
		from = &a.budget.lasting
	}
	free := from.sizeBytes - from.taken.Load()
	if a.class == cache {
		free -= from.sizeBytes / plentyDivisor
	}
	return min(max(max(a.Held(), a.reserveBytes)+free, a.reserveBytes), a.maxBytes)
}
