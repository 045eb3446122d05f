package segment

import "github.com/barnabas-broker/barnabas/protocol"

// An empty batch has offsets and no records. Compaction leaves one for the last batch of a producer, a mirror writes one at the end of
// a gap, and an accepted loss at the end of a log gets a [LossBatch]. Replicas need these batches, and some consumers cannot read them.

// MarkEmptyBatch is called for each empty batch that this process appends or verifies, before a read can return it. So most reads know
// without a look at their batches that none of them is empty.
func (set *Set) MarkEmptyBatch(lastOffset int64) {
	for end := set.emptyBatchesEnd.Load(); end <= lastOffset; end = set.emptyBatchesEnd.Load() {
		set.emptyBatchesEnd.CompareAndSwap(end, lastOffset+1)
	}
}

// MayHaveEmptyBatches reports whether a read from offset on may return an empty batch.
func (set *Set) MayHaveEmptyBatches(offset int64) bool {
	return offset < set.emptyBatchesEnd.Load()
}

// SeparateEmptyBatches shortens a region to its last leading empty batch, or else to the batches up to its first empty one. It lowers
// nextOffset, the offset after the region, to match.
func SeparateEmptyBatches(region *Region, nextOffset *int64) (isEmpty bool) {
	if region.size == 0 {
		return false
	}
	scan := PooledScanner()
	defer scan.Release()
	scan.Reset(region.file.Raw, "", region.pos, region.pos+region.size)
	var last Header
	for more, _ := scan.Scan(); more; more, _ = scan.Scan() {
		h := scan.Header
		if h.Pos == region.pos {
			isEmpty = h.isEmpty()
		} else if last.isEmpty() && h.isEmpty() != isEmpty {
			region.size, *nextOffset = h.Pos-region.pos, last.LastOffset+1
			break
		}
		last = h
	}
	if isEmpty {
		region.pos, region.size, *nextOffset = last.Pos, last.Size, last.LastOffset+1
	}
	return isEmpty
}

// LossBatch returns the empty batch that stands for given-up records up to an offset.
func LossBatch(offset int64) []byte {
	batch := protocol.AppendEmptyBatch(nil, &protocol.RecordBatch{Magic: 2, BaseTimestamp: NoTimestamp, MaxTimestamp: NoTimestamp,
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
	protocol.SetBatchOffset(batch, offset, -1)
	return batch
}

// IsLossBatch reports whether h is the header of a [LossBatch]. A batch that compaction has emptied keeps its highest timestamp.
func IsLossBatch(h *protocol.RecordBatch) bool {
	return h.RecordCount == 0 && h.ProducerID == -1 && h.MaxTimestamp == NoTimestamp
}
