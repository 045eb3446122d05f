package ops

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Error is an operation that failed. Callers choose the words for users, and find the cause with errors.Is and errors.As.
type Error struct {
	Op     string // what did not work, as in "cannot list brokers"
	Reason string // the broker's own message, or another explanation that is more exact than Err; may be empty
	Err    error  // the cause: a *kerr.Error if a broker rejected the request; nil only if Reason is set
	// Message is the broker's own message as it was sent, for a front end that shows no error codes.
	Message string
	Topic   string // the topic, if an offset could not be listed or committed in one of its partitions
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
		e.Message = *message
		e.Reason = strings.TrimSuffix(*message, ".") + " (" + kerr.TypedErrorForCode(code).Message + ")"
	}
	return e
}

// requestError is [ResponseError] for a request that may also have failed without a response, with err.
func requestError(err error, code int16, message *string, format string, args ...any) error {
	return cmp.Or(wrapError(err, format, args...), ResponseError(code, message, format, args...))
}

// reject returns the [Error] of a check that has stopped an operation before its request.
func reject(op, format string, args ...any) error {
	return &Error{Op: op, Reason: fmt.Sprintf(format, args...)}
}

// JoinErrors is errors.Join, but has an error that several parts of a change share only once.
func JoinErrors(errs []error) error {
	isListed := map[string]bool{}
	return errors.Join(slices.DeleteFunc(slices.Clone(errs), func(err error) bool {
		if err == nil || isListed[err.Error()] {
			return true
		}
		isListed[err.Error()] = true
		return false
	})...)
}

// errorsOf returns the error of each part of a request. found has those of the response by key, with nil for a success. A part
// that the response lacks gets err, which is the error of the whole request, if there is one.
func errorsOf[T any, K comparable](parts []T, key func(T) K, found map[K]error, err error, op string) []error {
	missing := wrapError(cmp.Or(err, errNoResponse), "%s", op)
	return mapSlice(parts, func(part T) error {
		if err, isFound := found[key(part)]; isFound {
			return err
		}
		return missing
	})
}

func mapSlice[T, U any](all []T, convert func(T) U) []U {
	converted := make([]U, len(all))
	for i := range all {
		converted[i] = convert(all[i])
	}
	return converted
}
