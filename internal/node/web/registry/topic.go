package registry

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicName is the topic of the schemas.
const TopicName = metadata.SchemasTopic

const (
	readBytes       = 4 << 20
	appendTimeoutMs = 5000
	// storeReadPause bounds the writes in the metadata store that requests to an empty registry cause.
	storeReadPause = 100 * time.Millisecond
)

// MetadataSource is the part of [metadata.Store] that a Topic uses.
type MetadataSource interface {
	Image() *metadata.Image
	Subscribe(fn func(*metadata.Delta, *metadata.Image)) (cancel func())
}

// Topic implements [Log] for a broker. It reads and writes through the partition's leader, which may be this broker.
type Topic struct {
	NodeID      int32
	Metadata    MetadataSource
	LogConfig   func(overrides map[string]string) *log.Config // returns the effective settings of a topic
	Replicas    *replication.Manager
	Logger      *slog.Logger
	Peers       *brokerclient.Pool
	EnsureTopic func(ctx context.Context, name string) error // creates the topic if it does not exist

	storeRead time.Time // the last one of confirmAbsence

}

// ID implements Log.
func (t *Topic) ID() (id protocol.UUID) {
	if topic := t.Metadata.Image().Topic(TopicName); topic != nil {
		id = incarnationOf(topic)
	}
	return id
}

// End implements Log.
func (t *Topic) End(ctx context.Context) (id protocol.UUID, end int64, err error) {
	image := t.Metadata.Image()
	id, end, err = t.findEnd(ctx, image)
	if err == nil && end == 0 {
		err = checkMayBeginAgain(image)
	}
	return id, end, err
}

// checkMayBeginAgain rejects an empty registry while its deleted topic can come back: it would give the old ids to other schemas.
func checkMayBeginAgain(image *metadata.Image) error {
	if image.LastDeletedTopic(TopicName) == nil {
		return nil
	}
	return errorf(codeStoreFailed, "The topic %s was deleted. Run %s, or give up its schemas with %s", TopicName,
		suggest.Command("barnabas topic undelete %s", TopicName), suggest.Command("barnabas topic delete %s --purge", TopicName))
}

func (t *Topic) findEnd(ctx context.Context, image *metadata.Image) (id protocol.UUID, end int64, err error) {
	topic := image.Topic(TopicName)
	if topic == nil && image.IsDropped(TopicName) {
		return id, 0, protocol.ErrLeaderNotAvailable // an empty registry would deny schemas that are about to come back
	}
	if topic == nil {
		return id, 0, t.confirmAbsence(ctx)
	}
	if len(topic.Partitions) != 1 {
		return id, 0, errorf(codeStoreFailed, "The topic %s has %d partitions; the registry needs exactly one", TopicName, len(topic.Partitions))
	}
	local, err := t.localLog()
	if local != nil {
		replica := t.Replicas.Get(TopicName, 0)
		unproven := t.Replicas.Confirm(ctx, replica).CheckEnd(replica)
		return incarnationOf(topic), local.HighWatermark(), unproven
	}
	if err != nil {
		return id, 0, err
	}
	r := kmsg.NewPtrListOffsetsRequest()
	r.Version, r.ReplicaID = 7, -1
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp, p.CurrentLeaderEpoch = log.TimestampLatest, -1
	r.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: TopicName, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	response, err := t.askLeader(ctx, r)
	if err != nil {
		return id, 0, err
	}
	topics := response.(*kmsg.ListOffsetsResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return id, 0, protocol.ErrUnknownServerError
	}
	result := topics[0].Partitions[0]
	return incarnationOf(topic), result.Offset, errorForCode(result.ErrorCode)
}

// confirmAbsence returns nil if no other broker has created the topic either.
func (t *Topic) confirmAbsence(ctx context.Context) error {
	if !t.Peers.IsClustered() {
		return nil
	}
	if err := pace.Sleep(ctx, storeReadPause-time.Since(t.storeRead)); err != nil {
		return err
	}
	t.storeRead = time.Now()
	epochs, err := metadata.ReadLeaderEpochs(ctx, t.Peers.Metadata, []metadata.Leadership{{TopicPartition: protocol.TopicPartition{Topic: TopicName}}})
	if err == nil && epochs[0] != metadata.NoLeaderEpoch {
		return protocol.ErrLeaderNotAvailable
	}
	return err
}

// incarnationOf returns an id that changes whenever the topic may have got other records at the same offsets. The topic's
// id does not: a mirror that copies it anew gives it the same one.
func incarnationOf(topic *metadata.Topic) protocol.UUID {
	id := topic.ID
	if topic.Mirror != nil {
		binary.BigEndian.PutUint64(id[:], binary.BigEndian.Uint64(id[:])^uint64(topic.Mirror.SinceMs))
	}
	return id
}

// DeleteRetention implements Log.
func (t *Topic) DeleteRetention() time.Duration { return t.settings().DeleteRetention }

func (t *Topic) settings() *log.Config {
	return t.LogConfig(t.Metadata.Image().Config(metadata.TopicResource, TopicName))
}

// errorForCode returns the error of a code, nil for the code 0.
func errorForCode(code int16) error {
	if code == 0 {
		return nil
	}
	return protocol.ErrorCode(code)
}

// localLog returns the partition's log if this broker leads it. It returns nil without an error if another broker does.
func (t *Topic) localLog() (*log.Log, error) {
	p := t.Metadata.Image().Partition(protocol.TopicPartition{Topic: TopicName})
	switch {
	case p == nil:
		return nil, protocol.ErrUnknownTopicOrPartition
	case p.Leader < 0:
		return nil, protocol.ErrLeaderNotAvailable
	case p.Leader != t.NodeID:
		return nil, nil
	}
	replica := t.Replicas.Get(TopicName, 0)
	if replica == nil {
		return nil, protocol.ErrNotLeaderOrFollower
	}
	l, _, err := replica.Leader(-1)
	return l, err
}

