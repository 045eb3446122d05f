package kraftstore

import (
	"context"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// maxCommands limits the concurrent commands of all clients. Each needs its own connection to the controller.
	maxCommands = 32
	// maxSenderCommands limits the concurrent commands of one sender, so that the others do not wait for its slow commands.
	maxSenderCommands = maxCommands / 4
)

// A sender has a share of the slots for commands. It is a principal, a network of clients that have not logged in, or one
// of the following. No client equals these, because senderOf always sets a principal.
var (
	// thisBroker sends commands such as the creation of an internal topic. Its share is not a part of maxCommands.
	thisBroker = limit.Client{Listener: "this broker"}
	// readers are all clients that ask about the quorum or about reassignments. These requests do not name their client.
	readers = limit.Client{}
)

// senderOf returns the sender for the client of a context, or otherwise if it has none.
func senderOf(ctx context.Context, otherwise limit.Client) limit.Client {
	c, ok := metadata.ClientOf(ctx)
	if !ok {
		return otherwise
	}
	principal := limit.Principal{Type: c.PrincipalType, Name: c.PrincipalName}
	if c.PrincipalName == "ANONYMOUS" {
		return limit.ByPrincipalAndNetwork(principal, c.Host)
	}
	return limit.ByPrincipal(principal)
}

// commandSlots shares out the slots for commands. It is safe for concurrent use.
//
// A [limit.FairSemaphore] is not enough here: it orders the callers that wait, but lets one client hold every slot, and a
// command may hold its slot until it times out.
type commandSlots struct {
	all chan struct{} // semaphore: one element per client command in flight

	mu     sync.Mutex
	shares map[limit.Client]*slotShare // Invariant: only senders with a command that runs or waits
}

type slotShare struct {
	slots    chan struct{} // semaphore
	commands int           // that run or wait; guarded by commandSlots.mu
}

func newCommandSlots() *commandSlots {
	return &commandSlots{all: make(chan struct{}, maxCommands), shares: map[limit.Client]*slotShare{}}
}

// acquire waits for a slot, and returns the function that frees it. It returns false if ctx ends first.
func (t *commandSlots) acquire(ctx context.Context, from limit.Client) (free func(), ok bool) {
	own := t.adjustCommandCount(from, 1)
	if !acquire(ctx, own) {
		t.adjustCommandCount(from, -1)
		return nil, false
	}
	freeOwn := func() { <-own; t.adjustCommandCount(from, -1) }
	if from == thisBroker {
		return freeOwn, true
	}
	if !acquire(ctx, t.all) {
		freeOwn()
		return nil, false
	}
	return func() { <-t.all; freeOwn() }, true
}

// adjustCommandCount adds n to the commands of a sender, and returns its semaphore.
func (t *commandSlots) adjustCommandCount(from limit.Client, n int) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shares[from]
	if s == nil {
		s = &slotShare{slots: make(chan struct{}, maxSenderCommands)}
		t.shares[from] = s
	}
	s.commands += n
	if s.commands == 0 {
		delete(t.shares, from)
	}
	return s.slots
}

func acquire(ctx context.Context, semaphore chan struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}
