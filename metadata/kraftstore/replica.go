package kraftstore

import (
	"encoding/binary"
	"fmt"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftlog"
	"github.com/barnabas-broker/barnabas/protocol"
)

// replica is this node's copy of the metadata log, and the image built from its committed records. It does no I/O: the
// caller fetches the records at position() from the controller and passes in the responses.
//
//	applied < start.offset <= position().offset
//
// After an error the replica must not be used any more.
type replica struct {
	features []metadata.FeatureRange // the feature levels that this program supports
	image    *metadata.Image
	applied  int64 // offset of the last record that the image contains; -1 for none
	reader   kraftlog.Reader
	buf      protocol.RecordsBuffer
	// voters are the controllers according to the newest voters record. The slice is nil if the quorum is static.
	voters []kraftlog.Voter

	// The slice held contains the fetched batches that are not yet known to be committed, in order. A new controller may
	// replace them.
	held []heldBatch
	// start is the position at which the held batches begin. All records before it are committed.
	start position
}

// position identifies a point in the metadata log.
type position struct {
	offset int64 // offset of the next record
	epoch  int32 // leader epoch of the previous record
}

type heldBatch struct {
	bytes  []byte
	header protocol.RecordBatch
}

func (b *heldBatch) end() position {
	return position{b.header.BaseOffset + int64(b.header.LastOffsetDelta) + 1, b.header.LeaderEpoch}
}

// newReplica returns a replica that begins at the start of the log.
func newReplica(clusterID string, features []metadata.FeatureRange) (*replica, error) {
	draft := metadata.NewDraft(metadata.EmptyImage())
	if err := draft.Apply(&metadata.ClusterIDRecord{ClusterID: clusterID}); err != nil {
		return nil, err
	}
	image, _ := draft.Finish(0)
	return &replica{features: features, image: image, applied: -1}, nil
}

// position returns the position at which the next fetch starts.
func (r *replica) position() position {
	if n := len(r.held); n > 0 {
		return r.held[n-1].end()
	}
	return r.start
}

// truncate removes the records that the active controller does not have. The argument is the last epoch that both logs
// share, and the end offset of that epoch in the controller's log. In this copy the epoch may end earlier and be followed by
// epochs that the controller's log lacks, so batches are compared by epoch as well as by offset.
func (r *replica) truncate(to position) error {
	for n := len(r.held); n > 0 && (r.held[n-1].end().offset > to.offset || r.held[n-1].end().epoch > to.epoch); n-- {
		r.held = r.held[:n-1]
	}
	if to.offset < r.start.offset || to.epoch < r.start.epoch {
		return fmt.Errorf("%w: the active controller lacks committed records: "+
			"its log diverges from this broker's copy at offset %d of epoch %d, and offset %d of epoch %d had been committed",
			kraftlog.ErrCorrupt, to.offset, to.epoch, r.start.offset, r.start.epoch)
	}
	return nil
}

const batchLengthEnd = 12 // base offset and length field

// nextBatch splits the first batch off b. If b holds only part of a batch, it returns an empty heldBatch.
func nextBatch(b []byte) (batch heldBatch, rest []byte, err error) {
	if len(b) < batchLengthEnd {
		return batch, b, nil
	}
	size := int64(binary.BigEndian.Uint32(b[8:])) + batchLengthEnd
	if size < protocol.BatchOverhead || size > maxBatchBytes {
		return batch, b, fmt.Errorf("%w: a batch of %d bytes", kraftlog.ErrCorrupt, size)
	}
	if size > int64(len(b)) {
		return batch, b, nil
	}
	batch.bytes, rest = b[:size:size], b[size:]
	batch.header, err = protocol.ParseRecordBatch(batch.bytes)
	if err == nil && protocol.BatchCRC(batch.bytes) != batch.header.CRC {
		err = protocol.ErrBatchCRC
	}
	if err != nil {
		return batch, b, fmt.Errorf("%w: %w", kraftlog.ErrCorrupt, err)
	}
	return batch, rest, nil
}

// maxBatchBytes limits the size of a batch. Controllers write at most 10,000 records at once.
const maxBatchBytes = 256 << 20

