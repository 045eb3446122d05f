package tiering

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/node/positions"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Refill writes the backups of a restored cluster into the logs that wait for this broker. It must come before the
// broker registers, with the newest metadata. It removes nothing, and goes on where an earlier call has ended. Tiered
// partitions need nothing: their leaders continue after the remote logs.
//
// If a backup is damaged, only its partition goes offline. Each later start tries that log again.
func (m *Manager) Refill(ctx context.Context) error {
	image := m.image.Load()
	b := image.BucketOwnership()
	if !b.IsRestored() {
		return nil
	}
	hasRegistered := image.Broker(m.opts.NodeID) != nil
	waiting := slices.DeleteFunc(sortedRemoteLogs(image), func(l *metadata.RemoteLog) bool {
		// An unclean election may choose any replica, and one that downloads nothing would be the first to register.
		p := image.TopicByID(l.TopicID).Partition(l.Partition)
		mayBeElected := p.Leader == metadata.NoLeader && slices.Contains(p.Replicas, m.opts.NodeID)
		mayLead := p.InISR(m.opts.NodeID) || mayBeElected
		// Only a leader uploads. Once the partition has had one, replication fills the other replicas.
		hasHadLeader := l.Objects[len(l.Objects)-1].ID.Generation == b.Generation
		needsRefill := l.Backup != nil && !hasHadLeader && mayLead && (!hasRegistered || m.isHalfFilled(image, l))
		return !needsRefill
	})
	if len(waiting) == 0 {
		return nil
	}
	if m.opts.Store == nil {
		return ErrNoStore
	}
	restored := snapshot{image: image} // a drill uploads nothing, so its remote logs still end where they did
	if b.Restored.Key != "" {
		hadKey := slices.ContainsFunc(waiting, func(l *metadata.RemoteLog) bool { return l.Backup.IsSealed })
		var err error
		if restored, err = readSnapshot(ctx, m.opts.Store, m.opts.OperatorKeys, b.Restored, hadKey); err != nil {
			return err
		}
	}
	m.opts.Logger.Info("restoring compacted partitions from the object store", "partitions", len(waiting))
	return inParallel(waiting, m.opts.Settings().ReaderThreads, func(l *metadata.RemoteLog) error {
		s, err := m.partitionStore(image, l.PartitionID)
		if err != nil {
			return err
		}
		r := refill{partitionStore: s, m: m, restored: restored.image, remote: l}
		err = r.run(ctx)
		if isLoss(err) {
			r.log.TakeOffline("restore the backup", err)
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s-%d: %w", r.topic.Name, l.Partition, err)
		}
		return nil
	})
}

// isHalfFilled reports whether this broker has a log of a partition that ends before its backup, and has never had a leader's record.
func (m *Manager) isHalfFilled(image *metadata.Image, backup *metadata.RemoteLog) bool {
	l := m.opts.Logs.Get(protocol.TopicPartition{Topic: image.TopicByID(backup.TopicID).Name, Partition: backup.Partition})
	if l == nil || l.Err() != nil || l.TopicID() != backup.TopicID || l.LogEndOffset() >= backup.EndOffset() {
		return false
	}
	lastEpoch, _ := epochAt(backup, backup.EndOffset()-1)
	return l.EpochForOffset(l.LogEndOffset()-1) <= lastEpoch
}

// refill is the work of [Manager.Refill] for one partition.
type refill struct {
	partitionStore
	m        *Manager
	restored *metadata.Image // at the time of the restore
	remote   *metadata.RemoteLog
	log      *log.Log
}

// run appends what the log lacks of the backup. The log end offset is all the progress that it keeps, so after a crash
// it goes on from there. The broker registers only after the flush, so a half-filled log is never elected.
func (r *refill) run(ctx context.Context) error {
	if err := r.openLog(); err != nil {
		return err
	}
	if err := r.readBackup(ctx, r.remote, r.log.LogEndOffset(), r.m.opts.Settings().ReaderThreads, r.appendBatch); err != nil {
		return err
	}
	// If the partition has had a leader since the restore, its transactions may be new ones.
	then := r.restored.TopicByID(r.topic.ID).Partition(r.remote.Partition)
	if then != nil && r.log.LatestEpoch() <= then.LeaderEpoch {
		if err := r.finishLog(r.topic.Partition(r.remote.Partition).LeaderEpoch); err != nil {
			return err
		}
	}
	return r.log.Flush()
}

// finishLog aborts the open transactions, and makes all records committed.
// The log leads only while it writes the markers. It is a follower again before the broker gives it its real role.
func (r *refill) finishLog(leaderEpoch int32) error {
	if err := r.abortTransactions(leaderEpoch); err != nil {
		return err
	}
	r.log.RaiseHighWatermark(r.log.LogEndOffset(), leaderEpoch)
	if _, err := r.log.RaiseLocalStartOffset(r.remote.StartOffset); err != nil {
		return err
	}
	return r.log.BecomeFollower(leaderEpoch)
}

