package limit

import (
	"runtime"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// Work is a piece of work that needs memory and a processor, and nothing else. The decompression of a batch is an example.
type Work struct {
	Principal  string // its name; empty for the node itself
	InputBytes int64  // how much it processes, which tells how long it takes
	Bytes      int64  // the most memory that it holds
	// KeepsResult says that the caller may count a result with [WorkPool.AddKept], which outlives the work.
	KeepsResult bool
	Waiter      Waiter // may be nil
}

// Waiter waits on behalf of work that cannot start at once. A request uses that to send its earlier responses first, and to keep the
// time out of its client's quota.
type Waiter interface {
	// WaitUntil returns when the channel is closed, and no earlier.
	WaitUntil(granted <-chan struct{})
}

// Work falls into a class by its input: up to smallInputBytes, up to mediumInputBytes, or more.
const (
	smallClass, mediumClass, largeClass, classCount = 0, 1, 2, 3

	smallInputBytes  = 256 << 10
	mediumInputBytes = 4 << 20

	classDivisor = 8 // gives the part of the pool that is set aside for each class
	keptDivisor  = 4 // while kept results hold more than 1/keptDivisor of the pool, work that keeps a result waits
)

// WorkPool bounds the memory of all [Work] that runs at the same time. It is safe for concurrent use. A nil WorkPool has no bound.
//
// Work gets all its memory in one step, and must wait for nothing while it has it. So work cannot block other work for longer than it
// runs, and each wait in the pool ends.
//
// Each class of sizes has its own queue and a part of the pool, and borrows what is free. So small work never waits for large
// work. In a class, the principals take turns. A class can always run one piece of work, even if that is larger than the pool.
// Otherwise a small node would have to reject batches that are valid.
type WorkPool struct {
	memory *mempool.Account

	mu        sync.Mutex // a leaf
	classes   [classCount]workClass
	keptBytes int64
}

type workClass struct {
	running   int
	heldBytes int64
	// maxRunning bounds running. More work than the processors can do would end no sooner, and would delay other requests.
	maxRunning int

	waiting map[workQueue][]waitingWork // oldest first. Invariant: no queue is empty
	order   []workQueue                 // the keys of waiting, in the order in which they are served
}

// workQueue names a queue. Work that keeps a result has queues of its own, because it may have to wait for a disk.
type workQueue struct {
	principal   string
	keepsResult bool
}

type waitingWork struct {
	bytes   int64
	granted chan struct{}
}

// NewWorkPool returns a pool whose size follows an account.
func NewWorkPool(memory *mempool.Account) *WorkPool {
	p := &WorkPool{memory: memory}
	for i := range p.classes {
		p.classes[i] = workClass{maxRunning: 2 * runtime.GOMAXPROCS(0), waiting: map[workQueue][]waitingWork{}}
	}
	// Small work ends within its time slice, so a queue for the processors would only add switches between goroutines.
	p.classes[smallClass].maxRunning = 1 << 30
	return p
}

// Lease is the memory of running work.
type Lease struct {
	pool  *WorkPool
	class *workClass
	bytes int64
}

// Acquire waits until the work may run. The caller must have no other lease.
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

// classOf counts a small input as large if it needs much of the pool, as the best level of zstd does. Otherwise each of the
// classes could exceed the pool at the same time.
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

// isOpenLocked reports whether the work of a queue may start. Results pile up if the disk is slower than the processors, so
// the work that makes them stops. All other work goes on, even if a disk hangs.
func (p *WorkPool) isOpenLocked(queue workQueue) bool {
	return !queue.keepsResult || p.keptBytes <= p.memory.Limit()/keptDivisor
}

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

// startWaitingLocked starts all waiting work that fits, that of the smaller classes first.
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

// AddKept counts the bytes of a result that outlives its work, or ends that if the number is negative. Its holder may wait for a
// disk or a lock, but not for work with KeepsResult.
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
