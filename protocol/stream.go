package protocol

import (
	"encoding/binary"
	"fmt"
)

// A replica stream is a connection on which a leader sends records to a follower without being asked for each. It is Barnabas's
// own; see docs/decisions/0010-replica-stream.md. Both directions carry frames: an int32 size, and messages of that many bytes.
// All numbers are big-endian.
//
// From the follower:
//
//	kind int8 | subscription uint32 | and by kind:
//	  1 subscribe    topic id [16] | partition int32 | leader epoch int32 | last epoch int32 | max bytes int32 | offset int64 | log start int64
//	  2 acknowledge  offset int64 | log start int64 | wants the high watermark int8
//	  3 cancel       nothing
//	  4 ping         nothing
//
// From the leader, which responds to a ping with any frame, also an empty one:
//
//	subscription uint32 | high watermark int64 | log start int64 | size int32 | record batches of that size
//
// A size of -1 ends the subscription.

// StreamVersion is the version of this format. A follower names it when it opens a stream.
const StreamVersion = 1

// FollowerMessageKind says which fields of a [FollowerMessage] are used.
type FollowerMessageKind int8

// The kinds of messages that a follower sends.
const (
	StreamSubscribe   FollowerMessageKind = iota + 1 // asks for the records of a partition from Offset on
	StreamAcknowledge                                // says that the follower has all records below Offset
	StreamCancel                                     // frees the number of a subscription, whichever side has ended it
	StreamPing                                       // asks for a frame
)

// FollowerMessage is a message from the follower of a replica stream.
type FollowerMessage struct {
	Kind         FollowerMessageKind
	Subscription uint32 // chosen by the follower

	// For StreamSubscribe. They mean the same as in a Fetch request.
	TopicID     UUID
	Partition   int32
	LeaderEpoch int32
	LastEpoch   int32
	MaxBytes    int32

	// For StreamSubscribe and StreamAcknowledge.
	Offset         int64
	LogStartOffset int64

	WantsHighWatermark bool // for StreamAcknowledge: a consumer reads the partition from this follower
}

// AppendTo appends the encoded message to dst.
func (m *FollowerMessage) AppendTo(dst []byte) []byte {
	be := binary.BigEndian
	dst = be.AppendUint32(append(dst, byte(m.Kind)), m.Subscription)
	if m.Kind == StreamSubscribe {
		dst = append(dst, m.TopicID[:]...)
		for _, n := range [...]int32{m.Partition, m.LeaderEpoch, m.LastEpoch, m.MaxBytes} {
			dst = be.AppendUint32(dst, uint32(n))
		}
	}
	if m.Kind == StreamSubscribe || m.Kind == StreamAcknowledge {
		dst = be.AppendUint64(dst, uint64(m.Offset))
		dst = be.AppendUint64(dst, uint64(m.LogStartOffset))
	}
	if m.Kind == StreamAcknowledge {
		wants := byte(0)
		if m.WantsHighWatermark {
			wants = 1
		}
		dst = append(dst, wants)
	}
	return dst
}

// ReadFollowerMessage takes the next message off a frame.
func ReadFollowerMessage(r *Reader) (FollowerMessage, error) {
	var m FollowerMessage
	m.Kind = FollowerMessageKind(r.Int8())
	m.Subscription = uint32(r.Int32())
	switch m.Kind {
	case StreamSubscribe:
		m.TopicID = r.UUID()
		m.Partition = r.Int32()
		m.LeaderEpoch = r.Int32()
		m.LastEpoch = r.Int32()
		m.MaxBytes = r.Int32()
		m.Offset = r.Int64()
		m.LogStartOffset = r.Int64()
	case StreamAcknowledge:
		m.Offset = r.Int64()
		m.LogStartOffset = r.Int64()
		m.WantsHighWatermark = r.Bool()
	case StreamCancel, StreamPing:
	default:
		r.fail(ErrMalformed)
	}
	if err := r.Err(); err != nil {
		return FollowerMessage{}, fmt.Errorf("decode a message of a follower at byte %d: %w", r.at, err)
	}
	return m, nil
}

// LeaderMessage is a message from the leader of a replica stream.
type LeaderMessage struct {
	Subscription   uint32
	HighWatermark  int64
	LogStartOffset int64
	IsEnd          bool   // the leader has ended the subscription; the offsets mean nothing
	Batches        []byte // whole ones; a view into the frame
}

// AppendHeader appends the message up to its batches, which have the given size. It ignores the field Batches.
func (m *LeaderMessage) AppendHeader(dst []byte, size int32) []byte {
	be := binary.BigEndian
	if m.IsEnd {
		size = -1
	}
	dst = be.AppendUint32(dst, m.Subscription)
	dst = be.AppendUint64(dst, uint64(m.HighWatermark))
	dst = be.AppendUint64(dst, uint64(m.LogStartOffset))
	return be.AppendUint32(dst, uint32(size))
}

// ReadLeaderMessage takes the next message off a frame.
func ReadLeaderMessage(r *Reader) (LeaderMessage, error) {
	var m LeaderMessage
	m.Subscription = uint32(r.Int32())
	m.HighWatermark = r.Int64()
	m.LogStartOffset = r.Int64()
	if size := r.Int32(); size == -1 {
		m.IsEnd = true
	} else {
		m.Batches = r.take(int(size))
	}
	if err := r.Err(); err != nil {
		return LeaderMessage{}, fmt.Errorf("decode a message of a leader at byte %d: %w", r.at, err)
	}
	return m, nil
}
