package log

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log/internal/offsetmap"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A copy that may bring back deleted or aborted records is usually extended up to their tombstones and markers. That needs a source that
// is intact all the way. If that source needs this log in the same way for damage of its own, neither is ever repaired. So as a last
// resort the copy is pruned instead: it loses the records that this log's cleaner had removed for a reason that is gone here.
//
// A tombstone that this log has removed, and that is damaged at each source, is lost. Its key comes back, as after an accepted loss.

// maxPruneMapSize bounds the memory for the keys of tombstones. It is enough for more than a million.
const maxPruneMapSize = 32 << 20

// prune copies the range again, without the values that a tombstone among the suspect offsets deletes, and without the transactions
// whose markers this log has removed below markersFrom.
func (r *replacement) prune(suspect OffsetRange, markersFrom int64) error {
	l := r.log
	ended, err := r.findEndedTxns(markersFrom)
	if err != nil {
		return err
	}
	var seed [16]byte
	rand.Read(seed[:])
	tombstones := offsetmap.New(maxPruneMapSize, 0.9, seed)
	for _, read := range r.allSources {
		if err := r.collectTombstones(read, suspect, tombstones); err != nil {
			return err
		}
	}
	pass := &cleanerPass{log: l, partition: l.partition.Partition, hasRoomToSeal: true}
	filter := &batchFilter{offsets: tombstones, txns: newCleanedTransactions(), lastRecords: l.LastRecordsOfProducers(), nowMs: l.manager.nowMs(),
		expiryMs: math.MinInt64, deleteRetentionMs: l.Config().DeleteRetention.Milliseconds(), keepLegacyDeletes: true,
		stats: &pass.stats, slice: new(timeslice.Slice)}
	read := r.read
	r.read = func(wanted OffsetRange) (Copy, error) {
		c, err := read(wanted)
		if err != nil {
			return c, err
		}
		pass.output = nil
		done, _, err := eachBatch(c.Batches, func(h *protocol.RecordBatch, batch []byte) (err error) {
			first, hasEnded := ended[h.ProducerID]
			switch err = protocol.CheckCRC(batch); {
			case err != nil, hasEnded && h.IsTransactional() && h.BaseOffset >= first:
			case h.IsControl() || tombstones.Len() == 0:
				pass.output = append(pass.output, batch...)
			default:
				pass.output, _, _, err = pass.filterBatch(filter, h, batch)
			}
			return err
		})
		if err != nil || done < len(c.Batches) {
			return c, errors.Join(ErrRepairOutdated, err) // the same batches were intact a moment ago
		}
		c.Batches = pass.output
		return c, nil
	}
	bounds := r.bounds
	r.copyFacts, r.next = newCopyFacts(), r.from
	r.bounds, r.hasBounds = bounds, true
	return r.copyUpTo(r.to, false)
}

// findEndedTxns returns those of r.openTxns whose marker this log has removed, which it does only when no record of them is needed.
func (r *replacement) findEndedTxns(markersFrom int64) (ended map[int64]int64, _ error) {
	l, open := r.log, maps.Clone(r.openTxns)
	ended = map[int64]int64{}
	if len(open) == 0 {
		return ended, nil
	}
	see := func(h *protocol.RecordBatch, _ []byte) error {
		if first, isOpen := open[h.ProducerID]; isOpen && h.IsControl() {
			marker := OffsetRange{h.BaseOffset, h.BaseOffset + 1}
			end, err := l.endOfLastGap(marker)
			if err != nil {
				return err
			}
			// If the marker is damaged here, its own repair decides.
			if end > marker.From && len(l.withoutHoles([]OffsetRange{marker})) > 0 {
				ended[h.ProducerID] = first
			}
			delete(open, h.ProducerID)
		}
		if len(open) == 0 {
			return errStopScan
		}
		return nil
	}
	// Where the source has nothing, this log has to show the markers itself. It can only as far as it has removed nothing there: the next
	// marker of a producer could be that of its next transaction, with another outcome.
	passHole := func(hole OffsetRange) error {
		next := hole.From
		err := l.scanAroundHoles(*l.segments.Load(), hole.From, hole.To, func(_ *segment, scan *batchScanner) error {
			if scan.header.baseOffset > l.damage.Load().passAccepted(next) || len(open) == 0 {
				return errStopScan
			}
			next = scan.header.lastOffset + 1
			if scan.header.magic >= 2 && scan.batch.IsControl() {
				delete(open, scan.batch.ProducerID)
			}
			return nil
		})
		switch {
		case err != nil && !errors.Is(err, errStopScan):
			return err
		case len(open) == 0:
			return errStopScan
		case l.damage.Load().passAccepted(next) < hole.To:
			return &NoCopyError{Reason: fmt.Sprintf("it lacks offset %d, where a transaction of the copy may end", next)}
		}
		return nil
	}
	return ended, r.scanSource(r.read, OffsetRange{r.to, markersFrom}, see, passHole)
}

