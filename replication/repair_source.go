package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RepairConnection is a connection to a broker with another replica of a damaged log, which need not be the leader.
type RepairConnection interface {
	// ReadCopy calls [Manager.ReadCopy] on that broker. The error is [errors.ErrUnsupported] if it is Apache Kafka, and has a
	// [protocol.ErrorCode] if it has rejected the request.
	ReadCopy(ctx context.Context, r metadata.CopyRequest) (metadata.ReplicaCopy, error)
	Fetch(ctx context.Context, r *kmsg.FetchRequest) (*kmsg.FetchResponse, error)
	Close() error
}

// copyBytes is about how many bytes of batches one response has for a repair.
const copyBytes = 4 << 20

// ReadCopy serves the repair of another broker's replica. It responds in any role, also if the partition has no leader, because the
// caller itself checks that the batches are from its history.
func (m *Manager) ReadCopy(r metadata.CopyRequest) (metadata.ReplicaCopy, error) {
	if r.From < 0 || r.From >= r.To {
		return metadata.ReplicaCopy{}, protocol.Errorf(protocol.ErrInvalidRequest, "%d to %d is no range of offsets", r.From, r.To)
	}
	p := m.Get(r.Topic, r.Partition)
	if p == nil || (!r.TopicID.IsZero() && !p.IsOf(r.TopicID)) {
		return metadata.ReplicaCopy{}, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "this broker has no such replica")
	}
	if role := p.Role(); role == nil || !slices.Contains(role.Replicas, r.Broker) {
		return metadata.ReplicaCopy{}, protocol.Errorf(protocol.ErrNotLeaderOrFollower, "broker %d is no replica of %v", r.Broker, p.TopicPartition)
	}
	var c log.Copy
	l, err := p.Log()
	if err == nil {
		c, err = l.ReadCopy(log.OffsetRange{From: r.From, To: r.To}, copyBytes)
	}
	if err != nil {
		return metadata.ReplicaCopy{}, protocol.Errorf(protocol.ErrKafkaStorageError, "the replica cannot be read: %v", err)
	}
	p.Traffic.ReplicationBytesOut.Add(int64(len(c.Batches)))
	return metadata.ReplicaCopy{
		HasFrom: c.Has.From, HasTo: c.Has.To, Batches: c.Batches, Next: c.Next, AnchorOffset: c.AnchorOffset, AnchorEpoch: c.AnchorEpoch,
		LastOffset: c.LastOffset, LastEpoch: c.LastEpoch, HighWatermark: c.HighWatermark, CleanBelow: c.Bounds.CleanBelow, RemovedBelow: c.Bounds.RemovedBelow,
	}, nil
}

// objectStore stands for the object store where a repair names its source by the id of a broker.
const objectStore = -1

// repairSources holds the connections of one goroutine that repairs logs.
type repairSources struct {
	manager     *Manager
	connections map[int32]RepairConnection
}

// sourceError says that a source has given no usable response. It may still have a good copy.
type sourceError struct {
	source int32
	err    error
}

func (e *sourceError) Error() string { return e.err.Error() }

const (
	// repairTimeout is how long a repair waits for a connection, and for the first response of a source. It can then ask another one.
	repairTimeout = 5 * time.Second
	// silentPause is how long no repair asks a broker that has not responded. Otherwise each of its partitions would wait for the timeout.
	silentPause = 2 * time.Second
)

var errSourceDown = errors.New("it is down, or has not responded a moment ago")

// reader returns the function by which one attempt reads from a broker. isPatient lifts the limit for the first response, so that a slow
// link or disk does not prevent a repair for ever.
func (s *repairSources) reader(ctx context.Context, p *Partition, broker int32, isPatient bool) log.CopyReader {
	m := s.manager
	return func(wanted log.OffsetRange) (log.Copy, error) {
		// The store is asked each time. It responds at once for a partition that it does not have, which must not wait for it.
		if broker != objectStore && m.repairs.silent.has(broker, m.opts.Now()) {
			return log.Copy{}, &sourceError{broker, errSourceDown}
		}
		bounded, cancel := context.WithTimeout(ctx, repairTimeout)
		defer cancel()
		if isPatient {
			bounded = ctx
		}
		isPatient = true
		c, err := s.read(bounded, p, broker, wanted)
		if err == nil {
			if broker != objectStore {
				p.Traffic.ReplicationBytesIn.Add(int64(len(c.Batches)))
			}
			return c, nil
		}
		if _, isRejected := errors.AsType[protocol.ErrorCode](err); !isRejected {
			s.disconnect(broker)
			m.repairs.silent.add(broker, m.opts.Now().Add(silentPause))
		}
		return c, &sourceError{broker, err}
	}
}

