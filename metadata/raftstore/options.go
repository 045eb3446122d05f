package raftstore

import (
	"context"
	"log/slog"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DirName is the name of the store's directory within metadata.log.dir.
//
// Apache Kafka must be able to open our data directories. It fails to start if a directory name does not have the form
// topic-partition, and it would load a directory with such a name as a partition. It skips only directories of the topic
// __cluster_metadata. Its own metadata log is partition 0 of that topic, so ours is partition 1.
const DirName = "__cluster_metadata-1"

const defaultSegmentBytes = 4 << 20

// Options configure a Store. Unless a field is required, its zero value selects the default, which is given after the
// semicolon.
type Options struct {
	// Dir is the directory of the store. It is created if it does not exist. Required.
	Dir    string
	NodeID int32
	// DirectoryID is the id that a new store gets; an existing store keeps its own. It is part of the node's name in Raft,
	// so that a node whose disk was wiped cannot vote under its old identity.
	DirectoryID protocol.UUID
	// ClusterID is the id that the cluster must have, and the id of a new cluster. If it is empty, any cluster id is
	// accepted, and a new cluster gets NewClusterID, or else a random id.
	ClusterID, NewClusterID string
	// Initial returns the records that a new cluster starts with, in addition to the cluster id. Initial may be nil. It is
	// called whenever the store has no cluster yet, so the next start may call it again. If it fails, Open fails.
	Initial func() ([]metadata.Record, error)
	// InitialFeatures returns the feature levels of a new cluster for which Initial has no records. It may be nil.
	InitialFeatures func() ([]metadata.Record, error)
	// InitialSecrets returns the records with secrets, such as the first SCRAM users, of a new cluster for which Initial has no records.
	// If the operator has configured a key, they are encrypted before they are stored. InitialSecrets may be nil.
	InitialSecrets func() ([]metadata.Record, error)
	// Inherited returns a description of the metadata that Initial imports from Apache Kafka. If there is no such metadata,
	// the function is nil or returns nil. It is called when a node with a Network has no cluster yet. If several voters have
	// such metadata, the one with the newest creates the new cluster.
	Inherited func() (*Inherited, error)
	// ContinuesLog is true if Inherited describes a metadata log of Apache Kafka. The image versions and controller epochs of
	// the new cluster then continue the offsets and epochs of that log; see origin.go.
	ContinuesLog bool
	// Founders, if set, are the voters that create a new cluster together, and must include this node. The cluster continues the versions
	// and epochs of Inherited, as with ContinuesLog. All founders must be given the same Founders, Initial and Inherited. A node that has
	// lost its store must not be given them again.
	Founders []Founder
	// NewestLevel is the highest level of the metadata format that this node can read. A cluster that this node creates starts at that
	// level. The default is [metadata.NewestLevel]; only tests set another.
	NewestLevel metadata.Level

	// Controller configures the controller. Its LocalBroker is set to NodeID.
	Controller controller.Options
	// RebalanceInterval is how often the controller elects preferred leaders and looks for partitions without a leader
	// (leader.imbalance.check.interval.seconds); 300 s.
	RebalanceInterval time.Duration
	// NoRebalance turns the election of preferred leaders off (auto.leader.rebalance.enable=false).
	NoRebalance bool

	// Network connects this node with others. nil means that there are none.
	Network Network
	// OnMembers is told whether this node is the only member of Raft: before Open returns, and after each change. It may be nil.
	OnMembers func(isAlone bool)
	// Address is the host and port at which other nodes reach this one through Network. It is empty for a node that does
	// not vote and accepts no connections; parked_conns.go says how others reach it.
	Address string
	// Voters are the nodes that keep the metadata, including this node if it is one of them. The list applies only until
	// this node has joined a cluster; after that, the log defines the voters.
	Voters []Voter
	// InitialVoters are the voters that bootstrap a new cluster. The default is Voters. If InitialVoters is set, a node with an empty
	// store also asks Voters whether a cluster exists already, but does not wait for their responses.
	InitialVoters []Voter
	// JoinOnly keeps a node with an empty store from creating a new cluster. The node waits until it can join an existing one.
	JoinOnly bool
	// Resolve returns at least one address for Network.Dial: the given one, or name/IP:port for each of several machines that
	// share its host name. It may be nil.
	Resolve func(ctx context.Context, address string) []string
	// Votes is true if this node wants to vote.
	Votes bool
	// IsRefused reports whether the machine at an address, a host and a port, refuses a connection. If it is nil, a node that has
	// crashed is noticed only by timeouts. See crash.go.
	IsRefused func(ctx context.Context, address string) bool
	// IsOverloaded reports whether the machine is short of processors; see observer_pacing.go. It may be nil.
	IsOverloaded func() bool
	// BrokerListener is the name of the listener on which brokers connect to each other.
	BrokerListener string
	// RequestTimeout is the timeout for Raft's requests to other nodes; 2 s.
	RequestTimeout time.Duration

	// HeartbeatTimeout is Raft's heartbeat timeout and election timeout; 1 s. A node that is alone does not wait for it.
	HeartbeatTimeout time.Duration
	// SnapshotThreshold is the number of entries after which a snapshot is taken; 4096.
	SnapshotThreshold uint64
	// SegmentBytes is the size of a file of the log; 4 MiB.
	SegmentBytes int
	// FS is the file system for the log, Raft's state and the snapshots; the real disk.
	FS log.FS
	// NoSync is for test brokers: the log and Raft's state are written without syncing, so a power cut may damage them.
	NoSync bool

	// Progress reports whether this node's disks and process make progress. It must not block. If it is nil, the node takes no part in the
	// detection of half-broken voters: it does not ping or check the voters, and never steps down as the leader for lack of progress; see
	// voters.go.
	Progress func() metadata.Progress

	// StartProblems returns [metadata.NodeKeys.StartProblems]. It may be nil.
	StartProblems func(context.Context) []string

	// ScanAudit serves [Store.ScanAuditOf] of other nodes. It may be nil.
	ScanAudit func(ctx context.Context, request []byte) (page []byte, err error)
	// OnRemoval is called on the leader when it removes a node from Raft, or a node's earlier disk. It must not block, and may be nil.
	OnRemoval func(node int32)

	Logger *slog.Logger // nil discards the output
}

func (o *Options) setDefaults() {
	if o.NewestLevel == 0 {
		o.NewestLevel = metadata.NewestLevel
	}
	if o.HeartbeatTimeout == 0 {
		o.HeartbeatTimeout = time.Second
	}
	if o.RequestTimeout == 0 {
		o.RequestTimeout = 2 * time.Second
	}
	if o.SnapshotThreshold == 0 {
		o.SnapshotThreshold = 4096
	}
	if o.SegmentBytes == 0 {
		o.SegmentBytes = defaultSegmentBytes
	}
	if o.RebalanceInterval == 0 {
		o.RebalanceInterval = 300 * time.Second
	}
	o.FS = env.OrOS(o.FS)
	if o.NoSync {
		o.FS = unsyncedFS{o.FS}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Controller.LocalBroker = o.NodeID
}
