package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/backlog"
	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/lifecycle"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/broker/tenants"
	"github.com/barnabas-broker/barnabas/broker/tracking"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/broker/usage"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Options of a Broker. Config, Logs and Store are required. The caller closes Logs and Store after the broker.
type Options struct {
	NodeID        int32
	HostName      string               // advertised if a listener has no host name
	HostLoopbacks []netip.Addr         // the loopback addresses of the host's name, which a node that is local by default binds too
	Config        *config.Config       // the static configuration; dynamic settings come from Store
	Logs          *log.Manager         // already open
	Store         metadata.Store       // already open
	Clustered     bool                 // true unless this broker runs standalone
	Authorizer    acl.Authorizer       // if nil, the authorizer that Config specifies is used
	Version       string               // this program's version, for the log and metrics
	Logger        *slog.Logger         // if nil, log output is discarded
	Loggers       *loggers.Registry    // the log levels of Logger and its children; if nil, a new registry is used
	OnConfig      func(*config.Config) // called when dynamic configuration changed; must not block
	OnServing     func(*Broker)        // called before the first client is let in
	// TopicOverrides returns the settings of a topic, with the retention that the node holds after a recovery of the quorum. It may be
	// nil, and must not block.
	TopicOverrides func(image *metadata.Image, topic string) map[string]string
	// ReservedFiles is how many file descriptors the other parts of the process need, such as HTTP listeners.
	ReservedFiles int
	// RemoveKnownSchemas asks the schema registry about the schema ids of produced records; see package produce. It is
	// required if a topic validates schemas.
	RemoveKnownSchemas func(ctx context.Context, subject string, ids map[schemaid.Name]bool) error
	// FormerOffsets is nil unless the broker is prepared to leave ZooKeeper.
	FormerOffsets group.FormerOffsets
	// StopWaitOver is closed when a stop must no longer wait for the controller's permission. It may be nil.
	StopWaitOver <-chan struct{}
	// Progress returns the observations of the node's disks and process. If it is nil, the broker reports no progress, and is never
	// demoted.
	Progress func() metadata.Progress
	// Intercept is for tests. It gets every request of an authenticated client in place of the API's handler, which it may
	// call.
	Intercept func(r *network.Request, handle func(*network.Request))
	// Clock is for tests that advance time. Logs must use the same clock.
	Clock *clock.Clock
	// Ports is for tests that start a broker again on the ports that the system chose before. It has the ports of listeners
	// that are configured with port 0, by listener name.
	Ports map[string]int
	// DefaultAudit is the default file of the audit log, or nil. The broker closes it.
	DefaultAudit *audit.DefaultFile
	// IsNew is true if no node has run on the data directories before.
	IsNew bool
	// NoSync is for tests: the broker does not sync its own files.
	NoSync bool
	// Env has the network on which the broker listens and connects to others.
	Env env.Env
	// Memory is the budget of the node; nil for one of the broker's own.
	Memory *mempool.Budget
	// Scheduler lets waiting requests in between the steps of busy work. It may be nil.
	Scheduler *timeslice.Scheduler
	// ScramPepper is a secret for fake SCRAM salts. For a user that does not exist, the broker sends a fake salt, so that
	// clients cannot find out which users exist. The salt is derived from delegation.token.secret.key or, if that is not set,
	// from ScramPepper. ScramPepper should stay the same across restarts, because real salts do too. The default is random.
	ScramPepper auth.Secret
}

