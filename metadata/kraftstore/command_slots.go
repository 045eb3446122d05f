package kraftstore

import (
	"context"
	"net/netip"
	"sync"

	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// maxCommands limits the concurrent commands of all clients. Each needs its own connection to the controller.
	maxCommands = 32
	// maxSenderCommands limits the concurrent commands of one sender, so that the others do not wait for its slow commands.
	maxSenderCommands = maxCommands / 4
)

// sender is what has a share of the slots for commands: a principal, or a network of clients that have not logged in.
type sender struct {
	principalType, principalName string
	network                      netip.Prefix
	isBroker                     bool
}

var (
	// thisBroker sends commands such as the creation of an internal topic. Its share is not a part of maxCommands.
	thisBroker = sender{isBroker: true}
	// readers are all clients that ask about the quorum or about reassignments. These requests do not name their client.
	readers = sender{}
)

// senderOf returns the sender for the client of a context, or otherwise if it has none.
func senderOf(ctx context.Context, otherwise sender) sender {
	c, ok := metadata.ClientOf(ctx)
	if !ok {
		return otherwise
	}
	s := sender{principalType: c.PrincipalType, principalName: c.PrincipalName}
	if host := c.Host.Unmap(); c.PrincipalName == "ANONYMOUS" {
		s.network, _ = host.Prefix(min(host.BitLen(), 64)) // one machine may have a whole /64
	}
	return s
}

// commandSlots shares out the slots for commands. It is safe for concurrent use.
type commandSlots struct {
	all chan struct{} // semaphore: one element per client command in flight

	mu     sync.Mutex
	shares map[sender]*slotShare // Invariant: only senders with a command that runs or waits
}

type slotShare struct {
	slots    chan struct{} // semaphore
	commands int           // that run or wait; guarded by commandSlots.mu
}

func newTurns() *commandSlots {
	return &commandSlots{all: make(chan struct{}, maxCommands), shares: map[sender]*slotShare{}}
}

// acquire waits for a slot, and returns the function that frees it. It returns false if ctx ends first.
func (t *commandSlots) acquire(ctx context.Context, from sender) (free func(), ok bool) {
	own := t.count(from, 1)
	if !acquire(ctx, own) {
		t.count(from, -1)
		return nil, false
	}
	freeOwn := func() { <-own; t.count(from, -1) }
	if from == thisBroker {
		return freeOwn, true
	}
	if !acquire(ctx, t.all) {
		freeOwn()
		return nil, false
	}
	return func() { <-t.all; freeOwn() }, true
}

// count adds n to the commands of a sender, and returns its semaphore.
func (t *commandSlots) count(from sender, n int) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shares[from]
	if s == nil {
		s = &slotShare{slots: make(chan struct{}, maxSenderCommands)}
		t.shares[from] = s
	}
	if s.commands += n; s.commands == 0 {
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
