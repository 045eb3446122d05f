package health

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/protocol"
)

// summarizeFailing says in plain words what an error keeps an application from doing. See Incident.Summary.
func summarizeFailing(f *activity.Failing) string {
	place := strings.Replace(f.Place(), strconv.Quote(f.Resource.Name), incident.QuoteUnlessPlain(f.Resource.Name), 1)
	if f.Subject.Group != "" {
		place = "the group"
	}
	words := wordsFor(f)
	switch {
	case !strings.Contains(words, "%s"):
		return words
	case place == "":
		place = "the cluster"
	case f.HasManyResources:
		place += " and others"
	}
	return strings.Replace(words, "%s", place, 1)
}

// isOtherRetry reports whether a failure has the code NOT_ENOUGH_REPLICAS for another reason than a short ISR. The broker also sends that
// code when a producer only has to retry later, for example while its transaction cannot be verified, because every client retries after
// it. A notice that took the code literally would send the operator in search of a missing broker.
func isOtherRetry(f *activity.Failing) bool {
	return f.Code == protocol.ErrNotEnoughReplicas && f.Reason != "" && !f.IsShortISR
}

// wordsFor returns a summary in which %s stands for the resource or the listener.
func wordsFor(f *activity.Failing) string {
	switch f.Code {
	case protocol.None:
		if f.Listener != "" {
			return "cannot connect to %s"
		}
		return "keeps being disconnected"
	case protocol.ErrSASLAuthenticationFailed, protocol.ErrUnsupportedSASLMechanism, protocol.ErrIllegalSASLState:
		return "cannot log in"
	case protocol.ErrTopicAuthorizationFailed:
		return "may not " + verbOf(f.API) + " %s"
	case protocol.ErrGroupAuthorizationFailed:
		if f.Subject.Group != "" {
			return "has a client without permission for it"
		}
		return "may not use %s"
	case protocol.ErrTransactionalIDAuthorizationFailed:
		return "may not use %s"
	case protocol.ErrClusterAuthorizationFailed, protocol.ErrDelegationTokenAuthorizationFailed:
		return "has no permission for " + f.API
	case protocol.ErrUnknownTopicOrPartition:
		if isLookupOfTopic(f.API) {
			return "asks for the unknown %s"
		}
		return "does not find its partition of %s"
	case protocol.ErrUnknownTopicID, protocol.ErrInconsistentTopicID:
		return "uses a topic that was deleted"
	case protocol.ErrInvalidTopicException:
		return "uses a topic name that is not allowed"
	case protocol.ErrMessageTooLarge, protocol.ErrRecordListTooLarge:
		return "sends too large records to %s"
	case protocol.ErrInvalidRecord:
		return "sends records that %s rejects"
	case protocol.ErrInvalidTimestamp:
		return "sends timestamps that %s rejects"
	case protocol.ErrCorruptMessage:
		return "cannot " + verbOf(f.API) + " %s: a batch is not valid"
	case protocol.ErrNotEnoughReplicas, protocol.ErrNotEnoughReplicasAfterAppend:
		if isOtherRetry(f) {
			return "has to retry its writes to %s"
		}
		return "cannot write to %s: too few replicas are in sync"
	case protocol.ErrNotLeaderOrFollower, protocol.ErrFencedLeaderEpoch, protocol.ErrUnknownLeaderEpoch, protocol.ErrLeaderNotAvailable:
		return "finds no leader for %s"
	case protocol.ErrNotCoordinator, protocol.ErrCoordinatorNotAvailable, protocol.ErrCoordinatorLoadInProgress:
		return "finds no coordinator"
	case protocol.ErrOffsetOutOfRange:
		return "asks for offsets that %s does not have"
	case protocol.ErrUnknownMemberID:
		return "gets commits from a client that is no member"
	case protocol.ErrFencedInstanceID, protocol.ErrUnreleasedInstanceID:
		return "has two members with the same group.instance.id"
	case protocol.ErrInconsistentGroupProtocol, protocol.ErrUnsupportedAssignor:
		return "rejects a member for its assignor or protocol"
	case protocol.ErrInvalidSessionTimeout:
		return "rejects a member for its session timeout"
	case protocol.ErrGroupMaxSizeReached:
		return "is full, and rejects new members"
	case protocol.ErrProducerFenced, protocol.ErrInvalidProducerEpoch:
		return "keeps being fenced from %s"
	case protocol.ErrInvalidTransactionTimeout:
		return "asks for too long a transaction timeout"
	case protocol.ErrUnsupportedVersion, protocol.ErrUnsupportedForMessageFormat, protocol.ErrUnsupportedCompressionType:
		return "needs a feature of " + f.API + " that is not supported"
	}
	// The names of the other codes are plain enough.
	words := fmt.Sprintf("keeps failing in %s: %s", f.API, strings.ToLower(strings.ReplaceAll(f.CodeName(), "_", " ")))
	if f.Subject.Group == "" && f.Place() != "" {
		words += ", on %s"
	}
	return words
}

func verbOf(api string) string {
	switch api {
	case "Produce", "AddPartitionsToTxn":
		return "write to"
	case "Fetch", "ShareFetch", "ListOffsets", "OffsetCommit", "OffsetFetch":
		return "read"
	case "CreateTopics":
		return "create"
	}
	return "use"
}

// isLookupOfTopic reports whether UNKNOWN_TOPIC_OR_PARTITION in an API is always about a whole topic.
func isLookupOfTopic(api string) bool {
	return api == "Metadata" || strings.HasSuffix(api, "GroupHeartbeat")
}
