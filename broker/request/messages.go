package request

import "github.com/barnabas-broker/barnabas/protocol"

// DefaultMessage returns the message for an error code. It is used if the response has a field for a message and the error
// has none.
func DefaultMessage(code protocol.ErrorCode) *string {
	text, ok := defaultMessages[code]
	if !ok {
		text = code.Error()
	}
	return &text
}

// Explain returns the code of an error with its message, or with the default message of the code if the error has none. It
// returns 0 and nil for no error.
func Explain(err error) (code int16, message *string) {
	if message = MessageOf(err); message == nil && err != nil {
		message = DefaultMessage(CodeOf(err))
	}
	return ErrorCode(err), message
}

var defaultMessages = map[protocol.ErrorCode]string{
	protocol.ErrFencedLeaderEpoch:          "The leader epoch in the request is older than the epoch on the broker.",
	protocol.ErrFencedStateEpoch:           "The coordinator rejected the request because the state epoch did not match.",
	protocol.ErrUnknownServerError:         "The server experienced an unexpected error when processing the request.",
	protocol.ErrInvalidGroupID:             "The group id is invalid.",
	protocol.ErrUnknownTopicOrPartition:    "This server does not host this topic-partition.",
	protocol.ErrUnknownTopicID:             "This server does not host this topic ID.",
	protocol.ErrTopicAuthorizationFailed:   "Topic authorization failed.",
	protocol.ErrGroupAuthorizationFailed:   "Group authorization failed.",
	protocol.ErrClusterAuthorizationFailed: "Cluster authorization failed.",
	protocol.ErrTopicDeletionDisabled:      "Topic deletion is disabled.",
	protocol.ErrRequestTimedOut:            "The request timed out.",
	protocol.ErrInvalidRequest: "This most likely occurs because of a request being malformed by the " +
		"client library or the message was sent to an incompatible broker. See the broker logs for more details.",
	protocol.ErrReplicaNotAvailable: "The replica is not available for the requested topic-partition.",
	protocol.ErrKafkaStorageError:   "Disk error when trying to access log file on the disk.",
	protocol.ErrElectionNotNeeded:   "Leader election not needed for topic partition.",
	protocol.ErrLogDirNotFound:      "The user-specified log directory is not found in the broker config.",
}
