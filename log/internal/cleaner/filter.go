package cleaner

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log/internal/offsetmap"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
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

	records   protocol.RecordsBuffer
	builder   protocol.BatchBuilder
	kept      []uint64 // bitmap of the records to keep in the current batch
	legacySet []byte   // the inner messages of a wrapper of magic 0 or 1
	stats     *passStats
	slice     *timeslice.Slice
}

// filter appends the surviving part of batch to dst, and returns its last offset, or -1 if nothing survives. h is the batch's header.
func (f *batchFilter) filter(dst []byte, h *protocol.RecordBatch, batch []byte) (_ []byte, lastOffset int64, _ error) {
	canDiscard, err := f.txns.observeBatchCanDrop(h, batch)
	if err != nil {
		return dst, -1, err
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
	var chosen chosenRecords
	if discardRecords {
		f.stats.recordsRead += int64(max(h.RecordCount, 0))
	} else if chosen, err = f.chooseRecords(h, batch); err != nil {
		return dst, -1, err
	}
	switch {
	case chosen.count > 0:
		return f.appendKeptBatch(dst, h, batch, &chosen, canDiscard && h.IsControl())
	case keepEmpty:
		return append(dst, emptiedHeader(h)...), h.LastOffset(), nil
	}
	return dst, -1, nil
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

// chosenRecords summarizes the records that chooseRecords has selected. batchFilter.kept says which records they are.
type chosenRecords struct {
	total, count int
	tombstones   bool // at least one kept record is a tombstone
	maxOffset    int64
	oddMagic     bool // a record's magic differs from that of its wrapper message (KAFKA-4298)
}

func (f *batchFilter) chooseRecords(h *protocol.RecordBatch, batch []byte) (chosenRecords, error) {
	c := chosenRecords{maxOffset: -1}
	f.kept = f.kept[:0]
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
			c.maxOffset = max(c.maxOffset, r.Offset)
		}
		c.total++
		if c.total%recordsPerYield == 0 {
			f.slice.Yield()
		}
		return nil
	})
	f.stats.recordsRead += int64(c.total)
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
func (f *batchFilter) appendKeptBatch(dst []byte, h *protocol.RecordBatch, batch []byte, c *chosenRecords, endsNothing bool) ([]byte, int64, error) {
	f.stats.recordsKept += int64(c.count)
	horizonMs, horizonSet := h.DeleteHorizon()
	setHorizon := h.Magic >= 2 && (c.tombstones || endsNothing) && !horizonSet
	if c.count == c.total && !setHorizon && !c.oddMagic {
		return append(dst, batch...), h.LastOffset(), nil
	}
	if h.Magic < 2 {
		dst, err := f.writeLegacy(dst, h, batch)
		return dst, c.maxOffset, err
	}
	if setHorizon {
		horizonMs = f.nowMs + f.deleteRetentionMs // a time.Duration in milliseconds is far too small to overflow
	} else if !horizonSet {
		horizonMs = 0
	}
	dst, err := f.rebuild(dst, h, batch, horizonMs)
	return dst, h.LastOffset(), err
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
	empty := *h
	empty.Length, empty.RecordCount, empty.BaseTimestamp = protocol.BatchOverhead-protocol.BatchLogOverhead, 0, -1
	empty.Attributes &= attributeLogAppendTime | attributeTransactional | attributeControl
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

// writeLegacy appends a compressed legacy wrapper message that contains only the chosen records of the original one. Compaction
// preserves the format of each batch.
func (f *batchFilter) writeLegacy(dst []byte, h *protocol.RecordBatch, batch []byte) ([]byte, error) {
	f.legacySet = f.legacySet[:0]
	first, last, maxTimestamp := int64(-1), int64(-1), int64(-1)
	attributes := byte(0)
	if h.TimestampType() == protocol.LogAppendTime {
		attributes = attributeLogAppendTime
	}
	if h.Codec() == protocol.CodecNone {
		return dst, fmt.Errorf("batch at offset %d: an uncompressed message of magic %d cannot be compacted in part", h.BaseOffset, h.Magic)
	}
	err := f.eachKept(h, batch, func(r *protocol.Record) error {
		if first < 0 {
			first = r.Offset
		}
		last, maxTimestamp = r.Offset, max(maxTimestamp, r.Timestamp)
		offset := r.Offset
		if h.Magic == 1 {
			offset -= first // inner offsets are relative; the wrapper has the last absolute offset
		}
		f.legacySet = appendLegacyMessage(f.legacySet, h.Magic, offset, attributes, r.Timestamp, r.Key, r.Value)
		return nil
	})
	if err != nil {
		return dst, err
	}
	codec := int8(h.Codec())
	if h.Magic == 0 && h.Codec() == protocol.CodecLZ4 {
		codec = compress.LZ4Legacy
	}
	packed, err := compress.AppendCompress(nil, codec, 0, f.legacySet)
	if err != nil {
		return dst, err
	}
	if attributes != 0 {
		maxTimestamp = h.MaxTimestamp
	}
	return appendLegacyMessage(dst, h.Magic, last, attributes|byte(h.Codec()), maxTimestamp, nil, packed), nil
}

// appendLegacyMessage appends one message. Its fields, with their sizes in bytes, are: offset (8), size (4), CRC-32 (4),
// magic (1), attributes (1), timestamp (8, magic 1 only), key and value (each after a 4-byte length).
func appendLegacyMessage(dst []byte, magic int8, offset int64, attributes byte, timestamp int64, key, value []byte) []byte {
	be := binary.BigEndian
	start := len(dst)
	dst = be.AppendUint64(dst, uint64(offset))
	dst = be.AppendUint64(dst, 0) // placeholder for the size and checksum, filled in below
	dst = append(dst, byte(magic), attributes)
	if magic > 0 {
		dst = be.AppendUint64(dst, uint64(timestamp))
	}
	dst = appendLengthPrefixed(dst, key)
	dst = appendLengthPrefixed(dst, value)
	be.PutUint32(dst[start+8:], uint32(len(dst)-start-12))
	be.PutUint32(dst[start+12:], crc32.ChecksumIEEE(dst[start+16:]))
	return dst
}

// appendLengthPrefixed appends the length of b and then b. A nil slice is written as the length -1.
func appendLengthPrefixed(dst, b []byte) []byte {
	if b == nil {
		return binary.BigEndian.AppendUint32(dst, 1<<32-1)
	}
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(b))), b...)
}

// Pruner removes values from batches that are not in a log yet, as a pass over the log would have removed them. It keeps all tombstones.
type Pruner struct {
	pass   cleanerPass
	filter batchFilter
}

// NewPruner returns a pruner for the values that the given tombstones delete.
func NewPruner(log Log, tombstones *offsetmap.Map, nowMs int64) *Pruner {
	p := &Pruner{pass: cleanerPass{log: log, partition: log.Partition().Partition, hasRoomToSeal: true}}
	p.filter = batchFilter{offsets: tombstones, txns: newCleanedTransactions(), lastRecords: log.LastRecordsOfProducers(), nowMs: nowMs,
		expiryMs: math.MinInt64, deleteRetentionMs: log.Config().DeleteRetention.Milliseconds(), keepLegacyDeletes: true,
		stats: &p.pass.stats, slice: new(timeslice.Slice)}
	return p
}

// Append appends what is left of a stored batch to dst.
func (p *Pruner) Append(dst []byte, h *protocol.RecordBatch, stored []byte) ([]byte, error) {
	p.pass.output = dst
	dst, _, err := p.pass.filterBatch(&p.filter, h, stored)
	return dst, err
}
