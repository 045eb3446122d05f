package raftstore

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// stateMachine is the replicated state machine. It holds the image, and the last proposal of each node that was applied. Raft
// calls its methods from one goroutine.
//
// Invariant: the image depends only on the committed entries, so all nodes have the same image at the same version. The
// version is the Raft index of the last entry that took effect. For this reason a committed entry that cannot be applied
// stops the machine for good: a node that skipped it would serve other metadata than the rest. The node then ends.
type stateMachine struct {
	publisher *metadata.Publisher
	onBroken  func(error)              // called when the machine stops; must not block
	empty     *metadata.Image          // with the operator's keys and the newest level of this node
	origin    atomic.Pointer[Position] // see Store.Origin
	growth    logGrowth
	restores  atomic.Int64 // snapshots loaded

	// Used only by Raft's goroutine.
	image *metadata.Image // the newest image, which is published or about to be
	// requests has the last applied proposal of each node, by which a duplicate is recognized. Snapshots include it, so
	// that a node that starts from a snapshot skips the same entries as the others.
	requests map[int32]requestID

	mu      sync.Mutex
	waiters []versionWaiter
	broken  error // the error that stopped the machine; nil while it runs
	locked  error // why the newest image is locked, or nil
	// needsKey is false while the node replays old entries, whose key may be gone. Afterwards a locked image stops the machine.
	needsKey bool
}

// versionWaiter waits until an image with at least the given version is published.
type versionWaiter struct {
	version int64
	reached chan struct{}
}

func newMachine(empty *metadata.Image, onBroken func(error)) *stateMachine {
	return &stateMachine{publisher: metadata.NewPublisher(empty), onBroken: onBroken, empty: empty, image: empty,
		requests: map[int32]requestID{}, growth: logGrowth{grown: make(chan struct{}, 1)}}
}

// err returns why the machine stopped, nil while it runs.
func (m *stateMachine) err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.broken
}

// Apply implements raft.FSM.
func (m *stateMachine) Apply(log *raft.Log) any { return m.ApplyBatch([]*raft.Log{log})[0] }

// ApplyBatch implements raft.BatchingFSM. The response for each entry is either its term (a uint64) or an error. The whole
// batch produces one image. The node that proposed an entry applies it in the same way as all other nodes.
func (m *stateMachine) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	if err := m.err(); err != nil {
		for i := range responses {
			responses[i] = err
		}
		return responses
	}
	draft := metadata.NewDraft(m.image)
	version := m.image.Version()
	for i, log := range logs {
		if log.Type != raft.LogCommand {
			continue
		}
		applied, err := m.applyEntry(draft, log)
		if applied {
			version = int64(log.Index)
		}
		responses[i] = log.Term
		if err != nil {
			responses[i] = err
		}
		if m.err() != nil {
			for ; i < len(logs); i++ {
				responses[i] = m.err()
			}
			return responses // the draft has half an entry, so it must not be published
		}
	}
	if version != m.image.Version() {
		image, delta := draft.Finish(version)
		m.publish(delta, image)
	}
	m.growth.add(logs)
	return responses
}

// publish makes image the current one. It wakes the waiters afterwards, so that each of them finds the version that it has
// waited for.
func (m *stateMachine) publish(delta *metadata.Delta, image *metadata.Image) {
	if !m.mayPublish(image) {
		return
	}
	m.image = image
	m.publisher.Publish(delta, image)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiters = slices.DeleteFunc(m.waiters, func(w versionWaiter) bool {
		if w.version <= image.Version() {
			close(w.reached)
			return true
		}
		return false
	})
}

// waitForVersion returns when the published image has the version or a later one.
func (m *stateMachine) waitForVersion(ctx context.Context, version int64) error {
	m.mu.Lock()
	if m.publisher.Image().Version() >= version {
		m.mu.Unlock()
		return nil
	}
	w := versionWaiter{version, make(chan struct{})}
	m.waiters = append(m.waiters, w)
	m.mu.Unlock()
	select {
	case <-w.reached:
		return nil
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiters = slices.DeleteFunc(m.waiters, func(other versionWaiter) bool { return other.reached == w.reached })
	return protocol.ErrRequestTimedOut
}

// applyEntry applies one entry to the draft. It skips a duplicate and rejects an entry from another controller epoch, both
// without changing the draft. Any other failure stops the machine permanently.
func (m *stateMachine) applyEntry(draft *metadata.Draft, log *raft.Log) (applied bool, err error) {
	e, err := parseEntry(log.Data)
	if err != nil {
		return false, m.failPermanently(fmt.Errorf("metadata entry %d: %w", log.Index, err))
	}
	if last := m.requests[e.request.node]; last.incarnation == e.request.incarnation && last.sequence >= e.request.sequence {
		return false, nil // proposed twice, and applied the first time
	}
	if e.controllerEpoch != draft.ControllerEpoch() {
		return false, protocol.ErrNotController
	}
	for _, r := range e.records {
		if err := draft.Apply(r); err != nil {
			return false, m.failPermanently(fmt.Errorf("metadata entry %d: %w", log.Index, err))
		}
	}
	m.requests[e.request.node] = e.request
	return true, nil
}

// failPermanently stops the state machine permanently, and returns err. It is called when committed metadata cannot be applied.
func (m *stateMachine) failPermanently(err error) error {
	m.mu.Lock()
	m.broken = err
	m.mu.Unlock()
	m.onBroken(err)
	return err
}

// Snapshot implements raft.FSM. The image is immutable, so this copies nothing of it.
func (m *stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	if err := m.err(); err != nil {
		return nil, err
	}
	s := &snapshot{image: m.image}
	for _, r := range m.requests {
		s.requests = append(s.requests, r)
	}
	return s, nil
}

// Restore implements raft.FSM. Raft has checked the snapshot's checksum, so one that cannot be read stops the machine. Raft
// alone would go on with an older snapshot, or get the same one from the leader again and again.
func (m *stateMachine) Restore(src io.ReadCloser) error {
	defer src.Close()
	if err := m.err(); err != nil {
		return err
	}
	image, requests, err := readSnapshot(src, m.empty)
	if err != nil {
		return m.failPermanently(fmt.Errorf("restore metadata snapshot: %w", err))
	}
	m.restores.Add(1)
	m.requests = requests
	m.origin.Store(originOf(requests))
	delta := metadata.Diff(m.image, image)
	m.publish(delta, image)
	return nil
}
