// Package node wires a broker together. It opens the data directories, the metadata store and the broker, in that order,
// and closes them on shutdown. It is the only package that knows which metadata store is in use.
package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/clock"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/drift"
	"github.com/barnabas-broker/barnabas/internal/loggers"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DefaultNodeID is the id of a broker whose configuration and data directory name none.
const DefaultNodeID = 1

// Options of a Server. Config is required.
type Options struct {
	Config  *config.Config
	Version string
	Logger  *slog.Logger // nil discards the log
	// Import converts data directories of Apache Kafka in KRaft mode; Apache Kafka cannot use them afterwards. Without
	// Import, such directories are refused with an ApacheDirError.
	Import bool
	// Forming is called every ten seconds once this node has been waiting a while for the other controllers of a new
	// cluster. It may be nil.
	Forming func()
	// Loggers holds the log levels of Logger and of each package's logger. If it is nil, Open creates a registry. If it is
	// set, Logger must either not filter by level, or be the registry's root logger.
	Loggers *loggers.Registry
	// Intercept receives the requests of a test broker; see [broker.Options].
	Intercept func(r *network.Request, handle func(*network.Request))
	// Clock and FS replace the time and the file system of the logs in a test broker. If nil, the system's are used.
	Clock *clock.Clock
	FS    log.FS
	// Ports has the ports on which a test broker listened before; see [broker.Options].
	Ports map[string]int
	// NoSync is for a test broker, whose data need not survive a power failure. The embedded store then does not sync to
	// disk.
	NoSync bool
}

// Node is a running broker, together with its logs and its metadata store.
type Node struct {
	logger  *slog.Logger
	forming func()
	noSync  bool
	logs    *log.Manager
	store   store
	broker  *broker.Broker
	closed  bool
	failed  chan error    // receives the first fatal error; has room for one
	done    chan struct{} // closed by Close

	cluster *quorumLinks       // connections to the other nodes of an embedded store; nil if there are none
	apache  *apacheControllers // nil unless the controllers are Apache Kafka's

	producerState *log.ProducerStateConfig // read by all logs
	stopAudit     func()                   // stops auditing the controller listener; may be nil
}

