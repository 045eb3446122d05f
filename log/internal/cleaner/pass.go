package cleaner

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"

	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log/internal/offsetmap"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// passStats counts what one compaction of a log did.
type passStats struct {
	bytesRead    int64 // bytes read while rewriting the segments
	bytesWritten int64
	recordsRead  int64
	recordsKept  int64
}

// cleanerPass is one compaction of one log. Its memory, mostly the offset map, is allocated for the pass and freed
// afterwards.
type cleanerPass struct {
	log                    Log
	partition              int32
	config                 *segment.Config
	firstDirtyOffset       int64
	firstUncleanableOffset int64 // the base offset of a segment
	nowMs                  int64
	aheadMs                int64 // by how much nowMs is ahead of log.Manager.ExpiryTime
	offsets                *offsetmap.Map
	removals               removalGate
	buffer                 []byte // read buffer
	output                 []byte
	opener                 segment.BatchOpener
	hasRoomToSeal          bool // the present group fits into a segment even if each of its batches grows
	throttle               func(bytes int) error
	stopped                func() error
	slice                  timeslice.Slice // the pass holds no lock between its steps
	stats                  passStats

	baseOffsets []int64                       // of the segments when the pass began to read; see verifyingVisitor
	lostBytes   map[int64][]segment.ByteRange // of each segment that has been verified, by its base offset
}

// clean compacts the log and returns the first offset that stays dirty.
func (p *cleanerPass) clean() (nextDirtyOffset int64, err error) {
	if err := p.buildOffsetMap(); err != nil {
		return 0, fmt.Errorf("build offset map: %w", err)
	}
	endOffset := p.offsets.LatestOffset() + 1

	segments := p.log.CleanableSegments()
	// Tombstones of magic 0 and 1 have no delete horizon. They are dropped once their segment is at least
	// delete.retention.ms older than the last clean segment.
	legacyHorizonMs := int64(0)
	if clean := segmentsIn(segments, 0, p.firstDirtyOffset); len(clean) > 0 {
		legacyHorizonMs = clean[len(clean)-1].LastModified().UnixMilli() - p.config.DeleteRetention.Milliseconds()
	}
	txns := newCleanedTransactions()
	for _, group := range p.groupSegments(segmentsIn(segments, 0, endOffset)) {
		if err := p.cleanGroup(group, txns, legacyHorizonMs); err != nil {
			return 0, fmt.Errorf("rewrite segments from %d: %w", group[0].BaseOffset(), err)
		}
	}
	return endOffset, p.removals.err
}

// segmentsIn returns the segments that may hold offsets in the range [from, to).
func segmentsIn(segments []Segment, from, to int64) []Segment {
	if from >= to {
		return nil
	}
	countBelow := func(offset int64) int {
		return sort.Search(len(segments), func(i int) bool { return segments[i].BaseOffset() >= offset })
	}
	return segments[max(countBelow(from+1)-1, 0):countBelow(to)]
}

func (p *cleanerPass) buildOffsetMap() error {
	dirty := segmentsIn(p.log.CleanableSegments(), p.firstDirtyOffset, p.firstUncleanableOffset)
	aborted, err := p.log.AbortedTxnsIn(p.firstDirtyOffset, p.firstUncleanableOffset)
	if err != nil {
		return err
	}
	txns := newCleanedTransactions()
	txns.addAborted(aborted)
	for i, s := range dirty {
		next := p.firstUncleanableOffset
		if i+1 < len(dirty) {
			next = dirty[i+1].BaseOffset()
		}
		err := p.mapSegment(s, txns)
		if errors.Is(err, errMapFull) {
			return nil // the next pass handles the rest
		}
		if err != nil {
			return fmt.Errorf("segment %d: %w", s.BaseOffset(), err)
		}
		p.offsets.RaiseLatest(next - 1) // the segment's last record may be below this offset
	}
	return nil
}

// recordsPerYield is how many records a pass examines between two looks at the clock.
const recordsPerYield = 64

var errMapFull = errors.New("offset map is full")

