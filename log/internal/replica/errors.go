package replica

import (
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/protocol"
)

// ErrUnknownLog says that there is no such log here.
var ErrUnknownLog = errors.New("no such log")

// OffsetOutOfRangeError says that the requested offset is outside the log. It unwraps to OFFSET_OUT_OF_RANGE.
type OffsetOutOfRangeError struct {
	Partition protocol.TopicPartition
	Asked     int64
	LogStart  int64 // the lowest valid offset
	End       int64 // the highest valid offset
}

func (e *OffsetOutOfRangeError) Error() string {
	return fmt.Sprintf("%v: offset %d is not within %d and %d", e.Partition, e.Asked, e.LogStart, e.End)
}

// Unwrap returns OFFSET_OUT_OF_RANGE.
func (e *OffsetOutOfRangeError) Unwrap() error { return protocol.ErrOffsetOutOfRange }

// OutOfOrderOffsetsError says that a leader's batches do not continue this follower's
// log. It unwraps to OFFSET_OUT_OF_RANGE.
type OutOfOrderOffsetsError struct {
	Partition protocol.TopicPartition
	First     int64 // base offset of the first batch received
	LogEnd    int64 // the log end offset, which First must not be below
}

func (e *OutOfOrderOffsetsError) Error() string {
	return fmt.Sprintf("%v: batch at offset %d is not at or after the log end offset %d", e.Partition, e.First, e.LogEnd)
}

// Unwrap returns OFFSET_OUT_OF_RANGE.
func (e *OutOfOrderOffsetsError) Unwrap() error { return protocol.ErrOffsetOutOfRange }
