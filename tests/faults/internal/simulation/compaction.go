package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// In a history with compaction, every broker compacts its replicas at times of its own, and followers copy logs with gaps. The
// checker allows a record to be missing only if a later committed record has its key, or if its transaction was aborted.
//
// Tombstones and markers may be missing too: delete.retention.ms is much shorter than the time for which a broker stays offline. At the
// end every replica must give a read_committed consumer the committed value of each key, and have no open transaction.

// chooseKey gives a new record its key, if the history has compaction. Half of the records have one of a few keys, so that compaction
// removes many. The other keys are seldom written twice, so that a lost record is noticed. Some records become tombstones.
func (c *Cluster) chooseKey(r *protocol.Record) {
	if !c.logConfig.Compact {
		return
	}
	if len(c.writtenKeys) > 0 && c.world.chance(5) {
		r.Key, r.Value = c.writtenKeys[c.world.rand.IntN(len(c.writtenKeys))], nil
		return
	}
	keys := 10
	if c.world.chance(2) {
		keys = 5000
	}
	r.Key = fmt.Append(nil, c.world.rand.IntN(keys))
	c.writtenKeys = append(c.writtenKeys, r.Key)
}

// cleanerOptions returns nil without compaction.
func (c *Cluster) cleanerOptions() *log.CleanerOptions {
	if !c.logConfig.Compact {
		return nil
	}
	return &log.CleanerOptions{DedupeBufferSize: 32 << 10, IOBufferSize: 16 << 10, Backoff: time.Second, Rand: func(secret []byte) { clear(secret) }}
}

// compact is the goroutine of the cleaner.
func (b *broker) compact() {
	if err := b.logs.RunCompaction(context.Background()); err != nil && !b.ailed {
		b.world.fail("broker %d cannot compact: %v", b.id, err)
	}
	b.after(b.world.between(time.Second, 6*time.Second), b.compact)
}

// DescribeCompaction takes no time.
func (c *connection) DescribeCompaction(_ context.Context, r metadata.CompactionRequest) ([]metadata.ReplicaCompaction, error) {
	switch {
	case !c.works():
		return nil, errNoResponse
	case c.to.cluster.hidesCompaction:
		return nil, errors.ErrUnsupported
	}
	return c.to.replicas.DescribeCompaction(r), nil
}

// stayOffline kills a broker for several rounds of compaction. Often one of its replicas is unassigned for a part of that time. If the
// broker starts before it gets the replica back, it begins with an empty log, and otherwise with one that no cleaner has waited for.
func (f *faults) stayOffline() bool {
	const absence = 25 * time.Second
	c := f.cluster
	b := f.victim()
	if b == nil || slices.ContainsFunc(c.brokers, func(other *broker) bool { return !other.up }) {
		return false
	}
	b.world.logf("broker %d is killed, and stays offline", b.id)
	b.kill()
	f.reportCrash(b)
	f.later(absence, func() {
		b.disturbed = b.world.now
		b.start()
	})
	n := b.world.rand.Int32N(partitions)
	p := c.checker.partition(n)
	if p == nil || len(p.Replicas) <= c.minInSync || b.world.chance(3) {
		return true
	}
	assign := func(replicas []int32) {
		if i := slices.IndexFunc(c.brokers, func(via *broker) bool { return via.up && !via.paused }); i >= 0 {
			c.brokers[i].reassign(n, replicas)
		}
	}
	assign(slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return id == b.id }))
	f.later(absence, func() { assign(p.Replicas) })
	return true
}

// interruptRefill sometimes has the controller fence a leader from which a follower is copying a compacted log.
func (f *faults) interruptRefill(follower, leader *broker) {
	isExcluded := f.cluster.gray != nil && f.cluster.gray.isAlone
	if f.over || isExcluded || !f.cluster.logConfig.Compact {
		return
	}
	for l := range follower.logs.Logs() {
		isRefilling := l.LogEndOffset() < l.CompactionBounds().RemovedBelow
		if isRefilling && follower.world.chance(10) && !f.cluster.isFragile() {
			leader.world.logf("broker %d is fenced while broker %d copies %v", leader.id, follower.id, l.Partition())
			leader.disturbed = leader.world.now
			f.reportCrash(leader)
			f.made["leader fenced during a refill"]++
		}
	}
}

// checkFinalValues compares the last value of each key in a replica with the committed one. checkTransactions has shown that a
// read_committed consumer gets exactly the batches that count here.
func (k *checker) checkFinalValues(b *broker, h *history, l *log.Log) {
	note := func(values map[string]int64, offset int64) {
		id := h.committed[offset]
		sent := k.batches[id.crc()]
		if sent.isMarker || sent.outcome() != committed || offset < h.deletable {
			return
		}
		if r := sent.records[id.index()]; r.Value == nil {
			delete(values, string(r.Key))
		} else {
			values[string(r.Key)] = offset
		}
	}
	want, got := map[string]int64{}, map[string]int64{} // the offset of each key's value
	for offset := range int64(len(h.committed)) {
		note(want, offset)
	}
	for offset := l.LocalStartOffset(); offset < l.LogEndOffset(); {
		data, err := l.ReadLocal(offset, 1<<20, log.UpToLastStable, true)
		if err != nil {
			k.fail("%v cannot be read: %v", l.Partition(), err)
		}
		batches, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		for err == nil && len(batches) > 0 {
			_, first := k.firstBatch(batches)
			var records []protocol.Record
			records, err = protocol.ReadRecords(first)
			for _, r := range records {
				note(got, r.Offset)
			}
			batches = batches[len(first):]
		}
		if err != nil {
			k.fail("%v cannot be read: %v", l.Partition(), err)
		}
		offset = data.NextOffset
	}
	for _, key := range slices.Sorted(maps.Keys(got)) {
		if offset, exists := want[key]; !exists || offset != got[key] {
			k.fail("broker %d ends with the value at offset %d of partition %d, whose key %s was deleted or changed", b.id, got[key], h.partition, key)
		}
	}
	if len(got) != len(want) {
		k.fail("broker %d has %d of the %d keys of partition %d", b.id, len(got), len(want), h.partition)
	}
	for _, stale := range b.logs.StaleLogs() {
		if stale.TopicID == k.topic && stale.Partition == l.Partition() {
			k.fail("broker %d is in sync in partition %d, and keeps its old log", b.id, h.partition)
		}
	}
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
		if h.removed[offset] || k.cluster.losses.isAccepted(h, offset) {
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
		return b.isMarker || b.outcome() == aborted
	}
	if b.records[id.index()].Value == nil {
		return true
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
