package replay

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ReloadLocked loads the producer state as of end into p, from the newest snapshot and the batches after it.
func (ps *Producers) ReloadLocked(p *producer.StateManager, end int64) error {
	return ps.ReloadBelowLocked(p, end, math.MaxInt64, RecallSize)
}

// ReloadBelowLocked is like ReloadLocked, with two more parameters. Snapshots at or above the offset `below` are not
// used, so that recovery can force a replay from an earlier offset. recall limits a search for older batches: a snapshot has only each
// producer's last batch, so the batches before it are looked up in the last recall bytes before the snapshot's offset.
//
// The state covers all batches in the segments, even those below the log start offset. If the checkpoint file with the log start offset
// is lost, consumers can read these batches again. The log must then still know their transactions.
func (ps *Producers) ReloadBelowLocked(p *producer.StateManager, end, below, recall int64) error {
	for {
		segments := ps.files.Segments()
		if err := p.TruncateAndReload(segments[0].BaseOffset, end, below, ps.Limit.HistoryLimit()); err != nil {
			return err
		}
		from := p.EndOffset()
		err := ps.completeProducersLocked(p, end, recall)
		// Damage can make the replay fail, or leave a transaction open that has ended. In both cases we verify the batches, and list the damage.
		// Otherwise the log would go offline, or readers of committed records would stop before the damage, and no repair would begin.
		if segment.IsCorruptBatch(err) {
			from = segments[max(0, segments.Floor(from))].BaseOffset
		} else if err != nil || from >= end || p.FirstOpenTransaction() < 0 {
			return err
		}
		known := ps.files.KnownDamage()
		if findErr := ps.files.FindDamageFromLocked(from); findErr != nil || ps.files.KnownDamage() == known {
			return cmp.Or(findErr, err)
		}
	}
}

// completeProducersLocked brings a state that has just been loaded from a snapshot up to the offset end.
func (ps *Producers) completeProducersLocked(p *producer.StateManager, end, recall int64) error {
	if err := p.CloseVanishedTxns(ps.MayHaveBatchOf); err != nil {
		return err
	}
	if err := ps.Recall(p, ps.files.Segments(), p.EndOffset(), recall); err != nil {
		return err
	}
	if err := ps.Replay(p, ps.files.Segments(), p.EndOffset(), end); err != nil {
		return err
	}
	p.SetEndOffset(end)
	if !p.IsEmpty() {
		ps.Seen.Store(true) // a truncation can restore producers that were not known at startup
	}
	return nil
}

// Replay applies the batches between two offsets to the producers' state, as when they were appended. It also
// adds the aborted transactions that the transaction indexes lack, and drops the expired producers that exceed Limit.HistoryLimit.
func (ps *Producers) Replay(p *producer.StateManager, segments segment.List, from, end int64) error {
	const largestControlBatch = 1 << 20 // a marker takes 78 bytes
	var index missingTxnAppender
	var buf []byte
	limit := ps.Limit.HistoryLimit()
	apply := func(s *segment.Segment, h *protocol.RecordBatch, control []byte) error {
		if index.to.segment != s {
			index = missingTxnAppender{to: txnAppender{ps, s}}
		}
		if _, _, err := p.Prepare(producer.OriginReplication, h, control); err != nil {
			return &segment.CorruptBatchError{Path: s.Path(ps.files.Dir(), segment.LogSuffix), Err: err}
		}
		err := p.Commit(h.NextOffset(), &index)
		p.PassHistory(p.EndOffset(), limit)
		return err
	}
	defer ps.markUnreplayed(from, end)
	next := from
	err := ps.files.ScanAroundHoles(segments, from, end, func(s *segment.Segment, scan *segment.Scanner) (err error) {
		// A damaged header would make the state miss a batch, and a retry of that batch would be stored again. A gap is a sign of that.
		if scan.Header.Magic >= 2 && scan.Header.BaseOffset > next {
			return segment.ErrNoBatch
		}
		if err := scan.CheckSmallBatch(); err != nil {
			return err
		}
		if scan.Header.Magic >= 2 && scan.Batch.HasProducerID() {
			var control []byte
			if scan.Batch.IsControl() {
				if scan.Header.Size > largestControlBatch {
					return &segment.CorruptBatchError{Path: scan.Path, Pos: scan.Header.Pos, Err: protocol.ErrBatchLength}
				}
				if control, err = scan.BatchBytes(&buf); err != nil {
					return err
				}
			}
			if err := apply(s, &scan.Batch, control); err != nil {
				return err
			}
		}
		next = scan.Header.LastOffset + 1
		return nil
	})
	if !segment.IsCorruptBatch(err) && (err != nil || next >= end) {
		return err
	}
	// A log that cannot be loaded cannot be repaired either. So the replay goes on behind the damage, and the repair corrects the state.
	return ps.scanProducerBatches(segments, next, end, apply)
}

