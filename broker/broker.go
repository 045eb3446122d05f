package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/fetch"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/lifecycle"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/produce"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/broker/telemetry"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/clock"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/drift"
	"github.com/barnabas-broker/barnabas/internal/health"
	"github.com/barnabas-broker/barnabas/internal/loggers"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// Options of a Broker. Config, Logs and Store are required. The caller closes Logs and Store after the broker.
type Options struct {
	NodeID    int32
	HostName  string         // advertised if a listener has no host name
	Config    *config.Config // the static configuration; dynamic settings come from Store
	Logs      *log.Manager   // already open
	Store     metadata.Store // already open
	Clustered bool           // true unless this broker runs standalone
	// ApacheControllers is true if the cluster's controllers run Apache Kafka in KRaft mode. Other brokers of the cluster
	// may then run Apache Kafka too.
	ApacheControllers bool
	Authorizer        acl.Authorizer       // if nil, the authorizer that Config specifies is used
	Version           string               // this program's version, for the log and metrics
	Logger            *slog.Logger         // if nil, log output is discarded
	Loggers           *loggers.Registry    // the log levels of Logger and its children; if nil, a new registry is used
	OnConfig          func(*config.Config) // called when dynamic configuration changed; must not block
	OnServing         func(*Broker)        // called before the first client is let in
	// Intercept is for tests. It gets every request of an authenticated client in place of the API's handler, which it may
	// call.
	Intercept func(r *network.Request, handle func(*network.Request))
	// Clock is for tests that advance time. Logs must use the same clock.
	Clock *clock.Clock
	// Ports is for tests that start a broker again on the ports that the system chose before. It has the ports of listeners
	// that are configured with port 0, by listener name.
	Ports map[string]int
	// ScramPepper is a secret for fake SCRAM salts. For a user that does not exist, the broker sends a fake salt, so that
	// clients cannot tell which users exist. The salt is derived from delegation.token.secret.key or, if that is not set,
	// from ScramPepper. ScramPepper should stay the same across restarts, because real salts do too. The default is random.
	ScramPepper auth.Secret
}

// Broker is a running broker. It connects the parts and holds no logic of an API itself.
type Broker struct {
	*handlers

	// Constant after Start.
	opts       Options
	cancel     context.CancelFunc // cancels b.Done, the context of the broker's background work
	logs       *log.Manager
	secret     *interbroker.Secret // secret of the cluster; nil if this broker does not use one
	peers      *brokerclient.Pool
	offsets    *brokerclient.OffsetSearcher
	lagEnds    endOffsetCache
	groups     *group.Coordinator
	listeners  []*listener
	http       httpListeners
	security   *security.Manager
	node       *lifecycle.Node
	cluster    *ClusterMetrics
	auditTopic *auditTopic // nil without barnabas.audit.topic
	processor  cpuMeter
	drift      *drift.Monitor
	incidents  *health.Watch

	comparing sync.WaitGroup // counts the goroutine that runs drift

	live     atomic.Pointer[config.Config] // the static configuration with the dynamic settings applied on top
	caughtUp atomic.Bool                   // set once all replicas on this broker have been in sync; see Behind
	ready    atomic.Bool
	// highestDurability is the highest log.Durability that a topic has set for itself; see stateTopics.
	highestDurability atomic.Uint32

	cancelWatch  func()
	cancelWatch2 func()
	cancelWatch3 func()
}

// otherFiles is the number of file descriptors that the broker needs in addition to segments and clients: for the metadata
// store, checkpoints, the administration port, and key and certificate files.
const otherFiles = 96

// ErrClosing is the error for work that is requested while the broker shuts down.
var ErrClosing = errors.New("the broker is shutting down")

