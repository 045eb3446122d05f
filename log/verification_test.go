package log

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

// If a transaction ends after its coordinator has confirmed a batch and before the batch is appended, the batch must
// be rejected: it would open a transaction that is never ended.
func TestMarkerVoidsVerifications(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	send := func(v *Verification, epoch int16, sequence int32) error {
		b, err := protocol.AppendBatch(nil, protocol.BatchOptions{
			LeaderEpoch: -1, Producer: &protocol.Producer{ID: 1, Epoch: epoch, BaseSequence: sequence}, Transactional: true,
		}, protocol.Record{Value: []byte("v"), Timestamp: time.Now().UnixMilli()})
		if err != nil {
			t.Fatal(err)
		}
		_, err = appendAsLeader(l, b, AppendOptions{RequestVersion: 11, Verification: v})
		return err
	}
	mark := func(epoch, version int16) error {
		b := protocol.AppendEndTxnBatch(nil, 1, epoch, time.Now().UnixMilli(), protocol.EndTxnMarker{Commit: true})
		_, err := appendAsLeader(l, b, AppendOptions{RequestVersion: 11, Origin: OriginCoordinator, TransactionVersion: version})
		return err
	}
	begin := func(epoch int16, wantOpen bool) *Verification {
		t.Helper()
		v, open, err := l.BeginVerification(1, epoch)
		if err != nil || open != wantOpen {
			t.Fatalf("open %v, %v", open, err)
		}
		return v
	}
	first := begin(0, false)
	if err := send(first, 0, 0); err != nil {
		t.Fatal(err)
	}
	first.End()
	late := begin(0, true)
	if err := mark(0, 0); err != nil {
		t.Fatal(err)
	}
	if err := send(late, 0, 1); !errors.Is(err, protocol.ErrInvalidTxnState) {
		t.Errorf("after the marker: %v", err)
	}
	if err := send(late, 0, 0); !errors.Is(err, protocol.ErrOutOfOrderSequenceNumber) {
		t.Errorf("a batch of the finished transaction: %v", err)
	}
	late.End()
	next := begin(0, false)
	if err := send(next, 0, 1); err != nil {
		t.Error(err)
	}
	next.End()
	if len(*private[[]*Verification](l, "verifications")) != 0 {
		t.Errorf("%d verifications are left", len(*private[[]*Verification](l, "verifications")))
	}

	// Markers of transaction version 2 come with a new epoch, and again with the same one.
	if err := mark(0, 2); !errors.Is(err, protocol.ErrInvalidProducerEpoch) {
		t.Errorf("a marker with the epoch of an open transaction: %v", err)
	}
	for range 2 {
		if err := mark(1, 2); err != nil {
			t.Error(err)
		}
	}
}

// A producer of transaction version 2 begins its next transaction while the marker of the last one is still on its way,
// with the epoch that the marker has too.
func TestMarkerLeavesTheNextTransactionAlone(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	for _, test := range []struct {
		markerEpoch int16
		isVoid      bool
	}{{1, false}, {2, true}} { // the second marker aborts the transaction that has been verified
		v, _, err := l.BeginVerification(1, 1)
		if err != nil {
			t.Fatal(err)
		}
		marker := protocol.AppendEndTxnBatch(nil, 1, test.markerEpoch, time.Now().UnixMilli(), protocol.EndTxnMarker{})
		if _, err := appendAsLeader(l, marker, AppendOptions{RequestVersion: 12, Origin: OriginCoordinator, TransactionVersion: 2}); err != nil {
			t.Fatal(err)
		}
		if isVoid := *private[bool](v, "void"); isVoid != test.isVoid {
			t.Errorf("after a marker of epoch %d, the verification of epoch 1 is void: %v", test.markerEpoch, isVoid)
		}
		v.End()
	}
}

// A partition may have moved to another data directory while the transaction was verified. Its producer sends the batch again.
func TestVerificationOfAMovedLogIsRepeated(t *testing.T) {
	before, l := testLog(t, testManager(t, t.TempDir(), nil), nil), testLog(t, testManager(t, t.TempDir(), nil), nil)
	send := func(from *Log, sequence int32) error {
		t.Helper()
		v, _, err := from.BeginVerification(1, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer v.End()
		_, err = appendAsLeader(l, transactionalBatch(t, 0, 1, sequence), AppendOptions{RequestVersion: 11, Verification: v})
		return err
	}
	if err := send(before, 0); !errors.Is(err, protocol.ErrNotLeaderOrFollower) {
		t.Errorf("after the move: %v", err)
	}
	if err := send(l, 1); err != replica.ErrEarlierBatchMissing {
		t.Errorf("a batch that overtakes it: %v", err)
	}
	for sequence := range int32(2) {
		if err := send(l, sequence); err != nil {
			t.Errorf("in order: %v", err)
		}
	}
}

// One request can name a partition many times, and then ends as many verifications with the log's lock held.
func TestEndOfVerificationMovesAtMostOneOther(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	var begun []*Verification
	for range 100 {
		v, _, err := l.BeginVerification(1, 0)
		if err != nil {
			t.Fatal(err)
		}
		begun = append(begun, v)
	}
	moved := 0
	for n, v := range begun {
		before := slices.Clone(*private[[]*Verification](l, "verifications"))
		v.End()
		v.End() // has no effect
		if len(*private[[]*Verification](l, "verifications")) != len(begun)-n-1 || slices.Contains(*private[[]*Verification](l, "verifications"), v) {
			t.Fatalf("%d verifications are left after %d have ended", len(*private[[]*Verification](l, "verifications")), n+1)
		}
		for i, other := range *private[[]*Verification](l, "verifications") {
			if before[i] != other {
				moved++
			}
		}
	}
	if moved > len(begun) {
		t.Errorf("%d moves for %d verifications", moved, len(begun))
	}
}

// No marker can have a higher epoch than the highest. Apache Kafka's coordinators have given that one to producers (KAFKA-20090).
func TestTransactionWithTheHighestEpochEnds(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &protocol.Producer{ID: 1, Epoch: math.MaxInt16}, Transactional: true},
		protocol.Record{Value: []byte("v"), Timestamp: 1})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := appendAsLeader(l, batch, AppendOptions{RequestVersion: 12}); err != nil {
		t.Fatal(err)
	}
	marker := protocol.AppendEndTxnBatch(nil, 1, math.MaxInt16, 1, protocol.EndTxnMarker{})
	if _, err := appendAsLeader(l, marker, AppendOptions{RequestVersion: 12, Origin: OriginCoordinator, TransactionVersion: 2}); err != nil {
		t.Error(err)
	}
}

// A repair can replace the producer state between the verification of a batch and its append. The transaction is still open then.
func TestRepairMakesAProducerVerifyAgain(t *testing.T) {
	r := newRepairedReplica(t, false, plainBatches(t, 5)...)
	v, _, err := r.BeginVerification(1, 0)
	noError(t, err)
	defer v.End()
	r.zero(4, OffsetRange{From: 4, To: 5})
	noError(t, r.AcceptLoss(OffsetRange{From: 4, To: 5}, nil)) // unlike a repair from a copy, this always replaces the state
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &protocol.Producer{ID: 1}, Transactional: true}, protocol.Record{})
	noError(t, err)
	_, err = appendAsLeader(r.Log, batch, AppendOptions{RequestVersion: 12, Verification: v})
	if !errors.Is(err, protocol.ErrNotEnoughReplicas) {
		t.Errorf("the batch gets %v, want an error that producers retry", err)
	}
}