// openLog finds or creates the log, and makes it begin no earlier than the backup. Retention is off during the refill.
func (r *refill) openLog() (err error) {
	cfg, tp := log.DefaultConfig(), protocol.TopicPartition{Topic: r.topic.Name, Partition: r.remote.Partition}
	cfg.Delete, cfg.Cipher = false, r.topic.Cipher // until the broker sets the topic's own settings
	r.log = r.m.opts.Logs.Get(tp)
	if r.log == nil {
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

// batchVisitor gets a batch as it is stored.
type batchVisitor func(h *protocol.RecordBatch, batch []byte) error

// readBackup visits the batches of a backup, from the segment with an offset on. A backup can have thousands of small segments, so
// several are downloaded at a time, up to the size of a large one.
func (s partitionStore) readBackup(ctx context.Context, remote *metadata.RemoteLog, from int64, threads int, visit batchVisitor) error {
	var group []*metadata.RemoteObject
	var size int64
	c := newCursor(remote, from)
	for o := c.next(); o != nil; o = c.next() {
		if o.IsManifest() {
			if err := c.enter(ctx, s, o); err != nil {
				return err
			}
			continue
		}
		memory := max(o.ObjectSize, min(o.Size, maxPlainSize))
		if len(group) >= threads || size+memory > maxObjectSize {
			if err := s.visitSegments(ctx, group, visit); err != nil {
				return err
			}
			group, size = nil, 0
		}
		group, size = append(group, o.Cut(remote.StartOffset, o.EndOffset)), size+memory
	}
	return s.visitSegments(ctx, group, visit)
}

// visitSegments downloads all segments at once, and visits their batches in order.
func (s partitionStore) visitSegments(ctx context.Context, segments []*metadata.RemoteObject, visit batchVisitor) error {
	blocks := make([][][]byte, len(segments))
	err := inParallel(segments, len(segments), func(o *metadata.RemoteObject) (err error) {
		blocks[slices.Index(segments, o)], _, err = s.readSegment(ctx, o)
		return err
	})
	for _, batches := range slices.Concat(blocks...) {
		for err == nil && len(batches) > 0 {
			batches, err = visitFirst(batches, visit)
		}
	}
	return err
}

// visitFirst visits the first of batches, and returns the others.
func visitFirst(batches []byte, visit batchVisitor) (rest []byte, err error) {
	h, err := protocol.ParseBatch(batches)
	if err != nil || h.Size() > len(batches) {
		return nil, cmp.Or(err, errDamaged)
	}
	return batches[h.Size():], visit(&h, batches[:h.Size()])
}

// appendBatch appends a batch unless the log has it.
func (r *refill) appendBatch(h *protocol.RecordBatch, batch []byte) (err error) {
	if h.LastOffset() < r.log.LogEndOffset() {
		return nil
	}
	if hasPositions(r.topic.Name) && !h.IsControl() {
		if batch, err = r.lowerOffsets(batch); err != nil {
			return err
		}
	}
	_, err = r.log.AppendFetched(batch, r.remote.StartOffset, r.log.LeaderEpoch())
	r.log.MarkCopied(r.log.LogEndOffset())
	return err
}

// openBatch returns a stored batch in clear.
func openBatch(t *metadata.Topic, partition int32, stored []byte) ([]byte, error) {
	if protocol.IsSealed(stored) && t.IsEncrypted() {
		return protocol.AppendOpened(nil, slices.Clone(stored), partition, t.Cipher)
	}
	return stored, nil
}

// lowerOffsets returns a batch in which no group lies beyond the restored end of its partition; see package positions. A batch that
// needs no change is returned as it was stored.
func (r *refill) lowerOffsets(stored []byte) ([]byte, error) {
	batch, err := openBatch(r.topic, r.remote.Partition, stored)
	if err != nil {
		return nil, err
	}
	h, err := protocol.ParseBatch(batch)
	isCompressedMessageSet := h.Magic < 2 && h.RecordCount < 0
	if err != nil || isCompressedMessageSet {
		return stored, err // a compressed message set has commits from before Kafka 0.11
	}
	opts := protocol.BatchOptions{BaseOffset: h.BaseOffset, LeaderEpoch: h.LeaderEpoch,
		Transactional: h.IsTransactional(), AnyTimestamp: true}
	if h.HasProducerID() {
		opts.Producer = &protocol.Producer{ID: h.ProducerID, Epoch: h.ProducerEpoch, BaseSequence: h.BaseSequence}
	}
	var builder protocol.BatchBuilder
	builder.Reset(nil, opts)
	isChanged := false
	err = protocol.WalkRecords(batch, &h, nil, func(record *protocol.Record) error {
		next := *record
		if _, lowered := positions.LowerRecord(r.restored, r.topic.Name, record.Key, record.Value); lowered != nil {
			next.Value, isChanged = lowered, true
		}
		return builder.AppendWalked(record.Offset, &next)
	})
	if err != nil || !isChanged {
		return stored, err
	}
	builder.SetLastOffset(h.LastOffset())
	batch, err = builder.Finish()
	if err == nil && r.topic.IsEncrypted() {
		batch = protocol.AppendSealed(nil, batch, r.remote.Partition, r.topic.Cipher)
	}
	return batch, err
}

// abortTransactions writes an abort marker for each open transaction. A restore does not bring the state of the
// coordinators back, so nothing else would end them, and the last stable offset would never move.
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
		marker := protocol.AppendEndTxnBatch(nil, p.ProducerID, p.ProducerEpoch, p.LastTimestamp,
			protocol.EndTxnMarker{CoordinatorEpoch: max(0, p.CoordinatorEpoch)})
		opts := log.AppendOptions{LeaderEpoch: leaderEpoch, RequestVersion: 9, Origin: log.OriginCoordinator}
		if _, err := r.log.Append(marker, opts); err != nil {
			return err
		}
	}
	return nil
}