// scanProducerBatches calls see for the intact batches with a producer id among the offsets [from, to). It lists the bad bytes between
// them as damage. Unlike [segment.Set.ScanRange], it reads and verifies all records.
func (ps *Producers) scanProducerBatches(segments segment.List, from, to int64, see func(*segment.Segment, *protocol.RecordBatch, []byte) error) error {
	for i := max(segments.Floor(from), 0); i < len(segments) && segments[i].BaseOffset < to; i++ {
		s := segments[i]
		walk, err := ps.files.WalkIntactBatches(s, from-1, segment.OffsetRange{})
		if err != nil {
			return err
		}
		for pos, next := walk.Header.Pos, s.BaseOffset; err == nil && next < to; pos, next = walk.Header.End(), walk.Header.LastOffset+1 {
			if !walk.Next() {
				if err = walk.Err; err == nil && pos < walk.Size {
					_ = ps.files.AddBadBytes(s, segment.OffsetRange{From: next, To: walk.EndOffset}) // it is known even if it cannot be stored
				} else if err == nil && !walk.IsActive {
					ps.files.AddShortSegment(s, segment.OffsetRange{From: next, To: walk.EndOffset})
				}
				break
			}
			h := &walk.Header
			if pos < h.Pos {
				_ = ps.files.AddBadBytes(s, segment.OffsetRange{From: next, To: h.BaseOffset})
			}
			full, parseErr := protocol.ParseRecordBatch(walk.Batch)
			if parseErr == nil && h.Magic >= 2 && full.HasProducerID() && h.LastOffset >= from && h.BaseOffset < to {
				err = see(s, &full, walk.Batch)
			}
		}
		walk.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// markUnreplayed is called after the producer state has been loaded from the offsets [from, to), some of which may be damaged.
func (ps *Producers) markUnreplayed(from, to int64) {
	if ps.files.DamageErrorIn(from, to) == nil {
		return
	}
	if before := ps.Unreplayed.Load(); before != nil {
		from, to = min(from, before.From), max(to, before.To)
	}
	ps.Unreplayed.Store(&unreplayedRange{segment.OffsetRange{From: from, To: to}, ps.files.NowMs()})
}

// unreplayedRange is offsets with damage that the producer state has passed when it was loaded.
type unreplayedRange struct {
	segment.OffsetRange
	loadedMs int64
}

// CheckNoRetryOfDamage returns an error that the producer retries, if its batch may be a retry of one that the producer state lacks because
// of damage. Until the repair, such a batch would be stored twice, or would be rejected as out of order. prepareErr is the result of the
// check of its sequence. A batch that was made after the state was loaded is no such retry, so new writes go on.
func (ps *Producers) CheckNoRetryOfDamage(h *protocol.RecordBatch, origin producer.Origin, prepareErr error) error {
	r := ps.Unreplayed.Load()
	if r == nil || origin != producer.OriginClient || !h.HasProducerID() {
		return prepareErr
	}
	mayBeRetry := (prepareErr == nil && h.MaxTimestamp <= r.loadedMs) || errors.Is(prepareErr, protocol.ErrOutOfOrderSequenceNumber)
	if damage := ps.files.DamageErrorIn(r.From, r.To); damage != nil && mayBeRetry {
		return damage
	}
	return prepareErr
}

// How many bytes before a producer snapshot are searched for batches that the snapshot lacks. RecallSize is enough for five
// batches of the usual size from each of a dozen producers. After a crash, every producer sends all its unacknowledged
// batches again, so the search goes further back.
const (
	RecallSize           = 1 << 20
	RecallSizeAfterCrash = 16 << 20
)

// Recall completes the state that has just been loaded from a snapshot. A snapshot has only the last batch of each
// producer, but a producer may send its last five batches again. The other four are read from the end of the log below the
// snapshot's offset, at most size bytes back. A producer whose batches lie further back is left with only its last
// batch, which is all that Apache Kafka restores for any producer.
func (ps *Producers) Recall(p *producer.StateManager, segments segment.List, below, size int64) error {
	err := p.RecallBatches(func(see func(*protocol.RecordBatch)) error { return ps.ScanLastBytes(segments, below, size, see) })
	if !segment.IsCorruptBatch(err) {
		return err
	}
	first := segments.Floor(below - 1)
	for ; first > 0 && size > segments[first].Size.Load(); first-- {
		size -= segments[first].Size.Load()
	}
	defer ps.markUnreplayed(segments[first].BaseOffset, below)
	return p.RecallBatches(func(see func(*protocol.RecordBatch)) error {
		return ps.scanProducerBatches(segments, segments[first].BaseOffset, below, func(_ *segment.Segment, h *protocol.RecordBatch, _ []byte) error {
			see(h)
			return nil
		})
	})
}

// ScanLastBytes calls the callback for each batch in roughly the last size bytes that precede the offset in the argument below.
// It visits the oldest batch first.
func (ps *Producers) ScanLastBytes(segments segment.List, below, size int64, see func(h *protocol.RecordBatch)) error {
	i := segments.Floor(below - 1)
	if i < 0 {
		return nil
	}
	end := segments[i].Size.Load()
	var err error
	if !segments.HasBase(below) {
		if end, err = ps.files.PositionOf(segments[i], below, end, -1); err != nil {
			return err
		}
	}
	type span struct {
		segment    *segment.Segment
		start, end int64
		limit      int64 // the offset at which it ends
	}
	var spans []span
	for limit := below; ; {
		start := max(0, end-size)
		if start > 0 {
			if start, err = ps.indexedPositionAtOrBefore(segments[i], start); err != nil {
				return err
			}
		}
		spans = append(spans, span{segment: segments[i], start: start, end: end, limit: limit})
		size -= end - start
		if size <= 0 || i == 0 {
			break
		}
		end, limit = segments[i-1].Size.Load(), segments[i].BaseOffset
		i--
	}
	for _, s := range slices.Backward(spans) {
		next, err := ps.scanByteRange(s.segment, s.start, s.end, see)
		if err != nil {
			return err
		}
		isShort := next != s.limit && s.limit > ps.files.DenseOffset() && segments.HasBase(s.limit) // or the next segment is missing
		if isShort || ps.files.DamageErrorIn(next, s.limit) != nil {
			return segment.ErrNoBatch
		}
	}
	return nil
}

// indexedPositionAtOrBefore returns a position at or before pos where a batch begins, from the offset index.
func (ps *Producers) indexedPositionAtOrBefore(s *segment.Segment, pos int64) (int64, error) {
	o, err := ps.files.Acquire(s, false)
	if err != nil {
		return 0, err
	}
	defer o.File.Release()
	e, _, err := o.LookupPosition(pos)
	return int64(e.Value), err
}

// scanByteRange returns the offset after the last batch that it has seen.
func (ps *Producers) scanByteRange(s *segment.Segment, start, end int64, see func(h *protocol.RecordBatch)) (next int64, _ error) {
	if start >= end {
		return s.BaseOffset, nil
	}
	scan, err := ps.files.OpenLongScanner(s)
	if err != nil {
		return 0, err
	}
	defer scan.Release()
	scan.Restart(start, end)
	for next = s.BaseOffset; ; next = scan.Header.LastOffset + 1 {
		ok, err := scan.Scan()
		if err != nil || !ok {
			return next, err
		}
		if scan.Header.BaseOffset < next {
			return 0, segment.OffsetConflictError(scan.Path, &scan.Header, "the lowest possible is", next)
		}
		// A repair that has got only some of the lost batches leaves damage without bad bytes. A producer may retry a batch of that damage.
		followsKnownBatch := start == 0 || scan.Header.Pos > start
		if followsKnownBatch && ps.files.DamageErrorIn(next, scan.Header.BaseOffset) != nil {
			return 0, segment.ErrNoBatch
		}
		if err := scan.CheckSmallBatch(); err != nil {
			return 0, err
		}
		if scan.Header.Magic >= 2 {
			see(&scan.Batch)
		}
	}
}

// MayHaveBatchOf reports whether the offsets from from up to end have a batch of a producer, or a damaged batch, which may
// be one.
func (ps *Producers) MayHaveBatchOf(producerID, from, end int64) (bool, error) {
	// If neither compaction nor retention has reached the offset, a batch that is not there is lost, and a repair will bring it back.
	if from >= max(ps.files.DenseOffset(), ps.files.Segments()[0].BaseOffset) || ps.files.DamageErrorIn(from, end) != nil {
		return true, nil
	}
	err := ps.files.ScanRange(ps.files.Segments(), from, end, func(_ *segment.Segment, scan *segment.Scanner) error {
		if scan.Header.Magic >= 2 && scan.Batch.ProducerID == producerID {
			return segment.ErrFound
		}
		return nil
	})
	if errors.Is(err, segment.ErrFound) || segment.IsCorruptBatch(err) {
		return true, nil
	}
	return false, err
}
