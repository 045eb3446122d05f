package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/backlog"
	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/fetch"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/lifecycle"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/produce"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/requestlog"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/broker/telemetry"
	"github.com/barnabas-broker/barnabas/broker/tenants"
	"github.com/barnabas-broker/barnabas/broker/tracking"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/progress"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// otherFiles is the number of file descriptors that the broker needs in addition to segments and clients: for the metadata
// store, checkpoints, the administration port, and key and certificate files.
const otherFiles = 96

// smallClusterBrokers is the size up to which a cluster has few pairs of brokers.
const smallClusterBrokers = 16

// Open builds a broker and binds its listeners. The broker does not register or accept connections before [Broker.Start].
// The caller must call Close, also if Start fails.
func Open(ctx context.Context, opts Options) (_ *Broker, err error) {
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
	if opts.Memory == nil {
		opts.Memory = mempool.New(0)
	}
	b := &Broker{handlers: new(handlers), opts: opts, logs: opts.Logs, opened: time.Now()}
	b.atOpen = opts.Config.WithStored(opts.Store.Image(), opts.NodeID)
	if !b.opts.Env.IsSimulated() {
		b.cpu.begin()
	}
	b.logs.Cordon(opts.Config.CordonedDirs())
	b.buildHandlerContext()
	b.buildAPITable()
	b.buildDataPath()
	if err := b.buildControlPath(); err != nil {
		return nil, err
	}
	if err := b.openListenersAndPeers(ctx); err != nil {
		_ = b.Close(ctx)
		return nil, err
	}
	b.buildCoordinators()
	b.backlogs = backlog.New(b.peers, b.shares)
	b.openUsage()
	b.registerMethods()
	b.Replicas = replication.NewManager(b.replicationOptions())
	b.updates.apply = b.applyToReplicas
	if opts.Progress != nil {
		patience := progress.LimitsOf(opts.Config.Broker().Metadata.BrokerSessionTimeout).Suspect()
		b.updates.isStalled = func() bool { return opts.Progress().Stall >= patience }
	}
	return b, nil
}

// namedLogger returns the logger of one part of the broker.
func (b *Broker) namedLogger(name string) *slog.Logger {
	return b.opts.Loggers.Logger(name, b.opts.Logger.Handler())
}

// buildHandlerContext builds what the handlers of all APIs use.
func (b *Broker) buildHandlerContext() {
	b.live.Store(b.opts.Config)
	b.Context = &request.Context{
		NodeID:   b.opts.NodeID,
		Logger:   b.namedLogger("broker"),
		Metadata: b.opts.Store,
		Config:   b.live.Load,
		Quotas:   newQuotaManager(b.opts.Config.Broker().Quota),
		Clients:  activity.NewTable(b.opened),
		Access:   b.opts.Authorizer,
		Clock:    b.opts.Clock,
		Memory:   b.opts.Memory,
	}
	b.review = tracking.NewReview(b.Context, func(id int32) kmsg.Requestor { return b.peers.Broker(id) },
		func() *txn.Coordinator { return b.transactions.Coordinator() })
	b.Readings.Memory = b.Memory.Open(mempool.Caches)
	b.Ctx, b.cancel = context.WithCancel(context.Background())
	b.ACLs, _ = b.opts.Authorizer.(*acl.StandardAuthorizer)
	b.LogLimiter.Every = 10 * time.Second
	b.LogLimiter.Most = 1024
}

// buildAPITable chooses the APIs that the broker serves with its kind of metadata store.
func (b *Broker) buildAPITable() {
	b.table = apiTable()
	if b.directed, _ = metadata.Serving(b.opts.Store).(controllerDirectedStore); b.directed != nil {
		b.table = controllerDirectedAPITable()
	}
	if b.opts.Store.Supports(metadata.UnfinalizedGroups) != nil {
		b.requireFeatures()
	}
	b.rejectDisabledProtocols()
	if b.opts.Intercept != nil {
		b.interceptAll(b.opts.Intercept)
	}
	b.apis = newAPIIndex(b.table)
	b.apis[protocol.KeyEnvelope] = &envelopeAPI
	for _, a := range b.apis {
		if a != nil {
			b.Permissions[network.Slot(a.Key)] = a.needs
		}
	}
}

