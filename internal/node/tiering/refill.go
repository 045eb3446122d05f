package tiering

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Refill writes the whole copies of a restored cluster into the logs that wait for this broker. It must come before the broker
// registers, with the newest metadata. It removes nothing, and goes on where an earlier call has ended. Tiered partitions need
// nothing: their leaders continue after the copies.
func (m *Manager) Refill(ctx context.Context) error {
	image := m.image.Load()
	if image.BucketOwnership().Restored == "" || image.Broker(m.opts.NodeID) != nil {
		return nil
	}
	waiting := slices.DeleteFunc(slices.Collect(image.RemoteLogs()), func(l *metadata.RemoteLog) bool {
		// An unclean election may choose any replica, and one that downloads nothing would be the first to register.
		p := image.TopicByID(l.TopicID).Partition(l.Partition)
		mayLead := p.InISR(m.opts.NodeID) || p.Leader == metadata.NoLeader && slices.Contains(p.Replicas, m.opts.NodeID)
		return !l.IsWhole || l.LastID().Generation == image.BucketOwnership().Generation || !mayLead
	})
	if len(waiting) == 0 {
		return nil
	}
	if m.opts.Store == nil {
		return ErrNoStore
	}
	listed, err := listCheckpoints(ctx, m.opts.Store)
	if err != nil {
		return err
	}
	hadKey := slices.ContainsFunc(waiting, func(l *metadata.RemoteLog) bool { return l.Segments[0].IsSealed })
	restored, err := m.readOwnCheckpoint(ctx, listed, image.BucketOwnership().Restored, hadKey)
	if err != nil {
		return err
	}
	m.opts.Logger.Info("Restoring compacted partitions from the object store", "partitions", len(waiting))
	return inParallel(waiting, m.opts.Settings().ReaderThreads, func(l *metadata.RemoteLog) error {
		r := refill{m: m, restored: restored.image, topic: image.TopicByID(l.TopicID), remote: l}
		if err := r.run(ctx); err != nil {
			return fmt.Errorf("%s-%d: %w", r.topic.Name, l.Partition, err)
		}
		return nil
	})
}

// refill is the work of [Manager.Refill] for one partition.
type refill struct {
	m        *Manager
	restored *metadata.Image // at the time of the restore
	topic    *metadata.Topic
	remote   *metadata.RemoteLog
	log      *log.Log
}

func (r *refill) run(ctx context.Context) error {
	if err := r.openLog(); err != nil {
		return err
	}
	for _, c := range r.remote.SegmentsFrom(r.log.LogEndOffset()) {
		if err := r.appendCopy(ctx, c); err != nil {
			return err
		}
	}
	epoch := r.topic.Partition(r.remote.Partition).LeaderEpoch
	if then := r.restored.TopicByID(r.topic.ID).Partition(r.remote.Partition); then == nil || r.log.LatestEpoch() > then.LeaderEpoch {
		return r.log.Flush() // the partition has had a leader since, so its transactions may be new ones
	}
	if err := r.abortTransactions(epoch); err != nil {
		return err
	}
	r.log.RaiseHighWatermark(r.log.LogEndOffset(), epoch)
	_, err := r.log.RaiseLocalStartOffset(r.remote.StartOffset)
	return cmp.Or(err, r.log.BecomeFollower(epoch), r.log.Flush())
}

func (r *refill) openLog() (err error) {
	cfg, tp := log.DefaultConfig(), protocol.TopicPartition{Topic: r.topic.Name, Partition: r.remote.Partition}
	cfg.Delete, cfg.Cipher = false, r.topic.Cipher // until the broker sets the topic's own settings
	if r.log = r.m.opts.Logs.Get(tp); r.log == nil {
		if r.log, err = r.m.opts.Logs.Create(tp, r.topic.ID, cfg, ""); err != nil {
			return err
		}
	}
	r.log.SetConfig(cfg)
	if err := r.log.SetTopicID(r.topic.ID); err != nil || r.log.LogEndOffset() >= r.remote.StartOffset {
		return err
	}
	return r.log.TruncateFullyAndStartAt(r.remote.StartOffset, r.log.LeaderEpoch())
}

