package log

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

func withoutBatches(all [][]byte, indexes ...int) (rest [][]byte) {
	for i, b := range all {
		if !slices.Contains(indexes, i) {
			rest = append(rest, b)
		}
	}
	return rest
}

func (r *repairedReplica) reader() CopyReader {
	return func(wanted OffsetRange) (Copy, error) { return r.ReadCopy(wanted, 200) }
}

// compactAway replaces the batch at an offset with a gap, and drops the entry of its abort, as two passes of the cleaner do. The producer
// snapshots keep the transaction.
func (r *repairedReplica) compactAway(offset, marker int64) {
	r.t.Helper()
	replaced, err := replica.RepairTarget(r.Log).NewReplacement(OffsetRange{From: offset, To: offset + 1}, nil)
	noError(r.t, err)
	defer replaced.Discard()
	noError(r.t, replaced.Add(&Copy{Next: offset + 1}, offset+1, false))
	noError(r.t, replaced.RewriteSegments())
	noError(r.t, filesOf(r.Log).ClearDamage(offset, offset+1))
	filesOf(r.Log).Mu.Lock()
	defer filesOf(r.Log).Mu.Unlock()
	segments := filesOf(r.Log).Segments()
	noError(r.t, filesOf(r.Log).ReplaceTxnIndexLocked(segments[segments.Floor(marker)], nil))
}

// abortedFarFromTheEnd has an aborted transaction at offset 3, whose marker at offset 12 is two segments later.
func abortedFarFromTheEnd(t *testing.T) (source, r *repairedReplica) {
	var all [][]byte
	for offset := range int64(16) {
		all = append(all, keyedAt(t, offset, 0, fmt.Sprint("key-", offset), "value"))
	}
	all[3], all[12] = transactionalBatch(t, 3, 7, 0), inEpochZero(markerAt(12, 7, false))
	source, r = newRepairedReplica(t, true, all...), newRepairedReplica(t, true, all...)
	r.add(keyedAt(t, 16, 0, "large", strings.Repeat(".", replay.RecallSizeAfterCrash)))
	r.compactAway(3, 12)
	r.zero(2, OffsetRange{From: 2, To: 4})
	return source, r
}

func (r *repairedReplica) wantAbortOfOffsetThree() {
	r.t.Helper()
	if got, err := r.AbortedTxnsIn(3, 4); err != nil || len(got) != 1 || got[0].FirstOffset != 3 || got[0].LastOffset != 12 || len(r.Damage()) > 0 {
		r.t.Errorf("the aborted transactions are %+v, with the damage %v: %v", got, r.Damage(), err)
	}
}

func TestRepairIndexesAnAbortedBatchThatCompactionHadRemoved(t *testing.T) {
	t.Run("alone", func(t *testing.T) {
		source, r := abortedFarFromTheEnd(t)
		noError(t, r.repairFrom(source, OffsetRange{From: 2, To: 4}))
		r.wantAbortOfOffsetThree()
	})
	t.Run("after other damage", func(t *testing.T) {
		source, r := abortedFarFromTheEnd(t)
		r.flip(0, 70)
		noError(t, r.repairFrom(source, OffsetRange{From: 2, To: 4}))
		noError(t, r.repairFrom(source, OffsetRange{From: 0, To: 1}))
		r.wantAbortOfOffsetThree()
	})
	for _, isLost := range []bool{false, true} {
		t.Run(fmt.Sprint("before other damage, which is lost: ", isLost), func(t *testing.T) {
			source, r := abortedFarFromTheEnd(t)
			r.flip(7, 70)
			if err := r.repairFrom(source, OffsetRange{From: 2, To: 4}); !errors.Is(err, ErrTxnUndecided) || r.Damage()[0].From != 3 {
				t.Fatalf("%v, with the damage %v", err, r.Damage())
			}
			if isLost {
				noError(t, markAccepted(r.Log, 7, 8))
			} else {
				noError(t, r.repairFrom(source, OffsetRange{From: 7, To: 8}))
			}
			noError(t, r.repairFrom(source, OffsetRange{From: 3, To: 4}))
			r.wantAbortOfOffsetThree()
		})
	}
	t.Run("a crash before the replay", func(t *testing.T) {
		source, r := abortedFarFromTheEnd(t)
		replaced, err := replica.RepairTarget(r.Log).NewReplacement(OffsetRange{From: 2, To: 4}, source.reader())
		noError(t, err)
		noError(t, replaced.CopyUpTo(4, false))
		noError(t, replaced.RewriteSegments())
		r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
		noError(t, replica.RepairTarget(r.Log).ReleaseIntact(OffsetRange{From: 2, To: 4}))
		r.wantAbortOfOffsetThree()
	})
}

