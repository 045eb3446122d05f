package log

import (
	"cmp"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// GiveUp is [Log.AcceptLoss] for a range that may have held markers of transactions. It first writes the markers that
// [Log.InspectLosses] has found, here or on another replica. All offsets of the range must be damaged; otherwise the error is
// [ErrRepairOutdated], and nothing has changed. After another error or a crash, the range is still damaged, and the call can be repeated.
func (l *Log) GiveUp(lost OffsetRange, markers []LostMarker) error {
	l.repairMu.Lock()
	defer l.repairMu.Unlock()
	defer l.manager.pauseCleaning(l.partition)()
	intact := []OffsetRange{lost}
	for _, d := range l.Damage() {
		intact = withoutRange(intact, OffsetRange{d.From, d.To})
	}
	if len(intact) > 0 {
		return ErrRepairOutdated
	}
	aborted, err := l.collectAborted(*l.segments.Load(), lost.From, lost.To)
	if err != nil {
		return err
	}
	batches := l.markerBatches(markers)
	gaps := []OffsetRange{lost}
	for _, m := range markers {
		gaps = withoutRange(gaps, OffsetRange{m.Offset, m.Offset + 1})
	}
	// Only a batch moves a reader on. Without one at the end of the log, no consumer would reach that end, and no new replica would get in sync.
	last := lost.To - 1
	if n := len(gaps); lost.To == l.LogEndOffset() && n > 0 && gaps[n-1].To == lost.To {
		batches = l.appendAsStored(batches, LossBatch(last), last)
		gaps = withoutRange(gaps, OffsetRange{last, lost.To})
	}
	// An entry of the transaction index whose marker is lost must go too, or consumers would drop its producer's next transaction.
	if len(batches) == 0 && !hasAbortIn(aborted, lost) {
		return l.AcceptLoss(lost.From, lost.To)
	}
	if err := l.replaceLost(lost, batches); err != nil {
		return err
	}
	// The markers and the gaps leave the list of damage in one step, so that a crash cannot leave the range half given up.
	l.allowRepairedGaps(lost.From, lost.To)
	return l.changeDamage(func(list damageList) damageList {
		accepted := slices.Concat(list.Accepted, gaps)
		slices.SortFunc(accepted, func(a, b OffsetRange) int { return cmp.Compare(a.From, b.From) })
		return damageList{Damaged: withoutDamage(list.Damaged, lost), Accepted: accepted, justGivenUp: lost}
	})
}

// LossBatch returns the empty batch that stands for given-up records up to an offset.
func LossBatch(offset int64) []byte {
	batch := protocol.AppendEmptyBatch(nil, &protocol.RecordBatch{Magic: 2, BaseTimestamp: noTimestamp, MaxTimestamp: noTimestamp,
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
	protocol.SetBatchOffset(batch, offset, -1)
	return batch
}

// IsLossBatch reports whether h is the header of a [LossBatch]. A batch that compaction has emptied keeps its highest timestamp.
func IsLossBatch(h *protocol.RecordBatch) bool {
	return h.RecordCount == 0 && h.ProducerID == -1 && h.MaxTimestamp == noTimestamp
}

func (l *Log) markerBatches(markers []LostMarker) (batches []byte) {
	for _, m := range markers {
		batch := protocol.AppendEndTxnBatch(nil, m.ProducerID, m.ProducerEpoch, m.TimestampMs,
			protocol.EndTxnMarker{Commit: m.Outcome == Committed, CoordinatorEpoch: m.CoordinatorEpoch})
		batches = l.appendAsStored(batches, batch, m.Offset)
	}
	return batches
}

// appendAsStored appends batch to dst as the log would have stored it at offset.
func (l *Log) appendAsStored(dst, batch []byte, offset int64) []byte {
	protocol.SetBatchOffset(batch, offset, l.EpochForOffset(offset))
	if cipher := l.Config().Cipher; cipher != nil {
		batch = protocol.AppendSealed(nil, batch, l.partition.Partition, cipher)
	}
	return append(dst, batch...)
}

// replaceLost installs batches as a repair installs its copy. The range stays on the list of damage.
func (l *Log) replaceLost(lost OffsetRange, batches []byte) error {
	r, err := l.newReplacement(lost, nil)
	if err != nil {
		return err
	}
	defer r.discard()
	if err := r.add(&Copy{Has: lost, Batches: batches, Next: lost.To}, lost.To, false); err != nil {
		return err
	}
	if err := r.rewriteSegments(); err != nil {
		return err
	}
	_, err = r.correctProducers(true)
	return err
}
