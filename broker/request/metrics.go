package request

import (
	"errors"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"golang.org/x/sys/cpu"
)

// Metrics holds the counters that handlers update. The counters only grow.
//
// Many CPUs write these counters at the same time. So the counters that every Produce or Fetch writes are in groups, each on its own
// cache line. For the same reason, a handler adds to them once per request, and not once per partition; see docs/internals/locks.md.
type Metrics struct {
	_          cpu.CacheLinePad
	BytesIn    atomic.Int64 // bytes of records produced
	MessagesIn atomic.Int64
	Produces   atomic.Int64 // partitions of Produce requests that reached a log

	_       cpu.CacheLinePad
	Fetches atomic.Int64 // partitions read for Fetch requests

	_                   cpu.CacheLinePad
	BytesOut            atomic.Int64 // bytes of records sent to consumers
	ReplicationBytesOut atomic.Int64 // bytes of records sent to followers

	_     cpu.CacheLinePad
	Racks [TrafficKinds]RackTraffic

	_                 cpu.CacheLinePad
	BytesRejected     atomic.Int64 // bytes of records that were rejected as too large
	FailedProduce     atomic.Int64 // see CountFailedProduce
	FailedFetch       atomic.Int64 // see CountFailedFetch
	ProduceConversion atomic.Int64 // conversions of produced message sets (magic 0 and 1) to batches
	FetchConversion   atomic.Int64 // conversions of fetched records to an older format

	DeniedAuthorizations atomic.Int64
}

// CountFailedProduce counts a failed append if Apache Kafka would count it. Errors that are normal during restarts and
// leader elections are left out, because operators alert on this counter.
func (m *Metrics) CountFailedProduce(p *replication.Partition, err error) {
	var shape *protocol.ShapeError // malformed requests are rejected before they reach the log
	if errors.As(err, &shape) {
		return
	}
	switch CodeOf(err) {
	case protocol.ErrUnknownTopicOrPartition, protocol.ErrUnknownTopicID, protocol.ErrNotLeaderOrFollower,
		protocol.ErrMessageTooLarge, protocol.ErrRecordListTooLarge, protocol.ErrCorruptMessage, protocol.ErrKafkaStorageError:
		return
	}
	m.FailedProduce.Add(1)
	p.Traffic.FailedProduces.Add(1)
}

// CountFailedFetch counts a failed read if Apache Kafka would count it.
func (m *Metrics) CountFailedFetch(p *replication.Partition, err error) {
	switch CodeOf(err) {
	case protocol.ErrUnknownTopicOrPartition, protocol.ErrInconsistentTopicID, protocol.ErrNotLeaderOrFollower,
		protocol.ErrUnknownLeaderEpoch, protocol.ErrFencedLeaderEpoch, protocol.ErrReplicaNotAvailable,
		protocol.ErrKafkaStorageError, protocol.ErrOffsetOutOfRange:
		return
	}
	m.FailedFetch.Add(1)
	p.Traffic.FailedFetches.Add(1)
}
