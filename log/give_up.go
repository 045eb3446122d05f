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
	// An entry of the transaction index whose marker is lost must go too, or consumers would drop its producer's next transaction.
	if len(markers) == 0 && !hasAbortIn(aborted, lost) {
		return l.AcceptLoss(lost.From, lost.To)
	}
	if err := l.replaceWithMarkers(lost, markers); err != nil {
		return err
	}
	gaps := []OffsetRange{lost}
	for _, m := range markers {
		gaps = withoutRange(gaps, OffsetRange{m.Offset, m.Offset + 1})
	}
	// The markers and the gaps leave the list of damage in one step, so that a crash cannot leave the range half given up.
	l.allowRepairedGaps(lost.From, lost.To)
	return l.changeDamage(func(list damageList) damageList {
		accepted := slices.Concat(list.Accepted, gaps)
		slices.SortFunc(accepted, func(a, b OffsetRange) int { return cmp.Compare(a.From, b.From) })
		return damageList{Damaged: withoutDamage(list.Damaged, lost), Accepted: accepted}
	})
}

// replaceWithMarkers installs the markers as a repair installs its copy. The range stays on the list of damage.
func (l *Log) replaceWithMarkers(lost OffsetRange, markers []LostMarker) error {
	var batches []byte
	for _, m := range markers {
		batch := protocol.AppendEndTxnBatch(nil, m.ProducerID, m.ProducerEpoch, m.TimestampMs,
			protocol.EndTxnMarker{Commit: m.Outcome == Committed, CoordinatorEpoch: m.CoordinatorEpoch})
		protocol.SetBatchOffset(batch, m.Offset, l.EpochForOffset(m.Offset))
		if cipher := l.Config().Cipher; cipher != nil {
			batch = protocol.AppendSealed(nil, batch, l.partition.Partition, cipher)
		}
		batches = append(batches, batch...)
	}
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
