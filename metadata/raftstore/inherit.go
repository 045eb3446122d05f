package raftstore

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Inherited describes the metadata log that Apache Kafka in KRaft mode has left on a node. A new cluster can start from that
// metadata.
//
// The log does not say how much of it was committed. But among the copies of any majority of its voters, the one with the
// highest epoch, and then the highest end offset, has every committed entry. The node with that copy would win an election,
// and its remaining entries would then be committed too.
type Inherited struct {
	Epoch  int32 // leader epoch of the last entry
	End    int64 // offset after the last entry
	Voters []int32
}

// bootstrapCandidate is a voter of a new cluster, and a possible choice for the node that creates the cluster.
type bootstrapCandidate struct {
	node      int32
	inherited *Inherited // nil if the node has no inherited metadata
}

// chooseFounder returns the node that creates the cluster: the one with the newest inherited metadata, with ties going to
// the lowest id. It returns an error unless a majority of the old voters are present with their copies, because otherwise
// committed changes could be missing.
func chooseFounder(known []bootstrapCandidate) (int32, error) {
	best := slices.MinFunc(known, func(a, b bootstrapCandidate) int {
		return cmp.Or(-compareInherited(a.inherited, b.inherited), cmp.Compare(a.node, b.node))
	})
	if best.inherited == nil {
		return best.node, nil
	}
	voters, here := best.inherited.Voters, []int32{}
	for _, c := range known {
		if c.inherited != nil && slices.Contains(voters, c.node) {
			here = append(here, c.node)
		}
	}
	slices.Sort(here)
	if len(voters) > 0 && 2*len(here) <= len(voters) {
		return 0, fmt.Errorf("the metadata of the old cluster was kept by the nodes %d, and only %d of them are here with their copies: "+
			"most of them are needed, or changes may be lost. Name all of them as controllers, and start them with their old data directories", voters, here)
	}
	return best.node, nil
}

// compareInherited returns a positive number if a is newer than b.
func compareInherited(a, b *Inherited) int {
	switch {
	case a == nil && b == nil:
		return 0
	case a == nil:
		return -1
	case b == nil:
		return 1
	}
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.End, b.End))
}

// foundingLog returns the log for raft.BootstrapCluster. Inherited metadata is included in the very first write to the log.
// Otherwise another voter could be elected before it had received that metadata, and would start the cluster from its own,
// possibly older, copy.
func (s *Store) foundingLog() (raft.LogStore, error) {
	if s.inherited == nil {
		return s.log, nil
	}
	initial, err := s.initialRecords()
	if err != nil {
		return nil, err
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	records := append([]metadata.Record{&metadata.ControllerRecord{ID: s.opts.NodeID, Epoch: draft.ControllerEpoch() + 1}}, initial...)
	s.request.sequence++
	e := entry{controllerEpoch: draft.ControllerEpoch(), request: s.request, records: records}
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			return nil, err
		}
	}
	data := e.append(nil)
	if len(data) > maxEntryBytes {
		return nil, errTooLarge
	}
	return &foundingLog{s.log, data}, nil
}

// foundingLog adds a second entry to the one that raft.BootstrapCluster writes.
type foundingLog struct {
	raft.LogStore
	second []byte
}

// StoreLog implements raft.LogStore.
func (l *foundingLog) StoreLog(first *raft.Log) error {
	return l.StoreLogs([]*raft.Log{first, {Index: first.Index + 1, Term: first.Term, Type: raft.LogCommand, Data: l.second}})
}