// add appends records that were fetched at r.position().
func (r *replica) add(records []byte) error {
	for {
		batch, rest, err := nextBatch(records)
		if err != nil {
			return err
		}
		if batch.bytes == nil {
			return nil
		}
		records = rest
		next := r.position().offset
		if batch.header.BaseOffset > next {
			return fmt.Errorf("%w: records from %d to %d are missing", kraftlog.ErrCorrupt, next, batch.header.BaseOffset)
		}
		if batch.end().offset > next {
			r.held = append(r.held, batch)
		}
	}
}

// applyCommitted applies the records below the high watermark. leaderID is the active controller. The returned delta is nil if the
// image does not change.
func (r *replica) applyCommitted(highWatermark int64, leaderID int32) (delta *metadata.Delta, err error) {
	var b *imageBuilder
	applied, count := r.applied, 0
	for ; count < len(r.held) && r.held[count].end().offset <= highWatermark; count++ {
		if b == nil {
			b = newBuilder(r.image, r.features)
		}
		batch := &r.held[count]
		if err := r.applyBatch(batch, r.start.offset, b); err != nil {
			return nil, err
		}
		r.start = batch.end()
		if !r.reader.InTransaction() {
			applied = r.start.offset - 1
		}
	}
	if count == 0 {
		return nil, nil
	}
	clear(r.held[:count])
	r.held = r.held[count:]
	if epoch := r.start.epoch; epoch > r.image.ControllerEpoch() {
		if err := b.apply(&metadata.ControllerRecord{ID: leaderID, Epoch: epoch}); err != nil {
			return nil, err
		}
	}
	r.applied = applied
	if !b.changed {
		return nil, nil
	}
	r.image, delta, err = b.finish(r.start.offset - 1)
	return delta, err
}

// applyBatch applies the records of a batch, starting at the given offset.
func (r *replica) applyBatch(batch *heldBatch, from int64, b *imageBuilder) error {
	return protocol.WalkRecords(batch.bytes, &batch.header, &r.buf, func(record *protocol.Record) error {
		if record.Offset < from {
			return nil
		}
		if batch.header.IsControl() {
			return r.applyVotersRecord(record)
		}
		if err := r.reader.Read(record.Value, b.apply); err != nil {
			return fmt.Errorf("offset %d of the metadata log: %w", record.Offset, err)
		}
		return nil
	})
}

// applyVotersRecord extracts the voters from a voters control record. Other control records are ignored.
func (r *replica) applyVotersRecord(record *protocol.Record) error {
	kind, err := protocol.ParseControlType(record.Key)
	if err == nil && kind == protocol.ControlKRaftVoters {
		r.voters, err = kraftlog.DecodeVoters(record.Value)
	}
	return err
}

// snapshotLoader reads a snapshot, which replaces the whole state of the replica. The snapshot arrives in parts that may end in
// the middle of a batch.
type snapshotLoader struct {
	replica *replica // the replica being built
	builder *imageBuilder
	rest    []byte // an incomplete batch left over from the last part
}

// beginSnapshot starts to read the snapshot that ends at the given position. It does not modify r.
func (r *replica) beginSnapshot(end position) (*snapshotLoader, error) {
	next, err := newReplica(r.image.ClusterID(), r.features)
	if err != nil {
		return nil, err
	}
	next.start, next.applied = end, end.offset-1
	return &snapshotLoader{replica: next, builder: newBuilder(next.image, r.features)}, nil
}

// add processes the next part of the snapshot.
func (s *snapshotLoader) add(part []byte) error {
	s.rest = append(s.rest, part...)
	rest := s.rest
	for {
		batch, after, err := nextBatch(rest)
		if err != nil {
			return fmt.Errorf("snapshot of the metadata: %w", err)
		}
		if batch.bytes == nil {
			s.rest = append([]byte(nil), rest...)
			return nil
		}
		if err := s.replica.applyBatch(&batch, 0, s.builder); err != nil {
			return fmt.Errorf("snapshot of the metadata: %w", err)
		}
		rest = after
	}
}

// finish returns the replica at the end of the snapshot.
func (s *snapshotLoader) finish(leaderID int32) (*replica, error) {
	if len(s.rest) > 0 || s.replica.reader.InTransaction() {
		return nil, fmt.Errorf("%w: a snapshot of the metadata ends within a batch or a transaction", kraftlog.ErrCorrupt)
	}
	r := s.replica
	if err := s.builder.apply(&metadata.ControllerRecord{ID: leaderID, Epoch: r.start.epoch}); err != nil {
		return nil, err
	}
	var err error
	r.image, _, err = s.builder.finish(r.applied)
	return r, err
}