// collectTombstones adds the committed tombstones that a source has among the suspect offsets. A source of another history adds none.
func (r *replacement) collectTombstones(read CopyReader, suspect OffsetRange, tombstones *offsetmap.Map) error {
	if suspect.From >= suspect.To {
		return nil
	}
	var opener batchOpener
	var records protocol.RecordsBuffer
	pending := map[int64][][]byte{} // the keys of open transactions, by producer id
	put := func(key []byte) error {
		if !tombstones.Put(key, r.to) {
			return &NoCopyError{Reason: "it has too many tombstones"}
		}
		return nil
	}
	see := func(h *protocol.RecordBatch, batch []byte) error {
		switch {
		case h.BaseOffset >= suspect.To && len(pending) == 0:
			return errStopScan
		case h.IsControl():
			keys := pending[h.ProducerID]
			delete(pending, h.ProducerID)
			for i := 0; i < len(keys) && h.RecordCount > 0 && !isAbortMarker(h, batch); i++ {
				if err := put(keys[i]); err != nil {
					return err
				}
			}
			return nil
		case h.BaseOffset >= suspect.To, h.Magic >= 2 && h.RecordCount <= 0:
			return nil
		}
		h, batch, err := opener.open(r.log.Config(), r.log.partition.Partition, h, batch)
		if err != nil {
			return err
		}
		return protocol.WalkRecords(batch, h, &records, func(record *protocol.Record) error {
			switch {
			case record.Key == nil || record.Value != nil:
			case h.IsTransactional():
				pending[h.ProducerID] = append(pending[h.ProducerID], slices.Clone(record.Key))
			default:
				return put(record.Key)
			}
			return nil
		})
	}
	passHole := func(OffsetRange) error {
		clear(pending) // their markers may be in the hole
		return nil
	}
	return r.scanSource(read, OffsetRange{suspect.From, max(suspect.To, r.log.HighWatermark())}, see, passHole)
}

// scanSource calls see for the intact batches that a source has among offsets, and passHole for the offsets that it lacks or has from
// another history. Either may end the scan with errStopScan.
func (r *replacement) scanSource(read CopyReader, offsets OffsetRange, see batchVisitor, passHole func(OffsetRange) error) (err error) {
	for next := offsets.From; next < offsets.To && err == nil; {
		var c Copy
		if c, err = read(OffsetRange{next, offsets.To}); err != nil {
			return err
		}
		if c.Has.From >= c.Has.To || c.Next <= next || r.checkHistory(&c, offsets.To) != nil {
			c = Copy{Has: OffsetRange{offsets.To, offsets.To}, Next: offsets.To}
		}
		if c.Has.From > next {
			err = passHole(OffsetRange{next, c.Has.From})
			next = c.Has.From
		}
		for rest := c.Batches; len(rest) > 0 && err == nil; {
			h, badErr := parseBatchHeader(rest, 0)
			var full protocol.RecordBatch
			if badErr == nil {
				full, badErr = protocol.ParseBatch(rest)
			}
			isInPlace := h.size <= int64(len(rest)) && h.lastOffset >= next && h.baseOffset < c.Next
			if badErr != nil || !isInPlace || protocol.CheckCRC(rest[:h.size]) != nil {
				c.Next = min(endOfBadBatch(&h, next), offsets.To)
				err = passHole(OffsetRange{next, c.Next})
				break
			}
			err = see(&full, rest[:h.size])
			next, rest = h.lastOffset+1, rest[h.size:]
		}
		next = max(next, c.Next)
	}
	if errors.Is(err, errStopScan) {
		return nil
	}
	return err
}
