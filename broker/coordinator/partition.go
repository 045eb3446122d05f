package coordinator

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// partitionStatus says whether a partition can serve requests.
type partitionStatus int8

const (
	loading  partitionStatus = iota // requests get COORDINATOR_LOAD_IN_PROGRESS
	active                          // the machine handles events
	resigned                        // final; requests get NOT_COORDINATOR
)

// Partition is a partition of the internal topic that this broker leads. It consists of a machine behind a lock, and
// queues for the actions that the machine returns. Its status goes from loading to active to resigned. It returns to
// loading if the machine requests a reload after a failed write. If this broker later leads the partition again, a new
// Partition is created.
type Partition[M Machine[W], W Write] struct {
	runtime *Runtime[M, W]
	id      int32
	ctx     context.Context // ends when the partition resigns
	cancel  context.CancelFunc

	leaderEpoch atomic.Int32 // written with Runtime.mu held

	mu         sync.Mutex
	status     partitionStatus
	machine    M              // Invariant: while active, all records that it was loaded from are replicated
	hasMachine bool           // set once the log has been read, even before it is replicated; see Inspect
	account    *limit.Account // of the machine that is loaded or being loaded
	deferred   []any          // events that arrived while loading and must not be lost. Invariant: empty unless loading

	// Invariant: queue and inFlight are empty unless the status is active. The writes in inFlight are older than those in
	// queue.
	queue    []W                 // writes that are not appended yet
	inFlight []*appendedBatch[W] // in the order of the log
	effects  []func()
	replies  []func()
	working  bool // Invariant: one goroutine at a time works on the queues, see drainQueues

	// These belong to the goroutine that works on the queues, which uses them without mu.
	builder protocol.BatchBuilder // encodes the records of the current append into the field batch
	batch   []byte
}

// ID returns the number of the partition.
func (p *Partition[M, W]) ID() int32 { return p.id }

// LeaderEpoch returns the leader epoch in which this broker leads the partition.
func (p *Partition[M, W]) LeaderEpoch() int32 { return p.leaderEpoch.Load() }

// Account returns the account for the machine that Options.New is about to return. The runtime closes it when it drops that
// machine. It must not be called by a method of the machine.
func (p *Partition[M, W]) Account() *limit.Account {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.account
}

func (p *Partition[M, W]) errorCode() protocol.ErrorCode {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.errorCodeLocked()
}

// errorCodeLocked returns the error for requests.
func (p *Partition[M, W]) errorCodeLocked() protocol.ErrorCode {
	switch p.status {
	case active:
		return protocol.None
	case loading:
		return protocol.ErrCoordinatorLoadInProgress
	}
	return protocol.ErrNotCoordinator
}

// Do sends an event to the machine and executes the actions that it returns. It returns an error code if the partition is
// not active.
func (p *Partition[M, W]) Do(event any) protocol.ErrorCode {
	p.mu.Lock()
	if code := p.errorCodeLocked(); code != protocol.None {
		p.mu.Unlock()
		return code
	}
	a := p.machine.Step(event)
	replies := a.Replies
	a.Replies = nil // these depend on no write, and need not wait for one
	p.queueActionsLocked(a)
	p.mu.Unlock()
	callAll(replies)
	p.drainQueues()
	return protocol.None
}

// doOrQueueUntilLoaded is like Do, for an event that must not be lost. If the partition is loading, the event is queued until it is
// active.
func (p *Partition[M, W]) doOrQueueUntilLoaded(event any) {
	for p.Do(event) == protocol.ErrCoordinatorLoadInProgress {
		p.mu.Lock()
		isKept := p.status == loading
		if isKept {
			p.deferred = append(p.deferred, event)
		}
		p.mu.Unlock()
		if isKept {
			return
		}
	}
}

// Inspect calls f with the machine, which f must not modify. It also works while the loaded state is still waiting for
// replication, so that administrators can inspect it even when other brokers are down. For that reason, nothing that a
// client acts on may be derived from it.
func (p *Partition[M, W]) Inspect(f func(M)) protocol.ErrorCode {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.hasMachine {
		return p.errorCodeLocked()
	}
	f(p.machine)
	return protocol.None
}