// Broker is a broker. It connects the parts and holds no logic of an API itself.
//
// Its life has four steps: [Open], [Broker.Start], [Broker.StopServing] and [Broker.Close]. What stands around the broker,
// such as an HTTP listener, is opened between the first two and closed between the last two.
type Broker struct {
	*handlers

	// Constant after Start.
	opts       Options
	opened     time.Time
	atOpen     *config.Config     // opts.Config with the dynamic settings that the listeners were opened with
	cancel     context.CancelFunc // cancels b.Ctx, the context of the broker's background work
	logs       *log.Manager
	secret     *interbroker.Secret // secret of the cluster; nil if this broker does not use one
	peers      *brokerclient.Pool
	offsets    *brokerclient.OffsetSearcher
	epochs     *leaderEpochs
	backlogs   *backlog.Finder
	lagEnds    endOffsetCache
	groups     *group.Coordinator
	listeners  []*listener
	security   *security.Manager
	node       *lifecycle.Node
	cluster    *lifecycle.ClusterMetrics
	auditTopic *auditTopic // nil without barnabas.audit.topic
	usage      *usage.Ledger
	cpu        cpuMeter
	drift      *drift.Monitor
	tenants    *tenants.Monitor
	review     *tracking.Review
	budget     *limit.Budget // for the state of all coordinators

	stopCoverage func() // ends watchCoverage; nil without an audit log
	auditScanner *audit.Scanner

	backFromCrash time.Time // when the broker began to serve after an unclean shutdown; zero after a clean one

	monitors sync.WaitGroup // counts the goroutines that run drift, tenants, survey and the log of requests

	live atomic.Pointer[config.Config] // the static configuration with the dynamic settings applied on top
	// droppedAt is the version of the last image in which the broker was fenced, demoted or newly registered. caughtUpAt is that of an image
	// in which all its replicas were in sync. See ReplicasBehind.
	droppedAt, caughtUpAt atomic.Int64
	ready                 atomic.Bool
	// mustReconcile is true from EndDirection until the next image is applied.
	mustReconcile atomic.Bool
	// highestDurability is the highest log.Durability that a topic has set for itself; see stateTopics.
	highestDurability atomic.Uint32

	unsubscribe []func() // ends the subscriptions to the metadata
	stopServing sync.Once

	newestImage atomic.Pointer[metadata.Image] // of the last applyChange; the store publishes it only afterwards
}

// ErrClosing is the error for work that is requested while the broker shuts down.
var ErrClosing = errors.New("the broker is shutting down")

// groupConfig returns the configuration of the group coordinator.
func (b *Broker) groupConfig() group.Config {
	c := b.opts.Config.Broker()
	var topicRetention func(string) time.Duration
	if !b.opts.Config.IsChosen("offsets.retention.minutes") {
		topicRetention = b.longestRecordAge
	}
	return group.Config{
		Tenants:                       b.tenants,
		IsTenantFull:                  b.tenants.IsFull,
		TopicRetention:                topicRetention,
		MinSessionTimeout:             c.Group.MinSessionTimeout,
		MaxSessionTimeout:             c.Group.MaxSessionTimeout,
		InitialRebalanceDelay:         c.Group.InitialRebalanceDelay,
		MaxSize:                       c.Group.MaxSize,
		ConsumerMaxSize:               c.Group.ConsumerMaxSize,
		ConsumerAssignors:             c.Group.ConsumerAssignors,
		ConsumerMigration:             group.MigrationPolicy(c.Group.ConsumerMigrationPolicy),
		ShareMaxSize:                  c.Group.ShareMaxSize,
		StreamsMaxSize:                c.Group.StreamsMaxSize,
		StreamsDescriptions:           c.Group.StreamsDescriptions,
		OffsetMetadataMaxBytes:        c.Group.OffsetMetadataMaxBytes,
		OffsetsCommitTimeout:          c.Group.OffsetsCommitTimeout,
		OffsetsRetention:              c.Group.OffsetsRetention,
		ExpiryTime:                    b.logs.ExpiryTime,
		OffsetsRetentionFloor:         func() time.Duration { return b.drift.Report().Floor.Offsets },
		OffsetsRetentionCheckInterval: c.Group.OffsetsRetentionCheckInterval,
		OffsetsTopicCodec:             protocol.Codec(c.Group.OffsetsTopicCompressionCodec),
		Topics:                        func() group.Topics { return group.AllTopics(b.Context) },
		Image:                         b.newestImage.Load,
		TopicIDs:                      b.directed == nil,
		TopicIDsInMemoryOnly:          c.Group.OffsetsMaxRecordVersion < 4,
		HasHadMirror:                  func() bool { return b.Image().LowestProducerID() > 0 },
		IsMirrored: func(topic string) bool {
			t := b.Image().Topic(topic)
			return t != nil && t.Mirror != nil && t.Mirror.Mirror != ""
		},
		Settings: func(id string) group.GroupSettings {
			s := b.GroupSettings(id)
			return group.GroupSettings{ConsumerSessionTimeout: s.ConsumerSessionTimeout, ConsumerHeartbeatInterval: s.ConsumerHeartbeatInterval,
				ShareSessionTimeout: s.ShareSessionTimeout, ShareHeartbeatInterval: s.ShareHeartbeatInterval,
				StreamsSessionTimeout: s.StreamsSessionTimeout, StreamsHeartbeatInterval: s.StreamsHeartbeatInterval,
				StreamsTaskOffsetInterval: s.StreamsTaskOffsetInterval, StreamsRecoveryLag: s.StreamsRecoveryLag,
				StreamsInitialDelay: s.StreamsInitialDelay, StreamsStandbys: s.StreamsStandbys, StreamsTags: s.StreamsTags,
				ConsumerAssignmentInterval: s.ConsumerAssignmentInterval, ShareAssignmentInterval: s.ShareAssignmentInterval,
				StreamsAssignmentInterval: s.StreamsAssignmentInterval}
		},
	}
}