// Open starts a broker and returns once it serves clients.
func Open(ctx context.Context, opts Options) (_ *Node, err error) {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Loggers == nil {
		opts.Loggers = loggers.New(slog.LevelInfo)
	}
	named := func(name string) *slog.Logger { return opts.Loggers.Logger(name, opts.Logger.Handler()) }
	c, b := opts.Config, opts.Config.Broker()
	s := &Node{logger: opts.Logger, forming: opts.Forming, noSync: opts.NoSync, producerState: &log.ProducerStateConfig{}, failed: make(chan error, 1), done: make(chan struct{})}
	s.configure(c)
	metadataDir := "" // directory of the embedded store; empty with any other store
	if b.ZooKeeper.Connect == "" {
		metadataDir, err = MetadataDir(c)
		moved := false // the controllers were replaced while this broker was down
		if err == nil && (!hasStore(metadataDir) || isBeforeMove(b, metadataDir)) {
			s.apache, moved, err = findApache(ctx, c, metadataDir, opts.Logger)
		}
		if err == nil && s.apache == nil && !moved && !opts.Import {
			err = CheckApacheDirs(b, metadataDir)
		}
	} else {
		err = refuseEmbedded(b)
	}
	if err != nil {
		return nil, err // nothing has been written yet
	}
	defer func() {
		if err != nil {
			s.Close(ctx)
		}
	}()
	id := nodeID(b)
	if b.ZooKeeper.Connect != "" && knownNodeID(b) < 0 {
		if id, err = drawNodeID(ctx, c, named("zkstore")); err != nil {
			return nil, err
		}
	}
	// A log keeps everything until the metadata says which settings its topic has. The wait for a controller can be long.
	untilKnown := drift.KeepAll().Apply(c.Topic(nil), nil)
	s.logs, err = log.OpenManager(ctx, log.ManagerOptions{
		Dirs: b.LogDirs, NodeID: id, IdentifyLater: true, Config: untilKnown, Logger: named("log"),
		ProducerState: s.producerState, ZooKeeper: b.ZooKeeper.Connect != "", FS: opts.FS, Now: opts.Clock.Now,
		OnDirFailure: func(_ string, err error, left int) {
			if left == 0 {
				s.fail(fmt.Errorf("all log dirs have failed: %w", err))
			}
		},
		Cleaner:                 cleanerOptions(b, named("log.cleaner")),
		RetentionInterval:       b.Log.RetentionCheckInterval,
		FlushCheckInterval:      b.Log.FlushSchedulerInterval,
		CheckpointInterval:      b.Log.FlushOffsetCheckpointInterval,
		StartCheckpointInterval: b.Log.FlushStartOffsetCheckpointInterval,
		WatermarkInterval:       b.Replication.HighWatermarkCheckpointInterval,
		ProducerExpirationCheck: b.Log.ProducerIDExpirationCheckInterval,
	})
	if err != nil {
		return nil, err
	}
	if metadataDir != "" {
		if err := s.prepareMove(b, metadataDir); err != nil {
			return nil, err
		}
	}
	// running is nil until the broker serves. Until then, configuration changes are validated against the file.
	var running atomic.Pointer[broker.Broker]
	schema := &config.Schema{Current: func() *config.Config {
		if b := running.Load(); b != nil {
			return b.Config()
		}
		return c
	}, Security: func(next *config.Config) error {
		if b := running.Load(); b != nil {
			return b.CheckSecurity(next)
		}
		return nil
	}, Node: s.logs.NodeID()}
	authorizer, err := broker.NewAuthorizer(b.Authorization)
	if err != nil {
		return nil, err
	}
	controlling := controller.Options{
		DefaultPartitions: b.Topics.NumPartitions, DefaultReplicationFactor: b.Topics.DefaultReplicationFactor,
		Schema: schema, SessionTimeout: b.Metadata.BrokerSessionTimeout,
		Features: broker.SupportedFeatures(),
	}
	secretsDir, storeDir := b.LogDirs[0], filepath.Join(metadataDir, raftstore.DirName)
	embedded := s.embeddedOptions(b, storeDir, controlling, named("raftstore"))
	switch {
	case b.ZooKeeper.Connect != "":
		err = s.openZooKeeper(ctx, c, &running, controlling, named("zkstore"))
	case s.apache != nil:
		if err = s.openApache(ctx, c, embedded, named("kraftstore")); !errors.Is(err, errMoved) {
			metadataDir = "" // Apache's controllers keep the metadata, so there is no store
			break
		}
		s.apache = nil
		fallthrough
	default:
		secretsDir = pepperDir(storeDir, secretsDir)
		err = s.openEmbedded(ctx, c, embedded, authorizer)
	}
	if err != nil {
		return nil, err
	}
	go func() {
		select {
		case err := <-s.store.Failed():
			s.fail(err)
		case <-s.done:
		}
	}()
	s.logs.Identify(s.store.Image().ClusterID(), metadataDir)
	if b.Metadata.NoBroker {
		s.auditControllerListener(b.Audit)
		return s, nil
	}
	scramPepper, err := loadOrCreatePepper(secretsDir, !opts.NoSync)
	if err != nil { // logins work without it; the salts of users that do not exist then change at a restart
		opts.Logger.Warn("Cannot store the secret for the salts of unknown SCRAM users; the salts change at the next start", "error", err)
	}
	host := ""
	if slices.ContainsFunc(b.Listeners, func(l config.Listener) bool { return l.Advertised && l.AdvertisedHost == "" }) {
		host = HostName(ctx)
	}
	s.broker, err = broker.Start(ctx, broker.Options{
		NodeID: s.logs.NodeID(), HostName: host, Config: c, Logs: s.logs, Store: s.store,
		Authorizer: authorizer, Clustered: s.cluster != nil || s.apache != nil || b.ZooKeeper.Connect != "",
		ApacheControllers: s.apache != nil,
		Version:           opts.Version, Logger: opts.Logger, Loggers: opts.Loggers, OnConfig: s.configure,
		ScramPepper: scramPepper,
		OnServing:   func(b *broker.Broker) { running.Store(b) },
		Intercept:   opts.Intercept,
		Clock:       opts.Clock,
		Ports:       opts.Ports,
	})
	if err != nil {
		return nil, err
	}
	s.auditControllerListener(b.Audit)
	return s, nil
}