// The source has removed the aborted transaction and its marker. The marker in its copy commits the producer's next transaction.
func TestRepairDoesNotTakeALaterMarkerForTheOneThatIsGone(t *testing.T) {
	all := [][]byte{keyedAt(t, 0, 0, "a", "1"), transactionalBatch(t, 1, 7, 0), inEpochZero(markerAt(2, 7, false)),
		transactionalBatch(t, 3, 7, 1), inEpochZero(markerAt(4, 7, true)), keyedAt(t, 5, 0, "b", "1")}
	source, r := newRepairedReplica(t, true, withoutBatches(all, 1, 2)...), newRepairedReplica(t, true, all...)
	diskOf(source.Log).SetBounds(CompactionBounds{CleanBelow: 5, RemovedBelow: 5})
	diskOf(r.Log).SetBounds(CompactionBounds{CleanBelow: 5})
	r.zero(2, OffsetRange{From: 2, To: 5})
	noError(t, r.repairFrom(source, OffsetRange{From: 2, To: 5}))
	r.want(withoutBatches(all, 1, 2)...)
}

// cleanedBatch has three offsets, of which the first has lost its record and the last has a tombstone.
func cleanedBatch(t *testing.T, base, horizonMs int64) []byte {
	var b protocol.BatchBuilder
	b.Reset(nil, protocol.BatchOptions{BaseOffset: base, DeleteHorizonMs: horizonMs})
	noError(t, b.AppendWalked(base+1, &protocol.Record{Key: fmt.Append(nil, "user-", base), Value: []byte("name"), Timestamp: 1000}))
	noError(t, b.AppendWalked(base+2, &protocol.Record{Key: fmt.Append(nil, "gone-", base), Timestamp: 1000}))
	batch, err := b.Finish()
	noError(t, err)
	return batch
}

