package log

import "github.com/barnabas-broker/barnabas/protocol"

// An empty batch has offsets and no records. Compaction leaves one for the last batch of a producer, a mirror writes one at the end of
// a hole, and an accepted loss at the end of a log gets a [LossBatch]. Replicas need these batches, and some consumers cannot read them.

func (h *batchHeader) isEmpty() bool { return h.magic >= 2 && h.openedSize() == protocol.BatchOverhead }

// noteEmptyBatch is called for each empty batch that this process appends or verifies, before a read can return it. So most reads know
// without a look at their batches that none of them is empty.
func (l *Log) noteEmptyBatch(lastOffset int64) {
	for end := l.emptyBatchesEnd.Load(); end <= lastOffset; end = l.emptyBatchesEnd.Load() {
		l.emptyBatchesEnd.CompareAndSwap(end, lastOffset+1)
	}
}

// SeparateEmptyBatches shortens the result of a read. If the region begins with empty batches, only the last of these remains, and
// isEmpty is true. Otherwise the region ends before the first empty batch that follows another one.
//
// A header that cannot be read ends the search. Sending the region will fail at the same place.
func (l *Log) SeparateEmptyBatches(data *FetchData) (isEmpty bool) {
	region := &data.Region
	mayHaveEmpty := data.IsRemote || data.FirstOffset < l.emptyBatchesEnd.Load()
	if !mayHaveEmpty || region.size == 0 || data.FirstBatchTooBig {
		return false
	}
	scan := l.manager.pooledScanner()
	defer l.manager.scanners.Put(scan)
	scan.reset(region.file.f, "", region.pos, region.pos+region.size)
	var last batchHeader
	for more, _ := scan.scan(); more; more, _ = scan.scan() {
		h := scan.header
		if h.pos == region.pos {
			isEmpty = h.isEmpty()
		} else if last.isEmpty() && h.isEmpty() != isEmpty {
			region.size, data.NextOffset = h.pos-region.pos, last.lastOffset+1
			break
		}
		last = h
	}
	if isEmpty {
		region.pos, region.size, data.NextOffset = last.pos, last.size, last.lastOffset+1
	}
	return isEmpty
}
