package config

import (
	"net/netip"
	"time"
)

// Broker is the typed view of a broker's effective configuration, which the code that serves clients reads. Durations are
// ready to use. A field's configuration key is in its struct tag or, if it has none, in its comment. Only fields whose key
// is marked dynamic can change while the broker runs.
type Broker struct {
	// NodeID is node.id or, if that is not set, broker.id. It is -1 if neither is set; the broker then uses the id from
	// meta.properties, or 1 if there is none.
	NodeID           int32
	Rack             string `key:"broker.rack"` // empty: none
	Listeners        Listeners
	HTTPListeners    Listeners // barnabas.http.listeners, with the protocols Plaintext and SSL; read at start
	Console          *Listener // barnabas.console.listener, with the protocol Plaintext or SSL; nil: off; read at start
	Metrics          *Listener // barnabas.metrics.listener; otherwise like Console
	HTTPHosts        []string  `key:"barnabas.console.hosts"`
	SubjectTopics    Subjects  // barnabas.schemas.subject.topics
	SchemaMaxBytes   int32     `key:"barnabas.schemas.max.bytes"`
	ApplyFiles       []string  `key:"barnabas.apply.files"`
	LogDirs          []string  // log.dirs, else log.dir; absolute, never empty
	MetadataLogDir   string    `key:"metadata.log.dir"`        // default: the first of LogDirs
	AdminListener    string    `key:"barnabas.admin.listener"` // empty: off
	AdminDebug       bool      `key:"barnabas.admin.debug.enable"`
	AdminProbesOnly  bool      `key:"barnabas.admin.probes.only"`
	ReadyBrokersName string    `key:"barnabas.ready.brokers.dns.name"`
	Machine          string    `key:"barnabas.machine"`    // empty: the host name
	LogFormat        string    `key:"barnabas.log.format"` // kafka or json
	LogLevel         string    `key:"barnabas.log.level"`  // FATAL, ERROR, WARN, INFO, DEBUG or TRACE
	PrincipalMapping string    `key:"ssl.principal.mapping.rules"`

	ConsoleHistoryInterval time.Duration `key:"barnabas.console.history.interval.ms"`
	ConsoleOpenID          OpenID
	TrustedProxies         []netip.Prefix // barnabas.http.trusted.proxies
	ClientRacks            ClientRacks    // barnabas.client.racks
	RackConsumers          RackConsumers  // barnabas.client.racks.consumers

	Network     Network
	Topics      Topics
	Log         LogTimers
	Cleaner     Cleaner
	Replication Replication
	Metadata    Metadata
	ZooKeeper   ZooKeeper
	Group       Group
	ShareState  ShareState
	Transaction Transaction
	Quota       Quota
	Telemetry   Telemetry

	CruiseControl    CruiseControl
	Authorization    Authorization
	DelegationTokens DelegationTokens
	Audit            Audit
	Encryption       Encryption
	Tiering
}

// RecoveryThreads returns how many logs a start recovers at once. The setting does not lower the number below that of the
// processors, because Apache Kafka's stock file has a low value.
func (b *Broker) RecoveryThreads(processors int) int {
	return max(processors, b.RecoveryThreadsPerDir()*len(b.LogDirs))
}

// RecoveryThreadsPerDir is num.recovery.threads.per.data.dir, but at most 256.
func (b *Broker) RecoveryThreadsPerDir() int { return min(b.Log.RecoveryThreadsPerDataDir, 256) }

// Encryption has the settings for encryption at rest. They are read at start. The key command is not included, because it may
// hold a secret.
type Encryption struct {
	IsDefault bool   `key:"barnabas.encryption"`
	KeyFile   string `key:"barnabas.encryption.key.file"` // empty: none
}

// OpenID has the settings of the OpenID Connect provider through which users log in to the web console. They are read at
// start. The OIDC client secret is not included; read it with [Config.Value].
type OpenID struct {
	Issuer     string   `key:"barnabas.console.oidc.issuer"` // empty: there is no provider
	ClientID   string   `key:"barnabas.console.oidc.client.id"`
	Scopes     []string `key:"barnabas.console.oidc.scopes"`
	ConsoleURL string   `key:"barnabas.console.url"` // empty: the URL that the browser requested
}