func (p *cleanerPass) mapSegment(s Segment, txns *cleanedTransactions) error {
	position, err := s.PositionBefore(p.firstDirtyOffset)
	if err != nil {
		return err
	}
	var records protocol.RecordsBuffer
	walked := 0
	return p.readBatches(s, position, func(h *protocol.RecordBatch, batch []byte) error {
		h, batch, err := p.opener.Open(p.log.Config(), p.partition, h, batch)
		if err != nil {
			return err
		}
		aborted, err := txns.observeBatchCanDrop(h, batch)
		if err != nil {
			return err
		}
		mayHaveDirtyRecords := h.Magic < 2 || (h.RecordCount > 0 && h.LastOffset() >= p.firstDirtyOffset)
		if !h.IsControl() && !aborted && mayHaveDirtyRecords {
			err := protocol.WalkRecords(batch, h, &records, func(r *protocol.Record) error {
				walked++
				if walked%recordsPerYield == 0 {
					p.slice.Yield()
				}
				if r.Key != nil && r.Offset >= p.firstDirtyOffset && !p.offsets.Put(r.Key, r.Offset) {
					return errMapFull
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		if h.LastOffset() >= p.firstDirtyOffset {
			p.offsets.RaiseLatest(h.LastOffset())
		}
		return nil
	}, nil)
}

// readBatches verifies each batch of the segment from position on, and calls fn for it. If flush is not nil, it is called after each
// full read buffer has been processed. It leaves out damaged bytes whose loss is accepted.
func (p *cleanerPass) readBatches(s Segment, position int64, fn BatchVisitor, flush func() error) error {
	size := s.Size()
	lost, err := p.verifySegment(s)
	if err != nil {
		return err
	}
	fn = p.verifyingVisitor(s, fn)
	for _, r := range lost {
		if err := p.readRange(s, position, r.From, fn, flush); err != nil {
			return err
		}
		position = max(position, r.To)
	}
	return p.readRange(s, position, size, fn, flush)
}

// readRange is readBatches for the batches between two positions. The buffer grows temporarily if a batch does not fit.
func (p *cleanerPass) readRange(s Segment, position, size int64, fn BatchVisitor, flush func() error) error {
	usual := p.buffer
	defer func() { p.buffer = usual }()
	for position < size {
		if err := p.stopped(); err != nil {
			return err
		}
		p.slice.Yield()
		b := p.buffer[:min(int64(len(p.buffer)), size-position)]
		if n, err := s.ReadAt(b, position); n < len(b) {
			if err == nil || errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return fmt.Errorf("read at position %d: %w", position, err)
		}
		if err := p.throttle(len(b)); err != nil {
			return err
		}
		done, need, err := EachBatch(b, fn)
		if err == nil && done == 0 {
			// The buffer does not hold even one whole batch. Grow it, but only if the segment really has as many bytes as
			// the batch claims.
			if int64(need) > size-position {
				err = protocol.ErrBatchTruncated
			} else {
				p.buffer = make([]byte, need)
			}
		}
		if err != nil {
			return fmt.Errorf("position %d: %w", position+int64(done), err)
		}
		position += int64(done)
		if flush != nil {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// EachBatch calls fn for each whole batch in b. done is the total size of those batches. If b ends in the middle of a
// batch, need is the number of bytes required to make progress with it.
func EachBatch(b []byte, fn BatchVisitor) (done, need int, err error) {
	var h protocol.RecordBatch // declared once, because passing it to fn moves it to the heap
	for done < len(b) {
		_, _, size, err := protocol.PeekBatch(b[done:])
		if errors.Is(err, protocol.ErrBatchTruncated) {
			return done, protocol.BatchOverhead, nil
		}
		if err != nil {
			return done, 0, err
		}
		if size > len(b)-done {
			return done, size, nil
		}
		batch := b[done : done+size]
		if h, err = protocol.ParseBatch(batch); err == nil {
			err = fn(&h, batch)
		}
		if err != nil {
			return done, 0, err
		}
		done += size
	}
	return done, 0, nil
}

// MaxCompactedSegmentSize is the size up to which a compacted log fills or merges its segments, whatever segment.bytes says. It is half
// of what a segment can hold, because batches can grow when they are compressed again (KAFKA-20036). Compaction would then fail.
const MaxCompactedSegmentSize = 1 << 30

// groupSegments groups adjacent segments that fit into one segment, so that segments do not get smaller with each
// pass.
func (p *cleanerPass) groupSegments(segments []Segment) [][]Segment {
	var groups [][]Segment
	for start := 0; start < len(segments); {
		first := segments[start]
		size, index, timeIndex := first.Size(), first.OffsetIndexSize(), first.TimeIndexSize()
		end := start + 1
		for ; end < len(segments); end++ {
			s := segments[end]
			size, index, timeIndex = size+s.Size(), index+s.OffsetIndexSize(), timeIndex+s.TimeIndexSize()
			if size > min(p.config.SegmentSize, MaxCompactedSegmentSize) || index > p.config.MaxIndexSize || timeIndex > p.config.MaxIndexSize {
				break
			}
			// Offsets within a segment are 32 bits wide.
			last := p.firstUncleanableOffset - 1
			if end+1 < len(segments) {
				last = segments[end+1].BaseOffset() - 1
			}
			if s.Size() > 0 && last-first.BaseOffset() > math.MaxInt32 {
				break
			}
		}
		groups = append(groups, segments[start:end:end])
		start = end
	}
	return groups
}

// cleanGroup compacts a group of segments into one new segment, which then replaces them.
func (p *cleanerPass) cleanGroup(group []Segment, txns *cleanedTransactions, legacyHorizonMs int64) (err error) {
	cleaned, err := p.log.NewCleanedSegment(group[0].BaseOffset())
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, cleaned.Discard())
		}
	}()
	txns.index = cleaned
	size := totalSize(group)
	p.hasRoomToSeal = size+size/protocol.BatchOverhead*protocol.SealOverhead <= math.MaxInt32
	filter := &batchFilter{
		offsets:           p.offsets,
		txns:              txns,
		removals:          &p.removals,
		lastRecords:       p.log.LastRecordsOfProducers(),
		nowMs:             p.nowMs,
		expiryMs:          p.nowMs - p.aheadMs,
		deleteRetentionMs: p.config.DeleteRetention.Milliseconds(),
		upperBound:        p.firstUncleanableOffset,
		stats:             &p.stats,
		slice:             &p.slice,
	}
	for i, s := range group {
		// Load all aborted transactions of the segment, even if it has been compacted before. The transaction index of the
		// new segment is built from them.
		var next int64
		if i+1 < len(group) {
			next = group[i+1].BaseOffset()
		} else if next, err = s.NextOffset(); err != nil {
			return err
		}
		aborted, err := p.log.AbortedTxnsIn(s.BaseOffset(), next)
		if err != nil {
			return err
		}
		txns.addAborted(aborted)
		filter.keepLegacyDeletes = s.LastModified().UnixMilli() > legacyHorizonMs
		if err := p.cleanSegment(s, cleaned, filter); err != nil {
			return fmt.Errorf("segment %d: %w", s.BaseOffset(), err)
		}
	}
	if err := cleaned.Seal(group[len(group)-1].LastModified()); err != nil {
		return err
	}
	return p.log.ReplaceSegments(cleaned, group)
}

// cleanedPieceSize is how many bytes are appended at once, and so the distance between the index entries of a cleaned
// segment. In Apache Kafka it is the whole buffer of 256 KiB, and a reader must then scan that many bytes to find an
// offset.
const cleanedPieceSize = 16 << 10

func (p *cleanerPass) cleanSegment(s Segment, cleaned CleanedSegment, filter *batchFilter) error {
	p.output = p.output[:0]
	var lastOffset int64 // of p.output
	flush := func() error {
		if len(p.output) == 0 {
			return nil
		}
		p.slice.Yield()
		if err := cleaned.AppendBatches(lastOffset, p.output); err != nil {
			return err
		}
		written := len(p.output)
		p.stats.bytesWritten += int64(written)
		p.output = p.output[:0]
		return p.throttle(written)
	}
	return p.readBatches(s, 0, func(h *protocol.RecordBatch, batch []byte) error {
		p.stats.bytesRead += int64(len(batch))
		output, last, err := p.filterBatch(filter, h, batch)
		if err != nil || len(output) == len(p.output) {
			return err
		}
		p.output, lastOffset = output, last
		if len(p.output) >= cleanedPieceSize {
			return flush()
		}
		return nil
	}, flush)
}

// filterBatch returns p.output with the part of a stored batch that is kept, as [batchFilter.filter] does. In an encrypted topic
// it seals that part, also if the batch is older than the topic's key.
func (p *cleanerPass) filterBatch(filter *batchFilter, h *protocol.RecordBatch, stored []byte) ([]byte, int64, error) {
	cfg := p.log.Config() // p.config may be older than the batch and its key
	h, batch, err := p.opener.Open(cfg, p.partition, h, stored)
	if err != nil {
		return nil, -1, err
	}
	output, last, err := filter.filter(p.output, h, batch)
	mustSeal := cfg.Cipher != nil && h.Magic >= 2 && (protocol.IsSealed(stored) || p.hasRoomToSeal)
	if err != nil || len(output) == len(p.output) || !mustSeal {
		return output, last, err
	}
	output, survivor := output[:len(p.output)], output[len(p.output):]
	if protocol.IsSealed(stored) && bytes.Equal(survivor, batch) {
		return append(output, stored...), last, nil
	}
	survivor = append(batch[:0], survivor...) // the opened copy is no longer needed
	return protocol.AppendSealed(output, survivor, p.partition, cfg.Cipher), last, nil
}

// Compaction deletes records because of the keys and offsets of other records, and because of the transaction indexes. So it
// verifies all three. A pass that finds damaged batches fails, and the log is compacted again when they are repaired or given up.
// After a wrong transaction index, it is not compacted before the next start.

// verifySegment verifies a whole segment before the pass uses any of its batches, and returns the bytes to leave out. A rewrite would
// otherwise hide what only the neighbors of a batch or the index show, such as a short file.
func (p *cleanerPass) verifySegment(s Segment) ([]segment.ByteRange, error) {
	if lost, isVerified := p.lostBytes[s.BaseOffset()]; isVerified {
		return lost, nil
	}
	lost, err := s.Verify(func(bytes int) error {
		p.slice.Yield()
		if err := p.stopped(); err != nil {
			return err
		}
		return p.throttle(bytes)
	})
	if err != nil {
		return nil, err
	}
	if p.lostBytes == nil {
		p.lostBytes = make(map[int64][]segment.ByteRange)
	}
	p.lostBytes[s.BaseOffset()] = lost
	return lost, nil
}

// BatchVisitor is called with a stored batch and its header.
type BatchVisitor func(h *protocol.RecordBatch, batch []byte) error

// verifyingVisitor returns a visitor for consecutive batches of a segment, which passes them to visit until one is damaged. No
// checksum covers a base offset, but a wrong one that changes the order of records overlaps a neighbor or leaves the segment.
func (p *cleanerPass) verifyingVisitor(s Segment, visit BatchVisitor) BatchVisitor {
	if p.baseOffsets == nil {
		for _, s := range p.log.CleanableSegments() {
			p.baseOffsets = append(p.baseOffsets, s.BaseOffset())
		}
	}
	next, limit := s.BaseOffset(), int64(math.MaxInt64)
	if i, _ := slices.BinarySearch(p.baseOffsets, next+1); i < len(p.baseOffsets) {
		limit = p.baseOffsets[i]
	}
	return func(h *protocol.RecordBatch, batch []byte) error {
		p.slice.Yield()
		if err := protocol.CheckCRC(batch); err != nil {
			return fmt.Errorf("batch at offset %d: %w", h.BaseOffset, err)
		}
		if h.BaseOffset < next || h.LastOffset() >= limit {
			return fmt.Errorf("%w: %d to %d, not within %d to %d", segment.ErrBatchOffsets, h.BaseOffset, h.LastOffset(), next, limit-1)
		}
		next = h.NextOffset()
		return visit(h, batch)
	}
}