// queueActionsLocked queues a machine's actions. The method drainQueues executes them.
func (p *Partition[M, W]) queueActionsLocked(a Actions[W]) {
	p.queue = append(p.queue, a.Writes...)
	p.effects = append(p.effects, a.Effects...)
	p.replies = append(p.replies, a.Replies...)
}

func callAll(list []func()) {
	for _, f := range list {
		f()
	}
}

// maxRounds is how many rounds one goroutine works on the queues before it hands over to another.
const maxRounds = 8

// drainQueues processes the queues until they are empty. If another goroutine is already doing so, it returns immediately,
// because that goroutine also picks up the new actions. This also keeps an effect or append that completes synchronously
// from causing recursion.
//
// The caller is usually a connection's goroutine, which must get back to reading its client's next request. Under
// constant writes from other clients the queues may never become empty, so after maxRounds it hands over to a goroutine of
// the runtime.
func (p *Partition[M, W]) drainQueues() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.working {
		return
	}
	p.working = true
	for n := 1; p.processQueuedLocked(); n++ {
		if n%maxRounds != 0 {
			continue
		}
		p.working = false
		p.mu.Unlock()
		continued := p.runtime.Go(func(context.Context) { p.drainQueues() })
		p.mu.Lock()
		if continued || p.working {
			return
		}
		p.working = true // the runtime is closed, so continue here: queued requests still need responses
	}
	p.working = false
}

// processQueuedLocked processes the actions that are currently queued. It returns false if there was nothing to do.
//
// It runs the effects first, then the next append, and then the replies that were queued when the round began. If this
// broker has the only replica, an append completes at once. With this order, the markers of a transaction and the record
// that completes it are then written before the producer gets its response, so its next transaction need not wait.
func (p *Partition[M, W]) processQueuedLocked() bool {
	p.deliverOutcomesLocked()
	effects, replies := p.effects, p.replies
	p.effects, p.replies = nil, nil
	p.callUnlocked(effects...)
	appended := p.appendLocked()
	p.deliverOutcomesLocked()
	p.callUnlocked(replies...)
	return appended || len(effects)+len(replies) > 0
}

// callUnlocked releases p.mu, calls the functions, and locks p.mu again.
func (p *Partition[M, W]) callUnlocked(list ...func()) {
	if len(list) > 0 {
		p.mu.Unlock()
		callAll(list)
		p.mu.Lock()
	}
}

// failWritesLocked fails all unfinished writes with err, including any new writes that the machine returns in response. It
// returns the resulting replies.
func (p *Partition[M, W]) failWritesLocked(err error) (replies []func()) {
	var unfinished []W
	for _, b := range p.inFlight {
		unfinished = append(unfinished, b.writes...)
	}
	unfinished = append(unfinished, p.queue...)
	for len(unfinished) > 0 {
		a := p.machine.Written(unfinished[0], -1, err)
		unfinished = append(unfinished[1:], a.Writes...)
		replies = append(replies, a.Replies...)
	}
	return replies
}

// dropMachineLocked drops the machine and its queued writes and effects. Queued replies are still sent.
func (p *Partition[M, W]) dropMachineLocked(next partitionStatus) {
	var none M
	p.account.Close()
	p.status, p.machine, p.hasMachine = next, none, false
	p.queue, p.inFlight, p.effects = nil, nil, nil
}

// resign shuts the partition down and fails its waiting requests, because this broker no longer leads it.
// The writes fail before Machine.Unload is called, because Unload must be the machine's last call. The replies run after mu
// is released, so that they may call the coordinator again.
func (p *Partition[M, W]) resign() {
	p.cancel()
	var replies []func()
	p.mu.Lock()
	if p.status == active {
		replies = append(p.failWritesLocked(ErrResigned), p.machine.Unload().Replies...)
	}
	p.dropMachineLocked(resigned)
	p.deferred = nil
	p.mu.Unlock()
	callAll(replies)
}