// A log from Apache Kafka has no bounds, and each of its replicas has delete horizons of its own.
func TestReplicasWithoutBoundsRepairEachOther(t *testing.T) {
	for name, c := range map[string]struct {
		cleanBelow int64
		damage     func(r *repairedReplica, base int64)
	}{
		"zeros, with the cleaner's checkpoint": {18, func(r *repairedReplica, base int64) { r.zero(base, OffsetRange{From: base, To: base + 3}) }},
		"a flipped bit, without it": {0, func(r *repairedReplica, base int64) {
			r.change(base, OffsetRange{From: base, To: base + 3}, func(f File, pos int64) { f.WriteAt([]byte{0xff}, pos+70) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var replicas [2]*repairedReplica
			for i := range replicas {
				replicas[i] = newRepairedReplica(t, true)
				for base := int64(0); base < 18; base += 3 {
					replicas[i].add(cleanedBatch(t, base, 5000+int64(i)))
				}
				replicas[i].add(keyedAt(t, 18, 0, "last", "name"))
				diskOf(replicas[i].Log).SetBounds(CompactionBounds{CleanBelow: c.cleanBelow, RemovedBelow: 19})
				c.damage(replicas[i], 3+9*int64(i))
			}
			for i, r := range replicas {
				base := 3 + 9*int64(i)
				noError(t, r.repairFrom(replicas[1-i], OffsetRange{From: base, To: base + 3}))
				if !bytes.Contains(r.stored(), cleanedBatch(t, base, 5001-int64(i))) || len(r.Damage()) > 0 {
					t.Errorf("replica %d lacks the copy, and has the damage %v", i, r.Damage())
				}
			}
		})
	}
}

// One cleaner has removed values with their tombstones, and a transaction with its marker. The other has not begun. Each replica needs the
// other one where that is damaged.
func TestLastResortBringsNoRemovedRecordBack(t *testing.T) {
	all := [][]byte{keyedAt(t, 0, 0, "x", "1"), keyedAt(t, 1, 0, "a", "1"), keyedAt(t, 2, 0, "b", "1"), transactionalBatch(t, 3, 7, 0),
		keyedAt(t, 4, 0, "y", "1"), keyedAt(t, 5, 0, "z", "1"), inEpochZero(markerAt(6, 7, false)), keyedAt(t, 7, 0, "u", "1"),
		keyedAt(t, 8, 0, "b", ""), keyedAt(t, 9, 0, "v", "1"), keyedAt(t, 10, 0, "a", ""), keyedAt(t, 11, 0, "w", "1")}
	swept := withoutBatches(all, 1, 2, 3, 6, 8, 10)
	ahead, behind, third := newRepairedReplica(t, true, swept...), newRepairedReplica(t, true, all...), newRepairedReplica(t, true, all...)
	diskOf(ahead.Log).SetBounds(CompactionBounds{CleanBelow: 11, RemovedBelow: 12})
	ahead.zero(4, OffsetRange{From: 1, To: 5})
	behind.zero(8, OffsetRange{From: 8, To: 9})
	third.zero(10, OffsetRange{From: 10, To: 11})
	for _, err := range []error{ahead.repairFrom(behind, OffsetRange{From: 1, To: 5}), behind.repairFrom(ahead, OffsetRange{From: 8, To: 9})} {
		if noCopy, _ := errors.AsType[*NoCopyError](err); noCopy == nil || !noCopy.HasRecords || !noCopy.HasLastResort {
			t.Fatalf("the usual repair returns %#v", err)
		}
	}
	noError(t, ahead.RepairAsLastResort(OffsetRange{From: 1, To: 5}, behind.reader(), []CopyReader{third.reader()}))
	ahead.want(swept...)
	noError(t, behind.repairFrom(ahead, OffsetRange{From: 8, To: 9}))
	behind.want(slices.Concat(swept[:4], all[9:])...)
}

func TestLastResortDoesNotGuessTheOutcomeOfATransaction(t *testing.T) {
	all := [][]byte{keyedAt(t, 0, 0, "x", "1"), transactionalBatch(t, 1, 7, 0), keyedAt(t, 2, 0, "y", "1"), keyedAt(t, 3, 0, "z", "1"),
		inEpochZero(markerAt(4, 7, false)), transactionalBatch(t, 5, 7, 1), inEpochZero(markerAt(6, 7, true)), keyedAt(t, 7, 0, "w", "1")}
	for _, isRemoved := range []bool{false, true} {
		own, zeroed := withoutBatches(all, 0), int64(1) // the copy has more than the original bytes
		if isRemoved {
			own, zeroed = withoutBatches(all, 1, 4), 0
		}
		source, r := newRepairedReplica(t, true, all...), newRepairedReplica(t, true, own...)
		diskOf(r.Log).SetBounds(CompactionBounds{CleanBelow: 7, RemovedBelow: 7})
		r.zero(2, OffsetRange{From: 0, To: 3})
		r.zero(zeroed, OffsetRange{From: 0, To: 3})
		source.zero(4, OffsetRange{From: 4, To: 5})
		err := r.RepairAsLastResort(OffsetRange{From: 0, To: 3}, source.reader(), nil)
		if noCopy, _ := errors.AsType[*NoCopyError](err); isRemoved && (noCopy == nil || !noCopy.HasRecords) {
			t.Errorf("without a marker on either replica: %#v", err)
		} else if !isRemoved {
			noError(t, err)
			r.want(all...)
		}
	}
}

func TestWidenedCopyPassesAnAcceptedLoss(t *testing.T) {
	all := [][]byte{keyedAt(t, 0, 0, "x", "1"), keyedAt(t, 1, 0, "y", "1"), keyedAt(t, 2, 0, "z", "1"), keyedAt(t, 3, 0, "a", "1"),
		keyedAt(t, 4, 0, "w", "1"), keyedAt(t, 5, 0, "a", ""), keyedAt(t, 6, 0, "v", "1")}
	source, r := newRepairedReplica(t, true, withoutBatches(all, 3, 5)...), newRepairedReplica(t, true, all...)
	diskOf(source.Log).SetBounds(CompactionBounds{CleanBelow: 6, RemovedBelow: 6})
	for _, each := range []*repairedReplica{source, r} {
		each.flip(1, 65)
		noError(t, markAccepted(each.Log, 1, 2))
	}
	r.zero(5, OffsetRange{From: 5, To: 6})
	noError(t, r.repairFrom(source, OffsetRange{From: 5, To: 6}))
	r.want(withoutBatches(all, 1, 3, 5)...)
}

// Both replicas were copied after the topic's compaction had ended, so neither has bounds.
func TestRepairOfAFormerlyCompactedLog(t *testing.T) {
	plain := plainBatches(t, 14)
	for name, batches := range map[string][][]byte{"several gaps": withoutBatches(plain, 1, 3), "one gap": withoutBatches(plain, 2, 3)} {
		t.Run(name, func(t *testing.T) {
			source, r := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
			lost := OffsetRange{From: 0, To: filesOf(r.Log).Segments()[1].BaseOffset}
			r.change(0, lost, func(f File, _ int64) { f.Truncate(0) })
			err := r.repairFrom(source, lost)
			if name == "one gap" {
				if noCopy, _ := errors.AsType[*NoCopyError](err); noCopy == nil || !noCopy.HasLastResort || noCopy.HasRecords {
					t.Fatalf("before the other sources have responded: %#v", err)
				}
				fetch := func(wanted OffsetRange) (Copy, error) { return CopyOfFetch(wanted, source.stored(), 14), nil }
				if err := r.RepairAsLastResort(lost, fetch, nil); !errors.As(err, new(*NoCopyError)) {
					t.Fatalf("from a source that does not check its files: %v", err)
				}
				err = r.RepairAsLastResort(lost, source.reader(), nil)
			}
			noError(t, err)
			r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
			if repairs := r.readAndRepair(source); repairs > 0 {
				t.Errorf("a reader has found damage %d times", repairs)
			}
			r.want(batches...)
		})
	}
}

func TestLastResortTakesNoGapForABatchThatWasHere(t *testing.T) {
	batches := plainBatches(t, 10)
	source, r := newRepairedReplica(t, false, withoutBatches(batches, 3)...), newRepairedReplica(t, false, batches...)
	r.flip(3, 70)
	if err := r.RepairAsLastResort(OffsetRange{From: 3, To: 4}, source.reader(), nil); !errors.As(err, new(*NoCopyError)) {
		t.Errorf("%v, with the damage %v", err, r.Damage())
	}
}

func TestRepairOffersTheBatchesBehindOneThatApacheKafkaSendsDamaged(t *testing.T) {
	batches := plainBatches(t, 18)
	r := newRepairedReplica(t, false, batches...)
	r.change(5, OffsetRange{From: 5, To: 10}, func(f File, _ int64) { f.Truncate(0) })
	batches[5][70] ^= 1
	err := r.Repair(OffsetRange{From: 5, To: 10}, func(wanted OffsetRange) (Copy, error) {
		return CopyOfFetch(wanted, slices.Concat(batches[wanted.From:]...), 18), nil
	})
	if noCopy, _ := errors.AsType[*NoCopyError](err); noCopy == nil || noCopy.Part != (OffsetRange{From: 6, To: 10}) {
		t.Errorf("the repair returns %#v", err)
	}
}

func TestReplicaThatIsCopiedAgainDoesNotDenyItsOldRecords(t *testing.T) {
	r := newRepairedReplica(t, true, plainBatches(t, 10)...)
	noError(t, managerOf(r.Log).MarkStale(r.Log))
	empty, err := managerOf(r.Log).Create(filesOf(r.Log).Partition, r.TopicID(), r.cfg, "/data")
	noError(t, err)
	if c, err := empty.ReadCopy(OffsetRange{From: 3, To: 4}, 200); err == nil {
		t.Errorf("it responds with %+v", c)
	}
	if _, err := empty.ReadCopy(OffsetRange{From: 10, To: 11}, 200); err != nil {
		t.Errorf("for offsets that it has never had: %v", err)
	}
}