// Start starts a broker: it registers with the metadata store, becomes leader or follower of its partitions as the metadata
// says, and loads the coordinators' partitions. It accepts connections last, so that every client that can connect is
// served.
func Start(ctx context.Context, opts Options) (_ *Broker, err error) {
	if opts.Authorizer == nil {
		if opts.Authorizer, err = NewAuthorizer(opts.Config.Broker().Authorization); err != nil {
			return nil, err
		}
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Loggers == nil {
		opts.Loggers = loggers.New(slog.LevelInfo)
	}
	b := &Broker{handlers: new(handlers), opts: opts, logs: opts.Logs}
	b.processor.begin()
	b.Context = &request.Context{
		NodeID: opts.NodeID, Logger: opts.Loggers.Logger("broker", opts.Logger.Handler()), Metadata: opts.Store, Config: b.live.Load,
		Quotas: newQuotas(opts.Config.Broker().Quota), Access: opts.Authorizer, Clock: opts.Clock,
	}
	b.ACLs, _ = opts.Authorizer.(*acl.StandardAuthorizer)
	b.Refusals.Every, b.Refusals.Most = 10*time.Second, 1024
	b.recorder = b.newRecorder()
	b.OnRefusal = b.recorder.RecordRefusal
	b.table = apiTable()
	if b.directed, _ = opts.Store.(directedStore); b.directed != nil {
		b.table = directedTable()
	}
	if opts.ApacheControllers {
		b.requireFeatures()
	}
	if opts.Intercept != nil {
		b.interceptAll(opts.Intercept)
	}
	b.apis = newAPIIndex(b.table)
	b.apis[protocol.KeyEnvelope] = &envelopeAPI
	for _, a := range b.apis {
		if a != nil {
			b.Rights[a.Key] = a.needs
		}
	}
	b.live.Store(opts.Config)
	b.Ctx, b.cancel = context.WithCancel(context.Background())
	limits := opts.Config.Broker().Network
	b.Sockets = network.New(network.Options{
		Handler: connectionHandler{b.handlers}, Settings: serverSettings(opts.Config), Logger: b.Logger, Repeats: &b.Refusals,
		IsBetweenNodes:  b.Context.IsBetweenNodes,
		ReservedFiles:   opts.Logs.MaxOpenSegments() + otherFiles + httpFiles(opts.Config.Broker()),
		MaxRequestBytes: int(limits.SocketRequestMaxBytes), RequestMemoryBytes: limits.QueuedMaxRequestBytes,
		RateWindow: opts.Config.Broker().Quota.WindowSize, RateWindows: opts.Config.Broker().Quota.WindowCount,
	})
	b.fetches = fetch.New(b.Context, fetch.Options{SessionSlots: limits.MaxIncrementalFetchSessions, SessionMemory: b.Sockets.Memory.Limit(), Sending: lifecycle.SendingThrottle(b.Context)})
	b.produces = produce.New(b.Context, produce.Options{Verify: func(w txn.Write, partitions []protocol.TopicPartition, done func(protocol.ErrorCode, []protocol.TopicPartition)) {
		b.transactions.Verify(w, partitions, done)
	}, MayBeReplaced: func() bool { return b.directed != nil && b.directed.MayBeReplaced() },
		RemoveKnownSchemas: func(ctx context.Context, subject string, ids map[int32]bool) error {
			return b.http.schemas.RemoveKnown(ctx, subject, ids)
		}})
	if b.telemetry, err = telemetry.New(opts.Config.Broker().Telemetry, b.Logger); err != nil {
		return nil, err
	}
	b.apiVersions.Store(b.supportedVersions())
	if err := b.readSecret(); err != nil {
		return nil, err
	}
	b.ByProof = b.secret != nil
	b.security = security.New(security.Options{NodeID: opts.NodeID, Config: opts.Config, Store: opts.Store, Logger: b.Logger,
		Clock: opts.Clock, ScramPepper: opts.ScramPepper, APIVersionsMax: b.apis.lookup(protocol.KeyAPIVersions).Max})
	b.node = lifecycle.New(b.Context, lifecycle.Options{Clustered: opts.Clustered, Directed: b.directed != nil, Logs: opts.Logs, Features: SupportedFeatures(),
		Endpoints: b.endpoints, Ready: b.Ready})
	b.admin = admin.New(b.Context, admin.Options{Clustered: opts.Clustered, Directed: b.directed != nil, Logs: opts.Logs, Loggers: opts.Loggers,
		Tokens: b.security.Tokens(), MoveReplica: b.node.MoveReplica, WaitLoaded: b.waitForCoordinator, Reports: b.reports})
	b.drift = b.newDriftMonitor()
	defer func() {
		if err != nil {
			b.Close(ctx)
		}
	}()

	for _, l := range opts.Config.Broker().Listeners {
		if l.Controller {
			continue
		}
		bound, err := b.listen(ctx, l)
		if err != nil {
			return nil, err
		}
		b.listeners = append(b.listeners, bound)
	}
	b.peers = brokerclient.New(b.Context, b.secret)
	if opts.Clustered {
		if err := b.peers.Configure(opts.Config); err != nil {
			return nil, err
		}
	}
	b.offsets = brokerclient.NewOffsetSearcher(b.peers)
	if err := b.listenHTTP(ctx); err != nil {
		return nil, err
	}
	b.shares = share.New(b.Context, share.Options{PruneInterval: opts.Config.Broker().ShareState.PruneInterval, Logger: opts.Loggers.Logger("share", opts.Logger.Handler()),
		Peers: b.peers, Offsets: b.offsets, SessionMemory: b.Sockets.Memory.Limit(), EnsureTopic: b.admin.EnsureTopic})
	b.groups = group.New(group.Options{Config: b.groupConfig(), Storage: internaltopic.Storage{Context: b.Context, Topic: group.OffsetsTopic}, Shares: b.shares.States(),
		Clock: opts.Clock, Logger: opts.Loggers.Logger("group", opts.Logger.Handler())})
	b.shares.Start(b.groups)
	b.groupAPIs = group.NewHandlers(b.Context, b.groups, group.HandlerOptions{EnsureTopic: b.admin.EnsureTopic})
	b.transactions = txn.NewHandlers(b.Context, txn.HandlerOptions{Config: transactionConfig(opts.Config.Broker()), Logger: opts.Loggers.Logger("txn", opts.Logger.Handler()),
		Peers: b.peers, Groups: b.groups, GroupHandlers: b.groupAPIs, BrokerEpoch: b.node.Epoch, EnsureTopic: b.admin.EnsureTopic,
		StateDurability: func() log.Durability { return b.durabilityOf(b.Image(), txn.StateTopic) }})
	b.incidents = b.newWatch()
	follow := opts.Config.Broker().Replication
	b.Replicas = replication.NewManager(replication.Options{
		BrokerID: opts.NodeID, Logs: opts.Logs, Logger: opts.Loggers.Logger("replication", opts.Logger.Handler()),
		Controller: opts.Store, BrokerEpoch: b.node.Epoch, IsEligible: b.node.MayBeInSync, IsAlive: func(id int32) bool { return b.Image().IsAlive(id) },
		Connect: func(ctx context.Context, id int32) (replication.LeaderConnection, error) {
			return b.peers.Connect(ctx, id)
		}, ReplicaLagMax: follow.LagTimeMax, FetchMaxBytes: follow.FetchResponseMaxBytes, FetchPartitionMaxBytes: follow.FetchMaxBytes,
		FetchMinBytes: follow.FetchMinBytes, FetchMaxWait: follow.FetchWaitMax, FetchBackoff: follow.FetchBackoff,
		Throttle: lifecycle.CopyingThrottle(b.Context), CatchUpGently: func() bool { return b.Config().Broker().Replication.CatchUpGently },
	})
	if opts.ApacheControllers { // they refuse the registration until the session of the previous process has expired
		err = b.Sockets.RefuseDuring(ctx, b.node.Register)
	} else {
		err = b.node.Register(ctx)
	}
	if err != nil {
		return nil, err
	}
	if !opts.Clustered { // in a cluster, b.lifecycle.Unfence below does this
		b.node.AssignDirs(ctx)
	}
	// Replication and the coordinators subscribe to the metadata separately, and in this order, because a coordinator needs
	// the replicas that replication has set up for the same change.
	b.cancelWatch = b.Metadata.Subscribe(b.applyToReplicas)
	b.cancelWatch2 = b.Metadata.Subscribe(b.applyToCoordinators)
	b.cancelWatch3 = b.Metadata.Subscribe(b.applyToSecurity)
	b.cluster = NewClusterMetrics(opts.NodeID, b.Metadata)
	if b.directed != nil {
		b.directed.Direct(b.followController)
	}
	if err := b.Config().CheckProfile(); err != nil {
		return nil, fmt.Errorf("a dynamic setting violates security.profile: %w; start a broker with security.profile=default and delete the setting", err)
	}
	// Wait for the coordinators to load, except with ZooKeeper (b.directed is set). There, waiting could deadlock: this
	// broker may already lead a coordinator's partition, the coordinator finishes loading only when that partition is
	// replicated, and followers cannot fetch until this broker accepts connections.
	if b.directed == nil {
		if err := b.waitForCoordinators(ctx); err != nil {
			return nil, err
		}
	}
	seeded, err := b.security.SeedScramUsers(ctx, opts.Store)
	if err != nil {
		return nil, err
	}
	if opts.Clustered {
		if err := b.node.Unfence(ctx); err != nil {
			return nil, err
		}
		b.node.KeepAlive()
	}
	// Open the audit log after Unfence, because its topic cannot be created while all brokers are fenced.
	if err := b.openAudit(ctx, opts.Config.Broker().Audit); err != nil {
		return nil, err
	}
	if seeded != nil {
		b.Audit.RecordAsync(*seeded)
	}
	if opts.OnServing != nil {
		opts.OnServing(b)
	}
	b.security.Start()
	b.Sockets.Serve()
	b.http.serve()
	b.recorder.Start(b.Ctx)
	b.comparing.Go(func() { b.drift.Run(b.Ctx) })
	b.ready.Store(true)
	return b, nil
}

// waitForCoordinator waits until the coordinator that keeps its state in a topic has loaded the partitions that this
// broker leads. It returns at once if the topic has no coordinator.
func (b *Broker) waitForCoordinator(ctx context.Context, topic string) error {
	if c := b.coordinatorOf(topic); c != nil {
		return c.WaitLoaded(ctx)
	}
	return nil
}

// waitForCoordinators waits until all coordinators have loaded the partitions that this broker leads.
func (b *Broker) waitForCoordinators(ctx context.Context) error {
	for _, topic := range []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic} {
		if err := b.waitForCoordinator(ctx, topic); err != nil {
			return fmt.Errorf("load the coordinator of %s: %w", topic, err)
		}
	}
	return nil
}

