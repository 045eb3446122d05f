package cleaner

import (
	"errors"
	"fmt"
	"math"

	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log/internal/offsetmap"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// batchFilter decides which records of a batch compaction keeps, and writes them. The rules are those of Apache Kafka
// 3.9.2, except that expired tombstones and markers must also pass the [removalGate].
type batchFilter struct {
	offsets           *offsetmap.Map
	txns              *cleanedTransactions
	removals          *removalGate
	lastRecords       map[int64]producer.LastRecord // the batch to keep for each active producer, by producer id
	nowMs             int64                         // new delete horizons count from it
	expiryMs          int64                         // the delete horizons up to it have passed
	deleteRetentionMs int64
	keepLegacyDeletes bool  // keep tombstones of magic 0 and 1
	upperBound        int64 // first offset of the part that may not be compacted yet

	records protocol.RecordsBuffer
	builder protocol.BatchBuilder
	kept    []uint64 // bitmap of the records to keep in the current batch
	legacy  legacyWriter
	stats   *CleanStats
	slice   *timeslice.Slice
}

// keptBatch describes what is left of a batch after filtering.
type keptBatch struct {
	lastOffset   int64
	maxTimestamp int64
}

// filter appends the surviving part of batch to dst, and reports whether there was any. h is the batch's header.
func (f *batchFilter) filter(dst []byte, h *protocol.RecordBatch, batch []byte) ([]byte, keptBatch, bool, error) {
	canDiscard, err := f.txns.observeBatchCanDrop(h, batch)
	if err != nil {
		return dst, keptBatch{}, false, err
	}
	// A marker is kept for delete.retention.ms after the last batch of its transaction is gone, like a tombstone. A
	// consumer that has read part of the transaction must still see how it ended.
	discardRecords := canDiscard
	if h.IsControl() {
		horizonMs, set := h.DeleteHorizon()
		discardRecords = canDiscard && set && horizonMs <= f.expiryMs && f.removals.mayRemove(h.BaseOffset)
	}
	// Keep the last batch before the uncompacted part, even if it becomes empty, so that the log has no gap there.
	keepEmpty := h.Magic >= 2 && (f.isLastOfProducer(h) || h.NextOffset() == f.upperBound)
	if discardRecords && !keepEmpty {
		f.stats.RecordsRead += int64(max(h.RecordCount, 0))
		return dst, keptBatch{}, false, nil
	}
	chosen, err := f.chooseRecords(h, batch, discardRecords)
	if err != nil {
		return dst, keptBatch{}, false, err
	}
	switch {
	case chosen.count > 0:
		return f.appendKeptBatch(dst, h, batch, &chosen, canDiscard && h.IsControl())
	case keepEmpty:
		empty := emptiedHeader(h)
		return append(dst, empty...), keptBatch{lastOffset: h.LastOffset(), maxTimestamp: h.MaxTimestamp}, true, nil
	}
	return dst, keptBatch{}, false, nil
}

// isLastOfProducer reports whether the batch must stay even if all its records can be dropped. That is so if it holds the
// last sequence of an active producer, or the marker with the epoch of an active producer that has no data batch.
func (f *batchFilter) isLastOfProducer(h *protocol.RecordBatch) bool {
	if !h.HasProducerID() {
		return false
	}
	last, ok := f.lastRecords[h.ProducerID]
	if !ok {
		return false
	}
	if last.LastDataOffset >= 0 {
		return h.LastOffset() == last.LastDataOffset
	}
	return h.IsControl() && h.ProducerEpoch == last.ProducerEpoch
}

// chosenRecords summarizes the records that choose selected. batchFilter.kept says which records they are.
type chosenRecords struct {
	total, count int
	tombstones   bool // at least one kept record is a tombstone
	maxOffset    int64
	maxTimestamp int64
	oddMagic     bool // a record's magic differs from that of its wrapper message (KAFKA-4298)
}

func (f *batchFilter) chooseRecords(h *protocol.RecordBatch, batch []byte, discardRecords bool) (chosenRecords, error) {
	c := chosenRecords{maxOffset: -1, maxTimestamp: -1}
	f.kept = f.kept[:0]
	if discardRecords {
		f.stats.RecordsRead += int64(max(h.RecordCount, 0))
		return c, nil
	}
	if h.Magic >= 2 && h.RecordCount <= 0 {
		return c, nil
	}
	err := protocol.WalkRecords(batch, h, &f.records, func(r *protocol.Record) error {
		if c.total%64 == 0 {
			f.kept = append(f.kept, 0)
		}
		if h.IsControl() || f.isKept(h, r) {
			f.kept[c.total/64] |= 1 << (c.total % 64)
			c.count++
			c.tombstones = c.tombstones || r.Value == nil
			c.oddMagic = c.oddMagic || r.Magic != h.Magic
			c.maxOffset, c.maxTimestamp = max(c.maxOffset, r.Offset), max(c.maxTimestamp, r.Timestamp)
		}
		c.total++
		if c.total%recordsPerYield == 0 {
			f.slice.Yield()
		}
		return nil
	})
	f.stats.RecordsRead += int64(c.total)
	if err != nil {
		return c, fmt.Errorf("batch at offset %d: %w", h.BaseOffset, err)
	}
	return c, nil
}

func (f *batchFilter) isKept(h *protocol.RecordBatch, r *protocol.Record) bool {
	if r.Offset > f.offsets.LatestOffset() {
		return true // the offset map does not cover this record
	}
	if r.Key == nil {
		return false
	}
	if r.Offset < f.offsets.Get(r.Key) {
		return false
	}
	if r.Value != nil {
		return true
	}
	if h.Magic < 2 {
		return f.keepLegacyDeletes || !f.removals.mayRemove(r.Offset)
	}
	horizonMs, set := h.DeleteHorizon()
	return !set || f.expiryMs < horizonMs || !f.removals.mayRemove(r.Offset)
}

// appendKeptBatch appends the batch with the chosen records. It copies the batch unchanged if all records are kept and no delete
// horizon has to be set.
func (f *batchFilter) appendKeptBatch(dst []byte, h *protocol.RecordBatch, batch []byte, c *chosenRecords, endsNothing bool) ([]byte, keptBatch, bool, error) {
	f.stats.RecordsKept += int64(c.count)
	horizonMs, horizonSet := h.DeleteHorizon()
	setHorizon := h.Magic >= 2 && (c.tombstones || endsNothing) && !horizonSet
	if c.count == c.total && !setHorizon && !c.oddMagic {
		return append(dst, batch...), keptBatch{h.LastOffset(), h.MaxTimestamp}, true, nil
	}
	if h.Magic < 2 {
		dst, err := f.writeLegacy(dst, h, batch)
		return dst, keptBatch{c.maxOffset, c.maxTimestamp}, true, err
	}
	if setHorizon {
		horizonMs = saturatingAdd(f.nowMs, f.deleteRetentionMs)
	} else if !horizonSet {
		horizonMs = 0
	}
	dst, err := f.rebuild(dst, h, batch, horizonMs)
	maxTimestamp := c.maxTimestamp
	if h.TimestampType() == protocol.LogAppendTime {
		maxTimestamp = h.MaxTimestamp
	}
	return dst, keptBatch{h.LastOffset(), maxTimestamp}, true, err
}

// rebuild writes a batch with the chosen records. No matter which records are left, it preserves the base offset and last
// offset of the original batch, and therefore also its sequence numbers.
func (f *batchFilter) rebuild(dst []byte, h *protocol.RecordBatch, batch []byte, horizonMs int64) ([]byte, error) {
	opts := protocol.BatchOptions{
		BaseOffset:      h.BaseOffset,
		LeaderEpoch:     h.LeaderEpoch,
		Codec:           h.Codec(),
		TimestampType:   h.TimestampType(),
		LogAppendTimeMs: h.MaxTimestamp,
		Transactional:   h.IsTransactional(),
		Control:         h.IsControl(),
		DeleteHorizonMs: horizonMs,
		AnyTimestamp:    true,
	}
	if h.HasProducerID() {
		opts.Producer = &protocol.Producer{ID: h.ProducerID, Epoch: h.ProducerEpoch, BaseSequence: h.BaseSequence}
	}
	f.builder.Reset(dst, opts)
	err := f.eachKept(h, batch, func(r *protocol.Record) error {
		return f.builder.AppendWalked(r.Offset, r)
	})
	if err != nil {
		return dst, err
	}
	f.builder.SetLastOffset(h.LastOffset())
	return f.builder.Finish()
}

// eachKept walks the batch again and calls fn for the chosen records.
func (f *batchFilter) eachKept(h *protocol.RecordBatch, batch []byte, fn func(*protocol.Record) error) error {
	i := 0
	return protocol.WalkRecords(batch, h, &f.records, func(r *protocol.Record) error {
		kept := f.kept[i/64]&(1<<(i%64)) != 0
		i++
		if !kept {
			return nil
		}
		return fn(r)
	})
}

// emptiedHeader returns the header of an empty batch that replaces h. It has no codec, delete horizon or base timestamp,
// and its checksum is recomputed.
func emptiedHeader(h *protocol.RecordBatch) []byte {
	empty := protocol.RecordBatch{
		BaseOffset:      h.BaseOffset,
		Length:          protocol.BatchOverhead - protocol.BatchLogOverhead,
		LeaderEpoch:     h.LeaderEpoch,
		Magic:           h.Magic,
		Attributes:      h.Attributes & (attributeLogAppendTime | attributeTransactional | attributeControl),
		LastOffsetDelta: h.LastOffsetDelta,
		BaseTimestamp:   -1,
		MaxTimestamp:    h.MaxTimestamp,
		ProducerID:      h.ProducerID,
		ProducerEpoch:   h.ProducerEpoch,
		BaseSequence:    h.BaseSequence,
	}
	b := empty.AppendHeader(make([]byte, 0, protocol.BatchOverhead))
	empty.CRC = protocol.BatchCRC(b)
	return empty.AppendHeader(b[:0])
}

// Attribute bits that survive in an emptied batch.
const (
	attributeLogAppendTime = 0x08
	attributeTransactional = 0x10
	attributeControl       = 0x20
)

func saturatingAdd(a, b int64) int64 {
	if b > 0 && a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

var errCleaningAborted = errors.New("compaction was stopped")