// DelegationTokens has the settings of delegation tokens (KIP-48). They are read at start. The secret that signs the tokens
// is not included.
type DelegationTokens struct {
	MaxLifetime         time.Duration `key:"delegation.token.max.lifetime.ms"`
	ExpiryTime          time.Duration `key:"delegation.token.expiry.time.ms"`
	ExpiryCheckInterval time.Duration `key:"delegation.token.expiry.check.interval.ms"`
	HideHMAC            bool          `key:"barnabas.delegation.token.hide.hmac"`
}

// Audit says where the audit log is written. It is read at start.
type Audit struct {
	LogFile    string `key:"barnabas.audit.log.file"` // empty: none, or the default file
	Topic      string `key:"barnabas.audit.topic"`    // empty: none
	FailClosed bool   `key:"barnabas.audit.fail.closed"`
	KeyFile    string `key:"barnabas.audit.key.file"`      // empty: the entries form no chain
	MaxBytes   int64  `key:"barnabas.audit.log.max.bytes"` // -1: no bound

	// HasDefaultFile is true if clients log in, and barnabas.audit.log.file is not set. The node then keeps its audit log in a data
	// directory.
	HasDefaultFile bool
	// IsBoundByDisk is true if the size of that disk determines the bound, in place of MaxBytes.
	IsBoundByDisk bool
}

// Enabled reports whether the node has an audit log.
func (a Audit) Enabled() bool { return a.LogFile != "" || a.Topic != "" || a.HasDefaultFile }

// DeletesOldest reports whether the audit log has a bound. That of the default file does not count if a topic has all entries.
func (a Audit) DeletesOldest() bool { return a.MaxBytes > 0 || (a.IsBoundByDisk && a.Topic == "") }

// Authorization has the settings of the authorizer. It is read at start.
type Authorization struct {
	ClassName                 string   `key:"authorizer.class.name"` // empty: there is no authorizer, and every client may do everything
	SuperUsers                string   `key:"super.users"`
	AllowEveryoneIfNoACLFound bool     `key:"allow.everyone.if.no.acl.found"`
	DryRun                    bool     `key:"barnabas.acl.dry.run"`
	PrincipalGroups           string   `key:"barnabas.acl.principal.groups"` // dynamic
	AuditTopic                string   `key:"barnabas.audit.topic"`
	ProtectedTopics           []string // see the function ProtectedTopics
	// BrokersProveSecret is true if barnabas.cluster.secret is required and the inter-broker listener is PLAINTEXT. The other
	// protocols authenticate brokers themselves.
	BrokersProveSecret bool
}

// Network has the settings for accepting, reading and limiting connections.
type Network struct {
	NetworkThreads                  int            `key:"num.network.threads"` // dynamic
	IOThreads                       int            `key:"num.io.threads"`      // dynamic
	QueuedMaxRequests               int            `key:"queued.max.requests"`
	QueuedMaxRequestBytes           int64          `key:"queued.max.request.bytes"` // -1: off
	SocketRequestMaxBytes           int32          `key:"socket.request.max.bytes"`
	SocketSendBufferBytes           int            `key:"socket.send.buffer.bytes"`    // -1: the operating system's default
	SocketReceiveBufferBytes        int            `key:"socket.receive.buffer.bytes"` // -1: the operating system's default
	SocketListenBacklogSize         int            `key:"socket.listen.backlog.size"`
	MaxConnections                  int            `key:"max.connections"`        // dynamic
	MaxConnectionsPerIP             int            `key:"max.connections.per.ip"` // dynamic
	MaxConnectionsPerIPOverrides    map[string]int // max.connections.per.ip.overrides, host or address as written; dynamic
	MaxConnectionCreationRate       int            `key:"max.connection.creation.rate"` // per second; dynamic
	ConnectionsMaxIdle              time.Duration  `key:"connections.max.idle.ms"`      // negative: never closed
	ConnectionFailedAuthDelay       time.Duration  `key:"connection.failed.authentication.delay.ms"`
	RequestTimeout                  time.Duration  `key:"request.timeout.ms"` // applies to requests to other brokers
	SaslServerMaxReceiveSize        int32          `key:"sasl.server.max.receive.size"`
	MaxIncrementalFetchSessions     int            `key:"max.incremental.fetch.session.cache.slots"`
	FetchMaxBytes                   int32          `key:"fetch.max.bytes"`
	MaxRequestPartitionSizeLimit    int32          `key:"max.request.partition.size.limit"`
	SocketConnectionSetupTimeout    time.Duration  `key:"socket.connection.setup.timeout.ms"`
	SocketConnectionSetupTimeoutMax time.Duration  `key:"socket.connection.setup.timeout.max.ms"`
	ControlledShutdownEnable        bool           `key:"controlled.shutdown.enable"`
	ControlledShutdownMaxRetries    int            `key:"controlled.shutdown.max.retries"`
	ControlledShutdownRetryBackoff  time.Duration  `key:"controlled.shutdown.retry.backoff.ms"`
	ShutdownWait                    time.Duration  `key:"barnabas.shutdown.wait.ms"`
}

