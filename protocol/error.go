package protocol

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// ErrorCode is a Kafka error code as it appears on the wire. The zero value, None, is success. Every other code is also a Go
// error, so that a function can return ErrUnknownTopicOrPartition and a caller can test for it with errors.Is.
type ErrorCode int16

// Error returns Kafka's name of the code, e.g. "UNKNOWN_TOPIC_OR_PARTITION".
func (c ErrorCode) Error() string {
	switch c {
	case None:
		return "NONE"
	case ErrNotLeaderOrFollower: // franz-go's package kerr uses an older name for this code
		return "NOT_LEADER_OR_FOLLOWER"
	}
	if e := kerr.TypedErrorForCode(int16(c)); e.Code == int16(c) {
		return e.Message
	}
	return fmt.Sprintf("ERROR_CODE_%d", int16(c))
}

// Retriable reports whether the Java client retries the code by itself. For a few codes this differs from the table in
// franz-go's kerr package.
func (c ErrorCode) Retriable() bool {
	switch c {
	case None, ErrBrokerNotAvailable:
		return false
	case ErrConcurrentTransactions, ErrShareSessionNotFound, ErrInvalidShareSessionEpoch:
		return true
	}
	return kerr.TypedErrorForCode(int16(c)).Retriable
}

// Error is a Kafka error code with the message that is sent beside it. Unwrap yields the
// code, so errors.Is(err, ErrInvalidConfig) and errors.As(err, &code) both work.
type Error struct {
	Code    ErrorCode
	Message string
}

// messageMaxBytes limits the message of an error. Messages quote names that clients sent, which can be up to 32,767 bytes
// long. That is also the limit for any string in a response, so an uncut message might not fit.
const messageMaxBytes = 4096

// Errorf returns an *Error with the given code and a formatted message, which is truncated if it is too long for a
// response.
func Errorf(code ErrorCode, format string, args ...any) *Error {
	return &Error{Code: code, Message: CutMessage(fmt.Sprintf(format, args...))}
}

// CutMessage truncates an error message to a length that fits in a response.
func CutMessage(message string) string {
	if len(message) <= messageMaxBytes {
		return message
	}
	return strings.ToValidUTF8(message[:messageMaxBytes], "") + "..."
}

func (e *Error) Error() string { return e.Code.Error() + ": " + e.Message }

// Unwrap returns the code.
func (e *Error) Unwrap() error { return e.Code }
