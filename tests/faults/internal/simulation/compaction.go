package simulation

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// In a history with compaction, every broker compacts its replicas at times of its own, and followers copy logs with gaps. The
// checker allows a record to be missing only if a later committed record has its key, or if its transaction was aborted.
//
// Markers stay, because delete.retention.ms is longer than a history. Kafka promises nothing to a replica that is away for longer.

// newKey returns the key of a new record, or nil without compaction. Half of the records have one of a few keys, so that compaction
// removes many. The other keys are seldom written twice, so that a lost record is noticed.
func (c *Cluster) newKey() []byte {
	if !c.logConfig.Compact {
		return nil
	}
	keys := 10
	if c.world.chance(2) {
		keys = 5000
	}
	return fmt.Append(nil, c.world.rand.IntN(keys))
}

// cleanerOptions returns nil without compaction.
func (c *Cluster) cleanerOptions() *log.CleanerOptions {
	if !c.logConfig.Compact {
		return nil
	}
	return &log.CleanerOptions{DedupeBufferSize: 32 << 10, IOBufferSize: 16 << 10, Rand: func(secret []byte) { clear(secret) }}
}

// compact is the goroutine of the cleaner.
func (b *broker) compact() {
	if err := b.logs.RunCompaction(context.Background()); err != nil && !b.ailed {
		b.world.fail("broker %d cannot compact: %v", b.id, err)
	}
	b.after(b.world.between(time.Second, 20*time.Second), b.compact)
}

// sentBatch returns the batch of a producer that the first batch of data is, or that compaction has made it from.
func (k *checker) sentBatch(h *history, header *protocol.RecordBatch, data []byte) *batch {
	// A rewritten batch may have the checksum of another one. The bytes before the checksum are set by the leader.
	if b := k.batches[header.CRC]; b != nil && bytes.Equal(b.bytes[crcPosition:], data[crcPosition:]) {
		return b
	}
	if !k.cluster.logConfig.Compact || header.LastOffset() >= int64(len(h.committed)) {
		k.fail("offset %d of partition %d has records that no producer sent", header.BaseOffset, h.partition)
	}
	return k.batches[h.committed[header.BaseOffset].crc()]
}

// checkCompactedBatch checks a batch that compaction has rewritten: it has the offsets and the leader epoch of the committed batch
// sent, its records are unchanged, and the others may be missing.
func (k *checker) checkCompactedBatch(h *history, sent *batch, data []byte, header *protocol.RecordBatch) {
	first := h.committed[header.BaseOffset]
	if first != newRecordID(header.LeaderEpoch, sent.crc, 0) || header.LastOffsetDelta != sent.count-1 {
		k.fail("the compacted batch at offset %d of partition %d is not the committed one, %x", header.BaseOffset, h.partition, first)
	}
	kept, err := protocol.ReadRecords(data)
	if err != nil {
		k.fail("the compacted batch at offset %d of partition %d cannot be read: %v", header.BaseOffset, h.partition, err)
	}
	next := header.BaseOffset
	for _, r := range kept {
		k.checkRemoved(h, next, r.Offset)
		next = r.Offset + 1
		if sent.isMarker {
			continue // the readers of committed records check its meaning
		}
		if was := sent.records[r.Offset-header.BaseOffset]; !bytes.Equal(r.Key, was.Key) || !bytes.Equal(r.Value, was.Value) {
			k.fail("compaction has changed the record at offset %d of partition %d", r.Offset, h.partition)
		}
	}
	k.checkRemoved(h, next, header.NextOffset())
}

// checkRemoved checks that the records from one offset up to another may be missing.
func (k *checker) checkRemoved(h *history, from, to int64) {
	for offset := max(from, h.deletable); offset < to; offset++ {
		if h.removed[offset] {
			continue
		}
		if !k.cluster.logConfig.Compact || offset >= int64(len(h.committed)) || !k.isObsolete(h, offset) {
			k.fail("offset %d of partition %d is missing", offset, h.partition)
		}
		h.removed[offset] = true
		h.removedBelow = max(h.removedBelow, offset+1)
	}
}

// isObsolete reports whether compaction may remove a committed record.
func (k *checker) isObsolete(h *history, offset int64) bool {
	id := h.committed[offset]
	b := k.batches[id.crc()]
	if b.isMarker || b.outcome() != committed {
		return !b.isMarker && b.outcome() == aborted
	}
	for _, laterID := range h.committed[offset+1:] {
		later := k.batches[laterID.crc()]
		if !later.isMarker && later.outcome() == committed && bytes.Equal(later.records[laterID.index()].Key, b.records[id.index()].Key) {
			return true
		}
	}
	return false
}

// outcome returns the outcome of the batch's transaction. A batch outside of transactions counts as committed.
func (b *batch) outcome() outcome {
	if b.transaction == nil {
		return committed
	}
	return b.transaction.outcome
}