// Topics has the settings for the creation and deletion of topics.
type Topics struct {
	AutoCreateEnable         bool          `key:"auto.create.topics.enable"`
	DeleteEnable             bool          `key:"delete.topic.enable"`
	UndeleteWindow           time.Duration `key:"barnabas.undelete.window.ms"` // dynamic
	NumPartitions            int32         `key:"num.partitions"`
	DefaultReplicationFactor int16         `key:"default.replication.factor"`
}

// LogTimers has the settings for background work on all logs, which a topic cannot override.
type LogTimers struct {
	RetentionCheckInterval             time.Duration `key:"log.retention.check.interval.ms"`
	CheckBytesPerSecond                int64         `key:"barnabas.log.check.bytes.per.second"` // 0: off
	FlushSchedulerInterval             time.Duration `key:"log.flush.scheduler.interval.ms"`
	FlushOffsetCheckpointInterval      time.Duration `key:"log.flush.offset.checkpoint.interval.ms"`
	FlushStartOffsetCheckpointInterval time.Duration `key:"log.flush.start.offset.checkpoint.interval.ms"`
	InitialTaskDelay                   time.Duration `key:"log.initial.task.delay.ms"`
	RecoveryThreadsPerDataDir          int           `key:"num.recovery.threads.per.data.dir"` // dynamic
	ProducerIDExpiration               time.Duration `key:"producer.id.expiration.ms"`         // dynamic
	ProducerIDExpirationCheckInterval  time.Duration `key:"producer.id.expiration.check.interval.ms"`
}

// Cleaner has the settings for the compaction of all logs. All of them except Enable are dynamic.
type Cleaner struct {
	Enable              bool          `key:"log.cleaner.enable"`
	Threads             int           `key:"log.cleaner.threads"`
	DedupeBufferSize    int64         `key:"log.cleaner.dedupe.buffer.size"`
	IOBufferSize        int           `key:"log.cleaner.io.buffer.size"`
	IOMaxBytesPerSecond float64       `key:"log.cleaner.io.max.bytes.per.second"`
	Backoff             time.Duration `key:"log.cleaner.backoff.ms"`
}

