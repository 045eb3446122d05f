package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/stats"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/internal/node/traffic"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DefaultNodeID is the id of a broker whose configuration and data directory name none.
const DefaultNodeID = 1

// Options of a Node. Config is required.
type Options struct {
	Config  *config.Config
	Version string
	Logger  *slog.Logger // nil discards the log
	// Extensions is nil only in a test. The node then has no mirrors, and rejects the settings for S3 and HTTP listeners.
	Extensions Extensions
	// Import converts data directories of Apache Kafka in KRaft mode; Apache Kafka cannot use them afterwards. Without
	// Import, such directories are rejected with an ApacheDirError.
	Import bool
	// Loggers holds the log levels of Logger and of each package's logger. If it is nil, Open creates a registry. If it is
	// set, Logger must either not filter by level, or be the registry's root logger.
	Loggers *loggers.Registry
	// Hurry ends the waits with which [Run] delays a stop (barnabas.shutdown.wait.ms), once it is closed. It may be nil.
	Hurry <-chan struct{}
	// IsInPod says that the node's address disappears when its process ends, as in a pod of Kubernetes. A stop then includes
	// podDrainTime.
	IsInPod bool
	// OnPhase is called when the node enters a phase. It may be nil.
	OnPhase func(Phase)
	// MetricsPort reports on the node as the administration port does. The caller opens and closes it. It may be nil.
	MetricsPort AdminPort
	// Intercept receives the requests of a test broker; see [broker.Options].
	Intercept func(r *network.Request, handle func(*network.Request))
	// Env has the node's network, files and boot id. Only tests set it.
	Env env.Env
	// MemoryBytes replaces the memory limit of the process, unless it is 0. Only tests set it.
	MemoryBytes int64
	// Clock replaces the time by which things expire in a test broker. If nil, the system's is used.
	Clock *clock.Clock
	// Ports has the ports on which a test broker listened before; see [broker.Options].
	Ports map[string]int
	// OptionalHTTP names the HTTP listeners that the operator has not asked for. The node runs without one whose port is in use.
	OptionalHTTP []string
	// ManualChecks is for tests that call the Check method of [Node.Watch] themselves.
	ManualChecks bool
	// ObservesProgress makes the node probe its disks and its peers, and give up its roles while it makes no progress. [Run] sets
	// it. A test broker does without, so that a rule of its test or a breakpoint moves no leader.
	ObservesProgress bool
	// NoSync is for a test broker, whose data need not survive a power failure. The embedded store then does not sync to
	// disk.
	NoSync bool

	scheduler *timeslice.Scheduler // Open sets it, unless the node is simulated
}

// Node is one running process of a cluster: its logs, its metadata store and, unless it is only a controller, its broker
// with all that stands around it.
type Node struct {
	opts      Options
	logger    *slog.Logger
	logs      *log.Manager
	store     store
	broker    *broker.Broker
	http      HTTPListeners
	adminPort AdminPort         // nil if the administration port is off
	initial   *initialEntries   // nil on a node that is only a controller
	tiering   *tiering.Manager  // nil on a node that is only a controller
	objects   objectstore.Store // that of tiering; nil if there is none
	closed    bool
	failed    chan error    // receives the first fatal error; has room for one
	done      chan struct{} // closed by Close

	memory        *mempool.Budget
	cleanerMemory *mempool.Account

	holds topicHolds
	drift atomic.Pointer[drift.Monitor] // that of the broker; the logs read it before there is one

	// These are nil on a node that is only a controller, and do not change once the broker serves.
	services []Service
	watch    *health.Watch    // one of the services
	recorder *stats.Recorder  // another
	traffic  *traffic.Service // another

	cluster *quorumLinks       // connections to the other nodes of an embedded store; nil if there are none
	apache  *apacheControllers // nil unless the controllers are Apache Kafka's
	former  *formerZooKeeper   // nil unless the broker is prepared to leave ZooKeeper

	operatorKeys *keys.Source       // nil if the node has none
	startChanges []audit.OwnChange  // what the start has changed before the audit log was open
	isNew        bool               // no node has run on the data directories before
	defaultAudit *audit.DefaultFile // nil if the node has none
	earlyAudit   *audit.Log         // see newEarlyAudit; nil if the operator has configured a sink
	nextStart    *health.NextStart
	stopWaitOver chan struct{} // closed by Run; see broker.Options
	// abortStart ends the waits of a start that cannot succeed any more.
	abortStart context.CancelCauseFunc

	storeFailed  chan struct{} // is closed when the metadata no longer changes
	storeClosing chan struct{} // is closed when the broker no longer needs the store

	// machineProgress returns the observations of the disks and of the process. It is nil without Options.ObservesProgress.
	machineProgress func() metadata.Progress
	watchesPauses   bool

	producerState *log.ProducerStateConfig // read by all logs
	// serving is nil until the broker serves. Until then, changes of settings are validated against the file.
	serving atomic.Pointer[broker.Broker]

	// These end what has been started. Each may be nil.
	stopAudit      func() // of the controller listener
	stopTools      func() // on the controller listener
	stopBackground func()
	stopObserving  func()
	stopProtection func()
	stopChecks     func() // of the next start
	stopMetrics    func() // of a node that is only a controller
}