// groupConfig returns the configuration of the group coordinator.
func (b *Broker) groupConfig() group.Config {
	c := b.opts.Config.Broker()
	return group.Config{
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
		OffsetsRetentionFloor:         func() time.Duration { return b.drift.Report().Floor.Offsets },
		OffsetsRetentionCheckInterval: c.Group.OffsetsRetentionCheckInterval,
		OffsetsTopicCodec:             protocol.Codec(c.Group.OffsetsTopicCompressionCodec),
		Topics:                        func() group.Topics { return group.AllTopics(b.Context) },
		TopicIDs:                      b.directed == nil,
		Settings: func(id string) group.GroupSettings {
			s := b.GroupSettings(id)
			return group.GroupSettings{ConsumerSessionTimeout: s.ConsumerSessionTimeout, ConsumerHeartbeatInterval: s.ConsumerHeartbeatInterval,
				ShareSessionTimeout: s.ShareSessionTimeout, ShareHeartbeatInterval: s.ShareHeartbeatInterval,
				StreamsSessionTimeout: s.StreamsSessionTimeout, StreamsHeartbeatInterval: s.StreamsHeartbeatInterval,
				StreamsTaskOffsetInterval: s.StreamsTaskOffsetInterval, StreamsRecoveryLag: s.StreamsRecoveryLag,
				StreamsInitialDelay: s.StreamsInitialDelay, StreamsStandbys: s.StreamsStandbys, StreamsTags: s.StreamsTags}
		},
	}
}

