package log

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestOutcomeOfAnInterruptedTransaction(t *testing.T) {
	lost := OffsetRange{10, 20}
	for name, c := range map[string]struct {
		sequel    txnSequel
		abortedAt int64
		doubts    lossDoubts
		want      string
	}{
		"its abort is lost":                       {meetsCommit, 19, lossDoubts{}, Aborted},
		"an index that has it is believed":        {staysOpen, 10, lossDoubts{index: true, producers: true}, Aborted},
		"it is aborted after the loss":            {meetsAbort, 20, lossDoubts{}, ""},
		"it was aborted in an earlier loss":       {endsWithoutSign, 9, lossDoubts{}, ""},
		"a later commit covers it":                {meetsCommit, -1, lossDoubts{producers: true}, ""},
		"a later abort would cover it":            {meetsAbort, -1, lossDoubts{}, Committed},
		"its producer has not come back":          {endsWithoutSign, -1, lossDoubts{producers: true}, Committed},
		"it is still open":                        {staysOpen, -1, lossDoubts{}, ""},
		"a start may have missed its marker":      {staysOpen, -1, lossDoubts{producers: true}, UnknownOutcome},
		"the index may lack it, before a commit":  {meetsCommit, -1, lossDoubts{index: true}, UnknownOutcome},
		"the index may lack it, and it has ended": {endsWithoutSign, -1, lossDoubts{index: true}, UnknownOutcome},
	} {
		if got := outcomeOf(c.sequel, c.abortedAt, lost, c.doubts); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Three transactions have one record each, and the markers of the first two are damaged. Only the first damage is known.
func TestTwoLostMarkersOfOneProducer(t *testing.T) {
	for _, outcomes := range [][]string{{Aborted, Committed, Aborted}, {Committed, Aborted, Committed}} {
		r := newRepairedReplica(t, false)
		mustClose(t, r.manager)
		r.cfg.SegmentSize = 1 << 20
		r.start(r.fsys.disk, "boot-1")
		for i, outcome := range outcomes {
			batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: int64(2 * i), Transactional: true,
				Producer: &protocol.Producer{ID: 7, BaseSequence: int32(i)}}, protocol.Record{Value: []byte("value")})
			noError(t, err)
			marker := protocol.AppendEndTxnBatch(nil, 7, 0, 1000, protocol.EndTxnMarker{Commit: outcome == Committed})
			protocol.SetBatchOffset(marker, int64(2*i+1), 0)
			r.add(batch)
			r.add(marker)
		}
		r.flip(3, 70)
		noError(t, r.clearDamage(3, 4))
		r.flip(1, 70)
		if _, err := r.InspectLosses([]OffsetRange{{1, 2}}); !errors.Is(err, ErrDamaged) || len(r.Damage()) != 2 {
			t.Fatalf("the error is %v, and the damage %v", err, r.Damage())
		}
		found, err := r.InspectLosses([]OffsetRange{{1, 2}, {3, 4}})
		noError(t, err)
		for i, lost := range found {
			if m := lost.Markers; len(m) != 1 || m[0].Outcome != outcomes[i] || m[0].FirstOffset != int64(2*i) {
				t.Fatalf("%v: transaction %d gets the markers %+v", outcomes, i, m)
			}
			noError(t, r.GiveUp(lost.OffsetRange, lost.Markers))
			if ended := r.manager.DamageHistory().Ended; !ended[len(ended)-1].IsGivenUp {
				t.Errorf("the history is %+v", ended)
			}
		}
	}
}