// buildDataPath builds the socket server and the handlers of Produce and Fetch.
func (b *Broker) buildDataPath() {
	c := b.opts.Config.Broker()
	b.Sockets = network.New(network.Options{
		Network:            b.opts.Env.Network,
		Memory:             b.Memory,
		Scheduler:          b.opts.Scheduler,
		Handler:            connectionHandler{b.handlers},
		Settings:           socketServerSettings(b.opts.Config),
		Logger:             b.Logger,
		Repeats:            &b.LogLimiter,
		IsBetweenNodes:     b.Context.IsBetweenNodes,
		ReservedFiles:      b.logs.MaxOpenSegments() + otherFiles + b.opts.ReservedFiles,
		MaxRequestBytes:    int(c.Network.SocketRequestMaxBytes),
		RequestMemoryBytes: c.Network.QueuedMaxRequestBytes,
		RateWindow:         c.Quota.WindowSize,
		RateWindows:        c.Quota.WindowCount,
	})
	b.requestLog = requestlog.New(b.namedLogger(requestlog.AllName), b.namedLogger(requestlog.SlowName))
	b.opts.Loggers.Set(requestlog.AllName, slog.LevelWarn) // as in Apache Kafka, DEBUG for the root does not turn it on
	b.fetches = fetch.New(b.Context, fetch.Options{
		SessionSlots: c.Network.MaxIncrementalFetchSessions,
		Sending:      lifecycle.SendingThrottle(b.Context),
	})
	b.produces = produce.New(b.Context, produce.Options{
		Logs: b.opts.Logs,
		Verify: func(w txn.Write, partitions []protocol.TopicPartition, done func(protocol.ErrorCode, []protocol.TopicPartition)) {
			b.transactions.Verify(w, partitions, done) // b.transactions is built later
		},
		RemoveKnownSchemas: b.opts.RemoveKnownSchemas,
	})
}

// buildControlPath builds authentication, the broker's membership in the cluster, and the handlers of the Admin APIs.
// Nothing runs yet, so an error leaves nothing to close.
func (b *Broker) buildControlPath() (err error) {
	if b.telemetry, err = telemetry.New(b.opts.Config.Broker().Telemetry, b.Logger); err != nil {
		return err
	}
	b.apiVersions.Store(b.supportedVersions())
	if err := b.readClusterSecret(); err != nil {
		return err
	}
	b.UsesClusterSecret = b.opts.Config.Broker().Authorization.BrokersProveSecret
	b.security = security.New(security.Options{
		NodeID:         b.NodeID,
		Config:         b.atOpen,
		Store:          b.Metadata,
		Logger:         b.Logger,
		Clock:          b.Clock,
		ExpiryTime:     b.logs.ExpiryTime,
		Memory:         b.Memory,
		ScramPepper:    b.opts.ScramPepper,
		APIVersionsMax: b.apis.lookup(protocol.KeyAPIVersions).Max,
		Record:         func(c audit.OwnChange) { b.Audit.RecordDone(c) }, // the log opens later
		RemoveToken:    func(ctx context.Context, t *metadata.DelegationToken) error { return b.admin.RemoveToken(ctx, t) },
	})
	b.node = lifecycle.New(b.Context, lifecycle.Options{
		Clustered: b.opts.Clustered,
		Directed:  b.directed != nil,
		Logs:      b.logs,
		Features:  SupportedFeatures(),
		Endpoints: b.advertisedEndpoints,
		Ready:     b.Ready,
		WaitOver:  b.opts.StopWaitOver,
		Observer:  b.newObserver(),
		Scheduler: b.opts.Scheduler,
		Connect: func(ctx context.Context, id int32) (lifecycle.PeerConnection, error) {
			return b.peers.Connect(ctx, id)
		},
		HasSession:      func() bool { return b.directed.HasSession() },
		LookupHost:      env.ResolverOf(b.opts.Env.Network).LookupHost,
		MayElectUnclean: b.mayElectUnclean,
	})
	b.admin = admin.New(b.Context, admin.Options{
		Clustered:   b.opts.Clustered,
		Logs:        b.logs,
		Loggers:     b.opts.Loggers,
		Tokens:      b.security.Tokens(),
		MoveReplica: b.node.MoveReplica,
		IsFenced:    b.node.IsFenced,
		WaitLoaded:  b.waitForCoordinator,
		Reports:     b.incidentEntries,
	})
	b.drift = b.newDriftMonitor()
	b.tenants = tenants.New(b.Context, func(id int32) kmsg.Requestor { return b.peers.Broker(id) })
	return nil
}

