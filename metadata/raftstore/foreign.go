package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/hashicorp/raft"
)

const (
	// foreignTimeout is how long a foreign node is reported after the last contact with it.
	foreignTimeout = 15 * time.Second
	// maxForeignNodes bounds the table. Further nodes are rejected too, but not reported.
	maxForeignNodes = 64
	// maxAddressBytes is enough for a host name and a port.
	maxAddressBytes = 300
)

// callerKey is the key, in Raft's stable store, of the address of a foreign voter that has called this node as its member.
var callerKey = []byte("Caller")

// foreignNodes has the nodes with another history id that this node has met.
type foreignNodes struct {
	mu   sync.Mutex
	seen map[int32]time.Time // the last contact, by node id
}

// note records a contact. It reports whether the node is newly known as foreign.
func (f *foreignNodes) note(node int32, isForeign bool) (isNew bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, isKnown := f.seen[node]
	delete(f.seen, node)
	if !isForeign || len(f.seen) >= maxForeignNodes {
		return false
	}
	f.seen[node] = time.Now()
	return !isKnown
}

// ForeignNodes returns the ids of the nodes of another cluster that have recently called this node or responded to it, ascending.
func (s *Store) ForeignNodes() (nodes []int32) {
	s.foreign.mu.Lock()
	defer s.foreign.mu.Unlock()
	for node, at := range s.foreign.seen {
		if time.Since(at) < foreignTimeout {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// notePeer notes the history id in a hello or its response.
func (s *Store) notePeer(name, history string) {
	node, _ := parseServerID(raft.ServerID(name))
	if s.foreign.note(node, s.history.differs(history)) {
		s.opts.Logger.Error("a node has the metadata of another cluster, and is skipped", "node", name,
			"do", "stop the nodes that have begun a second cluster; see 'Two clusters' in docs/guides/troubleshooting.md")
	}
}

// noteCallForOldDisk acts on a voter's hello for this node id with another directory id. Such a hello proves that this node was a
// member of the caller's cluster, and has lost its disk. An empty node then joins through the caller, and one that has founded a
// second cluster exits.
func (s *Store) noteCallForOldDisk(h hello) {
	node, _ := parseServerID(raft.ServerID(h.To))
	isForOldDisk := node == s.opts.NodeID && h.To != string(s.serverID())
	isFromVoter := h.Address != "" && len(h.Address) <= maxAddressBytes
	if !isForOldDisk || !isFromVoter {
		return
	}
	s.learned.Store(&h.Address)
	isNewCluster := s.hasFounded.Load() && s.isAlone()
	if isNewCluster && s.history.differs(h.History) {
		err := s.history.stable.Set(callerKey, []byte(h.Address))
		s.reportFatal(errors.Join(secondClusterError(h.Address), err))
	}
}

// learnedAddress returns the address of a voter that an empty node has learned from other nodes, or "".
func (s *Store) learnedAddress() string {
	if address := s.learned.Load(); address != nil && s.log.IsEmpty() {
		return *address
	}
	return ""
}

// checkNoCaller returns an error if noteCallForOldDisk has ended an earlier run, and the caller's cluster still responds.
func (s *Store) checkNoCaller() error {
	address, err := s.log.Get(callerKey)
	if err != nil || len(address) == 0 {
		return err
	}
	s.hasFounded.Store(true)
	response, _ := s.sendHello(s.links.ctx, string(address)) // a rejection has the history id too
	if s.history.differs(response.History) {
		return secondClusterError(string(address))
	}
	return nil
}

func secondClusterError(caller string) error {
	return fmt.Errorf("this node has begun a second cluster on an empty disk: it is a member of the cluster of the controller at %s. "+
		"Name all controllers in its configuration, move the content of its log.dirs away, and start it", caller)
}

// mismatch says how the metadata of two nodes with the same original cluster id differs.
type mismatch uint8

const (
	noMismatch    mismatch = iota // also for nodes of unrelated clusters
	otherRecovery                 // only one of the two has the metadata of the latest recovery
	otherHistory                  // one of the two has begun anew on empty disks
)

// mismatchError is the rejection of a hello for a [mismatch].
type mismatchError struct {
	error
	kind mismatch
}

func (e mismatchError) Unwrap() error { return e.error }

func mismatchOf(err error) mismatch {
	found, _ := errors.AsType[mismatchError](err)
	return found.kind
}

// rejectionOf returns the error of the response to a hello. The error code is the same for all kinds of foreign nodes, so the kind is
// taken from the ids that the two nodes have exchanged. The message cannot tell it, because another release may word it differently.
func rejectionOf(h hello, response helloResponse) error {
	areUnrelated := h.ClusterID != "" && response.ClusterID != "" && stripRecoverySuffix(h.ClusterID) != stripRecoverySuffix(response.ClusterID)
	switch {
	case !errors.Is(response.Err, protocol.ErrInconsistentClusterID), areUnrelated:
		return response.Err
	case h.History != "" && response.History != "" && h.History != response.History:
		return mismatchError{response.Err, otherHistory}
	case h.ClusterID != "" && response.ClusterID != "" && h.ClusterID != response.ClusterID:
		return mismatchError{response.Err, otherRecovery}
	}
	return response.Err
}

// joinFailures collects the responses of the addresses that have not admitted this node, and decides whether it gives up.
type joinFailures struct {
	asked, foreign int
	hasPeer        bool  // a node has accepted the connection
	foreignErr     error // from a node of another cluster
	recoveryErr    error // from a node on the other side of a recovery
	last           error // any other error
}

func (f *joinFailures) add(err error, isConnected bool) {
	f.asked++
	rejected, _ := errors.AsType[*protocol.Error](err)
	switch {
	case rejected == nil || rejected.Code != protocol.ErrInconsistentClusterID:
		f.last, f.hasPeer = err, f.hasPeer || isConnected
	case mismatchOf(err) == otherRecovery:
		f.recoveryErr = err
	default:
		f.foreignErr = err
		f.foreign++
	}
}

// joiner describes the node that asks to join.
type joiner struct{ hasMetadata, votes, isRecovered bool }

// result returns a *protocol.Error only if the node should give up. A node of another cluster does not speak for this node's own.
func (f *joinFailures) result(j joiner) error {
	isStale := !j.isRecovered || !f.hasPeer
	hasNoCluster := !f.hasPeer
	if j.hasMetadata {
		hasNoCluster = !j.votes && f.foreign == f.asked
	}
	switch {
	case f.recoveryErr != nil && isStale:
		return f.recoveryErr
	case f.foreignErr != nil && hasNoCluster:
		return f.foreignErr
	case f.last != nil:
		return f.last
	}
	return protocol.ErrNotController
}
