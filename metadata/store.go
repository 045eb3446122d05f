package metadata

import (
	"context"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Store keeps the cluster's metadata and applies changes to it. The suite in internal/testkit/metadatatest checks the contract
// described here.
//
// Images. Image never returns nil once the store is open, and never returns an older image: the Version of what it returns
// only grows.
//
// Subscribers. Before Subscribe returns, it calls fn once with a delta that holds the whole current image. After that, fn
// is called for every change. Calls are made in order and never overlap, not even for different subscribers. Each call
// gets the new image and the delta from the image of the previous call. Subscribers are called before Image starts to
// return the new image, so clients see only state that every subscriber has already acted on. A subscriber must therefore
// use the image it is given, not Image(). It must not wait for a command of the same store, because the command waits for
// the subscriber, and it must not call Subscribe or cancel. A subscriber that blocks holds up all metadata updates on this
// broker.
//
// Commands. The controller decides a command on the newest state. When the command returns, its effects are durable and
// can be read at once: whether it succeeded or was rejected, Image() of the same store contains all the effects and all the
// state that the decision was based on, and all subscribers have been called with them. Every item has its own result,
// whose error is nil, a protocol.ErrorCode, or a *protocol.Error with the message that Kafka's controller would send.
// Results are in request order unless a method says otherwise. The items of one command succeed or fail independently; the
// effects of all successful items become visible together.
//
// The error that is returned alongside the results means that the outcome of all items is unknown, or that none was
// attempted. It is ErrRequestTimedOut if ctx ended before the response arrived (the change may still happen, unless ctx had
// already ended at the time of the call), ErrNotController if the command must go to another broker, and ErrClosed after
// Close.
//
// The store takes ownership of the slices, maps and pointers in a command, because it may still read a command after the
// call has timed out.
//
// The caller enforces authorization and quotas, and passes only permitted items to the store. The controller enforces the
// rules of package tenant, and the [Budget].
//
// All methods may be called from any goroutine.
type Store interface {
	// Image returns the current image.
	Image() *Image
	// Subscribe registers fn; see above. After cancel returns fn is not called again.
	Subscribe(fn func(*Delta, *Image)) (cancel func())
	// Close stops the store and waits for its goroutines. The image stays readable.
	Close() error
	// Supports returns nil if the store has the capability, and otherwise an error that says why not. The result can change
	// while the node runs, so callers ask each time. A command that needs a missing capability returns the same error.
	Supports(c Capability) error

	TopicCommands
	PartitionCommands
	ConfigCommands
	BrokerCommands
	SecurityCommands
	KeyCommands
	TieringCommands
	MirrorCommands
	PasswordCommands
	UndeleteCommands
}

// TopicCommands create topics, add partitions to them, and delete them.
type TopicCommands interface {
	// CreateTopics creates topics. A name that appears more than once is not created. It gets a single result,
	// INVALID_REQUEST, placed after all other results.
	CreateTopics(ctx context.Context, c CreateTopics) ([]CreateTopicResult, error)
	// DeleteTopics removes topics by name or by id. A topic that appears more than once, even if once by name and once by
	// id, is not removed. It gets a single result, INVALID_REQUEST, placed after all other results.
	DeleteTopics(ctx context.Context, topics []TopicRef) ([]DeleteTopicResult, error)
	// CreatePartitions raises the partition count of topics. A topic that appears more than once gets a single result,
	// INVALID_REQUEST, placed after all other results.
	CreatePartitions(ctx context.Context, c CreatePartitions) ([]TopicResult, error)
}

// PartitionCommands change the replicas, ISRs and leaders of partitions.
type PartitionCommands interface {
	// AlterPartition changes ISRs, at the request of their leader (KIP-497).
	AlterPartition(ctx context.Context, c AlterPartition) ([]AlterPartitionResult, error)
	// ElectLeaders elects preferred leaders or, in an unclean election, the best live replica if no in-sync replica is left. If
	// All is set, partitions that needed no election are left out of the results.
	ElectLeaders(ctx context.Context, c ElectLeaders) ([]PartitionResult, error)
	// AlterPartitionReassignments starts, replaces and cancels reassignments (KIP-455).
	AlterPartitionReassignments(ctx context.Context, c AlterReassignments) ([]PartitionResult, error)
	// ListPartitionReassignments returns the reassignments in progress for the given partitions, or for all partitions if
	// the slice is nil. Unknown partitions and partitions that are not being reassigned are left out.
	ListPartitionReassignments(ctx context.Context, partitions []protocol.TopicPartition) ([]ReassignmentState, error)
	// AssignReplicasToDirs records which log directories hold the replicas of a broker (KIP-858).
	AssignReplicasToDirs(ctx context.Context, c AssignReplicasToDirs) ([]AssignDirResult, error)
}

// ConfigCommands change configurations.
type ConfigCommands interface {
	// IncrementalAlterConfigs changes individual keys. If a resource appears twice, all its entries are rejected.
	IncrementalAlterConfigs(ctx context.Context, c IncrementalAlterConfigs) ([]ConfigResult, error)
	// AlterConfigs replaces all keys of each resource. If a resource appears twice, all its entries are rejected.
	AlterConfigs(ctx context.Context, c AlterConfigs) ([]ConfigResult, error)
}

// BrokerCommands are the commands that brokers send on their own behalf.
type BrokerCommands interface {
	// RegisterBroker registers the broker and returns its new broker epoch.
	RegisterBroker(ctx context.Context, r BrokerRegistration) (epoch int64, err error)
	// Heartbeat keeps the broker alive. If h.AsksToStop is set, the image is current when it returns, except with ZooKeeper.
	Heartbeat(ctx context.Context, h BrokerHeartbeat) (BrokerHeartbeatResult, error)
	// UnregisterBroker removes a broker's registration. Its replicas stay assigned to it. On ZooKeeper, a stopped
	// broker has no registration, and UnregisterBroker ends the wait of deleted topics for it.
	UnregisterBroker(ctx context.Context, id int32) error
	// AllocateProducerIDs reserves a block of producer ids for the broker.
	AllocateProducerIDs(ctx context.Context, broker int32, epoch int64) (ProducerIDBlock, error)
	// UpdateFeatures changes finalized feature levels.
	UpdateFeatures(ctx context.Context, updates []FeatureUpdate, validateOnly bool) ([]FeatureResult, error)
}

// SecurityCommands change quotas, credentials, ACLs and tokens.
type SecurityCommands interface {
	AlterClientQuotas(ctx context.Context, alterations []QuotaAlteration, validateOnly bool) ([]QuotaResult, error)
	// AlterUserScramCredentials returns one result per user, in order of first mention.
	AlterUserScramCredentials(ctx context.Context, deletions []ScramDeletion, upsertions []ScramUpsertion) ([]UserResult, error)
	// CreateACLs adds ACLs and assigns their ids. Adding an ACL that already exists succeeds.
	CreateACLs(ctx context.Context, acls []ACL) ([]error, error)
	// DeleteACLs removes what the filters match.
	DeleteACLs(ctx context.Context, filters []acl.Filter) ([]ACLDeletion, error)
	// CreateDelegationToken creates a token. The caller chooses the id; an id that is already in use gives INVALID_REQUEST.
	CreateDelegationToken(ctx context.Context, t DelegationToken) error
	// SetDelegationTokenExpiry changes the expiry time of a token, but never past its maximum lifetime. It does not bring
	// back a removed token, and returns DELEGATION_TOKEN_NOT_FOUND for one.
	SetDelegationTokenExpiry(ctx context.Context, id string, expiryTimestampMs int64) error
	// RemoveDelegationToken removes a token; removing one that is not there is a success.
	RemoveDelegationToken(ctx context.Context, id string) error
}

// ErrClosed is what commands return after Close.
const ErrClosed = protocol.ErrBrokerNotAvailable

// NewTopic describes a topic to create. Set either Partitions and ReplicationFactor (-1 means the cluster's default), or
// Assignments, in which case the other two must be -1.
type NewTopic struct {
	Name              string
	Partitions        int32
	ReplicationFactor int16
	Assignments       []ReplicaAssignment
	Configs           []ConfigEntry
	// GrowsTo is set if a broker has lowered a ReplicationFactor that no one has chosen. It becomes [TopicMarks.Replicas].
	GrowsTo int16
}

// ReplicaAssignment is a manual assignment of one partition to brokers.
type ReplicaAssignment struct {
	Partition int32
	Brokers   []int32
}

// CreateTopics creates topics, or with ValidateOnly only checks whether it could.
type CreateTopics struct {
	Topics       []NewTopic
	ValidateOnly bool
	// OnDemand is true if a broker needs the topics itself, and no client sent CreateTopics. A store may then create them
	// on a broker that is not the controller.
	OnDemand bool
}

// CreateTopicResult is the outcome for one topic. If Err is nil, it also describes the new topic. With ValidateOnly, ID does
// not belong to any existing topic.
type CreateTopicResult struct {
	Name              string
	ID                protocol.UUID
	Partitions        int32
	ReplicationFactor int16
	Configs           map[string]string // only the keys that are stored
	Err               error
	HasDefaultMinISR  bool // see [Image.HasDefaultMinISR]
}

// TopicRef names a topic by name or by id, not both.
type TopicRef struct {
	Name string
	ID   protocol.UUID
}

// DeleteTopicResult is the outcome for one topic, with name and id as far as known.
type DeleteTopicResult struct {
	Name string
	ID   protocol.UUID
	Err  error
}

// NewPartitions requests that a topic have Count partitions in total. Assignments, if not nil, has one list of brokers for
// each partition that is new.
type NewPartitions struct {
	Topic       string
	Count       int32
	Assignments [][]int32
}

// CreatePartitions adds partitions to topics. With ValidateOnly, it only checks whether that would succeed.
type CreatePartitions struct {
	Topics       []NewPartitions
	ValidateOnly bool
}

// TopicResult is the outcome for one topic.
type TopicResult struct {
	Topic string
	Err   error
}

// PartitionResult is the outcome for one partition.
type PartitionResult struct {
	protocol.TopicPartition
	Err error
}

// AlterPartition holds the ISR changes that one broker requests for partitions that it leads.
type AlterPartition struct {
	Broker     int32
	Epoch      int64 // broker epoch
	Partitions []ISRChange
}

// ISRChange is the ISR that the leader of one partition wants.
type ISRChange struct {
	TopicID        protocol.UUID
	Partition      int32
	LeaderEpoch    int32
	PartitionEpoch int32
	ISR            []ISRMember
	Recovery       LeaderRecoveryState
	// IsAfterDataLoss says that the replicas that leave the ISR lack committed records, so they are not eligible to lead.
	IsAfterDataLoss bool
}

// ISRMember is one broker of a proposed ISR. Epoch is its broker epoch, -1 if not known.
type ISRMember struct {
	Broker int32
	Epoch  int64
}

// AlterPartitionResult is the state of one partition after the change, or why there was none.
type AlterPartitionResult struct {
	TopicID   protocol.UUID
	Partition int32
	State     *Partition // nil if Err is set
	Err       error
}

// ElectionType is Kafka's numeric id for a kind of election.
type ElectionType int8

// Kafka's elections.
const (
	ElectPreferred ElectionType = 0
	ElectUnclean   ElectionType = 1
)

// ElectLeaders requests leader elections for Partitions or, if All is set, for all partitions.
type ElectLeaders struct {
	Type       ElectionType
	Partitions []protocol.TopicPartition
	All        bool
}

// Reassignment sets the target replicas of one partition. If Replicas is nil, it cancels the reassignment in progress.
type Reassignment struct {
	protocol.TopicPartition
	Replicas []int32
}

// AlterReassignments starts, replaces and cancels reassignments.
type AlterReassignments struct {
	Reassignments []Reassignment
	// KeepReplicationFactor rejects reassignments that would change the number of replicas
	// (AllowReplicationFactorChange=false in request version 1).
	KeepReplicationFactor bool
	// IsGrowth is true if a broker adds the replicas of [TopicMarks.Replicas]. Any other reassignment ends that mark, unless it only
	// replaces brokers that are down or drained.
	IsGrowth bool
}

// ReassignmentState is a reassignment in progress.
type ReassignmentState struct {
	protocol.TopicPartition
	Replicas, Adding, Removing []int32
}

// AssignReplicasToDirs reports which log directories hold the replicas of Broker.
type AssignReplicasToDirs struct {
	Broker      int32
	Epoch       int64
	Assignments []DirAssignment
}

// DirAssignment puts one replica in a directory.
type DirAssignment struct {
	Directory protocol.UUID
	TopicID   protocol.UUID
	Partition int32
}

// AssignDirResult is the outcome for one replica.
type AssignDirResult struct {
	DirAssignment
	Err error
}

// IncrementalAlterConfigs changes single keys of resources.
type IncrementalAlterConfigs struct {
	Alterations  []ConfigAlteration
	ValidateOnly bool
}

// AlterConfigs replaces all keys of resources.
type AlterConfigs struct {
	Replacements []ConfigReplacement
	ValidateOnly bool
}

// ProducerIDBlockSize is how many producer ids one allocation reserves.
const ProducerIDBlockSize = 1000

// ProducerIDBlock is a range of Count producer ids that starts at First.
type ProducerIDBlock struct {
	First int64
	Count int32
}
