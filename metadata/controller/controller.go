package controller

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/progress"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Options configure a Controller. The zero value of a field selects its default, which is given after the semicolon.
type Options struct {
	DefaultPartitions        int32 // num.partitions; 1
	DefaultReplicationFactor int16 // default.replication.factor; 1
	// ChoosesReplicas and ChoosesMinISR are true if this node's configuration leaves default.replication.factor or
	// min.insync.replicas to the controller; see new_topic_replicas.go.
	ChoosesReplicas, ChoosesMinISR bool
	// MaxPartitionsPerCommand limits the number of partitions that one command may create; 200,000. (Apache Kafka's limit
	// is 10,000 records.)
	MaxPartitionsPerCommand int
	// Budget is that of this node; no limit. A broker that has registered a smaller one lowers it.
	Budget metadata.Budget
	// Schema validates configurations. Without it every value is valid and no key is a list.
	Schema metadata.ConfigSchema
	// TenantSettings lets the controller enforce the rules for tenants. It must be nil unless Barnabas decides all
	// changes of the cluster. Without it, rules are rejected when they are set.
	TenantSettings tenant.Settings
	// TenantsNeedLevel has TenantSettings count as nil until the cluster has finalized [metadata.LevelFeature].
	TenantsNeedLevel bool
	// Features are the features and levels this program supports.
	Features []metadata.FeatureRange
	// SessionTimeout is broker.session.timeout.ms; 9 s.
	SessionTimeout time.Duration
	// KeepsSlowBrokers is true if this node's configuration sets [DemoteSlowKey] to false. A value for the cluster overrides it.
	KeepsSlowBrokers bool
	// ReadsFromFollowers is true if this node's configuration has the rack-aware replica.selector.class.
	ReadsFromFollowers bool
	// KeepsDeletedTopics is true if the store has the capability [metadata.Undelete].
	KeepsDeletedTopics bool
	// UndeleteWindow is this node's [metadata.UndeleteWindowKey]. A value for the cluster overrides it.
	UndeleteWindow time.Duration
	// RemoteDeleteDelay is for how long a deleted tiered topic is kept, if that is longer than the window.
	RemoteDeleteDelay time.Duration
	// LocalBroker is the broker in the same process as the controller, or -1 if there is none. It is alive as long as the
	// controller is, and is never fenced for missing heartbeats.
	LocalBroker int32
	// MaxElectionsPerTick limits the elections in one call of BalanceLeaders or ElectUnclean; 1000.
	MaxElectionsPerTick int
	// Voters returns the node ids of the voters of the metadata quorum. It is nil if the store has no quorum.
	Voters func() []int32
	// OperatorKeys are those of this node; nil if it has none.
	OperatorKeys *keys.Source

	Now     func() time.Time
	Rand    *rand.Rand
	NewUUID func() protocol.UUID
	NewKey  func() keys.Key
}

// Controller decides on changes of the metadata. See the package comment.
type Controller struct {
	opts     Options
	limits   progress.Limits
	sessions map[int32]*session
	// uncleanWaits says since when the unclean elections of partitions have waited for log ends; see unclean.go.
	uncleanWaits map[partitionKey]time.Time

	isUnderApache bool // see [Controller.UnderApache]
}

// session is what the controller remembers of a broker that sends heartbeats.
type session struct {
	epoch           int64
	lastHeard       time.Time
	imageVersion    int64 // the broker's metadata version, from its last heartbeat
	shutdownVersion int64 // image version at the start of the broker's controlled shutdown, or -1
	// failed holds the replicas that the broker cannot serve, according to its last heartbeat. isInherited is true until
	// this controller gets the first heartbeat: the broker may have reported failures to the previous controller, and this
	// controller does not know about them.
	failed      map[protocol.TopicPartition]bool
	isInherited bool
	wantsToStop bool // the broker has asked for the permission to stop; it never withdraws that
	// isFencedEarly is true from [Controller.FenceCrashed] until the next heartbeat or the end of the session. A new controller
	// sets it for every broker that is fenced, because it does not know why. So does a verdict that fences a broker that runs.
	isFencedEarly bool

	// logs are from the registration or the last heartbeat; see partitionChange.reportedLog.
	logs map[leaderlessEpoch]metadata.ReplicaLog

	// See demotion.go.
	history        progress.History
	record         progress.Record
	awaitedVersion int64 // the newest version of the metadata at the time awaitedSince
	awaitedSince   time.Time
	isBehind       bool // the last heartbeat had an older version

	// See hand_over.go.
	canHandOver    bool
	handOvers      map[metadata.HandOverID]*handOver
	kept           map[metadata.PartitionID]keptPartition
	lastCopied     time.Time // when a heartbeat last showed progress of a hand-over
	settledVersion int64     // a version of the metadata in which the broker had no role to give up
}

// hasFailed reports whether the last heartbeat of a broker named its replica of a partition as failed.
func (c *Controller) hasFailed(broker int32, tp protocol.TopicPartition) bool {
	s := c.sessions[broker]
	return s != nil && s.failed[tp]
}

// noteFailed stores the failed replicas of a heartbeat. It reports whether replicas that had failed before may be back in
// service.
func (s *session) noteFailed(replicas []protocol.TopicPartition) (recovered bool) {
	before := s.failed
	s.failed, s.isInherited, recovered = nil, false, s.isInherited
	if len(replicas) > 0 {
		s.failed = make(map[protocol.TopicPartition]bool, len(replicas))
	}
	for _, tp := range replicas {
		s.failed[tp] = true
	}
	for tp := range before {
		recovered = recovered || !s.failed[tp]
	}
	return recovered
}

