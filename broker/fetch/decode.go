package fetch

import (
	"errors"
	"unsafe"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// decode decodes the request and reserves its memory. It returns the session that the request continues, or nil.
//
// A request names a topic once, but the broker may handle the name once for each partition. So decode rejects a request with very long
// names and many partitions; see [network.Request.CheckRepeated].
func (f *fetch) decode() (*session, error) {
	err := f.req.Decode(f.r.Version, f.r.Body, network.SmallDecodeBytes)
	if errors.Is(err, protocol.ErrRequestMemory) {
		return f.decodeLarge()
	}
	if err != nil {
		return nil, err
	}
	partitions, repeated := 0, 0
	for i := range f.req.Topics {
		partitions += len(f.req.Topics[i].Partitions)
		repeated += schema.Repeated(len(f.req.Topics[i].Name), len(f.req.Topics[i].Partitions))
	}
	if err := f.r.CheckRepeated(repeated); err != nil {
		return nil, err
	}
	continued := f.findSession(f.req.SessionID, f.req.SessionEpoch)
	return continued, f.reserveMemory(partitions, continued, f.req.ReplicaID >= 0)
}

// decodeLarge decodes a request that needs so much memory that the memory must be reserved first. It counts the request's elements
// (topics, partitions and partitions to remove from the session) without allocating. It then reserves fetchPartitionMemory for each
// element, and only then decodes the request.
func (f *fetch) decodeLarge() (*session, error) {
	r := f.r
	estimate, err := schema.Check(r.Key, r.Version, r.Body, schema.Limits{})
	if err != nil {
		return nil, err
	}
	if err := r.CheckRepeated(estimate.RepeatedBytes); err != nil {
		return nil, err
	}
	continued := f.findSession(peekSession(r.Version, r.Body))
	if err := f.reserveMemory(estimate.Elements, continued, peekFollower(r.Version, r.Body)); err != nil {
		return nil, err
	}
	return continued, f.req.Decode(r.Version, r.Body, estimate.Elements*fetchPartitionMemory)
}

// findSession returns the session of an incremental fetch. It returns nil for a full fetch and for an unknown session.
func (f *fetch) findSession(id, epoch int32) *session {
	if epoch == finalSessionEpoch || epoch == initialSessionEpoch {
		return nil
	}
	return f.h.sessions.get(id, f.r.Session.Principal)
}

// peekSession returns the session id and epoch from a request body without decoding it. The body must have passed schema.Check.
func peekSession(version int16, body []byte) (id, epoch int32) {
	if version < 7 {
		return 0, finalSessionEpoch
	}
	at := 13 // after MaxWaitMs, MinBytes, MaxBytes and IsolationLevel
	if version <= 14 {
		at += 4 // ReplicaID
	}
	b := protocol.NewReader(body[at:])
	id = b.Int32()
	return id, b.Int32()
}

// peekFollower reports whether a request body appears to have a replica id, without decoding it. The body must have passed schema.Check.
// From v15 on, the id is in a tagged field, and peekFollower expects that field at the end, where brokers put it. An unusual encoding can
// give a wrong result, so the caller may use the result only to choose a memory pool.
func peekFollower(version int16, body []byte) bool {
	const stateTag, stateBytes = 1, 13
	if version <= 14 {
		b := protocol.NewReader(body)
		return b.Int32() >= 0
	}
	b := protocol.NewReader(body[len(body)-stateBytes-2:])
	tag, state := b.Tag()
	return tag == stateTag && state.Remaining() == stateBytes && state.Int32() >= 0
}

// fetchPartitionMemory is about how much memory a partition of a fetch takes until the response is sent.
const fetchPartitionMemory = 64 + int(unsafe.Sizeof(fetchPartition{})+unsafe.Sizeof(fetchResult{}))

// reserveMemory waits until memory is reserved for the request's partitions, and for the active partitions of the session that it
// continues. continued may be nil. A small fetch needs no reservation.
func (f *fetch) reserveMemory(partitions int, continued *session, claimsFollower bool) error {
	if continued != nil {
		partitions += continued.activeCount()
	}
	bytes := int64(partitions)*int64(fetchPartitionMemory) + int64(len(f.r.Body))
	if bytes > network.MaxUnreservedBytes {
		return f.r.ReserveFetch(bytes, claimsFollower)
	}
	return nil
}