func (b *Broker) transactionConfig(c *config.Broker) txn.Config {
	return txn.Config{
		LowestProducerID:      func() int64 { return b.Image().LowestProducerID() },
		MaxTimeout:            c.Transaction.MaxTimeout,
		ExpiryTime:            b.logs.ExpiryTime,
		IDExpiration:          c.Transaction.IDExpiration,
		AbortTimedOutInterval: c.Transaction.AbortTimedOutInterval,
		RemoveExpiredInterval: c.Transaction.RemoveExpiredInterval,
	}
}

// InterBroker returns the dialer with which this broker connects to other brokers, using the current settings. It returns
// nil on a standalone broker.
func (b *Broker) InterBroker() *interbroker.Dialer { return b.peers.Dialer() }

// Tenants returns the prefixes that have rules, with what they use.
func (b *Broker) Tenants() []tenant.Status { return b.tenants.Statuses() }

// CheckSecurity returns an error if this broker could not use the TLS and SASL settings of a changed configuration.
func (b *Broker) CheckSecurity(next *config.Config) error { return b.security.Check(next) }

// applyChange applies a metadata change to the broker's own configuration first, then to the replicas and the coordinators.
func (b *Broker) applyChange(d *metadata.Delta, image *metadata.Image) {
	b.newestImage.Store(image)
	b.noteDeletedTopics(d)
	if b.directed == nil { // with ZooKeeper, a broker can stay in an ISR although it has restarted
		b.epochs.clean.apply(d)
	}
	if mustCatchUp(d.Before.Broker(b.NodeID), image.Broker(b.NodeID)) {
		b.droppedAt.Store(image.Version())
	}
	b.applyBrokerConfig(d, image)
	b.drift.Apply(d, image)
	b.warnOfUnauditedTopics(d)
	b.telemetry.Apply(d, image)
	if b.tenants.Apply(image) && b.opts.Store.Supports(metadata.TenantRules) != nil {
		b.Logger.Warn("while nodes of Apache Kafka can join the cluster, topics are not checked against the rules for tenants", "key", tenant.RulesKey)
	}
	b.updates.update(d, image)
}

// applyToReplicas is the part of applyChange that may wait for a data disk.
func (b *Broker) applyToReplicas(d *metadata.Delta, image *metadata.Image) {
	first := d.Before.Version() == 0 && !b.ready.Load()
	if first {
		b.node.KeepDeletedLogs(image)
	}
	b.applyDeltaToLocalReplicas(d, image)
	if first {
		b.node.SetAsideStrays(image)
		b.node.ResumeMoves()
		b.logs.ReleaseKept()
	}
	b.applyToCoordinators(d, image) // a coordinator needs the replicas of the same change
	b.mustReconcile.Store(false)
}

// noteDeletedTopics updates the set of recently deleted topic names, request.Context.Deleted.
func (b *Broker) noteDeletedTopics(d *metadata.Delta) {
	for _, t := range d.TopicsDeleted {
		b.Deleted.Add(t.Name)
		b.Creators.Delete(t.ID)
	}
	for _, t := range d.TopicsCreated {
		b.Deleted.Remove(t.Name)
	}
}

