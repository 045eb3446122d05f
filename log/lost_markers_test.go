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

// Producer 7 commits offset 1 at offset 2, which is lost, and aborts its next transaction. The transaction of producer 6 spans both.
func TestLostCommitBeforeAnAbort(t *testing.T) {
	var batches [][]byte
	for offset, b := range []struct {
		producer int64
		sequence int32
		marker   string
	}{{6, 0, ""}, {7, 0, ""}, {7, 0, Committed}, {7, 1, ""}, {7, 0, Aborted}, {6, 0, Aborted}} {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Transactional: true,
			Producer: &protocol.Producer{ID: b.producer, BaseSequence: b.sequence}}, protocol.Record{Value: []byte("value")})
		noError(t, err)
		if b.marker != "" {
			batch = protocol.AppendEndTxnBatch(nil, b.producer, 0, 1000, protocol.EndTxnMarker{Commit: b.marker == Committed})
		}
		protocol.SetBatchOffset(batch, int64(offset), 0)
		batches = append(batches, batch)
	}
	source := newRepairedReplica(t, false, batches...)
	for name, c := range map[string]struct {
		repaired int64 // the offset of further damage; without one, the transaction index is lost
		want     string
	}{
		"a repair of the next batch keeps the index":  {3, Committed},
		"a repair of a listed abort keeps the index":  {5, Committed},
		"a rebuilt index has joined the transactions": {0, UnknownOutcome},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRepairedReplica(t, false)
			mustClose(t, managerOf(r.Log))
			r.cfg.SegmentSize = 1 << 20
			r.start(r.fsys.disk, "boot-1")
			for _, batch := range batches {
				r.add(batch)
			}
			if c.repaired > 0 {
				r.flip(c.repaired, 70)
			}
			r.flip(2, 70)
			mustClose(t, managerOf(r.Log))
			if c.repaired == 0 {
				r.remove(0, ".txnindex")
			}
			r.start(r.fsys.disk, "boot-1")
			if c.repaired > 0 {
				noError(t, r.repairFrom(source, OffsetRange{From: c.repaired, To: c.repaired + 1}))
			}
			found, err := r.InspectLosses([]OffsetRange{{From: 2, To: 3}})
			noError(t, err)
			if m := found[0].Markers; len(m) != 1 || m[0].ProducerID != 7 || m[0].Outcome != c.want {
				t.Errorf("the markers are %+v", m)
			}
		})
	}
}