// configure passes the dynamic settings for producer id expiration and compaction on to package log. It is called at startup
// and after each configuration change.
func (s *Node) configure(c *config.Config) {
	s.producerState.ExpirationMs.Store(c.Broker().Log.ProducerIDExpiration.Milliseconds())
	if s.logs == nil || s.logs.Cleaner() == nil {
		return
	}
	if o := cleanerOptions(c.Broker(), nil); o != nil {
		if err := s.logs.Cleaner().Configure(*o); err != nil {
			s.logger.Error("Cannot change the settings of compaction; the old ones stay in force", "err", err)
		}
	}
}

// directoryID returns the id of the first usable data directory, for a new metadata store. The
// store is in that directory, unless metadata.log.dir names another.
func (s *Node) directoryID() protocol.UUID {
	for _, d := range s.logs.Dirs() {
		if d.Err == nil {
			return d.ID
		}
	}
	return protocol.NewUUID()
}

// cleanerOptions returns the options of the log cleaner, or nil if log.cleaner.enable=false.
func cleanerOptions(b *config.Broker, logger *slog.Logger) *log.CleanerOptions {
	if !b.Cleaner.Enable {
		return nil
	}
	return &log.CleanerOptions{
		Threads: b.Cleaner.Threads, DedupeBufferSize: b.Cleaner.DedupeBufferSize, IOBufferSize: b.Cleaner.IOBufferSize,
		MaxBytesPerSecond: b.Cleaner.IOMaxBytesPerSecond, Backoff: b.Cleaner.Backoff, Logger: logger,
	}
}

// nodeID returns the id from the configuration, or else the id that an earlier run stored in a data directory, or else
// DefaultNodeID.
func nodeID(b *config.Broker) int32 {
	if id := knownNodeID(b); id >= 0 {
		return id
	}
	return DefaultNodeID
}

// knownNodeID is like nodeID, but returns -1 instead of DefaultNodeID.
func knownNodeID(b *config.Broker) int32 {
	if b.NodeID >= 0 {
		return b.NodeID
	}
	for _, dir := range b.LogDirs {
		if p, err := log.ReadMetaProperties(log.OS{}, dir); err == nil && p.NodeID >= 0 {
			return p.NodeID
		}
	}
	return -1
}

// Failed returns a channel that receives a fatal error: the metadata log cannot be written, or no
// data directory is left. The caller then has to close the server and end the process, as Apache's
// broker does.
func (s *Node) Failed() <-chan error { return s.failed }

func (s *Node) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}

// Broker returns the running broker, or nil on a node that is only a controller.
func (s *Node) Broker() *broker.Broker { return s.broker }

// Store returns the metadata store.
func (s *Node) Store() metadata.Store { return s.store }

// NodeID is the broker's id.
func (s *Node) NodeID() int32 { return s.logs.NodeID() }

// Notes returns the remarks about a configuration that the operator should see at startup. On a standalone node, which no
// other broker can join, they include the replication factors that can never be reached.
func Notes(c *config.Config) []config.Note {
	notes := config.Collapse(c.Notes())
	if b := c.Broker(); b.ZooKeeper.Connect != "" || b.Metadata.NoController || slices.ContainsFunc(b.Listeners, func(l config.Listener) bool { return l.Controller }) {
		return notes
	}
	return append(notes, c.NotesAlone()...)
}

// EffectiveConfig formats the configuration for the log message at startup.
func EffectiveConfig(c *config.Config) string {
	return "KafkaConfig values:\n\t" + strings.Join(c.Print(false), "\n\t")
}

// Close stops the broker and records a clean shutdown. If ctx ends first, the next start has to run recovery.
func (s *Node) Close(ctx context.Context) error {
	return s.close(ctx, func() error { return s.logs.Close(ctx) })
}

// Discard is Close for a test broker that removes its data directories next. It does not complete the files of the logs.
func (s *Node) Discard(ctx context.Context) error {
	return s.close(ctx, func() error { return s.logs.Discard() })
}

func (s *Node) close(ctx context.Context, closeLogs func() error) error {
	if s.closed {
		return nil
	}
	s.closed = true
	close(s.done)
	if s.stopAudit != nil {
		s.stopAudit()
	}
	var errs []error
	if s.broker != nil {
		errs = append(errs, s.broker.Close(ctx))
	}
	if s.logs != nil {
		if s.apache != nil && s.apache.store != nil {
			s.logs.NoteBrokerEpoch(s.apache.store.BrokerEpoch())
		}
		errs = append(errs, closeLogs())
	}
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	if s.cluster != nil {
		errs = append(errs, s.cluster.close())
	}
	return errors.Join(errs...)
}
