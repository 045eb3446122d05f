package limit

import (
	"runtime"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// Work describes a task that needs only memory and CPU time, and waits for nothing. The decompression of a batch is an example.
type Work struct {
	Principal  string // the name of the principal for which the work is done; empty for the node itself
	InputBytes int64  // how many bytes the work processes, as a measure of how long it takes
	Bytes      int64  // the most memory that the work holds at any time
	// KeepsResult says that the work may produce a result that stays in memory after the work has ended, such as a batch that waits to be
	// written. The caller counts that result with [WorkPool.AddKept].
	KeepsResult bool
	Waiter      Waiter // may be nil
}

// Waiter does the waiting for work that cannot start at once. A request implements it, so that the connection can send earlier responses
// during the wait, and so that the wait does not count against the client's quota.
type Waiter interface {
	// WaitUntil returns when the channel is closed, and no earlier.
	WaitUntil(granted <-chan struct{})
}

// Work is small, medium or large, by its InputBytes: up to smallInputBytes, up to mediumInputBytes, or more.
const (
	smallClass, mediumClass, largeClass, classCount = 0, 1, 2, 3

	smallInputBytes  = 256 << 10
	mediumInputBytes = 4 << 20

	classDivisor = 8 // 1/classDivisor of the pool is set aside for each class
	keptDivisor  = 4 // while kept results hold more than 1/keptDivisor of the pool, work that keeps a result waits
)

// WorkPool limits the memory of all [Work] that runs at the same time. It is safe for concurrent use. A nil WorkPool has no limit.
//
// Work gets all its memory in one step, and must not wait for anything while it holds that memory. So running work always ends and
// releases its memory, and cannot deadlock with waiting work.
//
// Small, medium and large work are separate classes. Each class has its own queues and its own part of the pool, and may borrow memory
// that is free. So small work never waits behind large work. Within a class, the principals take turns.
//
// A class can always run one piece of work, even if that needs more memory than the pool has. Otherwise a node with little memory would
// have to reject valid batches.
type WorkPool struct {
	memory *mempool.Account

	mu        sync.Mutex // a leaf lock
	classes   [classCount]workClass
	keptBytes int64
}

type workClass struct {
	running   int
	heldBytes int64
	// maxRunning is the limit for the field running. If more work ran than the processors can handle, it would finish no sooner, and
	// would delay other requests.
	maxRunning int

	waiting map[workQueue][]waitingWork // oldest first. Invariant: no queue is empty
	order   []workQueue                 // the keys of waiting, in the order in which they are served
}

// workQueue is the key of a queue. Work that keeps a result has separate queues, because it may have to wait until earlier results have
// been written to a disk. The principal's other work must not be stuck behind it.
type workQueue struct {
	principal   string
	keepsResult bool
}

type waitingWork struct {
	bytes   int64
	granted chan struct{}
}

// NewWorkPool returns a pool whose size is the current limit of the account. The pool adds the memory in use to that account.
func NewWorkPool(memory *mempool.Account) *WorkPool {
	p := &WorkPool{memory: memory}
	for i := range p.classes {
		p.classes[i] = workClass{maxRunning: 2 * runtime.GOMAXPROCS(0), waiting: map[workQueue][]waitingWork{}}
	}
	// Small work has no such limit. It ends within one time slice of the scheduler, so queuing it would only add goroutine switches.
	p.classes[smallClass].maxRunning = 1 << 30
	return p
}

// Lease stands for the memory that running work holds, until [Lease.Release] is called.
type Lease struct {
	pool  *WorkPool
	class *workClass
	bytes int64
}

// Acquire waits until the work may run, and returns its lease. The caller must not hold another lease, because two such callers could
// wait for each other's memory forever.
func (p *WorkPool) Acquire(w Work) Lease {
	if p == nil {
		return Lease{}
	}
	c := &p.classes[p.classOf(w)]
	switch granted := p.startOrEnqueue(c, w); {
	case granted == nil:
	case w.Waiter != nil:
		w.Waiter.WaitUntil(granted)
	default:
		<-granted
	}
	return Lease{pool: p, class: c, bytes: w.Bytes}
}

// classOf returns the class of the work. Work that needs more than half of the pool is large even if its input is small, as with the
// highest compression level of zstd. The reason is that each class may always run one piece of work, whatever memory it needs. If such work
// could be in any class, three pieces of it could run at once, far beyond the size of the pool.
func (p *WorkPool) classOf(w Work) int {
	switch {
	case w.InputBytes > mediumInputBytes, w.Bytes > p.memory.Max()/2:
		return largeClass
	case w.InputBytes > smallInputBytes:
		return mediumClass
	}
	return smallClass
}

// startOrEnqueue returns nil if the work has started, and else a channel that is closed when it starts.
func (p *WorkPool) startOrEnqueue(c *workClass, w Work) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	queue := workQueue{principal: w.Principal, keepsResult: w.KeepsResult}
	if len(c.order) == 0 && p.isOpenLocked(queue) && p.fitsLocked(c, w.Bytes) {
		p.countLocked(c, 1, w.Bytes)
		return nil
	}
	if len(c.waiting[queue]) == 0 {
		c.order = append(c.order, queue)
	}
	granted := make(chan struct{})
	c.waiting[queue] = append(c.waiting[queue], waitingWork{bytes: w.Bytes, granted: granted})
	p.startWaitingLocked()
	return granted
}

