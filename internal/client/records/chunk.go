package records

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// chunkBytes is the size of batches from which on a chunk is full.
const chunkBytes = 32 << 10

// Chunk is a part of a range, with its data. The chunks of a partition follow each other without a gap.
type Chunk struct {
	Range
	// Batches are whole, and their checksums are correct. None is a control batch or, with ReadOptions.Committed, aborted. The
	// first and the last can have records outside of the Range.
	Batches   []byte
	FinalEnd  int64 // the end of the whole range, which compaction can move; see [Read]
	IsDeleted bool  // the offsets were below the log start offset when their turn came

	isStable bool    // the outcomes of its transactions are known
	aborted  []int64 // the base offsets of the aborted ones among Batches
}

// decode returns the records of the chunk. The library gets one batch at a time, because it hides the error of a later one.
func (c *Chunk) decode(decompressor kgo.Decompressor) (all []*kgo.Record, _ error) {
	options := kgo.ProcessFetchPartitionOpts{Topic: c.Topic, Partition: c.Partition, Offset: c.Start, DisableCRCValidation: true}
	for rest := c.Batches; len(rest) > 0; {
		h, _ := protocol.ParseBatch(rest)
		size := h.Size()
		read, _ := kgo.ProcessFetchPartition(options, &kmsg.FetchResponseTopicPartition{Partition: c.Partition, RecordBatches: rest[:size]}, decompressor, nil)
		if read.Err != nil {
			return nil, &ReadError{Topic: c.Topic, Partition: c.Partition, Offset: c.Start, Err: read.Err}
		}
		for _, r := range read.Records {
			c.Mark(r, h.BaseOffset)
		}
		all, rest = append(all, read.Records...), rest[size:]
	}
	return slices.DeleteFunc(all, func(r *kgo.Record) bool { return r.Offset >= c.End }), nil
}

// advance moves the cursor to an offset, and returns the chunk that it has passed.
func (c *cursor) advance(to int64, batches []byte) Chunk {
	chunk := Chunk{Range: c.Range, Batches: batches, FinalEnd: c.End}
	chunk.End = min(to, c.End)
	c.Start, c.err = chunk.End, nil
	return chunk
}

// splitBatches adds the chunks of one partition of a response, and advances its cursor. It moves the batches within the response.
func (r *reader) splitBatches(c *cursor, p *kmsg.FetchResponseTopicPartition) error {
	slices.SortFunc(p.AbortedTransactions, func(a, b abortedTransaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	aborted := abortedProducers{later: p.AbortedTransactions}
	rest, kept, next := p.RecordBatches, p.RecordBatches[:0], c.Start
	var keptAborted []int64
	flush := func() {
		if next > c.Start {
			chunk := c.advance(next, kept)
			chunk.isStable, chunk.aborted = r.round == stableRound, keptAborted
			r.chunks = append(r.chunks, chunk)
		}
		kept, keptAborted = rest[:0], nil
	}
	defer flush()
	for next < c.End {
		h, err := protocol.ParseBatch(rest)
		if errors.Is(err, protocol.ErrBatchTruncated) || (err == nil && h.Size() > len(rest)) {
			return nil // a response can end with a part of a batch
		}
		if err == nil {
			err = protocol.CheckCRC(rest[:h.Size()])
		}
		isAborted := false
		if err == nil && r.round == stableRound {
			isAborted, err = aborted.includes(rest, &h)
		}
		if err != nil {
			return c.failure(fmt.Errorf("offset %d: %w", next, err))
		}
		if needsOutcome := r.options.MarksAborted && h.IsTransactional(); needsOutcome && r.round == plainRound {
			r.hasTransactions = true
			return nil
		}
		if !r.options.FixedEnd && lacksOffsets(rest, &h, next) {
			c.End = max(c.End, r.readableEnd(p))
		}
		if isHidden := isAborted && r.options.Committed; !isHidden && !h.IsControl() {
			kept = append(kept, rest[:h.Size()]...)
			if isAborted {
				keptAborted = append(keptAborted, h.BaseOffset)
			}
		}
		rest, next, c.epoch = rest[h.Size():], max(next, h.NextOffset()), h.LeaderEpoch
		if len(kept) >= chunkBytes {
			flush()
		}
	}
	return nil
}

// lacksOffsets reports whether compaction has removed records between an offset and the end of a batch.
func lacksOffsets(batch []byte, h *protocol.RecordBatch, from int64) bool {
	if h.Magic >= 2 {
		return h.BaseOffset > from || h.RecordCount <= h.LastOffsetDelta
	}
	_ = protocol.WalkRecords(batch, h, nil, func(r *protocol.Record) error { // the reader of the chunk gets the same error
		if r.Offset == from {
			from++
		}
		return nil
	})
	return from < h.NextOffset()
}

type abortedTransaction = kmsg.FetchResponseTopicPartitionAbortedTransaction

// abortedProducers follows the aborted transactions through the batches of a response.
type abortedProducers struct {
	later []abortedTransaction // those that have not begun, by their first offsets
	open  map[int64]bool       // by producer id
}

// includes reports whether the next batch belongs to an aborted transaction.
func (a *abortedProducers) includes(batch []byte, h *protocol.RecordBatch) (bool, error) {
	for ; len(a.later) > 0 && a.later[0].FirstOffset <= h.LastOffset(); a.later = a.later[1:] {
		if a.open == nil {
			a.open = map[int64]bool{}
		}
		a.open[a.later[0].ProducerID] = true
	}
	if !h.IsControl() || !a.open[h.ProducerID] {
		return h.IsTransactional() && a.open[h.ProducerID], nil
	}
	return true, protocol.WalkRecords(batch, h, nil, func(r *protocol.Record) error {
		kind, err := protocol.ParseControlType(r.Key)
		if kind == protocol.ControlAbort {
			delete(a.open, h.ProducerID)
		}
		return err
	})
}