// applyDynamicLogSettings passes the dynamic settings for producer id expiration, flushes, the background check and compaction on to package
// log. It is called at startup and after each configuration change.
func (n *Node) applyDynamicLogSettings(c *config.Config) {
	n.producerState.ExpirationMs.Store(c.Broker().Log.ProducerIDExpiration.Milliseconds())
	if n.logs == nil {
		return
	}
	n.logs.SetFlushThreads(c.Broker().RecoveryThreadsPerDir())
	n.logs.SetCheckRate(c.Broker().Log.CheckBytesPerSecond)
	if n.logs.Cleaner() == nil {
		return
	}
	if o := n.cleanerOptions(c, nil); o != nil {
		if err := n.logs.Cleaner().Configure(*o); err != nil {
			n.logger.Error("cannot change the settings of compaction; the old ones stay in force", "err", err)
		}
	}
}

// directoryID returns the id of the first usable data directory, for a new metadata store. The
// store is in that directory, unless metadata.log.dir names another.
func (n *Node) directoryID() protocol.UUID {
	for _, d := range n.logs.Dirs() {
		if d.Err == nil {
			return d.ID
		}
	}
	return protocol.NewUUID()
}

// cleanerOptions returns the options of the log cleaner, or nil if log.cleaner.enable=false.
func (n *Node) cleanerOptions(c *config.Config, logger *slog.Logger) *log.CleanerOptions {
	b := c.Broker()
	if !b.Cleaner.Enable {
		return nil
	}
	memory := n.cleanerMemory
	if c.IsSet("log.cleaner.dedupe.buffer.size") {
		memory = nil
	}
	return &log.CleanerOptions{
		DedupeBufferSize: b.Cleaner.DedupeBufferSize, Memory: memory, Scheduler: n.opts.scheduler,
		Threads: b.Cleaner.Threads, IOBufferSize: b.Cleaner.IOBufferSize,
		MaxBytesPerSecond: b.Cleaner.IOMaxBytesPerSecond, Backoff: b.Cleaner.Backoff, Logger: logger,
	}
}

// nodeID returns the id from the configuration, or else the id that an earlier run stored in a data directory, or else
// DefaultNodeID.
func nodeID(fsys env.FS, b *config.Broker) int32 {
	if id := knownNodeID(fsys, b); id >= 0 {
		return id
	}
	return DefaultNodeID
}

// knownNodeID is like nodeID, but returns -1 instead of DefaultNodeID.
func knownNodeID(fsys env.FS, b *config.Broker) int32 {
	if b.NodeID >= 0 {
		return b.NodeID
	}
	for _, dir := range b.LogDirs {
		if p, err := log.ReadMetaProperties(fsys, dir); err == nil && p.NodeID >= 0 {
			return p.NodeID
		}
	}
	return -1
}

// checkIDIsKnown returns an error if a node has lost its meta.properties, and would have to guess its id. With the default id, or a new
// one from ZooKeeper, it would set its partitions aside, or serve them in the place of another broker. The protectionFile shows that the
// directory has had the file, which old versions of Apache Kafka do not write.
func checkIDIsKnown(fsys env.FS, b *config.Broker) error {
	if knownNodeID(fsys, b) >= 0 {
		return nil
	}
	for _, dir := range b.LogDirs {
		path := filepath.Join(dir, log.MetaPropertiesName)
		_, err := log.ReadMetaProperties(fsys, dir)
		_, unused := fsys.Stat(filepath.Join(dir, protectionName))
		switch {
		case log.IsUnreadable(err):
			return err
		case errors.Is(err, fs.ErrNotExist) && unused == nil && hasPartitions(fsys, []string{dir}):
			return fmt.Errorf("%s is missing, so the id of this node is unknown. Set node.id to the id that it had, by default %d", path, DefaultNodeID)
		}
	}
	return nil
}

// Failed returns a channel that receives a fatal error: the metadata log cannot be written, or no
// data directory is left. The caller then has to close the node and end the process, as Apache's
// broker does.
func (n *Node) Failed() <-chan error { return n.failed }

