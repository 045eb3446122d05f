package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// Open starts a node and returns once it serves clients. The administration port is opened only if the configuration names
// its address; see [Run].
func Open(ctx context.Context, opts Options) (*Node, error) {
	return open(ctx, opts, opts.Config.IsSet(adminListenerKey))
}

func open(ctx context.Context, opts Options, withAdminPort bool) (_ *Node, err error) {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Loggers == nil {
		opts.Loggers = loggers.New(slog.LevelInfo)
	}
	opts.Env.FS = env.OrOS(opts.Env.FS)
	opts.Config = withHeldRetention(opts.Env.FS, opts.Config)
	if !opts.Env.IsSimulated() {
		opts.scheduler = timeslice.New()
	}
	n := &Node{opts: opts, logger: opts.Logger, producerState: &log.ProducerStateConfig{}, failed: make(chan error, 1), done: make(chan struct{}),
		storeFailed: make(chan struct{}), storeClosing: make(chan struct{})}
	n.holds.lastActive = lastActivity(opts.Env.FS, opts.Config.Broker().LogDirs) // before this start writes there
	n.memory = mempool.New(opts.MemoryBytes)
	n.cleanerMemory = n.memory.Open(mempool.Tasks)
	n.nextStart, n.stopWaitOver = n.newNextStart(), make(chan struct{})
	n.http = opts.extensions().NewHTTPListeners(&n.opts)
	n.applyDynamicLogSettings(opts.Config)
	outer := ctx
	ctx, n.abortStart = context.WithCancelCause(outer)
	defer func() {
		if err != nil {
			if outer.Err() == nil {
				err = cmp.Or(context.Cause(ctx), err)
			}
			_ = n.Close(outer) // err says why the start has failed
		}
	}()
	if withAdminPort {
		if err := n.openAdminPort(ctx); err != nil {
			return nil, err
		}
	}
	decided := Decide(ctx, opts, ProbeUntilResponse)
	if err := decided.err(); err != nil {
		return nil, err // nothing has been written yet
	}
	n.apache, n.operatorKeys = decided.apache, decided.operatorKeys
	for _, w := range keyFileWeaknesses(opts.Config, n.operatorKeys.Known()) {
		n.logger.Warn("insecure: "+w.Text, "key", w.Key) //nolint:sloglint // The text is shared with the CLI.
	}
	n.enter(PhaseRecovering)
	if err := n.openLogs(ctx, decided.NodeID); err != nil {
		return nil, err
	}
	n.enter(PhaseJoining)
	b := opts.Config.Broker()
	n.observeMachine(controllerListener(b) != nil || b.Metadata.NoController)
	secretsDir, err := n.openStore(ctx, decided)
	if err != nil {
		return nil, err
	}
	n.isNew = decided.lastRun == nil && decided.lostLastRun == nil && n.logs.Count() == 0
	n.openDefaultAudit(b)
	if !writesAuditLog(b) {
		n.earlyAudit = n.newEarlyAudit(b.Audit)
		n.stopTools = n.serveTools(decided.authorizer, n.earlyAudit)
	}
	if b.Metadata.NoBroker {
		n.stopProtection = n.keepProtection(decided)
	} else if err := n.startBroker(ctx, secretsDir, decided); err != nil {
		return nil, err
	}
	n.auditControllerListener(b, decided.authorizer)
	n.stopChecks = n.watchNextStart()
	n.reportOnAdminPort()
	n.enter(PhaseRunning)
	return n, nil
}

// namedLogger returns the logger of one part of the node.
func (n *Node) namedLogger(name string) *slog.Logger {
	return n.opts.Loggers.Logger(name, n.logger.Handler())
}

// expiryTime implements [log.Manager.ExpiryTime]. The nodes of a test broker share one clock, so they need not compare it.
func (n *Node) expiryTime() time.Time {
	if n.opts.Clock != nil {
		return n.opts.Clock.Now()
	}
	return n.drift.Load().ExpiryTime()
}