// Replication has the settings for the replication between brokers.
type Replication struct {
	NumFetchers                     int           `key:"num.replica.fetchers"` // dynamic
	LagTimeMax                      time.Duration `key:"replica.lag.time.max.ms"`
	FetchMaxBytes                   int32         `key:"replica.fetch.max.bytes"`
	FetchResponseMaxBytes           int32         `key:"replica.fetch.response.max.bytes"`
	FetchMinBytes                   int32         `key:"replica.fetch.min.bytes"`
	FetchWaitMax                    time.Duration `key:"replica.fetch.wait.max.ms"`
	FetchBackoff                    time.Duration `key:"replica.fetch.backoff.ms"`
	SocketTimeout                   time.Duration `key:"replica.socket.timeout.ms"`
	UsesStreams                     bool          `key:"barnabas.replica.stream.enable"`
	CompressesStreams               bool          `key:"barnabas.replica.stream.compression.enable"` // dynamic
	HighWatermarkCheckpointInterval time.Duration `key:"replica.high.watermark.checkpoint.interval.ms"`
	SelectorClass                   string        `key:"replica.selector.class"`
	AutoLeaderRebalanceEnable       bool          `key:"auto.leader.rebalance.enable"`
	LeaderImbalanceCheckInterval    time.Duration `key:"leader.imbalance.check.interval.seconds"`
	LeaderImbalancePercentage       int           `key:"leader.imbalance.per.broker.percentage"`
	UncleanLeaderElectionEnable     bool          `key:"unclean.leader.election.enable"`                 // dynamic
	MinInsyncReplicas               int           `key:"min.insync.replicas"`                            // dynamic
	LeaderThrottledRate             int64         `key:"leader.replication.throttled.rate"`              // can only be set dynamically
	FollowerThrottledRate           int64         `key:"follower.replication.throttled.rate"`            // can only be set dynamically
	ReassignmentRate                int64         `key:"barnabas.reassignment.bytes.per.second"`         // dynamic; 0: no limit
	DemoteSlowBrokers               bool          `key:"barnabas.demote.slow.brokers"`                   // dynamic
	CatchUpGently                   bool          `key:"barnabas.catch.up.gently"`                       // dynamic
	Balance                         string        `key:"barnabas.balance"`                               // dynamic
	ReplaceAfter                    time.Duration `key:"barnabas.balance.replace.after.ms"`              // dynamic
	AlterLogDirsThreads             int           `key:"num.replica.alter.log.dirs.threads"`             // 0: one per log directory
	AlterLogDirsThrottledRate       int64         `key:"replica.alter.log.dirs.io.max.bytes.per.second"` // can only be set dynamically
}

// ZooKeeper has the settings for metadata in ZooKeeper instead of the embedded store.
type ZooKeeper struct {
	Connect           string        `key:"zookeeper.connect"`               // empty: the embedded store is used
	ConnectionTimeout time.Duration `key:"zookeeper.connection.timeout.ms"` // defaults to SessionTimeout
	SessionTimeout    time.Duration `key:"zookeeper.session.timeout.ms"`
	SetACL            bool          `key:"zookeeper.set.acl"`
	// ReservedBrokerMaxID is reserved.broker.max.id. Brokers without a configured id get one above it.
	ReservedBrokerMaxID int32 `key:"reserved.broker.max.id"`
}

// Metadata is the embedded store's own settings.
type Metadata struct {
	QuorumElectionTimeout            time.Duration `key:"controller.quorum.election.timeout.ms"`
	QuorumFetchTimeout               time.Duration `key:"controller.quorum.fetch.timeout.ms"`
	QuorumRequestTimeout             time.Duration `key:"controller.quorum.request.timeout.ms"`
	MaxRecordBytesBetweenSnapshots   int64         `key:"metadata.log.max.record.bytes.between.snapshots"`
	MaxSnapshotInterval              time.Duration `key:"metadata.log.max.snapshot.interval.ms"` // 0: off
	LogSegmentBytes                  int32         `key:"metadata.log.segment.bytes"`
	MaxBytes                         int64         `key:"barnabas.metadata.max.bytes"` // 0: from the memory limit
	BrokerHeartbeatInterval          time.Duration `key:"broker.heartbeat.interval.ms"`
	BrokerSessionTimeout             time.Duration `key:"broker.session.timeout.ms"`
	InitialBrokerRegistrationTimeout time.Duration `key:"initial.broker.registration.timeout.ms"`

	// Controllers are the entries of controller.quorum.voters or controller.quorum.bootstrap.servers, including this node if
	// it is among them. Bootstrap servers have no node id, so their entries have the id -1.
	Controllers []Voter
	// NoBroker is set on a node that is only a controller, and NoController on a node that is only a broker. Both come from
	// process.roles.
	NoBroker, NoController bool
	// ControllerListener and ControllerProtocol specify how to connect to controllers. The listener is the first of
	// controller.listener.names. A node that is not a controller does not have it among its own listeners.
	ControllerListener string
	ControllerProtocol SecurityProtocol
	AutoJoin           bool   `key:"controller.quorum.auto.join.enable"`
	Secret             string `key:"barnabas.cluster.secret"`          // empty: none
	PreviousSecret     string `key:"barnabas.cluster.secret.previous"` // empty: none
	SecretMode         string `key:"barnabas.cluster.secret.mode"`
}

