package repair

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/offsetmap"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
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
func (r *replacement) prune(suspect segment.OffsetRange, markersFrom int64) error {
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
	pruner := cleaner.NewPruner(l.Host.Cleanable(), tombstones, l.Files.NowMs())
	read := r.read
	r.read = func(wanted segment.OffsetRange) (Copy, error) {
		c, err := read(wanted)
		if err != nil {
			return c, err
		}
		var output []byte
		done, _, err := cleaner.EachBatch(c.Batches, func(h *protocol.RecordBatch, batch []byte) (err error) {
			first, hasEnded := ended[h.ProducerID]
			switch err = protocol.CheckCRC(batch); {
			case err != nil, hasEnded && h.IsTransactional() && h.BaseOffset >= first:
			case h.IsControl() || tombstones.Len() == 0:
				output = append(output, batch...)
			default:
				output, err = pruner.Append(output, h, batch)
			}
			return err
		})
		if err != nil || done < len(c.Batches) {
			return c, errors.Join(ErrRepairOutdated, err) // the same batches were intact a moment ago
		}
		c.Batches = output
		return c, nil
	}
	bounds := r.bounds
	r.copyFacts, r.next = newCopyFacts(), r.from
	r.bounds, r.hasBounds = bounds, true
	return r.CopyUpTo(r.to, false)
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
			marker := segment.OffsetRange{From: h.BaseOffset, To: h.BaseOffset + 1}
			end, err := l.endOfLastGap(marker)
			if err != nil {
				return err
			}
			// If the marker is damaged here, its own repair decides.
			if end > marker.From && len(l.Files.WithoutHoles([]segment.OffsetRange{marker})) > 0 {
				ended[h.ProducerID] = first
			}
			delete(open, h.ProducerID)
		}
		if len(open) == 0 {
			return segment.ErrStopScan
		}
		return nil
	}
	// Where the source has nothing, this log has to show the markers itself. It can only as far as it has removed nothing there: the next
	// marker of a producer could be that of its next transaction, with another outcome.
	passHole := func(hole segment.OffsetRange) error {
		next := hole.From
		err := l.Files.ScanAroundHoles(l.Files.Segments(), hole.From, hole.To, func(_ *segment.Segment, scan *segment.Scanner) error {
			if scan.Header.BaseOffset > l.Files.KnownDamage().PassAccepted(next) || len(open) == 0 {
				return segment.ErrStopScan
			}
			next = scan.Header.LastOffset + 1
			if scan.Header.Magic >= 2 && scan.Batch.IsControl() {
				delete(open, scan.Batch.ProducerID)
			}
			return nil
		})
		switch {
		case err != nil && !errors.Is(err, segment.ErrStopScan):
			return err
		case len(open) == 0:
			return segment.ErrStopScan
		case l.Files.KnownDamage().PassAccepted(next) < hole.To:
			return &NoCopyError{Reason: fmt.Sprintf("it lacks offset %d, where a transaction of the copy may end", next)}
		}
		return nil
	}
	return ended, r.scanSource(r.read, segment.OffsetRange{From: r.to, To: markersFrom}, see, passHole)
}

// collectTombstones adds the committed tombstones that a source has among the suspect offsets. A source of another history adds none.
func (r *replacement) collectTombstones(read CopyReader, suspect segment.OffsetRange, tombstones *offsetmap.Map) error {
	if suspect.From >= suspect.To {
		return nil
	}
	var opener segment.BatchOpener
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
			return segment.ErrStopScan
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
		h, batch, err := opener.Open(r.log.Files.Config(), r.log.Files.Partition.Partition, h, batch)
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
	passHole := func(segment.OffsetRange) error {
		clear(pending) // their markers may be in the hole
		return nil
	}
	return r.scanSource(read, segment.OffsetRange{From: suspect.From, To: max(suspect.To, r.log.Files.HighWatermark())}, see, passHole)
}

// scanSource calls see for the intact batches that a source has among offsets, and passHole for the offsets that it lacks or has from
// another history. Either may end the scan with segment.ErrStopScan.
func (r *replacement) scanSource(read CopyReader, offsets segment.OffsetRange, see cleaner.BatchVisitor, passHole func(segment.OffsetRange) error) (err error) {
	for next := offsets.From; next < offsets.To && err == nil; {
		var c Copy
		if c, err = read(segment.OffsetRange{From: next, To: offsets.To}); err != nil {
			return err
		}
		if c.Has.From >= c.Has.To || c.Next <= next || r.checkHistory(&c, offsets.To) != nil {
			c = Copy{Has: segment.OffsetRange{From: offsets.To, To: offsets.To}, Next: offsets.To}
		}
		if c.Has.From > next {
			err = passHole(segment.OffsetRange{From: next, To: c.Has.From})
			next = c.Has.From
		}
		for rest := c.Batches; len(rest) > 0 && err == nil; {
			h, badErr := segment.ParseHeader(rest, 0)
			var full protocol.RecordBatch
			if badErr == nil {
				full, badErr = protocol.ParseBatch(rest)
			}
			isInPlace := h.Size <= int64(len(rest)) && h.LastOffset >= next && h.BaseOffset < c.Next
			if badErr != nil || !isInPlace || protocol.CheckCRC(rest[:h.Size]) != nil {
				c.Next = min(endOfBadBatch(&h, next), offsets.To)
				err = passHole(segment.OffsetRange{From: next, To: c.Next})
				break
			}
			err = see(&full, rest[:h.Size])
			next, rest = h.LastOffset+1, rest[h.Size:]
		}
		next = max(next, c.Next)
	}
	if errors.Is(err, segment.ErrStopScan) {
		return nil
	}
	return err
}
