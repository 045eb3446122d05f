package group

import (
	"log/slog"
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// OffsetsTopic is the internal topic that holds groups and committed offsets.
const OffsetsTopic = "__consumer_offsets"

// Config is the part of the broker's configuration that applies to groups. The zero value of each field means Kafka's
// default, except where noted. The comments give the name of the setting and its default.
type Config struct {
	MinSessionTimeout     time.Duration // group.min.session.timeout.ms; 6 s
	MaxSessionTimeout     time.Duration // group.max.session.timeout.ms; 30 min
	InitialRebalanceDelay time.Duration // group.initial.rebalance.delay.ms; zero means none, not the default of 3 s
	MaxSize               int           // group.max.size; no bound

	ConsumerSessionTimeout    time.Duration // group.consumer.session.timeout.ms; 45 s
	ConsumerHeartbeatInterval time.Duration // group.consumer.heartbeat.interval.ms; 5 s
	ConsumerMaxSize           int           // group.consumer.max.size; no bound
	ConsumerMigration         MigrationPolicy
	// ConsumerAssignors (group.consumer.assignors) lists the assignors that members may request. The first is used if no
	// member requests one. The default is uniform, range.
	ConsumerAssignors []string

	ShareSessionTimeout    time.Duration // group.share.session.timeout.ms; 45 s
	ShareHeartbeatInterval time.Duration // group.share.heartbeat.interval.ms; 5 s
	ShareMaxSize           int           // group.share.max.size; 200

	StreamsMaxSize int // group.streams.max.size; no bound

	// Topics returns all topics as they are now. Its Names method is not called. It must not block. Consumer groups
	// with classic members need it.
	Topics func() Topics

	// Image returns metadata that is at least as new as any request has seen. It says which topics can be undeleted. It may be nil or
	// return nil, and must not block.
	Image func() *metadata.Image

	// TopicIDs makes the coordinator store the topic id with each offset, so that an offset is never used for a later topic
	// with the same name. It is optional because old Apache Kafka brokers, which may be part of a cluster on ZooKeeper,
	// cannot read such offsets. It requires the field Topics.
	TopicIDs bool
	// TopicIDsInMemoryOnly leaves the topic id out of the records, which then have version 3. Older lag monitors read no
	// higher version. An offset has no topic id after its partition is loaded, until it is committed again.
	TopicIDsInMemoryOnly bool

	// Settings returns the effective settings of one group, including per-group overrides. It may be nil, and must not
	// block.
	Settings func(groupID string) GroupSettings

	// OffsetsRetentionFloor returns the time for which offsets are kept even if OffsetsRetention is shorter. It may be nil,
	// and must not block.
	OffsetsRetentionFloor func() time.Duration
	// TopicRetention returns for how long a topic can keep a record. Offsets in that topic are kept as long, even if OffsetsRetention
	// is shorter; see overdue_offsets.go. It is nil if offsets.retention.minutes is set, and must not block.
	TopicRetention func(topic string) time.Duration
	// IsTenantFull reports whether a tenant to which a group belongs has no room for a further group. It may be nil.
	IsTenantFull func(groupID string) bool
	// onTenantFull is called when a tenant's rule rejects a group or its offsets. It may be nil, and must not block.
	onTenantFull func()
	// ExpiryTime returns the time by which offsets expire. It must not block. If it is nil, the clock counts.
	ExpiryTime func() time.Time

	// HasHadMirror reports whether the cluster has ever had a mirror, and IsMirrored whether a topic belongs to one now. They may
	// be nil, and must not block.
	HasHadMirror func() bool
	IsMirrored   func(topic string) bool
	// Tenants may be nil.
	Tenants Tenants
	// StreamsDescriptions makes the coordinator ask Streams applications for a description of their topology.
	StreamsDescriptions bool

	OffsetMetadataMaxBytes        int            // offset.metadata.max.bytes, counted in characters; 4096
	OffsetsCommitTimeout          time.Duration  // offsets.commit.timeout.ms; 5 s
	OffsetsRetention              time.Duration  // offsets.retention.minutes; 7 days
	OffsetsRetentionCheckInterval time.Duration  // offsets.retention.check.interval.ms; 10 min
	OffsetsTopicCodec             protocol.Codec // offsets.topic.compression.codec; none
}

// GroupSettings are the settings that can be overridden per group. Every field holds the effective value.
type GroupSettings struct {
	ConsumerSessionTimeout, ConsumerHeartbeatInterval time.Duration
	ShareSessionTimeout, ShareHeartbeatInterval       time.Duration
	StreamsSessionTimeout, StreamsHeartbeatInterval   time.Duration
	StreamsTaskOffsetInterval                         time.Duration // how often members report the offsets of their tasks' state
	// StreamsRecoveryLag is the lag, in records, up to which a task's state counts as caught up. The coordinator only
	// passes it on to the members.
	StreamsRecoveryLag int64
	// How long a group waits for more members after the first one has joined.
	StreamsInitialDelay time.Duration
	StreamsStandbys     int      // the number of standby replicas of each stateful task
	StreamsTags         []string // client tags that members must have
	// The least time between two assignments. Without Config.Settings there is none.
	ConsumerAssignmentInterval, ShareAssignmentInterval, StreamsAssignmentInterval time.Duration
}

func (c *Config) image() *metadata.Image {
	if c.Image == nil {
		return nil
	}
	return c.Image()
}

func (c *Config) settings(groupID string) GroupSettings {
	if c.Settings != nil {
		return c.Settings(groupID)
	}
	return GroupSettings{
		ConsumerSessionTimeout: c.ConsumerSessionTimeout, ConsumerHeartbeatInterval: c.ConsumerHeartbeatInterval,
		ShareSessionTimeout: c.ShareSessionTimeout, ShareHeartbeatInterval: c.ShareHeartbeatInterval,
		StreamsSessionTimeout: defaultMemberSessionTimeout, StreamsHeartbeatInterval: defaultMemberHeartbeatInterval,
		StreamsTaskOffsetInterval: defaultTaskOffsetInterval, StreamsRecoveryLag: defaultRecoveryLag,
	}
}

// Options of a [Coordinator].
type Options struct {
	Config  Config
	Storage coordinator.Storage // __consumer_offsets; required
	Shares  ShareStates         // required for share groups
	Leaders coordinator.Leaders // default: offsets get no stamps
	Logger  *slog.Logger        // default: discard
	Clock   *clock.Clock        // default: the system clock
	Budget  *limit.Budget       // default: no limit
}

// Kafka's defaults.
const (
	defaultMinSessionTimeout       = 6 * time.Second
	defaultMaxSessionTimeout       = 30 * time.Minute
	defaultMemberSessionTimeout    = 45 * time.Second
	defaultMemberHeartbeatInterval = 5 * time.Second
	defaultTaskOffsetInterval      = time.Minute
	defaultRecoveryLag             = 10_000

	defaultShareMaxSize     = 200
	defaultMetadataMaxBytes = 4096
	defaultCommitTimeout    = 5 * time.Second
	defaultRetention        = 7 * 24 * time.Hour
	defaultRetentionCheck   = 10 * time.Minute
)

func (c Config) withDefaults() Config {
	setDefault(&c.MinSessionTimeout, defaultMinSessionTimeout)
	setDefault(&c.MaxSessionTimeout, defaultMaxSessionTimeout)
	setDefault(&c.MaxSize, math.MaxInt32)
	setDefault(&c.ConsumerSessionTimeout, defaultMemberSessionTimeout)
	setDefault(&c.ConsumerHeartbeatInterval, defaultMemberHeartbeatInterval)
	setDefault(&c.ConsumerMaxSize, math.MaxInt32)
	setDefault(&c.ConsumerMigration, MigrateBothWays)
	if len(c.ConsumerAssignors) == 0 {
		c.ConsumerAssignors = []string{uniformAssignor, rangeAssignor}
	}
	if c.Topics == nil {
		c.Topics = func() Topics { return noTopics{} }
	}
	setDefault(&c.ShareSessionTimeout, defaultMemberSessionTimeout)
	setDefault(&c.ShareHeartbeatInterval, defaultMemberHeartbeatInterval)
	setDefault(&c.ShareMaxSize, defaultShareMaxSize)
	setDefault(&c.StreamsMaxSize, math.MaxInt32)
	setDefault(&c.OffsetMetadataMaxBytes, defaultMetadataMaxBytes)
	setDefault(&c.OffsetsCommitTimeout, defaultCommitTimeout)
	setDefault(&c.OffsetsRetention, defaultRetention)
	setDefault(&c.OffsetsRetentionCheckInterval, defaultRetentionCheck)
	return c
}

func setDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

// noTopics is the default for Config.Topics: no topic exists.
type noTopics struct{}

func (noTopics) Version() int64                      { return 0 }
func (noTopics) Topic(string) (protocol.UUID, int32) { return protocol.UUID{}, 0 }
func (noTopics) Name(protocol.UUID) string           { return "" }
func (noTopics) Names() []string                     { return nil }
func (noTopics) Fresh() Topics                       { return noTopics{} }

func (noTopics) RackOfHost(string) string { return "" }

func (noTopics) AppendRacks(dst []string, _ protocol.UUID, _ int32) []string { return dst }