// isOpenLocked reports whether the work in a queue may start. If the disk is slower than the processors, kept results pile up in memory.
// Once they exceed their part of the pool, work that would keep another result must wait. All other work continues, even if a disk hangs.
func (p *WorkPool) isOpenLocked(queue workQueue) bool {
	return !queue.keepsResult || p.keptBytes <= p.memory.Limit()/keptDivisor
}

// fitsLocked reports whether class c may start work that needs the given bytes. An idle class always may. Otherwise the work must fit
// into the class's own part of the pool, or into the free memory. The parts of the other classes never count as free.
func (p *WorkPool) fitsLocked(c *workClass, bytes int64) bool {
	if c.running == 0 {
		return true
	}
	limit := p.memory.Limit()
	ownPart := limit / classDivisor
	taken := p.keptBytes + c.heldBytes + bytes
	for i := range p.classes {
		if other := &p.classes[i]; other != c {
			taken += max(other.heldBytes, ownPart)
		}
	}
	return c.running < c.maxRunning && (c.heldBytes+bytes <= ownPart || taken <= limit)
}

func (p *WorkPool) countLocked(c *workClass, running int, bytes int64) {
	c.running += running
	c.heldBytes += bytes
	p.memory.Add(bytes)
}

// startWaitingLocked starts all waiting work that fits, beginning with the smallest class.
func (p *WorkPool) startWaitingLocked() {
	for i := range p.classes {
		c := &p.classes[i]
		for len(c.order) > 0 {
			// If the next work does not fit, the work behind it waits too. Otherwise smaller work could pass it forever.
			at := slices.IndexFunc(c.order, p.isOpenLocked)
			if at < 0 || !p.fitsLocked(c, c.waiting[c.order[at]][0].bytes) {
				break
			}
			next := c.dequeue(at)
			p.countLocked(c, 1, next.bytes)
			close(next.granted)
		}
	}
}

// dequeue removes the oldest work of the queue c.order[at]. If the queue has more, it moves to the end of the order.
func (c *workClass) dequeue(at int) waitingWork {
	queue := c.order[at]
	c.order = slices.Delete(c.order, at, at+1)
	all := c.waiting[queue]
	if len(all) == 1 {
		delete(c.waiting, queue)
	} else {
		c.waiting[queue] = all[1:]
		c.order = append(c.order, queue)
	}
	return all[0]
}

// Release ends the work. It must be called once.
func (l Lease) Release() {
	if l.pool == nil {
		return
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.pool.countLocked(l.class, -1, -l.bytes)
	l.pool.startWaitingLocked()
}

// AddKept counts the bytes of a result that stays in memory after its work has ended. When the caller frees the result, it must call
// AddKept again with -bytes.
//
// While the caller holds the result, it may wait for a disk or a lock. But it must not call Acquire with KeepsResult set: Acquire could
// wait until the caller's own result is freed, which would be a deadlock.
func (p *WorkPool) AddKept(bytes int64) {
	if p == nil || bytes == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keptBytes += bytes
	p.memory.Add(bytes)
	p.startWaitingLocked()
}

// Waiting returns how many pieces of work wait.
func (p *WorkPool) Waiting() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.classes {
		for _, queue := range p.classes[i].waiting {
			n += len(queue)
		}
	}
	return n
}