// newObserver returns the sources of the progress that the broker reports, or nil if it reports none.
func (b *Broker) newObserver() *lifecycle.Observer {
	if b.opts.Progress == nil {
		return nil
	}
	return &lifecycle.Observer{
		Machine:    b.opts.Progress,
		IsApplying: b.updates.isApplying.Load,
		Appended:   func() int64 { return b.Metrics.BytesIn.Load() + b.Replicas.ReplicationBytesIn.Load() },
	}
}

// openListenersAndPeers binds the listeners for clients and brokers, and prepares the connections to other brokers.
func (b *Broker) openListenersAndPeers(ctx context.Context) error {
	for _, l := range b.opts.Config.Broker().Listeners {
		if l.Controller {
			continue
		}
		bound, err := b.listen(ctx, l)
		if _, isStored := errors.AsType[*security.StoredSettingsError](err); isStored {
			if l.InterBroker {
				return fmt.Errorf(`%w; to change them while the broker is down, follow "Dynamic settings of a listener" in the security reference`, err)
			}
			continue
		}
		if err != nil {
			return err
		}
		b.listeners = append(b.listeners, bound)
	}
	b.peers = brokerclient.New(b.Context, b.secret)
	b.peers.Network = b.opts.Env.Network
	if !b.opts.Env.IsSimulated() {
		b.peers.BrokersOnMachine = func() int { return b.drift.Report().BrokersOnMachine }
	}
	if b.opts.Clustered {
		if err := b.peers.Configure(b.atOpen); err != nil {
			return err
		}
	}
	b.offsets = brokerclient.NewOffsetSearcher(b.peers)
	return nil
}

// buildCoordinators builds the coordinators of share states, groups and transactions. Each uses the one before it.
func (b *Broker) buildCoordinators() {
	c := b.opts.Config.Broker()
	b.budget = limit.NewBudgetIn(b.opts.Memory.Account(mempool.Groups), func() bool { return b.Image().HasSeveralBrokers() })
	b.epochs = newLeaderEpochs(b)
	b.shares = share.New(b.Context, share.Options{
		Leaders:       b.epochs,
		Budget:        b.budget,
		PruneInterval: c.ShareState.PruneInterval,
		Logger:        b.namedLogger("share"),
		Peers:         b.peers,
		Offsets:       b.offsets,
		EnsureTopic:   b.admin.EnsureTopic,
	})
	b.groups = group.New(group.Options{
		Config:  b.groupConfig(),
		Storage: internaltopic.Storage{Context: b.Context, Topic: group.OffsetsTopic},
		Budget:  b.budget,
		Shares:  b.shares.States(),
		Leaders: b.epochs,
		Clock:   b.Clock,
		Logger:  b.namedLogger("group"),
	})
	b.shares.Start(b.groups)
	b.tenants.WatchGroups(b.groups.EachStored)
	b.groupAPIs = group.NewHandlers(b.Context, b.groups, group.HandlerOptions{
		FetchedBy:     func(client uint64, next map[protocol.TopicPartition]int64) { b.backlogs.FetchedBy(client, next) },
		WaitForTopic:  b.admin.WaitForTopic,
		CreateTopics:  b.admin.CreateInBackground,
		FormerOffsets: b.opts.FormerOffsets,
		BackFromCrash: func() time.Time { return b.backFromCrash },
	})
	b.transactions = txn.NewHandlers(b.Context, txn.HandlerOptions{
		Config:          b.transactionConfig(c),
		Logger:          b.namedLogger("txn"),
		Peers:           b.peers,
		Budget:          b.budget,
		Groups:          b.groups,
		GroupHandlers:   b.groupAPIs,
		BrokerEpoch:     b.node.Epoch,
		WaitForTopic:    b.admin.WaitForTopic,
		StateDurability: func() log.Durability { return b.durabilityOf(b.Image(), txn.StateTopic) },
	})
}

