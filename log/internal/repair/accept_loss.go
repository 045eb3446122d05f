package repair

import (
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// AcceptLoss gives up damaged offsets on this replica. They may have held markers of transactions, so it first writes the markers that
// [replica.Log.InspectLosses] has found, here or on another replica. All offsets of the range must be damaged; otherwise the error is
// [ErrRepairOutdated], and nothing has changed. After another error or a crash, the range is still damaged, and the call can be repeated.
func (l *Target) AcceptLoss(lost segment.OffsetRange, markers []LostMarker) error {
	defer l.begin()()
	intact := []segment.OffsetRange{lost}
	for _, d := range l.Files.Damage() {
		intact = segment.WithoutRange(intact, segment.OffsetRange{From: d.From, To: d.To})
	}
	if len(intact) > 0 {
		return ErrRepairOutdated
	}
	aborted, err := l.Host.CollectAborted(l.Files.Segments(), lost.From, lost.To)
	if err != nil {
		return err
	}
	batches := l.markerBatches(markers)
	gaps := []segment.OffsetRange{lost}
	for _, m := range markers {
		gaps = segment.WithoutRange(gaps, segment.OffsetRange{From: m.Offset, To: m.Offset + 1})
	}
	// Only a batch moves a reader on. Without one at the end of the log, no consumer would reach that end, and no new replica would get in sync.
	last := lost.To - 1
	if n := len(gaps); lost.To == l.Files.LogEndOffset() && n > 0 && gaps[n-1].To == lost.To {
		batches = l.Files.AppendAsStored(batches, segment.LossBatch(last), last)
		gaps = segment.WithoutRange(gaps, segment.OffsetRange{From: last, To: lost.To})
	}
	// An entry of the transaction index whose marker is lost must go too, or consumers would drop its producer's next transaction.
	if len(batches) == 0 && !hasAbortIn(aborted, lost) {
		return l.Files.MarkAccepted(lost, gaps)
	}
	if err := l.replaceLost(lost, batches); err != nil {
		return err
	}
	l.Files.AllowRepairedGaps(lost.From, lost.To)
	return l.Files.MarkAccepted(lost, gaps)
}

func (l *Target) markerBatches(markers []LostMarker) (batches []byte) {
	for _, m := range markers {
		batch := protocol.AppendEndTxnBatch(nil, m.ProducerID, m.ProducerEpoch, m.TimestampMs,
			protocol.EndTxnMarker{Commit: m.Outcome == Committed, CoordinatorEpoch: m.CoordinatorEpoch})
		batches = l.Files.AppendAsStored(batches, batch, m.Offset)
	}
	return batches
}

// replaceLost installs batches as a repair installs its copy. The range stays on the list of damage.
func (l *Target) replaceLost(lost segment.OffsetRange, batches []byte) error {
	r, err := l.NewReplacement(lost, nil)
	if err != nil {
		return err
	}
	defer r.Discard()
	if err := r.Add(&Copy{Has: lost, Batches: batches, Next: lost.To}, lost.To, false); err != nil {
		return err
	}
	if err := r.RewriteSegments(); err != nil {
		return err
	}
	_, err = r.correctProducers(true)
	return err
}
