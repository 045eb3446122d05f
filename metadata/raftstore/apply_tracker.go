package raftstore

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// applyTimeout is the longest time that the response to a command waits until all live brokers have applied the
	// change. If a broker takes longer, later responses do not wait for it until it has caught up.
	applyTimeout = 500 * time.Millisecond
	// serveTimeout limits how long the leader waits for another node to confirm that it has applied an image version.
	serveTimeout = 5 * time.Second
)

// committedEntry identifies a committed entry of the Raft log.
type committedEntry struct {
	index, term uint64
}

// applyTracker runs on the leader and tracks which image version each of the other nodes serves. A node serves a version once it
// has applied it and shows it to clients. The tracker notifies the nodes of each committed entry at once, so that the
// response to a command can wait until every live broker serves the change. A client that then queries another broker sees the
// effect.
type applyTracker struct {
	store *Store

	mu      sync.Mutex
	newest  committedEntry // the last entry passed to applyTracker.announceCommit
	members map[raft.ServerID]*nodeProgress
	changed chan struct{} // closed and replaced when a member makes progress
}

type nodeProgress struct {
	newest committedEntry // the newest entry that the node must be notified of
	served uint64
	busy   bool // a goroutine is running notifyUntilServed for this node
	slow   bool // responses do not wait for this node

	delivered chan struct{} // signaled when the node has accepted entries; its buffer holds one signal
}

func newApplyTracker(s *Store) *applyTracker {
	return &applyTracker{store: s, members: map[raft.ServerID]*nodeProgress{}, changed: make(chan struct{})}
}

// otherServers returns all servers except this one.
func (s *Store) otherServers() []raft.Server {
	var others []raft.Server
	for _, server := range s.servers() {
		if server.ID != s.serverID() {
			others = append(others, server)
		}
	}
	return others
}

// announceCommit informs every other node of a committed entry at once. Raft itself does so only with the next entry, or after its
// commit timeout.
func (a *applyTracker) announceCommit(c committedEntry) {
	a.mu.Lock()
	a.newest = c
	a.mu.Unlock()
	for _, server := range a.store.otherServers() {
		a.mu.Lock()
		m := a.members[server.ID]
		if m == nil {
			m = &nodeProgress{delivered: make(chan struct{}, 1)}
			a.members[server.ID] = m
		}
		if m.newest.index < c.index {
			m.newest = c
		}
		start := !m.busy
		m.busy = true
		a.mu.Unlock()
		if start {
			a.store.wg.Go(func() { a.notifyUntilServed(server, m) })
		}
	}
}

// announceToNewNode notifies a node that has just started of the newest committed entry.
func (a *applyTracker) announceToNewNode(id raft.ServerID) {
	a.mu.Lock()
	delete(a.members, id)
	c := a.newest
	a.mu.Unlock()
	if c.index > 0 {
		a.announceCommit(c)
	}
}

// noteDelivery records that a node has accepted entries from Raft.
func (a *applyTracker) noteDelivery(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if m := a.members[id]; m != nil {
		select {
		case m.delivered <- struct{}{}:
		default:
		}
	}
}

func (a *applyTracker) notifyUntilServed(server raft.Server, m *nodeProgress) {
	for {
		a.mu.Lock()
		c := m.newest
		if m.served >= c.index {
			m.busy = false
			a.mu.Unlock()
			return
		}
		a.mu.Unlock()
		version, err := a.store.notifyCommitAndWait(server, c, m.delivered)
		a.mu.Lock()
		if err != nil {
			m.busy, m.slow = false, true // retried when the next entry is committed
			a.mu.Unlock()
			return
		}
		m.served, m.slow = max(m.served, version), false
		close(a.changed)
		a.changed = make(chan struct{})
		a.mu.Unlock()
	}
}

// reportVersions passes to the controller the image version that each other broker serves.
func (a *applyTracker) reportVersions(c *decider) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, m := range a.members {
		node, _ := parseServerID(id)
		c.NoteServedVersion(node, int64(m.served))
	}
}

// waitUntilAllServe returns when every live broker serves the version, or after applyTimeout.
func (a *applyTracker) waitUntilAllServe(version uint64) {
	others := a.store.otherServers()
	if len(others) == 0 {
		return
	}
	timeout := time.NewTimer(applyTimeout)
	defer timeout.Stop()
	for {
		a.mu.Lock()
		var late []*nodeProgress
		image := a.store.Image()
		for _, server := range others {
			node, _ := parseServerID(server.ID)
			if m := a.members[server.ID]; m != nil && !m.slow && m.served < version && image.IsAlive(node) {
				late = append(late, m)
			}
		}
		changed := a.changed
		a.mu.Unlock()
		if len(late) == 0 {
			return
		}
		select {
		case <-changed:
		case <-a.store.closing:
			return
		case <-timeout.C:
			a.mu.Lock()
			for _, m := range late {
				m.slow = m.served < version
			}
			a.mu.Unlock()
			return
		}
	}
}

// notifyCommitAndWait notifies a node that an entry is committed, and waits until the node has applied it. The notice and the
// call that waits are sent together, so both take one round trip.
//
// A majority commits the entry, so the notice may reach this node before the entry does. It is then repeated after each delivery
// of entries. Otherwise the node would apply the entry only after Raft's commit timeout.
func (s *Store) notifyCommitAndWait(server raft.Server, c committedEntry, delivered <-chan struct{}) (version uint64, err error) {
	if s.isAbstaining() {
		return 0, errAbstaining
	}
	ctx, cancel := context.WithTimeout(s.links.ctx, serveTimeout)
	defer cancel()
	replies := make(chan replyFrame, 1)
	s.wg.Go(func() {
		wanted := int64(c.index)
		reply, err := s.links.call(ctx, server.Address, serveProcedure, appendValue(nil, reflect.ValueOf(&wanted).Elem()))
		if err != nil {
			reply = replyFrame{Err: err}
		}
		replies <- reply
	})
	for {
		isAccepted, err := s.notifyCommit(server, c)
		if err != nil {
			return 0, err
		}
		if isAccepted {
			delivered = nil
		}
		select {
		case reply := <-replies:
			return uint64(reply.Version), reply.Err
		case <-delivered:
		}
	}
}

func (s *Store) notifyCommit(server raft.Server, c committedEntry) (isAccepted bool, err error) {
	// This is the message that Raft's leader would send anyway. The entry is committed and belongs to a term in which this
	// node led, so the message stays valid even if the leader changes. A follower that lacks the entry rejects it.
	self := s.network.EncodePeer(s.serverID(), s.network.LocalAddr())
	notice := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.serverID()), Addr: self},
		Term:      c.term, PrevLogEntry: c.index, PrevLogTerm: c.term, LeaderCommitIndex: c.index,
	}
	if s.isAbstaining() {
		return false, errAbstaining
	}
	var resp raft.AppendEntriesResponse
	if err := s.network.AppendEntries(server.ID, server.Address, notice, &resp); err != nil {
		return false, err
	}
	s.contacts.recordResponse(server.ID, c.term, resp.LastLog)
	return resp.Success, nil
}

// serveWaitForVersion replies once this node serves the requested image version or a later one.
func serveWaitForVersion(ctx context.Context, s *Store, _ string, body []byte) ([]byte, error) {
	var version int64
	if err := decodeValue(body, &version); err != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
	}
	return nil, s.machine.waitForVersion(ctx, version)
}