func (b *Broker) replicationOptions() replication.Options {
	c, name := b.opts.Config.Broker().Replication, b.nodeName()
	var takesConsumers func(int32) bool
	if c.IsRackAware() {
		takesConsumers = func(id int32) bool {
			broker := b.Image().Broker(id)
			return broker != nil && !broker.Fenced && !broker.InControlledShutdown && broker.Demotion == nil
		}
	}
	return replication.Options{
		BrokerID:    b.NodeID,
		Logs:        b.logs,
		Logger:      b.namedLogger("replication"),
		Controller:  b.Metadata,
		BrokerEpoch: b.node.Epoch,
		IsEligible:  b.node.MayBeInSync,
		IsAlive:     func(id int32) bool { return b.Image().IsAlive(id) },
		IsDemoted:   func(id int32) bool { return b.Image().Broker(id).DelaysFollowing() },
		IsOutdated: func(topic string) bool {
			return b.IsStale() || b.updates.isOutdated(topic, name) || b.node.IsReplaced(topic)
		},
		IsInSync: func(tp protocol.TopicPartition, id int32) bool {
			p := b.Image().Partition(tp)
			return p != nil && p.InISR(id)
		},
		Connect: func(ctx context.Context, id int32) (replication.LeaderConnection, error) {
			return b.peers.ConnectToLeader(ctx, id)
		},
		ConnectForRepair: func(ctx context.Context, id int32) (replication.RepairConnection, error) {
			return b.peers.Connect(ctx, id)
		},
		ConnectWitness: func(ctx context.Context, id int32) (replication.WitnessConnection, error) {
			return b.peers.ConnectToWitness(ctx, id)
		},
		ReadLeaderEpochs: func(ctx context.Context, partitions []metadata.Leadership) ([]int32, error) {
			return metadata.ReadLeaderEpochs(ctx, b.Metadata, partitions)
		},
		// Apache Kafka's controllers respond for some seconds after they have lost their quorum.
		IsStoreExact:        func() bool { return b.node.IsDirected() || b.Metadata.Supports(metadata.Demotions) == nil },
		IsFenced:            b.node.IsFenced,
		HasEligibleReplicas: func() bool { return b.Image().Feature(metadata.EligibleReplicasFeature) > 0 },
		TakesConsumers:      takesConsumers,
		HasLease:            b.node.HasLease,
		LeaseDuration:       lifecycle.LeaseDuration(b.opts.Config),

		Fetchers:    func() int { return max(1, b.Config().Broker().Replication.NumFetchers) },
		UsesStreams: func() bool { return c.UsesStreams && b.Image().HasReplicaStreams() },
		OpenStream: func(ctx context.Context, source replication.Source, brokerEpoch int64) (replication.StreamConnection, error) {
			return b.peers.OpenStream(ctx, source.Broker, brokerEpoch)
		},
		Buffers:                b.Memory.Open(mempool.Buffers),
		Scheduler:              b.opts.Scheduler,
		Compression:            newStreamCompression(b),
		GetsCommandsByRequest:  b.node.IsDirected,
		IsLargeCluster:         func() bool { return len(b.Image().Brokers()) > smallClusterBrokers },
		HasStalledDisk:         b.node.MayWithdraw,
		StreamTimeout:          c.SocketTimeout,
		ReplicaLagMax:          c.LagTimeMax,
		FetchMaxBytes:          c.FetchResponseMaxBytes,
		FetchPartitionMaxBytes: c.FetchMaxBytes,
		FetchMinBytes:          c.FetchMinBytes,
		FetchMaxWait:           c.FetchWaitMax,
		FetchBackoff:           c.FetchBackoff,
		Throttle:               lifecycle.CopyingThrottle(b.Context),
		CatchUpGently:          func() bool { return b.Config().Broker().Replication.CatchUpGently },
	}
}
