package protocol

import (
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol/compress"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// Origin identifies the source of the records to be appended, which determines the checks that they must pass.
type Origin int8

// The origins.
const (
	OriginClient      Origin = iota // a Produce request: nothing is trusted
	OriginCoordinator               // our own group and transaction coordinators: may write control batches
	OriginReplica                   // fetched from the leader: the offsets are kept unchanged
)

// ValidateSettings are the rules for produced records. They come from the request, the topic's settings and the
// current time.
type ValidateSettings struct {
	Partition            TopicPartition // only for error messages
	RequestVersion       int16          // Produce version; below 3 any magic is accepted
	Origin               Origin
	TargetCodec          Codec // CodecProducer keeps the producer's codec
	CodecLevel           int   // 0 is the codec's default
	TimestampType        TimestampType
	TimestampBeforeMaxMs int64 // message.timestamp.before.max.ms; math.MaxInt64 for no limit
	TimestampAfterMaxMs  int64 // message.timestamp.after.max.ms
	MaxMessageBytes      int32 // max.message.bytes; 0 is no limit
	MaxRecordBytes       int32 // max.decompressed.message.bytes, for compressed batches; 0 is no limit
	CompactedTopic       bool  // every record needs a key
	NowMs                int64
	FirstOffset          int64
	LeaderEpoch          int32
	Codecs               CodecUser
}

// CodecProducer as a target codec keeps the codec that the producer chose.
const CodecProducer Codec = -1

// ValidateResult holds the bytes to append and what validation has learned about them.
type ValidateResult struct {
	// Batches holds the bytes to append. Usually this is the input, patched in place and cut after its last whole batch. If Rewritten
	// is true, it is a copy, which is valid until the next call of the Validator.
	//
	// It is one magic 2 batch, with two exceptions. For OriginReplica, it can be any number of batches. And it is empty if the input
	// held no whole batch, which Produce allows below version 3.
	Batches   []byte
	Rewritten bool
	Header    RecordBatch // header of the batch in Batches (of the last one, for OriginReplica)

	RecordCount                 int64
	FirstOffset                 int64 // -1 if there are no records
	LastOffset                  int64
	MaxTimestamp                int64 // -1 if no record has one
	ShallowOffsetOfMaxTimestamp int64 // last offset of the batch with MaxTimestamp; -1 without one
	LogAppendTimeMs             int64 // -1 unless the topic's timestamp type is LogAppendTime
}

// Assign gives the validated batch another first offset and leader epoch. Both are outside the CRC, so a log can validate
// before it takes its lock and assign offsets under the lock. Assign must not be used for OriginReplica.
func (r *ValidateResult) Assign(firstOffset int64, leaderEpoch int32) {
	if len(r.Batches) == 0 {
		return
	}
	SetBatchOffset(r.Batches, firstOffset, leaderEpoch)
	r.Header.BaseOffset = firstOffset
	r.Header.LeaderEpoch = leaderEpoch
	r.FirstOffset = firstOffset
	r.LastOffset = r.Header.LastOffset()
	if r.MaxTimestamp >= 0 {
		r.ShallowOffsetOfMaxTimestamp = r.LastOffset
	}
}

// Validator checks records before they are appended. It makes the same checks as Apache Kafka's LogValidator and the code that
// runs before that, in the same order:
//
//  1. the request: there is exactly one batch, of magic 2, and it does not use zstd below v7 (Produce v3 and later);
//  2. every batch: the base offset is 0, and the size, CRC and codec are valid;
//  3. a magic 2 batch: the offset range matches the record count, it is not a control batch, and its sequence is valid;
//  4. every record: it parses, has a key on a compacted topic, and has a timestamp in the range that the topic allows.
//
// Usually the batch is then stored as it came, with a patched header. It is rewritten, that is, built anew from its records, if
// the topic requires another codec, if the input is a legacy message set, or if its offset deltas are not 0, 1, 2, ….
//
// Two things are stricter than in Apache Kafka. The decompressed size of a batch is limited. And a batch with wrong offset deltas
// is rewritten even if it is uncompressed; Apache Kafka stores that batch unchanged.
//
// One goroutine at a time may use a Validator. A compressed batch that needs no rewriting is decompressed piece by piece. A batch
// that is rewritten needs memory for all its decompressed records. In both cases Validate may wait until the pool of
// ValidateSettings.Codecs has that memory.
type Validator struct {
	// MaxDecompressedBytes bounds what the records of a batch may decompress to; 0 means
	// DefaultMaxDecompressedBytes.
	MaxDecompressedBytes int

	buf      RecordsBuffer
	builder  BatchBuilder
	producer Producer // passed to the builder

	// out holds the last rewritten batch until Release. If the batch is large, its memory is counted in outPool.
	out       []byte
	outPool   *limit.WorkPool
	keptBytes int64 // the bytes that are counted in outPool

	// State of the current call.
	targetCodec  Codec
	maxTimestamp int64
	count        int64 // number of valid records
	sequential   bool  // true while the records' offsets are consecutive from the base offset
	errs         *recordErrors
}

// Validate checks records and stores in r the bytes to append, with offsets starting at s.FirstOffset. If only the batch
// header has to change, these bytes are the input itself, patched in place. An error carries the code for the Produce
// response and is an *Error, *InvalidRecordsError or *ShapeError. After an error r is empty.
func (v *Validator) Validate(records []byte, s *ValidateSettings, r *ValidateResult) error {
	v.Release()
	err := v.validate(records, s, r)
	if err != nil {
		*r = ValidateResult{}
		v.Release()
		if fault.Is(err) { // after a panic the scratch memory may be in any state
			*v = Validator{MaxDecompressedBytes: v.MaxDecompressedBytes}
		}
	}
	v.errs = nil
	return err
}

// Release frees the memory of the last rewritten batch. Its ValidateResult must not be used afterwards. Other requests may be
// waiting for that memory, so the caller must call Release as soon as the batch is written.
func (v *Validator) Release() {
	if v.out != nil {
		freelist.PutBytes(v.out)
		v.outPool.AddKept(-v.keptBytes)
		v.out, v.outPool, v.keptBytes = nil, nil, 0
	}
}

func (v *Validator) validate(records []byte, s *ValidateSettings, r *ValidateResult) (err error) {
	defer fault.Recover(&err)
	if s.Origin == OriginReplica {
		return validateReplicated(records, r)
	}
	var set batchSet
	if s.Origin == OriginClient && s.RequestVersion >= 3 {
		if err := checkSingleBatch(records, s.RequestVersion, &set.first); err != nil {
			return err
		}
		err = set.check(records, s)
	} else {
		err = checkBatches(records, s, &set)
	}
	if err != nil {
		return err
	}
	if set.count == 0 {
		*r = ValidateResult{FirstOffset: -1, LastOffset: -1, MaxTimestamp: -1, ShallowOffsetOfMaxTimestamp: -1, LogAppendTimeMs: -1}
		return nil
	}
	if set.count > 1 && (set.first.Magic >= 2 || set.codec != CodecNone) {
		return Errorf(ErrInvalidRecord, "Compressed outer record has more than one batch")
	}

	v.buf.MaxDecompressedBytes, v.buf.maxRecordBytes = v.MaxDecompressedBytes, int(s.MaxRecordBytes)
	v.targetCodec = s.TargetCodec
	if s.TargetCodec == CodecProducer {
		v.targetCodec = set.codec
	}
	if set.first.Magic < 2 {
		return v.rewrite(records[:set.size], &set, s, r)
	}
	if err := checkHeader(&set.first, s); err != nil {
		return err
	}
	// If the batch can keep its codec, check it without copying it. That check may still find offset deltas that are not
	// consecutive, and then the batch is read a second time to rewrite it.
	inPlace := set.codec == v.targetCodec || (set.codec == CodecNone && set.first.IsControl())
	if !inPlace {
		return v.rewrite(records[:set.size], &set, s, r)
	}
	if err := v.checkInPlace(records, &set.first, s); err != nil {
		return err
	}
	if !v.sequential && !set.first.IsControl() {
		return v.rewrite(records[:set.size], &set, s, r)
	}
	v.assignInPlace(records[:set.size], &set.first, s, r)
	return nil
}

// resetCounts prepares for a pass over the records.
func (v *Validator) resetCounts() {
	v.maxTimestamp, v.count, v.sequential, v.errs = -1, 0, true, nil
}

// checkInPlace checks the records of a batch without building a new batch. For a compressed batch it first waits for memory.
func (v *Validator) checkInPlace(b []byte, h *RecordBatch, s *ValidateSettings) error {
	check := func(int) error {
		v.resetCounts()
		return v.checkRecords(b, h, s, false)
	}
	if h.Codec() == CodecNone {
		return check(0)
	}
	cost := func(size int) codecCost { return codecCost{bytes: windowCost(h, true, size)} }
	return v.buf.runBounded(s.Codecs, measureRecords(b, h), cost, check)
}

// rewrite validates a batch or a message set, and builds a new batch from its records in v.out.
func (v *Validator) rewrite(b []byte, set *batchSet, s *ValidateSettings, r *ValidateResult) error {
	sizes := measureRecords(b, &set.first)
	if set.codec == CodecNone {
		sizes = compress.Measure(compress.None, b) // measure all of b, because an uncompressed message set can have many messages
	}
	cost := func(size int) codecCost {
		scratch, out := v.rewriteSizes(size)
		bytes := windowCost(&set.first, false, size) + scratch + max(out, size) + compress.WriterBytes(int8(v.targetCodec), s.CodecLevel, size)
		return codecCost{bytes: bytes, keepsResult: freelist.Capacity(out) > maxUncountedBytes}
	}
	// runBounded waits for the memory, and calls the function. If the records turn out to be larger than estimated, it calls the
	// function again with a larger size, so each call starts from the beginning.
	return v.buf.runBounded(s.Codecs, sizes, cost, func(size int) (err error) {
		v.resetCounts()
		scratch, out := v.rewriteSizes(size)
		v.out = freelist.GetBytes(out)
		if scratch > 0 {
			v.builder.scratch = freelist.GetBytes(scratch)
		}
		if set.first.Magic < 2 {
			err = v.convertMessageSet(b, set, s, r)
		} else {
			err = v.rebuildBatch(b, set, s, r)
		}
		freelist.PutBytes(v.builder.scratch)
		v.builder.scratch, v.builder.dst = nil, nil
		if err != nil {
			v.Release()
			return err
		}
		// The pool counts the memory that runBounded has reserved only until this function returns. But the new batch stays in memory
		// until it is written, and it can be far larger than the request. So if the batch is large, keep it counted in the pool until
		// Release.
		if freelist.Capacity(out) > maxUncountedBytes {
			v.outPool, v.keptBytes = s.Codecs.Pool, int64(cap(v.out))
			v.outPool.AddKept(v.keptBytes)
		}
		return nil
	})
}

// rewriteSizes returns the sizes of the two buffers for rewriting size bytes of uncompressed records. scratch is for the records
// before compression, and out is for the new batch. Each buffer is allocated at its full size, because a buffer that grows leaves
// several times its size as garbage. Only a very large compressed batch makes out grow.
func (v *Validator) rewriteSizes(size int) (scratch, out int) {
	const slack = 4096
	if v.targetCodec == CodecNone {
		return 0, size + slack
	}
	return size + slack, min(size+size/4+slack, 2<<20)
}

// checkRecords checks every record of the batch at the start of b. If build is true, it also adds each record to v.builder.
func (v *Validator) checkRecords(b []byte, h *RecordBatch, s *ValidateSettings, build bool) error {
	if err := v.buf.beginWalk(b, h, !build); err != nil {
		return recordsError(err, s)
	}
	defer v.buf.endWalk()
	v.buf.reader.legacy.checkCRC = true
	r := &v.buf.record
	for index := int32(0); ; index++ {
		more, err := v.buf.next()
		if err != nil {
			return recordsError(err, s)
		}
		if !more {
			break
		}
		if r.Magic != h.Magic {
			v.addRecordError(index, ErrInvalidRecord, fmt.Sprintf("Record's magic %d does not match outer magic %d in topic partition %v",
				r.Magic, h.Magic, s.Partition))
			continue
		}
		if s.CompactedTopic && r.Key == nil {
			v.addRecordError(index, ErrInvalidRecord,
				"Compacted topic cannot accept message without key in topic partition "+s.Partition.String())
			continue
		}
		if code, message := checkTimestamp(h, r.Timestamp, r.Offset, s); code != None {
			v.addRecordError(index, code, message)
			continue
		}
		// After the first invalid record the batch will be rejected. Continue only to list the other invalid records.
		if v.errs != nil {
			continue
		}
		if h.Magic >= 2 && r.Offset != h.BaseOffset+int64(index) {
			v.sequential = false
		}
		if h.Magic > 0 {
			v.maxTimestamp = max(v.maxTimestamp, r.Timestamp)
		}
		v.count++
		if build {
			if err := v.builder.AppendWalked(v.builder.lastOffset+1, r); err != nil {
				return recordsError(err, s)
			}
		}
	}
	return v.errs.err()
}

// checkTimestamp checks one record's timestamp against the topic's rules.
//
// A producer may mark its batch as LogAppendTime although the topic uses CreateTime. Each record then has the batch's max timestamp,
// which is checked like any other timestamp. The mark is removed before the batch is stored.
func checkTimestamp(h *RecordBatch, timestamp, offset int64, s *ValidateSettings) (ErrorCode, string) {
	if s.TimestampType == CreateTime && timestamp != -1 {
		// As in Apache, the difference may wrap for absurd timestamps.
		if diff := s.NowMs - timestamp; diff > s.TimestampBeforeMaxMs || -diff > s.TimestampAfterMaxMs {
			return ErrInvalidTimestamp, fmt.Sprintf(
				"Timestamp %d of message with offset %d is out of range. The timestamp should be within [%d, %d]",
				timestamp, offset, s.NowMs-s.TimestampBeforeMaxMs, s.NowMs+s.TimestampAfterMaxMs)
		}
	} else if h.Magic > 0 && h.TimestampType() == LogAppendTime {
		return ErrInvalidTimestamp, fmt.Sprintf("Invalid timestamp type in message with offset %d. "+
			"Producer should not set timestamp type to LogAppendTime.", offset)
	}
	return None, ""
}

// assignInPlace assigns offset, epoch and timestamp in the batch b itself.
func (v *Validator) assignInPlace(b []byte, h *RecordBatch, s *ValidateSettings, r *ValidateResult) {
	maxTimestamp := v.maxTimestamp
	if s.TimestampType == LogAppendTime {
		maxTimestamp = s.NowMs
	}
	if h.TimestampType() != s.TimestampType || h.MaxTimestamp != maxTimestamp {
		SetBatchTimestamp(b, s.TimestampType, maxTimestamp)
		*h, _ = ParseRecordBatch(b) // cannot fail: the batch was parsed before
	}
	v.fillResult(b, h, s, r, false)
}

// fillResult fills in r for the finished batch b, whose records have been counted.
func (v *Validator) fillResult(b []byte, h *RecordBatch, s *ValidateSettings, r *ValidateResult, rewritten bool) {
	r.Batches = b
	r.Rewritten = rewritten
	r.RecordCount = v.count
	r.MaxTimestamp = v.maxTimestamp
	r.ShallowOffsetOfMaxTimestamp, r.LogAppendTimeMs = -1, -1
	if s.TimestampType == LogAppendTime {
		r.LogAppendTimeMs = s.NowMs
		r.MaxTimestamp = s.NowMs
	}
	r.Header = *h
	r.Assign(s.FirstOffset, s.LeaderEpoch)
}

// rebuildBatch validates a magic 2 batch and builds a new batch from its records, with the target codec and consecutive
// offsets.
func (v *Validator) rebuildBatch(b []byte, set *batchSet, s *ValidateSettings, r *ValidateResult) error {
	h := &set.first
	opts := v.batchOptions(s)
	opts.Transactional = h.IsTransactional()
	opts.Control = h.IsControl()
	if h.HasProducerID() {
		v.producer = Producer{ID: h.ProducerID, Epoch: h.ProducerEpoch, BaseSequence: h.BaseSequence}
		opts.Producer = &v.producer
	}
	v.builder.Reset(v.out[:0], opts)
	if err := v.checkRecords(b, h, s, true); err != nil {
		return err
	}
	if h.HasProducerID() && h.ProducerEpoch < 0 {
		return Errorf(ErrUnknownServerError, "Invalid negative producer epoch")
	}
	return v.rebuiltResult(s, r)
}

// convertMessageSet validates a message set of magic 0 or 1 and builds one batch of all its
// records.
func (v *Validator) convertMessageSet(set []byte, head *batchSet, s *ValidateSettings, r *ValidateResult) error {
	v.builder.Reset(v.out[:0], v.batchOptions(s))
	for len(set) > 0 {
		h, rest, err := nextBatch(set)
		if err != nil {
			return batchError(err)
		}
		if h.Magic != head.first.Magic {
			return Errorf(ErrInvalidRecord,
				"Batch magic %d is not the same as the first batch's magic byte %d in topic partition %v",
				h.Magic, head.first.Magic, s.Partition)
		}
		if err := v.checkRecords(set, &h, s, true); err != nil {
			return err
		}
		set = rest
	}
	return v.rebuiltResult(s, r)
}

func (v *Validator) batchOptions(s *ValidateSettings) BatchOptions {
	return BatchOptions{
		BaseOffset:      s.FirstOffset,
		LeaderEpoch:     s.LeaderEpoch,
		Codec:           v.targetCodec,
		Level:           s.CodecLevel,
		TimestampType:   s.TimestampType,
		LogAppendTimeMs: s.NowMs,
	}
}

func (v *Validator) rebuiltResult(s *ValidateSettings, r *ValidateResult) error {
	b, err := v.builder.Finish()
	v.out = b
	if err != nil {
		return recordsError(err, s)
	}
	if err := checkSize(len(b), s); err != nil {
		return err
	}
	h, err := ParseRecordBatch(b)
	if err == nil {
		v.fillResult(b, &h, s, r, true)
	}
	return err
}

// validateReplicated checks batches that a leader has already numbered: sizes, CRCs and offsets that go up. There may be any
// number of batches, of any magic.
func validateReplicated(records []byte, r *ValidateResult) error {
	*r = ValidateResult{FirstOffset: -1, LastOffset: -1, MaxTimestamp: -1, ShallowOffsetOfMaxTimestamp: -1, LogAppendTimeMs: -1}
	size := 0
	for {
		batch := records[size:]
		h, _, err := nextBatch(batch)
		if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			break
		}
		if err != nil {
			return batchError(err)
		}
		if err := CheckCRC(batch[:h.Size()]); err != nil {
			return Errorf(ErrCorruptMessage, "%v", err)
		}
		if (size > 0 && h.LastOffset() <= r.LastOffset) || h.LastOffset() < h.BaseOffset {
			return Errorf(ErrUnknownServerError, "out of order offsets: %d after %d", h.LastOffset(), r.LastOffset)
		}
		if size == 0 {
			r.FirstOffset = h.BaseOffset
		}
		r.LastOffset = h.LastOffset()
		if h.MaxTimestamp > r.MaxTimestamp {
			r.MaxTimestamp, r.ShallowOffsetOfMaxTimestamp = h.MaxTimestamp, h.LastOffset()
		}
		if h.RecordCount > 0 {
			r.RecordCount += int64(h.RecordCount)
		}
		r.Header = h
		size += h.Size()
	}
	r.Batches = records[:size]
	return nil
}