func (r *refill) appendCopy(ctx context.Context, c *metadata.RemoteSegment) error {
	f, err := newFramer(r.topic, r.remote.Partition, c)
	if err != nil {
		return err
	}
	index, err := readIndex(ctx, r.m.opts.Store, f, c)
	if err != nil {
		return err
	}
	for _, b := range index.blocks {
		batches, err := readFrame(ctx, r.m.opts.Store, f, b.Pos, make([]byte, b.Size))
		for err == nil && len(batches) > 0 {
			batches, err = r.appendFirst(batches)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// appendFirst appends the first of batches unless the log has it, and returns the others.
func (r *refill) appendFirst(batches []byte) (rest []byte, err error) {
	h, err := protocol.ParseBatch(batches)
	if err != nil || h.Size() > len(batches) {
		return nil, cmp.Or(err, errDamaged)
	}
	batch, rest := batches[:h.Size()], batches[h.Size():]
	if h.LastOffset() < r.log.LogEndOffset() {
		return rest, nil
	}
	if r.topic.Name == metadata.OffsetsTopic && !h.IsControl() {
		if batch, err = r.lowerOffsets(batch); err != nil {
			return nil, err
		}
	}
	_, err = r.log.AppendFetched(batch, r.remote.StartOffset, r.log.LeaderEpoch())
	return rest, err
}

// lowerOffsets returns a batch of __consumer_offsets in which no commit lies above the restored end of its partition. A group
// would otherwise skip the records that are written at those offsets next.
func (r *refill) lowerOffsets(stored []byte) (batch []byte, err error) {
	if batch = stored; protocol.IsSealed(stored) && r.topic.IsEncrypted() {
		if batch, err = protocol.AppendOpened(nil, slices.Clone(stored), r.remote.Partition, r.topic.Cipher); err != nil {
			return nil, err
		}
	}
	h, err := protocol.ParseBatch(batch)
	if err != nil || h.Magic < 2 && h.RecordCount < 0 {
		return stored, err // a compressed message set has commits from before Kafka 0.11
	}
	opts := protocol.BatchOptions{BaseOffset: h.BaseOffset, LeaderEpoch: h.LeaderEpoch, Transactional: h.IsTransactional(), AnyTimestamp: true}
	if h.HasProducerID() {
		opts.Producer = &protocol.Producer{ID: h.ProducerID, Epoch: h.ProducerEpoch, BaseSequence: h.BaseSequence}
	}
	var builder protocol.BatchBuilder
	builder.Reset(nil, opts)
	isChanged := false
	err = protocol.WalkRecords(batch, &h, nil, func(record *protocol.Record) error {
		value := slices.Clone(record.Value)
		isChanged = r.lowerCommit(record.Key, value) || isChanged
		return builder.AppendAt(record.Offset, record.Timestamp, record.Key, value, nil)
	})
	if err != nil || !isChanged {
		return stored, err
	}
	builder.SetLastOffset(h.LastOffset())
	if batch, err = builder.Finish(); err == nil && r.topic.IsEncrypted() {
		batch = protocol.AppendSealed(nil, batch, r.remote.Partition, r.topic.Cipher)
	}
	return batch, err
}

// lowerCommit changes value if it is a commit above the end. All its versions begin with the version and the offset, which the
// leader epoch follows from version 3 on.
func (r *refill) lowerCommit(key, value []byte) (isChanged bool) {
	var k kmsg.OffsetCommitKey
	be := binary.BigEndian
	if len(key) < 2 || be.Uint16(key) > 1 || len(value) < 14 || k.ReadFrom(key) != nil {
		return false
	}
	var end int64
	if t := r.restored.Topic(k.Topic); t != nil {
		l := r.restored.RemoteLog(metadata.PartitionID{TopicID: t.ID, Partition: k.Partition})
		end = l.EndOffset()
	}
	if int64(be.Uint64(value[2:])) <= end {
		return false
	}
	if be.PutUint64(value[2:], uint64(end)); be.Uint16(value) >= 3 {
		be.PutUint32(value[10:], ^uint32(0))
	}
	return true
}

func (r *refill) abortTransactions(leaderEpoch int32) error {
	if _, err := r.log.BecomeLeader(leaderEpoch); err != nil {
		return err
	}
	// Each replica writes the same markers.
	producers := r.log.ActiveProducers()
	slices.SortFunc(producers, func(a, b log.ActiveProducer) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	for _, p := range producers {
		if p.TxnStartOffset < 0 {
			continue
		}
		marker := protocol.AppendEndTxnBatch(nil, p.ProducerID, p.ProducerEpoch, p.LastTimestamp, protocol.EndTxnMarker{CoordinatorEpoch: max(0, p.CoordinatorEpoch)})
		if _, err := r.log.Append(marker, log.AppendOptions{LeaderEpoch: leaderEpoch, RequestVersion: 9, Origin: log.OriginCoordinator}); err != nil {
			return err
		}
	}
	return nil
}
