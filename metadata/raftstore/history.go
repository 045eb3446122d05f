package raftstore

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/protocol"
)

// A cluster id does not identify a log. If all voters lose their disks and are formatted with the old id, as Strimzi does by
// itself, they found a second cluster. Its leader would overwrite the logs of the remaining nodes, which are the last copies of
// the metadata. So each founding has its own id, the history id, and two nodes with different ones accept no connection from
// each other.

// historyKey is the key of the history id in Raft's stable store. The id is not in the log, because a node needs it before it
// knows which of its entries are committed.
var historyKey = []byte("History")

// otherHistoryAdvice ends the error for two nodes with the same cluster id and different history ids.
const otherHistoryAdvice = "The controllers have begun a new cluster on empty disks, with the old cluster id. " +
	"Stop them, and see 'Two clusters' in docs/guides/troubleshooting.md."

var errNoHistory = errors.New("it has metadata but no history id, so no release of this program has written it")

// history keeps the history id of this node. The founder chooses it, and every other node takes it from the first Raft
// connection that it accepts, so it is stored before the first entry is. It is safe for concurrent use.
//
// Invariant: a store with metadata has a history id.
type history struct {
	stable   raft.StableStore
	adopting sync.Mutex
	id       atomic.Value // a string, which never changes once it is set
}

// load reads the id. A node without metadata has nothing to protect, and forgets its id.
func (h *history) load(stable raft.StableStore, hasMetadata bool) error {
	h.stable = stable
	id, err := stable.Get(historyKey)
	switch {
	case err != nil:
		return err
	case hasMetadata && len(id) == 0:
		return errNoHistory
	case hasMetadata:
		h.id.Store(string(id))
	case len(id) > 0:
		return stable.Set(historyKey, nil)
	}
	return nil
}

// get returns the id. It is empty before the node has met its cluster.
func (h *history) get() string {
	id, _ := h.id.Load().(string)
	return id
}

// differs reports whether both this node's id and another one are known, and are not the same.
func (h *history) differs(other string) bool {
	own := h.get()
	return own != "" && other != "" && own != other
}

// adopt stores an id, unless the node has one.
func (h *history) adopt(id string) error {
	h.adopting.Lock()
	defer h.adopting.Unlock()
	if id == "" || h.get() != "" {
		return nil
	}
	if err := h.stable.Set(historyKey, []byte(id)); err != nil {
		return err
	}
	h.id.Store(id)
	return nil
}

// acceptHello returns an error if this node rejects a hello. Otherwise a node without a history id takes that of a Raft connection.
func (s *Store) acceptHello(h hello) error {
	s.notePeer(h.From, h.History)
	s.noteCallForOldDisk(h)
	if err := s.checkHello(h); err != nil {
		return err
	}
	if h.Kind == raftLink {
		if err := s.history.adopt(h.History); err != nil {
			return err
		}
	}
	if s.history.differs(h.History) {
		return s.otherHistoryError(h.From)
	}
	return nil
}

// otherHistoryError returns the rejection of a node with another history id.
func (s *Store) otherHistoryError(node string) error {
	return protocol.Errorf(protocol.ErrInconsistentClusterID, "Node %s and node %s have the metadata of two different clusters. "+
		otherHistoryAdvice, node, s.serverID())
}
