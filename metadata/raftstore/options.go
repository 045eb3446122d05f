package raftstore

import (
	"log/slog"
	"time"

	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DirName is the name of the store's directory within metadata.log.dir.
//
// Apache Kafka must be able to open our data directories. It refuses to start if a directory is not called
// topic-partition, and would take one that is for a partition. It skips only directories of the topic __cluster_metadata.
// Its own metadata log is partition 0 of that topic.
const DirName = "__cluster_metadata-1"

// Options of a Store. The zero value of a field means its default, unless it is said to
// be needed.
type Options struct {
	// Dir is the directory of the store, made if it is not there. Needed.
	Dir    string
	NodeID int32
	// DirectoryID is the id that a new store gets; an existing store keeps its own. It is part of the node's name in
	// Raft, so that a node whose disk was wiped cannot vote as its former self.
	DirectoryID protocol.UUID
	// ClusterID is the id that the cluster must have, and the id of a new cluster. If it is empty, any cluster will do,
	// and a new one gets a random id.
	ClusterID string
	// Initial returns the records with which a new cluster begins, after its id; nil means none. It is called whenever
	// the store has no cluster yet, so the next start may call it again. If it fails, Open fails.
	Initial func() ([]metadata.Record, error)
	// Inherited describes the metadata that Initial takes over from another program. Inherited or its result is nil if
	// there is none. It is called when a node with a Network has no cluster yet. If several voters have such metadata,
	// the one with the newest creates the new cluster.
	Inherited func() (*Inherited, error)

	// Controller are the options of the decisions. LocalBroker is set to NodeID.
	Controller controller.Options
	// RebalanceInterval is how often the controller elects preferred leaders and looks for partitions without a leader
	// (leader.imbalance.check.interval.seconds); 300 s.
	RebalanceInterval time.Duration
	// NoRebalance turns the election of preferred leaders off (auto.leader.rebalance.enable=false).
	NoRebalance bool

	// Network connects this node with others. nil means that there are none.
	Network Network
	// Address is the host and port at which other nodes reach this one through Network. It is empty for a node that does
	// not vote and accepts no connections; parked.go says how others reach it.
	Address string
	// Voters are the nodes that keep the metadata, including this one if it does. They decide who votes until this node
	// is part of a cluster; from then on the log does.
	Voters []Voter
	// Votes is true if this node wants to vote.
	Votes bool
	// RequestTimeout bounds the requests of Raft to other nodes; 2 s.
	RequestTimeout time.Duration

	// HeartbeatTimeout is Raft's heartbeat timeout and election timeout; 1 s. A node that is alone does not wait for it.
	HeartbeatTimeout time.Duration
	// SnapshotThreshold is the number of entries after which a snapshot is taken; 4096.
	SnapshotThreshold uint64
	// SegmentBytes is the size of a file of the log; 4 MiB.
	SegmentBytes int
	// FS is where the log's files are; the disk.
	FS types.VFS
	// NoSync is for a broker of tests: the log and the state of Raft are written without waiting for the disk, and a power cut
	// may damage them. The default of SegmentBytes is then 64 KiB, because a new file takes all its space at once.
	NoSync bool

	// Forming is called every ten seconds while this node waits for other controllers to begin a new cluster with, and has
	// done so for FormingAfter (30 s). It may be nil.
	Forming      func()
	FormingAfter time.Duration

	Logger *slog.Logger // discards
}

func (o *Options) setDefaults() {
	if o.HeartbeatTimeout == 0 {
		o.HeartbeatTimeout = time.Second
	}
	if o.RequestTimeout == 0 {
		o.RequestTimeout = 2 * time.Second
	}
	if o.SnapshotThreshold == 0 {
		o.SnapshotThreshold = 4096
	}
	if o.SegmentBytes == 0 && o.NoSync {
		o.SegmentBytes = 64 << 10
	}
	if o.SegmentBytes == 0 {
		o.SegmentBytes = 4 << 20
	}
	if o.RebalanceInterval == 0 {
		o.RebalanceInterval = 300 * time.Second
	}
	if o.FS == nil && o.NoSync {
		o.FS = unsyncedDisk{newDisk()}
	}
	if o.FS == nil {
		o.FS = newDisk()
	}
	if o.FormingAfter == 0 {
		o.FormingAfter = 30 * time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Controller.LocalBroker = o.NodeID
}
