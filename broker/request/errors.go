package request

import (
	"context"
	"errors"
	"log/slog"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// CodeOf returns the Kafka error code that a client gets for a Go error. Errors of other packages wrap the code that applies
// to them. An error without a code becomes UNKNOWN_SERVER_ERROR.
func CodeOf(err error) protocol.ErrorCode {
	if err == nil {
		return protocol.None
	}
	if code, ok := err.(protocol.ErrorCode); ok { //nolint:errorlint // avoids the allocation of errors.As below
		return code
	}
	var code protocol.ErrorCode
	if errors.As(err, &code) {
		return code
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return protocol.ErrRequestTimedOut
	}
	return protocol.ErrUnknownServerError
}

// ErrorCode is CodeOf for responses that hold the code as a number.
func ErrorCode(err error) int16 { return int16(CodeOf(err)) }

// MessageOf returns the message for a response that has a field for one: the message of a *protocol.Error, otherwise nil.
// The texts of other errors are not meant for clients.
func MessageOf(err error) *string {
	var e *protocol.Error
	if errors.As(err, &e) && e.Message != "" {
		message := protocol.CutMessage(e.Message)
		return &message
	}
	return nil
}

// LogLevelOf returns the level at which a request that has failed with code is logged. ok is false if it is not logged at all. A storage
// error gets only the level DEBUG, because package log has already reported the failed or full disk.
func LogLevelOf(code protocol.ErrorCode) (level slog.Level, ok bool) {
	switch code {
	case protocol.ErrUnknownServerError:
		return slog.LevelError, true
	case protocol.ErrKafkaStorageError:
		return slog.LevelDebug, true
	}
	return 0, false
}

// LogDamage logs the file and the position of a damaged batch, if err says that a read from offset has found one. The client gets only an
// error code and keeps retrying, so the line is rate-limited.
func (c *Context) LogDamage(err error, topic string, partition int32, offset int64) {
	damaged, ok := errors.AsType[*log.CorruptBatchError](err)
	if !ok {
		return
	}
	c.LimitedLogger("", damaged.Path).Error("a damaged batch is not served", "topic", topic, "partition", partition, "offset", offset, "err", err)
}