// topicCoordinator is a coordinator that keeps its state in an internal topic. The leader of a partition of that topic
// coordinates the groups or transactions whose state is stored in the partition.
type topicCoordinator interface {
	SetTakenOver(partition int32, isTakenOver bool)
	BecomeLeader(partition, leaderEpoch int32)
	Resign(partition, leaderEpoch int32)
	WaitLoaded(context.Context) error
}

// coordinatorOf returns the coordinator that keeps its state in a topic, or nil.
func (b *Broker) coordinatorOf(topic string) topicCoordinator {
	switch topic {
	case group.OffsetsTopic:
		return b.groups
	case txn.StateTopic:
		return b.transactions.Coordinator()
	case sharestate.Topic:
		return b.shares.Coordinator()
	}
	return nil
}

// applyDeletions reports to the coordinators which topics are gone for good, can come back, or have come back.
func (b *Broker) applyDeletions(d *metadata.Delta) {
	var gone []group.Topic
	kept := map[string]protocol.UUID{}
	for _, t := range d.TopicsDeleted {
		switch c := b.coordinatorOf(t.Name); {
		case c != nil:
			for n := range t.Partitions { // with ZooKeeper, applyControllerCommands has resigned already; doing it again is harmless
				c.Resign(int32(n), -1)
			}
		case d.Keeps(t):
			kept[t.Name] = t.ID
		default:
			gone = append(gone, group.Topic{Name: t.Name, ID: t.GivenID()})
		}
	}
	for _, id := range d.TopicsForgotten() {
		gone = append(gone, group.Topic{ID: id}) // another topic may have the name
	}
	if len(gone) > 0 {
		b.groups.TopicsDeleted(gone)
		ids := make([]protocol.UUID, len(gone))
		for i := range gone {
			ids[i] = gone[i].ID
		}
		b.shares.TopicsDeleted(ids)
	}
	hasUndeleted := false
	for _, t := range d.TopicsCreated {
		if t.Mirror != nil || t.UndeletedEpoch > 0 {
			b.groups.TopicRestored(t.ID)
		}
		hasUndeleted = hasUndeleted || t.UndeletedEpoch > 0
	}
	if len(kept) > 0 || hasUndeleted {
		b.groups.TopicsKept(kept)
	}
}

// applyToCoordinators reports to the coordinators which partitions of their topics this broker leads now.
func (b *Broker) applyToCoordinators(d *metadata.Delta, image *metadata.Image) {
	b.applyDeletions(d)
	for _, p := range d.Partitions {
		if c := b.coordinatorOf(p.Topic.Name); c != nil && len(p.After.Replicas) > 0 {
			c.SetTakenOver(p.Partition, p.After.Replicas[0] != b.NodeID)
		}
	}
	if b.node.IsDirected() || b.mustReconcile.Load() {
		return // with ZooKeeper, applyControllerCommands has already notified the coordinators
	}
	for _, p := range d.Partitions {
		if c := b.coordinatorOf(p.Topic.Name); c != nil && p.LeaderChanged() {
			before := int32(-1)
			if p.Before != nil {
				before = p.Before.LeaderEpoch
			}
			notifyCoordinatorOfLeader(c, p.Partition, before, p.After, b.NodeID)
		}
	}
}

// notifyCoordinatorOfLeader reports to a coordinator which broker leads one of its partitions now. before is the leader epoch that was
// known until now, -1 if none was.
//
// A broker that was cut off learns of several changes at once. If the leader epoch rose by more than one, another broker
// may have led the partition in between. Then the state in memory is out of date, and the coordinator loads the partition
// again.
func notifyCoordinatorOfLeader(c topicCoordinator, partition, before int32, now *metadata.Partition, nodeID int32) {
	if now.Leader != nodeID {
		c.Resign(partition, now.LeaderEpoch)
		return
	}
	if before >= 0 && now.LeaderEpoch > before+1 {
		c.Resign(partition, -1)
	}
	c.BecomeLeader(partition, now.LeaderEpoch)
}

