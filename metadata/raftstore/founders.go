package raftstore

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Founder is one of the voters that create a cluster together; see Options.Founders.
type Founder struct {
	Voter
	DirectoryID protocol.UUID
}

// foundTogether writes the snapshot that each founder writes. It asks no other node, so any majority of the founders can elect
// a leader.
func (s *Store) foundTogether(snapshots raft.SnapshotStore) (err error) {
	var voters []raft.Server
	for _, f := range s.opts.Founders {
		id := raftServerID(f.NodeID, f.DirectoryID)
		voters = append(voters, raft.Server{Suffrage: raft.Voter, ID: id, Address: nodeAddress(id, f.Address)})
	}
	if s.links == nil || !slices.ContainsFunc(voters, func(v raft.Server) bool { return v.ID == s.serverID() }) {
		return fmt.Errorf("node %s is not among the founders of the cluster, or has no controller listener", s.serverID())
	}
	if s.inherited, err = s.opts.Inherited(); err != nil {
		return err
	}
	// The founders agree on the history id without a message.
	if err := s.history.adopt(s.opts.Founders[0].DirectoryID.String()); err != nil {
		return err
	}
	if err := s.bootstrapFromInherited(snapshots, raft.Configuration{Servers: voters}); err != nil {
		return err
	}
	s.inCluster.Store(true)
	s.links.start() // only now, or a voter that has lost its disk could take the cluster for a new one
	return nil
}