func transactionConfig(c *config.Broker) txn.Config {
	return txn.Config{
		MaxTimeout:            c.Transaction.MaxTimeout,
		IDExpiration:          c.Transaction.IDExpiration,
		AbortTimedOutInterval: c.Transaction.AbortTimedOutInterval,
		RemoveExpiredInterval: c.Transaction.RemoveExpiredInterval,
	}
}

// InterBroker returns the dialer with which this broker connects to other brokers, using the current settings. It returns
// nil on a standalone broker.
func (b *Broker) InterBroker() *interbroker.Dialer { return b.peers.Dialer() }

// CheckSecurity returns an error if this broker could not use the TLS and SASL settings of a changed configuration.
func (b *Broker) CheckSecurity(next *config.Config) error { return b.security.Check(next) }

// applyToReplicas applies a metadata change to the broker's own configuration first, then to the replicas.
func (b *Broker) applyToReplicas(d *metadata.Delta, image *metadata.Image) {
	b.noteDeletedTopics(d)
	b.applyBrokerConfig(d, image)
	b.drift.Apply(d, image)
	b.telemetry.Apply(d, image)
	first := d.Before.Version() == 0 && !b.ready.Load()
	b.commandReplicas(d, image)
	if first {
		b.node.SetAsideStrays(image)
		b.node.ResumeMoves()
	}
}

