package repair

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// AcceptLoss gives up damaged offsets on this replica. They may have held markers of transactions, so it first writes the markers that
// [Target.InspectLosses] has found, here or on another replica. All offsets of the range must be damaged; otherwise the error is
// [ErrRepairOutdated], and nothing has changed. After another error or a crash, the range is still damaged, and the call can be repeated.
func (l *Target) AcceptLoss(lost segment.OffsetRange, markers []LostMarker) error {
	defer l.begin()()
	if intact := segment.SubtractDamage([]segment.Damage{{From: lost.From, To: lost.To}}, l.Files.Damage()); len(intact) > 0 {
		return ErrRepairOutdated
	}
	aborted, err := l.Host.CollectAborted(l.Files.Segments(), lost.From, lost.To)
	if err != nil {
		return err
	}
	var batches []byte
	gaps := []segment.OffsetRange{lost}
	for _, m := range markers {
		batch := protocol.AppendEndTxnBatch(nil, m.ProducerID, m.ProducerEpoch, m.TimestampMs,
			protocol.EndTxnMarker{Commit: m.Outcome == Committed, CoordinatorEpoch: m.CoordinatorEpoch})
		batches = l.Files.AppendAsStored(batches, batch, m.Offset)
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

// Lost offsets may have held the marker of a transaction whose records are still in the log. Without that marker, all that reads the
// log would join the transaction with its producer's next one: a new replica would show aborted records as committed, or keep the
// transaction open for ever, and compaction would delete committed records. So [Target.AcceptLoss] writes such markers again. This file finds
// them. The transaction index has the aborts, and a transaction that has ended and is not in that index was committed.

// The values of LostMarker.Outcome. A transaction with an unknown outcome gets an abort marker, because no consumer may get aborted records.
const (
	Committed      = "commit"
	Aborted        = "abort"
	UnknownOutcome = "unknown"
)

// LostMarker is a marker that takes the place of a lost one.
type LostMarker struct {
	Offset           int64
	Outcome          string
	FirstOffset      int64 // of the transaction
	ProducerID       int64
	ProducerEpoch    int16
	CoordinatorEpoch int32
	TimestampMs      int64
}

// LostRange is damaged offsets, with what else their loss would mean.
type LostRange struct {
	segment.OffsetRange
	// MayHoldMarker is true if a transaction is open where the range begins, or was aborted in it.
	MayHoldMarker bool
	Markers       []LostMarker // by offset
}

// ErrTooManyMarkers says that more transactions may have ended in some lost offsets than there are offsets for their markers.
var ErrTooManyMarkers = errors.New("it is not known which transactions have ended there")

// interruptedTxn is a transaction that is open where lost offsets begin.
type interruptedTxn struct {
	marker    LostMarker // without Offset and Outcome
	lastBatch int64      // the last offset of its last batch before the loss
	sequel    txnSequel
	sequelAt  int64 // the offset of the producer's next intact marker, or 0
	goesOn    bool  // the producer has a batch between the loss and that marker
}

// txnSequel is what the log shows of an interrupted transaction after the lost offsets.
type txnSequel int

const (
	staysOpen       txnSequel = iota // up to the end of the log
	meetsCommit                      // the producer's next marker commits, or compaction has emptied it
	meetsAbort                       // the producer's next marker aborts
	endsWithoutSign                  // a later producer state has it ended, but the log has no marker up to there
)

// lossDoubts says what a start may have rebuilt without the lost batches.
type lossDoubts struct{ index, producers bool }

// outcomeOf returns the outcome of the marker that an interrupted transaction needs among the lost offsets, or "" if it needs none.
// abortedAt is the offset of its marker according to the transaction index, or -1.
func outcomeOf(sequel txnSequel, abortedAt int64, lost segment.OffsetRange, doubts lossDoubts) string {
	switch {
	case abortedAt >= lost.From && abortedAt < lost.To:
		return Aborted
	case abortedAt >= 0:
		return ""
	case doubts.index, sequel == staysOpen && doubts.producers:
		return UnknownOutcome
	case sequel == meetsAbort, sequel == endsWithoutSign: // that abort is of a later transaction, or the index would have this one
		return Committed
	}
	return ""
}

// InspectLosses finds the markers for damaged ranges, which must be in the order of their offsets. For each range, it reads the batch
// headers of about one segment. It changes nothing, except that it lists further damage that it meets. The error is then a [segment.DamageError].
func (l *Target) InspectLosses(ranges []segment.OffsetRange) (all []LostRange, _ error) {
	type txnID struct{ producerID, lastBatch int64 }
	// A transaction can be interrupted by several ranges. Its marker goes into the first one that has a free offset.
	hasMarker := map[txnID]bool{}
	lastPlaced := map[int64]int64{} // the offset of each producer's last new marker
	for _, lost := range ranges {
		txns, err := l.txnsOpenAt(lost.From, lastPlaced)
		if err == nil {
			err = l.findSequels(txns, lost.To)
		}
		if err != nil {
			return nil, cmp.Or(l.findNewDamage(lost.From), err)
		}
		// The index is read last. An open transaction can be aborted at any time, and would otherwise seem committed.
		from, to := lost.From, lost.To
		for _, t := range txns {
			from, to = min(from, t.lastBatch), max(to, t.sequelAt)
		}
		aborted, err := l.Host.CollectAborted(l.Files.Segments().From(from), from, to)
		if err != nil {
			return nil, err
		}
		r := LostRange{OffsetRange: lost, MayHoldMarker: len(txns) > 0 || hasAbortIn(aborted, lost)}
		doubts := l.doubtsOf(lost)
		var unplaced, joined []*interruptedTxn
		for _, id := range slices.Sorted(maps.Keys(txns)) {
			t := txns[id]
			if slices.ContainsFunc(aborted, func(a index.AbortedTxn) bool {
				return a.ProducerID == id && lost.To <= a.LastOffset && a.LastOffset < t.sequelAt
			}) {
				t.sequel = meetsAbort // that marker is lost too, and will be written again
			}
			t.marker.Offset = abortOffsetOf(aborted, id, t.lastBatch)
			t.marker.Outcome = outcomeOf(t.sequel, t.marker.Offset, lost, doubts)
			switch {
			case t.marker.Outcome == Aborted:
				r.Markers = append(r.Markers, t.marker)
			case hasMarker[txnID{id, t.lastBatch}]:
			case t.marker.Outcome != "":
				unplaced = append(unplaced, t)
			case doubts.index && t.marker.Offset >= lost.To && (t.goesOn || lost.To-lost.From > 1):
				// A rebuilt index may have joined a committed transaction with the next one. It counts as aborted with or without a marker,
				// but the marker tells the operator, and lets a replica that knows the outcome decide.
				t.marker.Outcome, joined = UnknownOutcome, append(joined, t)
			}
		}
		offset := lost.From
		for i, t := range append(unplaced, joined...) {
			for slices.ContainsFunc(r.Markers, func(m LostMarker) bool { return m.Offset == offset }) {
				offset++
			}
			hasMarker[txnID{t.marker.ProducerID, t.lastBatch}] = offset < lost.To || i >= len(unplaced)
			if offset < lost.To {
				t.marker.Offset = offset
				r.Markers = append(r.Markers, t.marker)
			}
		}
		slices.SortFunc(r.Markers, func(a, b LostMarker) int { return cmp.Compare(a.Offset, b.Offset) })
		for _, m := range r.Markers {
			lastPlaced[m.ProducerID] = m.Offset
		}
		all = append(all, r)
	}
	if slices.Contains(slices.Collect(maps.Values(hasMarker)), false) {
		return nil, ErrTooManyMarkers
	}
	return all, nil
}

// findNewDamage verifies the log from the segment of an offset on, up to the end of the first segment with damage that was not known.
// It returns that damage, which is then listed, or nil.
func (l *Target) findNewDamage(offset int64) (found error) {
	known := l.Files.Damage()
	segments, end, _ := l.Files.SegmentsAndEnd()
	for from := segments.From(offset)[0].BaseOffset; from < end; {
		err := l.Host.Verify(from, end)
		damage, isDamaged := errors.AsType[*segment.DamageError](err)
		if !isDamaged {
			break
		}
		if found == nil && len(segment.SubtractDamage([]segment.Damage{damage.Damage}, known)) > 0 {
			found = damage
			if next := segments.Floor(damage.From) + 1; next < len(segments) {
				end = segments[next].BaseOffset
			}
		}
		from = damage.To
	}
	return found
}

func hasAbortIn(aborted []index.AbortedTxn, r segment.OffsetRange) bool {
	return slices.ContainsFunc(aborted, func(t index.AbortedTxn) bool { return r.From <= t.LastOffset && t.LastOffset < r.To })
}

// abortOffsetOf returns the offset of the marker that has aborted a producer's batch, or -1.
func abortOffsetOf(aborted []index.AbortedTxn, producerID, batch int64) int64 {
	for _, t := range aborted {
		if t.ProducerID == producerID && t.FirstOffset <= batch && batch < t.LastOffset {
			return t.LastOffset
		}
	}
	return -1
}

func (l *Target) doubtsOf(lost segment.OffsetRange) (doubts lossDoubts) {
	for _, d := range l.Files.Damage() {
		if d.From < lost.To && lost.From < d.To {
			doubts.index = doubts.index || d.HidesAborts()
			doubts.producers = doubts.producers || !d.Found.After(l.Files.RunningSince)
		}
	}
	return doubts
}

// txnsOpenAt returns the transactions that have a batch below an offset, and no marker between that batch and the offset. The keys are
// producer ids. lastPlaced has the offsets of markers that are yet to be written.
func (l *Target) txnsOpenAt(offset int64, lastPlaced map[int64]int64) (map[int64]*interruptedTxn, error) {
	segments, open := l.Files.Segments(), map[int64]*interruptedTxn{}
	from := segments[0].BaseOffset
	for _, s := range slices.Backward(segments[:segments.Floor(offset)+1]) {
		entries, err := l.Producers.NewState().ReadSnapshot(s.BaseOffset)
		if err != nil {
			continue
		}
		from = s.BaseOffset
		for _, e := range entries {
			if e.TxnFirstOffset < 0 {
				continue
			}
			// Compaction may have removed the whole transaction since, with its marker.
			last := max(e.LastOffset, e.TxnFirstOffset)
			if isLeft, err := l.Producers.MayHaveBatchOf(e.ProducerID, e.TxnFirstOffset, last+1); isLeft || err != nil || last < segments[0].BaseOffset {
				open[e.ProducerID] = &interruptedTxn{lastBatch: last, marker: LostMarker{FirstOffset: e.TxnFirstOffset, ProducerID: e.ProducerID,
					ProducerEpoch: e.ProducerEpoch, TimestampMs: e.Timestamp}}
			}
		}
		break
	}
	err := l.Files.ScanAroundHoles(segments, from, offset, func(_ *segment.Segment, scan *segment.Scanner) error {
		switch h := &scan.Batch; {
		case scan.Header.Magic < 2 || !h.IsTransactional():
		case h.IsControl():
			delete(open, h.ProducerID)
		case h.RecordCount > 0:
			if t, placed := open[h.ProducerID], lastPlaced[h.ProducerID]; t != nil && t.lastBatch < placed && placed < h.BaseOffset {
				delete(open, h.ProducerID)
			}
			t := cmp.Or(open[h.ProducerID], &interruptedTxn{marker: LostMarker{FirstOffset: h.BaseOffset, ProducerID: h.ProducerID}})
			t.lastBatch, t.marker.ProducerEpoch, t.marker.TimestampMs = h.LastOffset(), h.ProducerEpoch, h.MaxTimestamp
			open[h.ProducerID] = t
		}
		return nil
	})
	return open, err
}

// findSequels reads the log from an offset on, until it has seen each transaction end. It also gives the markers their epochs.
func (l *Target) findSequels(txns map[int64]*interruptedTxn, from int64) error {
	// The live state is taken before the end of the log, so the scan covers each marker that it reflects.
	live := map[int64]int64{}
	for _, p := range l.Producers.ActiveProducers() {
		live[p.ProducerID] = p.TxnStartOffset
		if t := txns[p.ProducerID]; t != nil {
			// The lost marker may have raised the epoch, and the new one must not lower it again.
			t.marker.ProducerEpoch, t.marker.CoordinatorEpoch = max(t.marker.ProducerEpoch, p.ProducerEpoch), max(p.CoordinatorEpoch, 0)
		}
	}
	if err := l.Files.Err(); err != nil {
		return err
	}
	segments, end, _ := l.Files.SegmentsAndEnd()
	left := maps.Clone(txns)
	endAllBut := func(firstOffsets map[int64]int64) {
		for id, t := range left {
			if first, isKnown := firstOffsets[id]; !isKnown || first < 0 || first > t.lastBatch {
				t.sequel = endsWithoutSign
				delete(left, id)
			}
		}
	}
	var buf []byte
	see := func(_ *segment.Segment, scan *segment.Scanner) error {
		h := &scan.Batch
		t := left[h.ProducerID]
		if scan.Header.Magic < 2 || t == nil {
			return nil
		} else if !h.IsControl() {
			t.goesOn = true
			return nil
		}
		delete(left, h.ProducerID)
		t.sequel, t.sequelAt = meetsCommit, h.BaseOffset
		batch, err := scan.BatchBytes(&buf)
		if err == nil {
			err = protocol.CheckCRC(batch)
		}
		if err != nil || h.RecordCount <= 0 {
			return err
		}
		kind, err := producer.ParseControlType(h, batch)
		if kind == protocol.ControlAbort {
			t.sequel = meetsAbort
		}
		return err
	}
	for _, s := range segments {
		if s.BaseOffset < from || len(left) == 0 {
			continue
		}
		if err := l.Files.ScanAroundHoles(segments, from, s.BaseOffset, see); err != nil {
			return fmt.Errorf("read from offset %d on: %w", from, err)
		}
		from = s.BaseOffset
		if entries, err := l.Producers.NewState().ReadSnapshot(from); err == nil {
			firstOffsets := map[int64]int64{}
			for _, e := range entries {
				firstOffsets[e.ProducerID] = e.TxnFirstOffset
			}
			endAllBut(firstOffsets)
		}
	}
	if len(left) == 0 {
		return nil
	}
	if err := l.Files.ScanAroundHoles(segments, from, end, see); err != nil {
		return fmt.Errorf("read from offset %d on: %w", from, err)
	}
	endAllBut(live)
	return nil
}