// askLeader sends a request to the partition's leader.
func (t *Topic) askLeader(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	p := t.Metadata.Image().Partition(protocol.TopicPartition{Topic: TopicName})
	if p == nil || p.Leader < 0 {
		return nil, protocol.ErrLeaderNotAvailable
	}
	return t.Peers.Leader(p.Leader, protocol.TopicPartition{Topic: TopicName}).Request(ctx, r)
}

// Read implements Log.
func (t *Topic) Read(ctx context.Context, from int64) (batches []byte, end int64, err error) {
	local, err := t.localLog()
	if err != nil {
		return nil, 0, err
	}
	if local != nil {
		found, err := local.ReadVerified(max(from, local.LocalStartOffset()), readBytes, log.UpToHighWatermark)
		if err != nil {
			return nil, 0, err
		}
		defer found.Region.Release()
		if batches, err = found.Region.AppendOpened(nil); len(batches) > 0 {
			err = nil // the next read meets the damage
		}
		return batches, found.HighWatermark, err
	}
	r := kmsg.NewPtrFetchRequest()
	r.Version = 12
	r.ReplicaID = -1
	r.MinBytes = 1
	r.MaxBytes = readBytes
	r.SessionEpoch = -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset = from
	p.PartitionMaxBytes = readBytes
	p.CurrentLeaderEpoch = -1
	p.LogStartOffset = -1
	r.Topics = []kmsg.FetchRequestTopic{{Topic: TopicName, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	response, err := t.askLeader(ctx, r)
	if err != nil {
		return nil, 0, err
	}
	topics := response.(*kmsg.FetchResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return nil, 0, protocol.ErrUnknownServerError
	}
	result := &topics[0].Partitions[0]
	if result.ErrorCode == int16(protocol.ErrOffsetOutOfRange) && result.LogStartOffset > from {
		return t.Read(ctx, result.LogStartOffset)
	}
	if result.ErrorCode == 0 && result.PreferredReadReplica >= 0 { // the leader serves the next fetch
		return t.Read(ctx, from)
	}
	if result.ErrorCode == 0 && result.HighWatermark < 0 { // the leader cannot prove where the partition ends, or waits for a repair
		return nil, 0, protocol.ErrLeaderNotAvailable
	}
	return result.RecordBatches, result.HighWatermark, errorForCode(result.ErrorCode)
}

// Append implements Log.
func (t *Topic) Append(ctx context.Context, batch []byte) error {
	err := t.append(ctx, batch)
	switch {
	case errors.Is(err, protocol.ErrMessageTooLarge), errors.Is(err, protocol.ErrRecordListTooLarge):
		return errorf(codeSchemaTooLarge, "The change has %d bytes, more than the topic %s accepts (max.message.bytes)", len(batch), TopicName)
	case errors.Is(err, protocol.ErrTopicAuthorizationFailed), errors.Is(err, protocol.ErrClusterAuthorizationFailed), errors.Is(err, protocol.ErrInvalidRecord):
		t.Logger.Warn("the schemas topic cannot be written", "err", err)
		return errorf(codeStoreFailed, "This broker cannot write to the topic %s; its log says why", TopicName)
	}
	return err
}

func (t *Topic) append(ctx context.Context, batch []byte) error {
	if image := t.Metadata.Image(); image.Topic(TopicName) == nil {
		if err := checkMayBeginAgain(image); err != nil {
			return err
		}
		if err := t.EnsureTopic(ctx, TopicName); err != nil {
			return errorf(codeStoreFailed, "The topic %s cannot be created yet; the broker's log says why", TopicName)
		}
		if err := t.awaitLeader(ctx); err != nil {
			return err
		}
	}
	if t.Metadata.Image().Topic(TopicName).IsMirror() {
		return errorf(codeNotPermitted, "The registry is read-only while the topic %s is a mirror", TopicName)
	}
	if c := t.settings(); c.Delete || !c.Compact {
		return errorf(codeStoreFailed, "The topic %s would lose schemas: it needs cleanup.policy=compact", TopicName)
	}
	local, err := t.localLog()
	if err != nil {
		return err
	}
	if local != nil {
		done := make(chan error, 1)
		internaltopic.AppendAndWait(t.Replicas.Get(TopicName, 0), batch,
			log.AppendOptions{LeaderEpoch: -1, RequestVersion: internaltopic.NewestProduce, Origin: log.OriginClient}, log.DurableOff, func(err error) { done <- err })
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	r := kmsg.NewPtrProduceRequest()
	r.Version, r.Acks, r.TimeoutMillis = 9, -1, appendTimeoutMs
	r.Topics = []kmsg.ProduceRequestTopic{{Topic: TopicName, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	response, err := t.askLeader(ctx, r)
	if err != nil {
		return err
	}
	topics := response.(*kmsg.ProduceResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return protocol.ErrUnknownServerError
	}
	return errorForCode(topics[0].Partitions[0].ErrorCode)
}

// awaitLeader returns when this broker knows the leader of the partition.
func (t *Topic) awaitLeader(ctx context.Context) error {
	known := make(chan struct{}, 1)
	cancel := t.Metadata.Subscribe(func(_ *metadata.Delta, image *metadata.Image) {
		if p := image.Partition(protocol.TopicPartition{Topic: TopicName}); p != nil && p.Leader >= 0 && len(known) == 0 {
			known <- struct{}{}
		}
	})
	defer cancel()
	select {
	case <-known:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
