package ops

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Error is an operation that failed. Callers choose the words for users, and find the cause with errors.Is and errors.As.
type Error struct {
	Op     string // what did not work, as in "cannot list brokers"
	Reason string // the broker's own message, or another explanation that is more exact than Err; may be empty
	Err    error  // the cause: a *kerr.Error if a broker rejected the request; nil only if Reason is set
	Topic  string // the topic, if an offset could not be listed or committed in one of its partitions
}

// Error implements error.
func (e *Error) Error() string {
	if e.Reason != "" {
		return e.Op + ": " + e.Reason
	}
	return e.Op + ": " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// wrapError wraps err in an Error. The format describes what was attempted. It returns nil if err is nil.
func wrapError(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &Error{Op: fmt.Sprintf(format, args...), Err: err}
}

// ResponseError returns an [Error] for the error code of a response and the broker's message, if there is one. The format
// describes what was attempted. It returns nil for code 0.
func ResponseError(code int16, message *string, format string, args ...any) error {
	if code == 0 {
		return nil
	}
	e := &Error{Op: fmt.Sprintf(format, args...), Err: kerr.ErrorForCode(code)}
	if message != nil && *message != "" {
		e.Reason = strings.TrimSuffix(*message, ".") + " (" + kerr.TypedErrorForCode(code).Message + ")"
	}
	return e
}
