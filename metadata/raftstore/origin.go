package raftstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A cluster can continue the metadata log of Apache Kafka while its brokers run (Options.ContinuesLog). Those brokers hold
// image versions, broker epochs and a controller epoch from that log, and none of these may go back. So the new log does not
// begin at index 1. It begins after a snapshot whose index is the end offset of the old log.

// Position is the end of a part of Apache Kafka's metadata log.
type Position struct {
	Epoch int32 // leader epoch of the last record
	End   int64 // offset after the last record
}

// originNode is the node id under which stateMachine.requests keeps the origin, as the last proposal that was applied from Apache
// Kafka's log: incarnation is the epoch, and sequence the end offset. Every snapshot carries it from there. No node has a
// negative id.
const originNode = -2

// Origin returns how much of Apache Kafka's metadata log the cluster began with. It returns nil if the cluster does not
// continue such a log, or if this node has no metadata yet.
func (s *Store) Origin() *Position { return s.machine.origin.Load() }

// originOf returns the origin that a snapshot's requests hold, or nil.
func originOf(requests map[int32]requestID) *Position {
	r, ok := requests[originNode]
	if !ok {
		return nil
	}
	return &Position{Epoch: int32(r.incarnation), End: int64(r.sequence)}
}

// bootstrap creates a new cluster of the voters on this node. The other voters get it by replication.
func (s *Store) bootstrap(config *raft.Config, snapshots raft.SnapshotStore, voters raft.Configuration) error {
	if s.inherited != nil && s.opts.ContinuesLog {
		return s.bootstrapFromInherited(snapshots, voters)
	}
	logs, err := s.foundingLog()
	if err != nil {
		return err
	}
	return raft.BootstrapCluster(config, logs, s.log, snapshots, s.transport, voters)
}

// bootstrapFromInherited writes the first snapshot, with the inherited metadata and the voters. The cluster exists once the snapshot is
// complete; isBootstrapped undoes an attempt that has written only the term.
func (s *Store) bootstrapFromInherited(snapshots raft.SnapshotStore, voters raft.Configuration) error {
	origin := Position{Epoch: s.inherited.Epoch, End: s.inherited.End}
	if origin.Epoch < 0 || origin.End < 1 {
		return fmt.Errorf("the inherited metadata ends at offset %d of epoch %d", origin.End, origin.Epoch)
	}
	records, err := s.initialRecords()
	if err != nil {
		return err
	}
	founder, _ := parseServerID(voters.Servers[0].ID)
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range append(records, &metadata.ControllerRecord{ID: founder, Epoch: origin.Epoch}) {
		if err := draft.Apply(r); err != nil {
			return err
		}
	}
	image, _ := draft.Finish(origin.End)
	const term = 1
	if err := s.log.SetUint64(currentTermKey, term); err != nil {
		return err
	}
	sink, err := snapshots.Create(raft.SnapshotVersionMax, uint64(origin.End), term, voters, uint64(origin.End), s.transport)
	if err != nil {
		return err
	}
	first := &snapshot{image: image, requests: []requestID{{node: originNode, incarnation: uint64(origin.Epoch), sequence: uint64(origin.End)}}}
	if err := first.Persist(sink); err != nil {
		return err
	}
	s.machine.origin.Store(&origin) // other nodes may ask for it before Raft has restored the snapshot
	return nil
}

// Peer is what a node says about its cluster.
type Peer struct {
	ClusterID string // empty if the node does not know it yet
	InCluster bool   // the cluster exists
	// Importing is true if the node has inherited metadata and waits for the other controllers of a new cluster.
	Importing bool
	Origin    *Position // see [Store.Origin]
}

// Ask asks the node at an address about its cluster, without joining it. nodeID is the node that asks. The other node must
// authorize this one as a node of the cluster, as for any connection.
func Ask(ctx context.Context, network Network, address string, nodeID int32) (Peer, error) {
	if address == "" {
		return Peer{}, errors.New("a controller has no address")
	}
	l := newLinks(network)
	defer l.cancel()
	l.greeting = func() helloResponse { return helloResponse{Name: string(raftServerID(nodeID, protocol.UUID{}))} }
	conn, w, err := l.dialOnce(ctx, callLink, "", address)
	if err != nil {
		return Peer{}, err
	}
	conn.Close()
	return Peer{ClusterID: stripRecoverySuffix(w.ClusterID), InCluster: w.InCluster, Importing: !w.InCluster && w.Inherited != nil, Origin: w.Origin}, nil
}
