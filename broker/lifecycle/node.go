package lifecycle

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Options of a Node.
type Options struct {
	Clustered bool // there may be other brokers
	// Directed means that a controller sends commands to this broker, as in clusters on ZooKeeper.
	Directed  bool
	Logs      *log.Manager
	Features  []metadata.FeatureRange    // supported by this broker
	Endpoints func() []metadata.Endpoint // the advertised addresses
	Ready     func() bool                // whether the broker serves clients
	// Connect opens a connection to the inter-broker listener of another broker.
	Connect func(ctx context.Context, broker int32) (PeerConnection, error)
	// HasSession is the lease of a broker that is directed: it reports whether its session with ZooKeeper is certainly alive.
	HasSession func() bool
	// LookupHost returns the addresses of a DNS name.
	LookupHost func(ctx context.Context, name string) ([]string, error)
	// WaitOver is closed when a stop must no longer wait for the controller's permission. It may be nil.
	WaitOver <-chan struct{}
	// MayElectUnclean reports whether a controller may make an unclean election for a topic. It is required with Observer.
	MayElectUnclean func(image *metadata.Image, topic string) bool
	// Observer is nil if the broker does not observe its progress.
	Observer *Observer
	// Scheduler lets waiting requests in while a log is copied to another data directory. It may be nil.
	Scheduler *timeslice.Scheduler
}

// Node is this broker as a member of the cluster.
type Node struct {
	*request.Context
	opts        Options
	moves       *dirMoves
	incarnation protocol.UUID
	epoch       atomic.Int64 // epoch of the registration
	// heartbeats is held for reading during each heartbeat, and guards wantsShutdown. So no earlier heartbeat arrives after the
	// request to shut down. Apache Kafka's controller would unfence the stopped broker for it.
	heartbeats    sync.RWMutex
	wantsShutdown bool // the broker is stopping, and is handing over or has handed over its leaderships
	// dirsAssigned is the last metadata image in which AssignDirs found every replica's directory recorded correctly. It is
	// nil if AssignDirs has to check the replicas again, for example after one was moved.
	dirsAssigned atomic.Pointer[metadata.Image]
	// logsListed is the last image in which unlistedLogs found nothing.
	logsListed atomic.Pointer[metadata.Image]
	// isWithdrawing is true from the first check of a withdrawal until the disks work again.
	isWithdrawing atomic.Bool
	// directionEnded is true once the cluster has left ZooKeeper.
	directionEnded atomic.Bool
	lease          lease
	observed       observations
	verdict        atomic.Int32 // see noteVerdict
	// verdictOfSurvey is nil until the broker has been cut off; see watchStanding.
	verdictOfSurvey atomic.Pointer[standing]
	// peerReport is nil unless the broker is cut off and fenced; see renewPeerReport.
	peerReport atomic.Pointer[peerReport]
	wg         sync.WaitGroup
}

// New returns a node that is not registered yet.
func New(c *request.Context, opts Options) *Node {
	n := &Node{Context: c, opts: opts, incarnation: protocol.NewUUID()}
	n.moves = newDirMoves(n, cmp.Or(c.Config().Broker().Replication.AlterLogDirsThreads, len(c.Config().Broker().LogDirs)))
	return n
}

// IsDirected reports whether a controller sends commands to this broker now.
func (n *Node) IsDirected() bool { return n.opts.Directed && !n.directionEnded.Load() }

// EndDirection makes the node continue its registration in ZooKeeper, which has this epoch, at the controllers.
func (n *Node) EndDirection(epoch int64) {
	n.epoch.Store(epoch)
	n.opts.Logs.SetBrokerEpoch(epoch)
	n.directionEnded.Store(true)
}

// MoveReplica moves a replica of this broker to another data directory (KIP-113).
func (n *Node) MoveReplica(tp protocol.TopicPartition, dir string) error {
	return n.moves.start(tp, dir)
}

// ResumeMoves restarts the moves that the previous process did not finish.
func (n *Node) ResumeMoves() { n.moves.restartUnfinished() }

// StartWantedMoves begins the moves that were requested before this broker hosted the replicas. The broker calls it after
// it has created replicas.
func (n *Node) StartWantedMoves() { n.moves.startPendingMoves() }

// Wait waits until the goroutines of the node have ended. The caller cancels the context of the broker first.
func (n *Node) Wait() { n.wg.Wait() }

// MayBeInSync reports whether a broker may be in an ISR: it is unfenced, is not shutting down, and epoch is the epoch of
// its current registration.
func (n *Node) MayBeInSync(id int32, epoch int64) bool {
	broker := n.Image().Broker(id)
	return broker != nil && !broker.Fenced && !broker.InControlledShutdown && (broker.Epoch == epoch || broker.Epoch == metadata.UnknownEpoch)
}

// KeepDeletedLogs keeps the logs of topics that were deleted while this broker was down, and of those that have come back under
// another name. It must come before the replicas are started.
func (n *Node) KeepDeletedLogs(image *metadata.Image) {
	var deleted []protocol.TopicPartition
	for l := range n.opts.Logs.Logs() {
		live := image.TopicByID(l.TopicID())
		if image.KeepsLogsOf(l.TopicID()) && (live == nil || live.Name != l.Partition().Topic) {
			deleted = append(deleted, l.Partition())
		}
	}
	if len(deleted) == 0 {
		return
	}
	if err := n.opts.Logs.Keep(deleted...); err != nil {
		n.Logger.Error("cannot keep the logs of deleted topics", "partitions", len(deleted), "err", err)
	}
}

// SetAsideStrays takes logs out of service if the metadata has no replica of their partition on this broker. It renames
// them and keeps their files, which may be the last copy of the records.
func (n *Node) SetAsideStrays(image *metadata.Image) {
	var strays []*log.Log
	for l := range n.opts.Logs.Logs() {
		if p := image.Partition(l.Partition()); p == nil || !p.HasReplica(n.NodeID) {
			strays = append(strays, l)
		}
	}
	n.SetAside(strays)
}

// SetAside renames logs that no replica uses, and keeps their files.
func (n *Node) SetAside(strays []*log.Log) {
	for _, l := range strays {
		n.Logger.Warn("setting aside a log that the metadata does not know", "topic", l.Partition().Topic,
			"partition", l.Partition().Partition, "dir", l.Dir())
		if err := n.opts.Logs.MarkStray(l.Partition()); err != nil {
			n.Logger.Error("cannot set a log aside", "dir", l.Dir(), "err", err)
		}
	}
	// A start takes a partition that is in this checkpoint and has no log for a lost one, and keeps it offline. That would hit
	// a new topic of the same name.
	if len(strays) > 0 {
		n.opts.Logs.RunWatermarkCheckpoint()
	}
}