// applyBrokerConfig applies changed dynamic settings of this broker.
func (b *Broker) applyBrokerConfig(d *metadata.Delta, image *metadata.Image) {
	changed := d.Before.Version() == 0 && b.atOpen != b.opts.Config // the settings may have been deleted since
	for _, r := range d.Configs {
		changed = changed || (d.ReconfiguresBrokers(r) && (r.Name == "" || r.Name == b.nodeName()))
	}
	if !changed {
		return
	}
	next, notes := b.opts.Config.WithDynamic(image.Config(metadata.BrokerResource, b.nodeName()), image.Config(metadata.BrokerResource, ""))
	for _, n := range notes {
		b.Logger.Warn("ignored a dynamic setting", "key", n.Setting.Name, "reason", n.Message)
	}
	b.live.Store(next)
	b.logs.Cordon(next.CordonedDirs())
	b.Sockets.Configure(socketServerSettings(next))
	b.security.Configure(next)
	if err := b.peers.Configure(next); err != nil {
		b.Logger.Error("changed settings of TLS or SASL are invalid; connections to other brokers keep the old ones", "err", err)
	}
	if b.opts.OnConfig != nil {
		b.opts.OnConfig(next)
	}
}

func (b *Broker) nodeName() string { return fmt.Sprint(b.NodeID) }

// Ready reports whether the broker serves clients.
func (b *Broker) Ready() bool { return b.ready.Load() }

// Absence returns why the cluster cannot count on this broker although it serves clients, or "": it is fenced, or probably is.
func (b *Broker) Absence() string { return b.node.Absence() }

// ReplicasBehind returns how many of this broker's replicas are not in sync. Once the count has reached 0, it stays 0 until the broker is
// fenced, demoted or restarted. Its purpose is to signal to a rolling update when to continue, not to monitor replication.
func (b *Broker) ReplicasBehind() int {
	if !b.opts.Clustered || b.caughtUpAt.Load() > b.droppedAt.Load() {
		return 0
	}
	image := b.Image()
	n := countOutOfSyncReplicas(image, b.NodeID)
	if n == 0 && b.ready.Load() {
		b.caughtUpAt.Store(image.Version())
	}
	return n
}

// mustCatchUp reports whether a broker with these two successive registrations, which may be nil, can have been dropped from its ISRs.
// A broker with a full disk stays ready, because the repair can be a rolling update that adds a broker.
func mustCatchUp(before, now *metadata.Broker) bool {
	if before == nil || now == nil || now.Fenced || now.Epoch != before.Epoch {
		return true
	}
	return now.Demotion != nil && now.Demotion.Cause != metadata.CauseFullDisk
}

// countOutOfSyncReplicas counts replicas of a broker that are not in sync and have a leader to copy from.
func countOutOfSyncReplicas(image *metadata.Image, broker int32) (n int) {
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.Leader != metadata.NoLeader && p.HasReplica(broker) && !p.InISR(broker) {
				n++
			}
		}
	}
	return n
}

// advertisedEndpoints returns the advertised addresses of this broker.
func (b *Broker) advertisedEndpoints() []metadata.Endpoint {
	var all []metadata.Endpoint
	for _, l := range b.listeners {
		if l.cfg.Advertised {
			all = append(all, metadata.Endpoint{Name: l.name, Host: l.advertisedHost, Port: int32(l.advertisedPort),
				SecurityProtocol: metadata.SecurityProtocol(l.cfg.Protocol)})
		}
	}
	return all
}

// Listener is an open listener.
type Listener struct {
	config.Listener
	Address    string // host:port on which it listens
	Advertised string // host:port that is advertised to clients; "" if the listener is not advertised
}

// Listeners returns the open listeners in the order of the configuration.
func (b *Broker) Listeners() []Listener {
	var all []Listener
	for _, l := range b.listeners {
		open := Listener{Listener: l.cfg, Address: l.Addr().String()}
		if l.cfg.Advertised {
			open.Advertised = net.JoinHostPort(l.advertisedHost, strconv.Itoa(l.advertisedPort))
		}
		all = append(all, open)
	}
	return all
}

// Addresses returns the actual address of each listener, by listener name.
func (b *Broker) Addresses() map[string]string {
	addresses := map[string]string{}
	for _, l := range b.listeners {
		addresses[l.name] = l.Addr().String()
	}
	return addresses
}
