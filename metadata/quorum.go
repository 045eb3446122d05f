package metadata

import (
	"context"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Quorum describes the nodes that keep the metadata, as one of them sees it.
type Quorum struct {
	LeaderID      int32 // -1 if there is no leader or it is unknown
	LeaderEpoch   int32 // grows with each new leader
	HighWatermark int64 // first entry of the metadata log that is not known to be on a majority of the voters
	Voters        []QuorumReplica
	Observers     []QuorumReplica
}

// QuorumReplica is one copy of the metadata's log.
type QuorumReplica struct {
	NodeID       int32
	DirectoryID  protocol.UUID
	LogEndOffset int64 // -1 for not known
	// LastFetch is when the leader last heard from the node, and LastCaughtUp when the node last had the whole log:
	// milliseconds since 1970 by the leader's clock, -1 for not known.
	LastFetch, LastCaughtUp int64
}

// QuorumStore is a Store whose nodes form a quorum themselves.
type QuorumStore interface {
	Store
	// Quorum describes the quorum as its leader sees it.
	Quorum() Quorum
	// LocalQuorum describes the quorum as this node knows it, without asking other nodes.
	LocalQuorum() Quorum
	// ControllerAddresses returns host and port of each node, as this node knows them. The address of a node that others
	// cannot reach is empty.
	ControllerAddresses() map[int32]string
	// RemoveVoter removes a node that is gone for good from the quorum. It fails for a running node.
	RemoveVoter(ctx context.Context, node int32, directory protocol.UUID) error
}