func (s *repairSources) read(ctx context.Context, p *Partition, broker int32, wanted log.OffsetRange) (log.Copy, error) {
	if broker == objectStore {
		l, err := p.Log()
		if err != nil {
			return log.Copy{}, err
		}
		return l.ReadRemoteCopy(ctx, wanted)
	}
	conn := s.connections[broker]
	if conn == nil {
		connecting, cancel := context.WithTimeout(ctx, repairTimeout)
		defer cancel()
		var err error
		if conn, err = s.manager.opts.ConnectForRepair(connecting, broker); err != nil {
			return log.Copy{}, err
		}
		s.connections[broker] = conn
	}
	c, err := conn.ReadCopy(ctx, metadata.CopyRequest{
		Broker: p.brokerID, Topic: p.Topic, TopicID: p.TopicID, Partition: p.Partition, From: wanted.From, To: wanted.To,
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return fetchCopy(ctx, conn, p, wanted)
	}
	return log.Copy{
		Has: log.OffsetRange{From: c.HasFrom, To: c.HasTo}, Batches: c.Batches, Next: c.Next, AnchorOffset: c.AnchorOffset, AnchorEpoch: c.AnchorEpoch,
		LastOffset: c.LastOffset, LastEpoch: c.LastEpoch, HighWatermark: c.HighWatermark,
		Bounds: log.CompactionBounds{CleanBelow: c.CleanBelow, RemovedBelow: c.RemovedBelow},
	}, err
}

// debuggingReplica is the replica id with which Apache Kafka serves a Fetch on a follower too, and never redirects it.
const debuggingReplica = -2

// fetchCopy reads from a broker of Apache Kafka. That needs the permission to read the topic, and gets only committed records.
func fetchCopy(ctx context.Context, conn RepairConnection, p *Partition, wanted log.OffsetRange) (log.Copy, error) {
	if l, err := p.Log(); err != nil || l.Config().Cipher != nil {
		// The broker is an earlier release of Barnabas, which would send the records decrypted.
		return log.Copy{}, protocol.Errorf(protocol.ErrUnsupportedVersion, "it has to be upgraded before it can send encrypted records")
	}
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = p.Partition, wanted.From, copyBytes
	r := kmsg.NewPtrFetchRequest()
	r.Version, r.ReplicaState.ID, r.MaxBytes = 13, debuggingReplica, copyBytes
	if p.TopicID.IsZero() {
		r.Version = fetchVersionByNames
	}
	r.Topics = []kmsg.FetchRequestTopic{{Topic: p.Topic, TopicID: p.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	response, err := conn.Fetch(ctx, r)
	if err != nil {
		return log.Copy{}, err
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return log.Copy{}, protocol.ErrUnknownServerError
	}
	switch got := &response.Topics[0].Partitions[0]; protocol.ErrorCode(got.ErrorCode) {
	case protocol.None:
		return log.CopyOfFetch(wanted, got.RecordBatches, got.HighWatermark), nil
	case protocol.ErrOffsetOutOfRange, protocol.ErrCorruptMessage:
		return log.Copy{}, nil
	default:
		return log.Copy{}, protocol.ErrorCode(got.ErrorCode)
	}
}

func (s *repairSources) disconnect(broker int32) {
	if conn := s.connections[broker]; conn != nil {
		_ = conn.Close()
		delete(s.connections, broker)
	}
}

func (s *repairSources) close() {
	for broker := range s.connections {
		s.disconnect(broker)
	}
}