// noteDeletedTopics updates the set of recently deleted topic names, request.Context.Deleted.
func (b *Broker) noteDeletedTopics(d *metadata.Delta) {
	for _, t := range d.TopicsDeleted {
		b.Deleted.Add(t.Name)
	}
	for _, t := range d.TopicsCreated {
		b.Deleted.Remove(t.Name)
	}
}

// topicCoordinator is a coordinator that keeps its state in an internal topic. The leader of a partition of that topic
// coordinates the groups or transactions whose state is stored in the partition.
type topicCoordinator interface {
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

// applyToCoordinators tells the coordinators which partitions of their topics this broker leads now.
func (b *Broker) applyToCoordinators(d *metadata.Delta, image *metadata.Image) {
	var deleted []group.Topic
	for _, t := range d.TopicsDeleted {
		if c := b.coordinatorOf(t.Name); c != nil {
			for n := range t.Partitions { // with ZooKeeper, followController has resigned already; doing it again is harmless
				c.Resign(int32(n), -1)
			}
			continue
		}
		deleted = append(deleted, group.Topic{Name: t.Name, ID: t.GivenID()})
	}
	if len(deleted) > 0 {
		b.groups.TopicsDeleted(deleted)
		ids := make([]protocol.UUID, len(deleted))
		for i := range deleted {
			ids[i] = deleted[i].ID
		}
		b.shares.TopicsDeleted(ids)
	}
	if b.directed != nil {
		return // with ZooKeeper, followController has already notified the coordinators
	}
	for _, p := range d.Partitions {
		if c := b.coordinatorOf(p.Topic.Name); c != nil && p.LeaderChanged() {
			before := int32(-1)
			if p.Before != nil {
				before = p.Before.LeaderEpoch
			}
			changeCoordinator(c, p.Partition, before, p.After, b.NodeID)
		}
	}
}

// changeCoordinator tells a coordinator which broker leads one of its partitions now. before is the leader epoch that was
// known until now, -1 if none was.
//
// A broker that was cut off learns of several changes at once. If the leader epoch rose by more than one, another broker
// may have led the partition in between. Then the state in memory is out of date, and the coordinator loads the partition
// again.
func changeCoordinator(c topicCoordinator, partition, before int32, now *metadata.Partition, nodeID int32) {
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
	changed := false
	for _, r := range d.Configs {
		changed = changed || r.Type == metadata.BrokerResource && (r.Name == "" || r.Name == b.nodeName())
	}
	if !changed {
		return
	}
	next, notes := b.opts.Config.WithDynamic(image.Config(metadata.BrokerResource, b.nodeName()), image.Config(metadata.BrokerResource, ""))
	for _, n := range notes {
		b.Logger.Warn(n.Message, "key", n.Setting.Name)
	}
	b.live.Store(next)
	b.Sockets.Configure(serverSettings(next))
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

// ReplicasBehind returns how many of this broker's replicas are not in sync. Once the count has reached 0, it stays 0 until the
// next start. Its purpose is to tell a rolling update when to continue, not to monitor replication.
func (b *Broker) ReplicasBehind() int {
	if !b.opts.Clustered || b.caughtUp.Load() {
		return 0
	}
	n := replicasBehind(b.Image(), b.NodeID)
	if n == 0 && b.ready.Load() {
		b.caughtUp.Store(true)
	}
	return n
}

// replicasBehind counts replicas of a broker that are not in sync and have a leader to copy from.
func replicasBehind(image *metadata.Image, broker int32) (n int) {
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.Leader != metadata.NoLeader && p.HasReplica(broker) && !p.InISR(broker) {
				n++
			}
		}
	}
	return n
}

