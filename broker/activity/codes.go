package activity

import (
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Class says how often a healthy client gets an error.
type Class uint8

// The classes.
const (
	Normal     Class = iota // all the time
	Transient               // for some seconds after a change in the cluster
	Occasional              // once, as in a deployment
	Mistake                 // never
)

// Rule says when errors of the class are a notice.
func (c Class) Rule() string {
	return [...]string{
		Normal:     "These are part of a normal conversation, and never a notice.",
		Transient:  "These are a notice when one client gets 20 of them, in six of the last seven intervals of 15 seconds.",
		Occasional: "These are a notice when they occur in four intervals of 15 seconds within four minutes.",
		Mistake:    "These are a notice when they occur again after 45 seconds to 15 minutes.",
	}[c]
}

// CodeRow is a row of the table of error codes.
type CodeRow struct {
	Codes []protocol.ErrorCode // None stands for a connection that is closed without a code
	Class Class
	// NormalIn has parts of the names of the APIs in which the codes are [Normal].
	NormalIn []string
	// About is the type of resource that the codes are about, if a request has several. By default it is the topic.
	About       acl.ResourceType
	IsOfCluster bool // an incident of the cluster can be the cause
	AreSynonyms bool // the API decides which of the codes a client gets, so they count together
	Advice      string
}

// ClassIn returns the class of the codes in the responses of an API.
func (r *CodeRow) ClassIn(api string) Class {
	if slices.ContainsFunc(r.NormalIn, func(part string) bool { return strings.Contains(api, part) }) {
		return Normal
	}
	return r.Class
}

// RowOf returns the row of a code. An unknown code, which another node may send, gets that of UNKNOWN_SERVER_ERROR.
func RowOf(code protocol.ErrorCode) *CodeRow {
	for i := range Codes {
		if slices.Contains(Codes[i].Codes, code) {
			return &Codes[i]
		}
	}
	return RowOf(protocol.ErrUnknownServerError)
}

type codes = []protocol.ErrorCode

// Codes has each error code once. It never changes. docs/reference/errors.md is generated from it.
var Codes = []CodeRow{
	{Class: Normal, Codes: codes{protocol.ErrRebalanceInProgress, protocol.ErrMemberIDRequired, protocol.ErrIllegalGeneration,
		protocol.ErrFencedMemberEpoch, protocol.ErrStaleMemberEpoch},
		Advice: "nothing: the group rebalances"},
	{Class: Normal, Codes: codes{protocol.ErrFetchSessionIDNotFound, protocol.ErrInvalidFetchSessionEpoch, protocol.ErrFetchSessionTopicIDError,
		protocol.ErrShareSessionNotFound, protocol.ErrInvalidShareSessionEpoch, protocol.ErrUnknownSubscriptionID, protocol.ErrRebootstrapRequired},
		Advice: "nothing: the client begins a new session"},
	{Class: Normal, Codes: codes{protocol.ErrConcurrentTransactions, protocol.ErrUnstableOffsetCommit, protocol.ErrOperationNotAttempted},
		Advice: "nothing: the client tries again"},
	{Class: Normal, Codes: codes{protocol.ErrTopicAlreadyExists, protocol.ErrDuplicateSequenceNumber, protocol.ErrElectionNotNeeded,
		protocol.ErrNoReassignmentInProgress},
		Advice: "nothing: the work is already done"},
	{Class: Normal, Codes: codes{protocol.ErrStaleControllerEpoch, protocol.ErrStaleBrokerEpoch, protocol.ErrTransactionCoordinatorFenced,
		protocol.ErrInconsistentVoterSet, protocol.ErrPrincipalDeserializationFailure, protocol.ErrSnapshotNotFound, protocol.ErrPositionOutOfRange,
		protocol.ErrDuplicateBrokerRegistration, protocol.ErrIneligibleReplica, protocol.ErrNewLeaderElected, protocol.ErrOffsetMovedToTieredStorage,
		protocol.ErrUnknownControllerID, protocol.ErrInvalidRegistration, protocol.ErrFencedStateEpoch, protocol.ErrInvalidVoterKey},
		Advice: "nothing: only nodes get it"},
	{Class: Transient, IsOfCluster: true, Codes: codes{protocol.ErrNotLeaderOrFollower, protocol.ErrFencedLeaderEpoch,
		protocol.ErrUnknownLeaderEpoch, protocol.ErrNotController},
		Advice: "the client does not find the leader; check that advertised.listeners gives each broker an address of its own"},
	{Class: Transient, About: acl.GroupResource, IsOfCluster: true, Codes: codes{protocol.ErrNotCoordinator},
		Advice: "the client does not find the coordinator; check that advertised.listeners gives each broker an address of its own"},
	{Class: Transient, About: acl.GroupResource, IsOfCluster: true, Codes: codes{protocol.ErrCoordinatorNotAvailable,
		protocol.ErrCoordinatorLoadInProgress},
		Advice: "check with `barnabas cluster status` that the internal topics have leaders, enough brokers for their replicas, and no damage"},
	{Class: Transient, IsOfCluster: true, Codes: codes{protocol.ErrLeaderNotAvailable, protocol.ErrBrokerNotAvailable,
		protocol.ErrOffsetNotAvailable, protocol.ErrNetworkException, protocol.ErrRequestTimedOut, protocol.ErrPreferredLeaderNotAvailable,
		protocol.ErrEligibleLeadersNotAvailable},
		Advice: "check that the brokers with the replicas run, and reach each other"},
	{Class: Transient, IsOfCluster: true, NormalIn: []string{"Metadata"}, Codes: codes{protocol.ErrReplicaNotAvailable},
		Advice: "check that the brokers with the replicas run"},
	{Class: Transient, IsOfCluster: true, Codes: codes{protocol.ErrListenerNotFound},
		Advice: "give each broker a listener with the name of the one that the client uses"},
	{Class: Transient, Codes: codes{protocol.ErrUnknownTopicID, protocol.ErrInconsistentTopicID},
		Advice: "the topic was deleted; restart the client"},
	{Class: Transient, NormalIn: []string{"Telemetry"}, Codes: codes{protocol.ErrThrottlingQuotaExceeded},
		Advice: "create and delete fewer partitions, or raise the quota controller_mutation_rate"},
	{Class: Occasional, IsOfCluster: true, Codes: codes{protocol.ErrNotEnoughReplicas, protocol.ErrNotEnoughReplicasAfterAppend},
		Advice: "fewer replicas are in sync than min.insync.replicas; start the missing brokers, or add replicas"},
	{Class: Occasional, IsOfCluster: true, Codes: codes{protocol.ErrKafkaStorageError, protocol.ErrUnknownServerError},
		Advice: "look for the cause in the broker's log"},
	{Class: Occasional, Codes: codes{protocol.None},
		Advice: "correct the client as the reason says, or stop it"},
	{Class: Occasional, Codes: codes{protocol.ErrOffsetOutOfRange},
		Advice: "the offset was deleted, or is beyond the end; set auto.offset.reset or reset the offsets; for a slow consumer, raise the retention"},
	{Class: Occasional, About: acl.GroupResource, NormalIn: []string{"Heartbeat", "JoinGroup", "SyncGroup", "LeaveGroup"},
		Codes:  codes{protocol.ErrUnknownMemberID},
		Advice: "the client commits but is no member; poll within max.poll.interval.ms, and give a consumer that uses assign() its own group.id"},
	{Class: Occasional, About: acl.GroupResource, Codes: codes{protocol.ErrFencedInstanceID, protocol.ErrUnreleasedInstanceID},
		Advice: "two consumers have the same group.instance.id; give each its own"},
	{Class: Occasional, About: acl.TransactionalIDResource, AreSynonyms: true, Codes: codes{protocol.ErrProducerFenced, protocol.ErrInvalidProducerEpoch},
		Advice: "give each producer a transactional.id of its own, and end each transaction within transaction.timeout.ms"},
	{Class: Occasional, About: acl.TransactionalIDResource, Codes: codes{protocol.ErrInvalidTxnState, protocol.ErrInvalidProducerIDMapping,
		protocol.ErrTransactionAbortable},
		Advice: "the transaction has ended or its id has expired; abort it or create a new producer, and check transaction.timeout.ms"},
	{Class: Occasional, Codes: codes{protocol.ErrOutOfOrderSequenceNumber, protocol.ErrUnknownProducerID},
		Advice: "an earlier batch of the producer has failed, or its state has expired; check its log, and producer.id.expiration.ms"},
	{Class: Occasional, About: acl.GroupResource, Codes: codes{protocol.ErrInvalidRecordState},
		Advice: "acknowledge or renew each record within share.record.lock.duration.ms"},
	{Class: Occasional, About: acl.GroupResource, Codes: codes{protocol.ErrShareSessionLimitReached},
		Advice: "run fewer share consumers, or raise group.share.max.share.sessions"},
	{Class: Occasional, About: acl.GroupResource, NormalIn: []string{"Describe", "Delete", "OffsetFetch", "LeaveGroup"},
		Codes:  codes{protocol.ErrGroupIDNotFound},
		Advice: "the group does not exist, or is of another type; check group.id and group.protocol"},
	{Class: Occasional, About: acl.GroupResource, Codes: codes{protocol.ErrNonEmptyGroup, protocol.ErrGroupSubscribedToTopic,
		protocol.ErrGroupDeletionFailed},
		Advice: "stop the members of the group first"},
	{Class: Occasional, Codes: codes{protocol.ErrReassignmentInProgress},
		Advice: "wait for the end of the reassignment"},
	{Class: Occasional, About: acl.GroupResource, Codes: codes{protocol.ErrStreamsTopologyFenced,
		protocol.ErrStreamsTopologyDescriptionUpdateFailed},
		Advice: "run the same topology in all instances"},
	{Class: Mistake, NormalIn: []string{"Describe", "DeleteTopics", "OffsetFetch"}, Codes: codes{protocol.ErrUnknownTopicOrPartition},
		Advice: "correct the topic or the partition in the client, or create it"},
	{Class: Mistake, Codes: codes{protocol.ErrInvalidTopicException},
		Advice: "use a name of at most 249 ASCII letters, digits, dots, underscores and hyphens, and write to no internal topic"},
	{Class: Mistake, Codes: codes{protocol.ErrMessageTooLarge},
		Advice: "make the records or batches smaller, or raise max.message.bytes of the topic"},
	{Class: Mistake, Codes: codes{protocol.ErrRecordListTooLarge},
		Advice: "make the batches smaller, or raise segment.bytes of the topic"},
	{Class: Mistake, Codes: codes{protocol.ErrInvalidRecord},
		Advice: "correct the records; a compacted topic needs keys, and a topic that validates schemas needs their ids"},
	{Class: Mistake, Codes: codes{protocol.ErrInvalidTimestamp},
		Advice: "send timestamps in milliseconds, and check the client's clock and the topic's limits for timestamps"},
	{Class: Mistake, IsOfCluster: true, Codes: codes{protocol.ErrCorruptMessage},
		Advice: "in a write, check the client's library, and that a compacted topic gets keys; in a read, the broker's log names the file"},
	{Class: Mistake, Codes: codes{protocol.ErrInvalidRequiredAcks},
		Advice: "set acks to all, 1 or 0"},
	{Class: Mistake, NormalIn: []string{"ApiVersions", "Describe"}, Codes: codes{protocol.ErrUnsupportedVersion,
		protocol.ErrUnsupportedForMessageFormat, protocol.ErrUnsupportedCompressionType},
		Advice: "the client and the cluster do not both support a feature; upgrade the client, or turn the feature off in it"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrInconsistentGroupProtocol},
		Advice: "give all members a common partition.assignment.strategy, and each kind of application its own group.id"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrUnsupportedAssignor},
		Advice: "set group.remote.assignor to one of the broker's group.consumer.assignors"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrInvalidGroupID},
		Advice: "set group.id"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrInvalidSessionTimeout},
		Advice: "set session.timeout.ms between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrGroupMaxSizeReached},
		Advice: "run fewer members, or raise the broker's limit for the size of a group"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrOffsetMetadataTooLarge, protocol.ErrInvalidCommitOffsetSize},
		Advice: "commit less metadata with the offsets; see offset.metadata.max.bytes"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrInvalidRegularExpression},
		Advice: "write the pattern of the subscription in the syntax of RE2"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrStreamsInvalidTopology, protocol.ErrStreamsInvalidTopologyEpoch},
		Advice: "correct the topology or the partitions of its topics, or use a new application.id"},
	{Class: Mistake, About: acl.TransactionalIDResource, Codes: codes{protocol.ErrInvalidTransactionTimeout},
		Advice: "lower transaction.timeout.ms, or raise the broker's transaction.max.timeout.ms"},
	{Class: Mistake, Codes: codes{protocol.ErrTopicAuthorizationFailed, protocol.ErrClusterAuthorizationFailed,
		protocol.ErrDelegationTokenAuthorizationFailed},
		Advice: "grant the permission, or stop the client"},
	{Class: Mistake, About: acl.GroupResource, Codes: codes{protocol.ErrGroupAuthorizationFailed},
		Advice: "grant Read on the group, or correct group.id"},
	{Class: Mistake, About: acl.TransactionalIDResource, Codes: codes{protocol.ErrTransactionalIDAuthorizationFailed},
		Advice: "grant Write on the transactional id, or correct transactional.id"},
	{Class: Mistake, Codes: codes{protocol.ErrSASLAuthenticationFailed},
		Advice: "correct the credentials or sasl.mechanism of the client; the broker logs more as \"failed authentication\""},
	{Class: Mistake, Codes: codes{protocol.ErrUnsupportedSASLMechanism},
		Advice: "set sasl.mechanism to one of the listener's sasl.enabled.mechanisms"},
	{Class: Mistake, Codes: codes{protocol.ErrIllegalSASLState},
		Advice: "the listener expects no SASL login; check the client's security.protocol and port"},
	{Class: Mistake, NormalIn: []string{"Describe"}, Codes: codes{protocol.ErrSecurityDisabled, protocol.ErrDelegationTokenAuthDisabled,
		protocol.ErrTopicDeletionDisabled},
		Advice: "enable the feature on the brokers, or stop the client"},
	{Class: Mistake, NormalIn: []string{"Describe"}, Codes: codes{protocol.ErrDelegationTokenNotFound, protocol.ErrDelegationTokenOwnerMismatch,
		protocol.ErrDelegationTokenRequestNotAllowed, protocol.ErrDelegationTokenExpired},
		Advice: "log in as the owner or a renewer of a valid token, and not with a token"},
	{Class: Mistake, Codes: codes{protocol.ErrInvalidPartitions},
		Advice: "ask for at least one partition, and for more than an existing topic has"},
	{Class: Mistake, Codes: codes{protocol.ErrInvalidReplicationFactor, protocol.ErrInvalidReplicaAssignment},
		Advice: "ask for no more replicas than there are brokers, each on a different broker"},
	{Class: Mistake, Codes: codes{protocol.ErrPolicyViolation},
		Advice: "a rule of the cluster rejects the request; change the request or the rule"},
	{Class: Mistake, NormalIn: []string{"Describe"}, Codes: codes{protocol.ErrResourceNotFound, protocol.ErrTransactionalIDNotFound,
		protocol.ErrLogDirNotFound, protocol.ErrBrokerIDNotRegistered, protocol.ErrControllerIDNotRegistered, protocol.ErrVoterNotFound},
		Advice: "correct the name or the id in the request"},
	{Class: Mistake, Codes: codes{protocol.ErrInconsistentClusterID, protocol.ErrMismatchedEndpointType, protocol.ErrUnsupportedEndpointType},
		Advice: "correct the client's bootstrap address"},
	{Class: Mistake, Codes: codes{protocol.ErrTelemetryTooLarge},
		Advice: "subscribe to fewer metrics, or raise telemetry.max.bytes"},
	{Class: Mistake, NormalIn: []string{"Telemetry"}, Codes: codes{protocol.ErrInvalidRequest, protocol.ErrInvalidConfig,
		protocol.ErrInvalidFetchSize, protocol.ErrInvalidPrincipalType, protocol.ErrDuplicateResource, protocol.ErrUnacceptableCredential,
		protocol.ErrInvalidUpdateVersion, protocol.ErrFeatureUpdateFailed, protocol.ErrDuplicateVoter},
		Advice: "correct the request as the reason says"},
}