func (n *Node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// Broker returns the running broker, or nil on a node that is only a controller.
func (n *Node) Broker() *broker.Broker { return n.broker }

// Store returns the metadata store.
func (n *Node) Store() metadata.Store { return n.store }

// NodeID is the broker's id.
func (n *Node) NodeID() int32 { return n.logs.NodeID() }

// Notes returns the remarks about a configuration that the operator should see at startup. On a standalone node, which no
// other broker can join, they include the replication factors that can never be reached.
func Notes(c *config.Config) []config.Note {
	notes := config.Collapse(c.Notes())
	if b := c.Broker(); b.ZooKeeper.Connect != "" || b.Metadata.NoController ||
		slices.ContainsFunc(b.Listeners, func(l config.Listener) bool { return l.Controller }) {
		return notes
	}
	return append(notes, c.NotesAlone()...)
}

// EffectiveConfig formats the configuration for the log message at startup.
func EffectiveConfig(c *config.Config) string {
	return "KafkaConfig values:\n\t" + strings.Join(c.Print(false), "\n\t")
}

// Close stops the broker and records a clean shutdown. If ctx ends first, the next start has to run recovery.
func (n *Node) Close(ctx context.Context) error {
	return n.close(ctx, func() error { return n.logs.Close(ctx) })
}

// Discard is Close for a test broker that removes its data directories next. It does not complete the files of the logs.
func (n *Node) Discard(ctx context.Context) error {
	return n.close(ctx, func() error { return n.logs.Discard() })
}

// podDrainTime is how long a broker in a pod serves its open connections after it has handed over its leaderships.
const podDrainTime = time.Second

// drainConnections gives the clients of a broker in a pod the time to learn the new leaders.
//
// A broker stops within about 100 ms, and its pod's address goes silent right afterwards. A client that has sent nothing since the
// hand-over sees only a closed connection, so it connects again. It would then wait for its whole connection timeout, which is 10 s
// by default. While the broker stays, that client gets NOT_LEADER_OR_FOLLOWER with the new leader instead. A machine that keeps its
// address refuses the connection at once, so a broker there does not wait. Nor does one whose clients have no other broker.
func (n *Node) drainConnections(ctx context.Context) {
	isOtherAndAlive := func(b *metadata.Broker) bool { return b.ID != n.NodeID() && !b.Fenced }
	if n.opts.IsInPod && slices.ContainsFunc(n.store.Image().Brokers(), isOtherAndAlive) {
		_ = pace.Sleep(ctx, podDrainTime) // if ctx has ended, the next steps report that
	}
}

func (n *Node) close(ctx context.Context, closeLogs func() error) error {
	if n.closed {
		return nil
	}
	n.closed = true
	close(n.done)
	n.enter(PhaseStopping)
	select {
	case <-n.storeFailed:
		if n.broker != nil {
			n.broker.Disconnect()
		}
	default:
	}
	if n.stopTools != nil {
		n.stopTools()
	}
	if n.stopAudit != nil {
		n.stopAudit()
	}
	n.earlyAudit.Finish()
	if n.stopChecks != nil {
		n.stopChecks()
	}
	if n.stopBackground != nil {
		n.stopBackground()
	}
	var errs []error
	if n.broker != nil {
		n.http.CloseConsumers(ctx)
		wasReady := n.broker.Ready()
		// HTTP requests in progress still need the broker's connections and coordinators.
		n.broker.StopServing(ctx)
		if wasReady {
			n.drainConnections(ctx)
		}
		n.http.Close()
		errs = append(errs, n.broker.Close(ctx))
	}
	if n.defaultAudit != nil {
		_ = n.defaultAudit.Close() // the log has reported each line that was lost
	}
	if n.stopProtection != nil { // after the hand-over, because it may wait for a disk
		n.stopProtection()
	}
	if n.traffic != nil {
		n.traffic.Close()
	}
	if n.tiering != nil {
		n.tiering.Close()
	}
	if n.logs != nil {
		if n.apache != nil && n.apache.store != nil {
			n.logs.SetBrokerEpoch(n.apache.store.BrokerEpoch())
		}
		errs = append(errs, closeLogs())
	}
	close(n.storeClosing)
	if n.store != nil {
		errs = append(errs, n.store.Close())
	}
	if n.cluster != nil {
		errs = append(errs, n.cluster.close())
	}
	// This comes after the logs, so that an object store that hangs cannot cost the clean shutdown.
	if err := objectstore.AwaitAbandonedCalls(ctx, n.objects); err != nil {
		n.logger.Warn("the node stops although a call to the object store has not ended", "err", err)
	}
	n.opts.scheduler.Close()
	if n.stopObserving != nil {
		n.stopObserving()
	}
	if n.stopMetrics != nil {
		n.stopMetrics()
	}
	if n.adminPort != nil { // last, so that the process counts as alive during a long stop
		_ = n.adminPort.Close()
	}
	return errors.Join(errs...)
}