// openLogs opens the data directories and recovers their logs. If id is -1, ZooKeeper gives the node one.
func (n *Node) openLogs(ctx context.Context, id int32) (err error) {
	c := n.opts.Config
	b := c.Broker()
	if id < 0 {
		if id, err = allocateZooKeeperBrokerID(ctx, c, n.namedLogger("zkstore")); err != nil {
			return err
		}
	}
	var overdue time.Duration
	if n.opts.ObservesProgress {
		overdue = n.limits().Overdue
	}
	n.logs, err = log.OpenManager(ctx, log.ManagerOptions{
		Dirs:          b.LogDirs,
		NodeID:        id,
		IdentifyLater: true,
		// A log keeps everything until the metadata says which settings its topic has. The wait for a controller can be long.
		Config:        drift.KeepAll().Apply(c.Topic(nil), nil),
		Logger:        n.namedLogger("log"),
		ProducerState: n.producerState,
		Memory:        n.memory,
		ZooKeeper:     b.ZooKeeper.Connect != "",
		FS:            n.opts.Env.FS,
		BootID:        n.opts.Env.BootID,
		Now:           n.opts.Clock.Now,
		ExpiryTime:    n.expiryTime,
		OnDirFailure: func(_ string, err error, left int) {
			if left == 0 {
				n.fail(fmt.Errorf("all log dirs have failed: %w", err))
			}
		},
		Cleaner:                 n.cleanerOptions(c, n.namedLogger("log.cleaner")),
		RecoveryThreads:         b.RecoveryThreads(runtime.GOMAXPROCS(0)),
		RetentionInterval:       b.Log.RetentionCheckInterval,
		FlushCheckInterval:      b.Log.FlushSchedulerInterval,
		CheckpointInterval:      b.Log.FlushOffsetCheckpointInterval,
		StartCheckpointInterval: b.Log.FlushStartOffsetCheckpointInterval,
		WatermarkInterval:       b.Replication.HighWatermarkCheckpointInterval,
		ProducerExpirationCheck: b.Log.ProducerIDExpirationCheckInterval,
		Overdue:                 overdue,
		DelayWindow:             n.limits().Window(),
	})
	if err == nil {
		n.logs.SetFlushThreads(b.RecoveryThreadsPerDir())
		n.logs.SetCheckRate(b.Log.CheckBytesPerSecond)
	}
	return err
}

// openStore opens the metadata store that Decide has chosen, and writes the cluster's id to the data directories. It
// returns the directory for the node's own secrets.
func (n *Node) openStore(ctx context.Context, decided *Decisions) (secretsDir string, err error) {
	c, metadataDir, authorizer := n.opts.Config, decided.metadataDir, decided.authorizer
	b := c.Broker()
	if metadataDir != "" {
		if err := n.prepareMove(b, metadataDir); err != nil {
			return "", err
		}
	}
	secretsDir = b.LogDirs[0]
	storeDir := filepath.Join(metadataDir, raftstore.DirName)
	controlling := n.controllerOptions()
	embedded := n.embeddedOptions(b, storeDir, controlling, n.namedLogger("raftstore"))
	if b.PreparesToLeaveZooKeeper() {
		n.former = &formerZooKeeper{node: n, dir: metadataDir}
	}
	switch onZooKeeper := metadataDir == ""; {
	case onZooKeeper && n.former != nil:
		metadataDir, err = n.openPreparedStore(ctx, embedded, authorizer)
	case onZooKeeper:
		err = n.openZooKeeper(ctx, c, &n.serving, controlling, n.namedLogger("zkstore"))
	case n.apache != nil:
		if err = n.openApacheStore(ctx, c, embedded, n.namedLogger("kraftstore")); !errors.Is(err, errMoved) {
			metadataDir = "" // Apache's controllers keep the metadata, so there is no store
			break
		}
		n.apache = nil
		fallthrough
	default:
		secretsDir = pepperDir(n.opts.Env.FS, storeDir, secretsDir)
		err = n.openEmbedded(ctx, c, embedded, authorizer)
	}
	if err != nil {
		return "", err
	}
	go func() {
		select {
		case err := <-n.store.Failed():
			close(n.storeFailed)
			if b := n.serving.Load(); b != nil {
				defer b.Disconnect() // the node may be waiting for the end of a clean stop, and no longer watch Failed
			}
			n.fail(err)
			n.abortStart(err)
		case <-n.storeClosing:
			n.abortStart(nil) // releases the context
		}
	}()
	n.logs.Identify(n.store.Image().ClusterID(), metadataDir)
	if err := n.checkProtectionInCluster(ctx, decided); err != nil {
		return "", err
	}
	return secretsDir, n.startEncryption(ctx)
}

