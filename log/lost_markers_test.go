package log

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Three transactions have one record each, and the markers of the first two are damaged. Only the first damage is known.
func TestTwoLostMarkersOfOneProducer(t *testing.T) {
	for _, outcomes := range [][]string{{Aborted, Committed, Aborted}, {Committed, Aborted, Committed}} {
		r := newRepairedReplica(t, false)
		mustClose(t, managerOf(r.Log))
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
		noError(t, filesOf(r.Log).ClearDamage(3, 4))
		r.flip(1, 70)
		if _, err := r.InspectLosses([]OffsetRange{{From: 1, To: 2}}); !errors.Is(err, ErrDamaged) || len(r.Damage()) != 2 {
			t.Fatalf("the error is %v, and the damage %v", err, r.Damage())
		}
		found, err := r.InspectLosses([]OffsetRange{{From: 1, To: 2}, {From: 3, To: 4}})
		noError(t, err)
		for i, lost := range found {
			if m := lost.Markers; len(m) != 1 || m[0].Outcome != outcomes[i] || m[0].FirstOffset != int64(2*i) {
				t.Fatalf("%v: transaction %d gets the markers %+v", outcomes, i, m)
			}
			noError(t, r.AcceptLoss(lost.OffsetRange, lost.Markers))
			if ended := managerOf(r.Log).DamageHistory().Ended; !ended[len(ended)-1].IsGivenUp {
				t.Errorf("the history is %+v", ended)
			}
		}
	}
}
