package replay

import (
	"cmp"
	"errors"
	"math"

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
		// Damage can make the replay fail, or leave a transaction open that has ended. In both cases we verify the batches, and note the damage.
		// Otherwise the log would go offline, or readers of committed records would stop before the damage, and no repair would begin.
		if segment.IsCorruptBatch(err) {
			from = segments[max(0, segments.Floor(from))].BaseOffset
		} else if err != nil || from >= end || p.FirstOpenTransaction() < 0 {
			return err
		}
		known := ps.files.KnownDamage()
		if noteErr := ps.files.FindDamageFromLocked(from); noteErr != nil || ps.files.KnownDamage() == known {
			return cmp.Or(noteErr, err)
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

// scanProducerBatches calls see for the intact batches with a producer id among the offsets [from, to). It notes the bad bytes between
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