// Group has the settings of the group coordinator.
type Group struct {
	MinSessionTimeout time.Duration `key:"group.min.session.timeout.ms"`
	// StreamsDescriptions is true if group.streams.topology.description.plugin.class names Apache Kafka's plugin that keeps
	// the topology descriptions of streams groups in memory.
	StreamsDescriptions           bool
	MaxSessionTimeout             time.Duration `key:"group.max.session.timeout.ms"`
	InitialRebalanceDelay         time.Duration `key:"group.initial.rebalance.delay.ms"`
	MaxSize                       int           `key:"group.max.size"`
	RebalanceProtocols            []string      `key:"group.coordinator.rebalance.protocols"`
	AppendLinger                  time.Duration `key:"group.coordinator.append.linger.ms"` // negative: adaptive
	ConsumerSessionTimeout        time.Duration `key:"group.consumer.session.timeout.ms"`
	ConsumerMinSessionTimeout     time.Duration `key:"group.consumer.min.session.timeout.ms"`
	ConsumerMaxSessionTimeout     time.Duration `key:"group.consumer.max.session.timeout.ms"`
	ConsumerHeartbeatInterval     time.Duration `key:"group.consumer.heartbeat.interval.ms"`
	ConsumerMinHeartbeatInterval  time.Duration `key:"group.consumer.min.heartbeat.interval.ms"`
	ConsumerMaxHeartbeatInterval  time.Duration `key:"group.consumer.max.heartbeat.interval.ms"`
	ConsumerMaxSize               int           `key:"group.consumer.max.size"`
	ShareMaxSize                  int           `key:"group.share.max.size"`
	ShareMaxSessions              int           `key:"group.share.max.share.sessions"`
	ConsumerAssignors             []string      // group.consumer.assignors, as short names
	StreamsMaxSize                int           `key:"group.streams.max.size"`
	ConsumerMigrationPolicy       string        `key:"group.consumer.migration.policy"` // lower case
	OffsetMetadataMaxBytes        int           `key:"offset.metadata.max.bytes"`
	OffsetsCommitTimeout          time.Duration `key:"offsets.commit.timeout.ms"`
	OffsetsMaxRecordVersion       int           `key:"barnabas.offsets.max.record.version"`
	OffsetsRetention              time.Duration `key:"offsets.retention.minutes"`
	OffsetsRetentionCheckInterval time.Duration `key:"offsets.retention.check.interval.ms"`
	OffsetsTopicPartitions        int32         `key:"offsets.topic.num.partitions"`
	// A broker that is alone in its cluster ignores this factor and creates the topic with one replica.
	OffsetsTopicReplicationFactor int16 `key:"offsets.topic.replication.factor"`
	OffsetsTopicSegmentBytes      int32 `key:"offsets.topic.segment.bytes"`
	OffsetsTopicCompressionCodec  int8  `key:"offsets.topic.compression.codec"` // from 0 (none) to 4 (zstd)
}