// controllerOptions returns the options with which this node decides while it is the controller.
func (n *Node) controllerOptions() controller.Options {
	b := n.opts.Config.Broker()
	return controller.Options{
		DefaultPartitions:        b.Topics.NumPartitions,
		DefaultReplicationFactor: b.Topics.DefaultReplicationFactor,
		ChoosesReplicas:          !n.opts.Config.IsChosen("default.replication.factor"),
		ChoosesMinISR:            !n.opts.Config.IsChosen("min.insync.replicas"),
		SessionTimeout:           b.Metadata.BrokerSessionTimeout,
		KeepsSlowBrokers:         !b.Replication.DemoteSlowBrokers,
		ReadsFromFollowers:       b.Replication.IsRackAware(),
		Budget:                   n.metadataBudget(b),
		OperatorKeys:             n.operatorKeys,
		Features:                 broker.SupportedFeatures(),
		TenantSettings:           config.TenantSettings{Current: func() *config.Config { return n.opts.Config }},
		Schema: &config.Schema{
			Node:    n.logs.NodeID(),
			Current: n.currentConfig,
			Security: func(next *config.Config) error {
				if b := n.serving.Load(); b != nil {
					return b.CheckSecurity(next)
				}
				return nil
			},
		},
	}
}

// startBroker starts the broker and what stands around it. All listeners are bound before the broker registers, so that a
// port that is in use does not disturb the cluster.
func (n *Node) startBroker(ctx context.Context, secretsDir string, decided *Decisions) error {
	b := n.opts.Config.Broker()
	scramPepper, err := loadOrCreatePepper(n.opts.Env.FS, secretsDir, !n.opts.NoSync)
	if err != nil { // logins work without it; the salts of users that do not exist then change at a restart
		n.logger.Warn("cannot store the secret for the salts of unknown SCRAM users; the salts change at the next start", "error", err)
	}
	host := ""
	if slices.ContainsFunc(b.Listeners, func(l config.Listener) bool { return l.Advertised && l.AdvertisedHost == "" }) {
		host = HostName(ctx, n.opts.Env.Network)
	}
	isClustered := n.cluster != nil || n.apache != nil || b.ZooKeeper.Connect != ""
	beforeServing := func(b *broker.Broker) {
		n.serving.Store(b)
		n.stopProtection = n.keepProtection(decided)
		n.recordStartChanges(b.Audit)
		n.initial.createBeforeServing(ctx)
	}
	n.memory.OnTick(n.countMetadata)
	if n.holds.config, err = n.withEvidentRetention(ctx, decided.lastRun); err != nil {
		return err
	}
	n.holdLostRetention(decided.lastRun)
	if err := n.openTiering(ctx, decided.ObjectStore); err != nil {
		return err
	}
	n.broker, err = broker.Open(ctx, broker.Options{
		NodeID:             n.logs.NodeID(),
		HostName:           host,
		HostLoopbacks:      n.hostLoopbacks(ctx),
		Config:             n.holds.config,
		Logs:               n.logs,
		Store:              n.store,
		Authorizer:         decided.authorizer,
		Clustered:          isClustered,
		Version:            n.opts.Version,
		Logger:             n.logger,
		Loggers:            n.opts.Loggers,
		OnConfig:           n.applyDynamicLogSettings,
		OnServing:          beforeServing,
		TopicOverrides:     n.topicOverrides,
		ScramPepper:        scramPepper,
		DefaultAudit:       n.defaultAudit,
		IsNew:              n.isNew,
		NoSync:             n.opts.NoSync,
		ReservedFiles:      n.http.MaxFiles(),
		RemoveKnownSchemas: n.http.RemoveKnownSchemas,
		FormerOffsets:      n.formerOffsets(),
		StopWaitOver:       n.stopWaitOver,
		Progress:           n.machineProgress,
		Intercept:          n.opts.Intercept,
		Clock:              n.opts.Clock,
		Ports:              n.opts.Ports,
		Env:                n.opts.Env,
		Memory:             n.memory,
		Scheduler:          n.opts.scheduler,
	})
	if err != nil {
		return err
	}
	n.drift.Store(n.broker.Parts().Drift)
	n.openServices()
	if err := n.http.Open(ctx, n.host()); err != nil {
		return err
	}
	if n.initial, err = n.newInitialEntries(decided.declared); err != nil {
		return err
	}
	if decided.Store == metadata.StoreEmbedded && !b.Metadata.NoController {
		n.lockOutApache(decided.metadataDir) // Start registers the broker, and changes its logs
	}
	if err := n.broker.Start(ctx); err != nil {
		return err
	}
	n.http.Serve()
	if !isClustered {
		if err := n.CreateInitialEntries(ctx); err != nil {
			return err
		}
	}
	n.stopBackground = n.startServices()
	return nil
}