// Problems describes data directories that failed or are full, and counts partitions without a usable log. The broker
// continues to serve all other partitions.
func (b *Broker) Problems() []string {
	var problems []string
	for _, d := range b.logs.Dirs() {
		switch {
		case d.Err != nil:
			problems = append(problems, d.Err.Error())
		case d.Full != nil:
			problems = append(problems, d.Full.Error())
		}
	}
	offline := 0
	for p := range b.Replicas.All() {
		if p.Role() != nil && p.Err() != nil {
			offline++
		}
	}
	if offline > 0 {
		problems = append(problems, fmt.Sprintf("partitions that are offline because their logs cannot be read or written: %d", offline))
	}
	return problems
}

// endpoints returns the advertised addresses of this broker.
func (b *Broker) endpoints() []metadata.Endpoint {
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

// Close stops the broker: it hands over its leaderships, closes listeners and connections, then coordinators and
// partitions. The caller closes the logs and the store.
func (b *Broker) Close(ctx context.Context) error {
	b.node.Resign(ctx)
	b.ready.Store(false)
	b.Sockets.CloseListeners()
	b.http.close()
	b.recorder.Close()
	if b.groups != nil {
		b.groups.Close()
	}
	if b.transactions != nil {
		b.transactions.Close()
	}
	if b.shares != nil {
		b.shares.Close()
		b.offsets.Close()
	}
	b.Sockets.Close()
	b.Audit.Summarize()
	if b.auditTopic != nil {
		b.auditTopic.flushAndStop()
	}
	defer b.Audit.Close()
	b.cancel()
	b.comparing.Wait()
	if b.cancelWatch != nil {
		b.cancelWatch()
	}
	if b.cancelWatch2 != nil {
		b.cancelWatch2()
	}
	if b.cluster != nil {
		b.cluster.Close()
	}
	if b.cancelWatch3 != nil {
		b.cancelWatch3()
	}
	if b.Replicas != nil {
		b.Replicas.Close()
	}
	done := make(chan struct{})
	go func() {
		b.Sockets.Wait()
		if b.groupAPIs != nil {
			b.admin.Wait()
			b.node.Wait()
			b.groupAPIs.Wait()
			b.shares.Wait()
			b.peers.Wait()
		}
		b.security.Close()
		close(done)
	}()
	select {
	case <-done:
		b.telemetry.Close()
		return nil
	case <-ctx.Done():
		return fmt.Errorf("some background tasks did not finish: %w", ctx.Err())
	}
}