// GroupSettings are the effective settings of one group: the group's overrides, with the broker's values for all other keys.
type GroupSettings struct {
	ConsumerSessionTimeout       time.Duration `key:"consumer.session.timeout.ms"`
	ConsumerHeartbeatInterval    time.Duration `key:"consumer.heartbeat.interval.ms"`
	ConsumerAssignmentInterval   time.Duration `key:"consumer.assignment.interval.ms"`
	ShareAssignmentInterval      time.Duration `key:"share.assignment.interval.ms"`
	ShareSessionTimeout          time.Duration `key:"share.session.timeout.ms"`
	ShareHeartbeatInterval       time.Duration `key:"share.heartbeat.interval.ms"`
	ShareRecordLockDuration      time.Duration `key:"share.record.lock.duration.ms"`
	ShareDeliveryCountLimit      int16         `key:"share.delivery.count.limit"`
	SharePartitionMaxRecordLocks int64         `key:"share.partition.max.record.locks"`
	ShareRetryBackoff            time.Duration `key:"barnabas.share.retry.backoff.ms"` // 0: none
	ShareMaxRetryBackoff         time.Duration `key:"barnabas.share.retry.backoff.max.ms"`
	ShareOffsetReset             string        // share.auto.offset.reset: latest, earliest or by_duration
	ShareResetAge                time.Duration // the duration given with by_duration
	ShareReadCommitted           bool          // share.isolation.level
	ShareRenew                   bool          `key:"share.renew.acknowledge.enable"`
	DeadLetterTopic              string        `key:"errors.deadletterqueue.topic.name"` // "": none
	DeadLetterCopies             bool          `key:"errors.deadletterqueue.copy.record.enable"`
	StreamsSessionTimeout        time.Duration `key:"streams.session.timeout.ms"`
	StreamsHeartbeatInterval     time.Duration `key:"streams.heartbeat.interval.ms"`
	StreamsAssignmentInterval    time.Duration `key:"streams.assignment.interval.ms"`
	StreamsTaskOffsetInterval    time.Duration `key:"streams.task.offset.interval.ms"`
	StreamsRecoveryLag           int64         `key:"streams.acceptable.recovery.lag"`
	StreamsInitialDelay          time.Duration `key:"streams.initial.rebalance.delay.ms"`
	StreamsStandbys              int           `key:"streams.num.standby.replicas"`
	StreamsTags                  []string      `key:"streams.rack.aware.assignment.tags"`
}

// ShareState has the settings of the topic that stores the state of share groups.
type ShareState struct {
	Partitions int32 `key:"share.coordinator.state.topic.num.partitions"`
	// A broker that is alone in its cluster ignores this factor and creates the topic with one replica.
	ReplicationFactor int16         `key:"share.coordinator.state.topic.replication.factor"`
	MinISR            int32         `key:"share.coordinator.state.topic.min.isr"`
	SegmentBytes      int32         `key:"share.coordinator.state.topic.segment.bytes"`
	PruneInterval     time.Duration `key:"share.coordinator.state.topic.prune.interval.ms"`
	DeadLetterPrefix  string        `key:"errors.deadletterqueue.topic.name.prefix"`
	DeadLetterCreate  bool          `key:"errors.deadletterqueue.auto.create.topics.enable"`
}

// Transaction has the settings of the transaction coordinator.
type Transaction struct {
	MaxTimeout                  time.Duration `key:"transaction.max.timeout.ms"`
	IDExpiration                time.Duration `key:"transactional.id.expiration.ms"`
	AbortTimedOutInterval       time.Duration `key:"transaction.abort.timed.out.transaction.cleanup.interval.ms"`
	RemoveExpiredInterval       time.Duration `key:"transaction.remove.expired.transaction.cleanup.interval.ms"`
	PartitionVerificationEnable bool          `key:"transaction.partition.verification.enable"` // dynamic
	StateLogPartitions          int32         `key:"transaction.state.log.num.partitions"`
	// A broker that is alone in its cluster ignores this factor and creates the topic with one replica.
	StateLogReplicationFactor int16 `key:"transaction.state.log.replication.factor"`
	StateLogMinISR            int32 `key:"transaction.state.log.min.isr"`
	StateLogSegmentBytes      int32 `key:"transaction.state.log.segment.bytes"`
	TwoPhaseCommitEnable      bool  `key:"transaction.two.phase.commit.enable"`
}

// Quota has the settings for the windows over which quotas are measured.
type Quota struct {
	WindowCount             int           `key:"quota.window.num"`
	WindowSize              time.Duration `key:"quota.window.size.seconds"`
	ControllerWindowCount   int           `key:"controller.quota.window.num"`
	ControllerWindowSize    time.Duration `key:"controller.quota.window.size.seconds"`
	ReplicationWindowCount  int           `key:"replication.quota.window.num"`
	ReplicationWindowSize   time.Duration `key:"replication.quota.window.size.seconds"`
	AlterLogDirsWindowCount int           `key:"alter.log.dirs.replication.quota.window.num"`
	AlterLogDirsWindowSize  time.Duration `key:"alter.log.dirs.replication.quota.window.size.seconds"`
}

// Telemetry has the settings for the metrics that clients push (KIP-714).
type Telemetry struct {
	MaxBytes int32  `key:"telemetry.max.bytes"`
	Receiver string `key:"barnabas.telemetry.receiver"` // off, log, or the path of a file
}