// New returns a Controller without any broker sessions.
func New(opts Options) *Controller {
	if opts.DefaultPartitions == 0 {
		opts.DefaultPartitions = 1
	}
	if opts.DefaultReplicationFactor == 0 {
		opts.DefaultReplicationFactor = 1
	}
	if opts.MaxPartitionsPerCommand == 0 {
		opts.MaxPartitionsPerCommand = 200_000
	}
	if opts.SessionTimeout == 0 {
		opts.SessionTimeout = 9 * time.Second
	}
	if opts.MaxElectionsPerTick == 0 {
		opts.MaxElectionsPerTick = 1000
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.Rand == nil {
		opts.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	if opts.NewUUID == nil {
		opts.NewUUID = protocol.NewUUID
	}
	if opts.NewKey == nil {
		opts.NewKey = keys.New
	}
	return &Controller{opts: opts, limits: progress.LimitsOf(opts.SessionTimeout), sessions: map[int32]*session{}, uncleanWaits: map[partitionKey]time.Time{}}
}

// Activate gives every registered broker a fresh session. It is called when a controller takes over, and after a pause in
// which the controller could not receive heartbeats.
func (c *Controller) Activate(m *metadata.Image) {
	clear(c.sessions)
	for key := range c.uncleanWaits { // the reports are gone with the sessions
		c.uncleanWaits[key] = c.opts.Now()
	}
	for _, b := range m.Brokers() {
		c.sessions[b.ID] = &session{epoch: b.Epoch, lastHeard: c.opts.Now(), imageVersion: -1, shutdownVersion: -1, isInherited: true,
			isFencedEarly: b.Fenced && !b.InControlledShutdown}
	}
}

// SilentSince backdates a broker's last heartbeat after Activate. It is used for the broker that ran in the same process as
// the failed controller. That broker probably stopped when the controller did, and with a fresh session it would be fenced
// later than any other failed broker.
func (c *Controller) SilentSince(broker int32, since time.Time) {
	if s := c.sessions[broker]; s != nil && since.Before(s.lastHeard) {
		s.lastHeard = since
	}
}

// LastHeard returns the time of a broker's last heartbeat, the zero time if the broker has no session.
func (c *Controller) LastHeard(broker int32) time.Time {
	if s := c.sessions[broker]; s != nil {
		return s.lastHeard
	}
	return time.Time{}
}

// NoteServedVersion records the version of the metadata image that a broker currently uses. A store calls it when it learns that
// version before the broker's next heartbeat reports it.
func (c *Controller) NoteServedVersion(broker int32, version int64) {
	if s := c.sessions[broker]; s != nil {
		s.imageVersion = max(s.imageVersion, version)
	}
}

// newTenantChecker returns the checker for the items of one command.
func (c *Controller) newTenantChecker(m *metadata.Image) *tenant.Checker {
	if c.opts.TenantsNeedLevel && m.Feature(metadata.LevelFeature) == 0 {
		return tenant.NewChecker(m, nil)
	}
	return tenant.NewChecker(m, c.opts.TenantSettings)
}

// toProtocolError converts a validation error to a protocol error. An error that has no Kafka error code gets the given code, and
// its text becomes the message.
func toProtocolError(err error, code protocol.ErrorCode) error {
	if err == nil {
		return nil
	}
	var withMessage *protocol.Error
	if errors.As(err, &withMessage) {
		return withMessage
	}
	var bare protocol.ErrorCode
	if errors.As(err, &bare) {
		return bare
	}
	return &protocol.Error{Code: code, Message: err.Error()}
}

// isActive reports whether a broker may lead and be in sync: it is registered, not fenced and not shutting down.
func isActive(m *metadata.Image, id int32) bool {
	b := m.Broker(id)
	return b != nil && !b.Fenced && !b.InControlledShutdown
}

// activeBrokersAmong returns the active brokers among ids, in the same order.
func activeBrokersAmong(m *metadata.Image, ids []int32) []int32 {
	for i, id := range ids {
		if !isActive(m, id) {
			active := append([]int32(nil), ids[:i]...)
			for _, id := range ids[i+1:] {
				if isActive(m, id) {
					active = append(active, id)
				}
			}
			return active
		}
	}
	return ids
}

// isSilent reports whether a broker has missed its heartbeats for half of its session.
func (c *Controller) isSilent(id int32) bool {
	s := c.sessions[id]
	return id != c.opts.LocalBroker && s != nil && c.opts.Now().Sub(s.lastHeard) > c.opts.SessionTimeout/2
}

// allowsUncleanElection reports whether a topic may elect a leader that is not in sync.
func (c *Controller) allowsUncleanElection(m *metadata.Image, topic string) bool {
	return metadata.IsTrue(c.topicConfig(m, topic, "unclean.leader.election.enable"))
}

// topicConfig returns the effective value of a key for a topic. It looks at the topic's configuration, then this broker's,
// then the cluster-wide broker default, and finally the static configuration.
func (c *Controller) topicConfig(m *metadata.Image, topic, key string) string {
	if v, ok := m.Config(metadata.TopicResource, topic)[key]; ok {
		return v
	}
	if v, ok := m.Config(metadata.BrokerResource, brokerName(c.opts.LocalBroker))[key]; ok {
		return v
	}
	if v, ok := m.Config(metadata.BrokerResource, "")[key]; ok {
		return v
	}
	if c.opts.Schema == nil {
		return ""
	}
	v, _ := c.opts.Schema.DefaultValue(metadata.TopicResource, key)
	return v
}
