package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// These tests damage a log twice, or combine damage with another fault. Each segment has five of plainBatches.

// rewrite changes a segment's file, and tells the log nothing.
func (r *repairedReplica) rewrite(base int64, change func([]byte) []byte) {
	r.t.Helper()
	r.fsys.damage(r.t, r.Dir()+"/"+segment.FileName(base, segment.LogSuffix), change)
}

func (r *repairedReplica) restart() {
	r.t.Helper()
	mustClose(r.t, managerOf(r.Log))
	r.start(r.fsys.disk.AfterKill(), "boot-1")
}

// repairAll repairs the known damage, and then what a reader finds.
func (r *repairedReplica) repairAll(source *repairedReplica) {
	r.t.Helper()
	for try := 0; len(r.Damage()) > 0 && try < 9; try++ {
		holes := holesOf(r.Log)
		if err := r.repairFrom(source, holes[len(holes)-1]); !errors.Is(err, ErrRepairOutdated) {
			noError(r.t, err)
		}
	}
	r.readAndRepair(source)
}

func TestRepairHidesNoLaterLossBesideItsRange(t *testing.T) {
	batches := plainBatches(t, 18)
	source, size := newRepairedReplica(t, false, batches...), len(batches[0])
	for name, damage := range map[string]func(*repairedReplica){
		"short segment":   func(r *repairedReplica) { r.rewrite(5, func(b []byte) []byte { return b[:size] }) },
		"missing segment": func(r *repairedReplica) { r.remove(5, segment.Suffixes...) },
		"short segment that ends with a raised offset": func(r *repairedReplica) {
			r.rewrite(5, func(b []byte) []byte { b[size+7] = 7; return b[:2*size] })
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRepairedReplica(t, false, batches...)
			r.flip(8, 70)
			mustClose(t, managerOf(r.Log))
			damage(r)
			r.start(r.fsys.disk.AfterKill(), "boot-1")
			r.repairAll(source)
			r.want(batches...)
		})
	}
}

func TestBatchWithARaisedOffsetIsNotServedBeforeAnotherOne(t *testing.T) {
	batches := plainBatches(t, 18)
	for _, second := range []uint64{3, 1 << 16} {
		r := newRepairedReplica(t, false, batches...)
		mustClose(t, managerOf(r.Log))
		r.rewrite(0, func(b []byte) []byte {
			binary.BigEndian.PutUint64(b, 1)
			binary.BigEndian.PutUint64(b[len(batches[0]):], second)
			return b
		})
		r.start(r.fsys.disk.AfterKill(), "boot-1")
		if data, err := r.ReadLocal(0, 1, UpToLogEnd, true); !errors.Is(err, ErrDamaged) {
			t.Errorf("before a batch at %d: %+v, %v", second, data, err)
		}
	}
}

// No checksum covers a base offset, so each of the two batches looks intact, and may seem to confirm the other.
func TestTwoWrongBaseOffsetsAreRepaired(t *testing.T) {
	batches := plainBatches(t, 12)
	source, size := newRepairedReplica(t, false, batches...), len(batches[0])
	for _, at := range [][2]int{{0, 1}, {0, 2}, {1, 2}, {2, 3}, {3, 4}} {
		for offsets := range 36 {
			first, second := byte(offsets/6), byte(offsets%6)
			t.Run(fmt.Sprintf("%d is %d, %d is %d", at[0], first, at[1], second), func(t *testing.T) {
				r := newRepairedReplica(t, false, batches...)
				mustClose(t, managerOf(r.Log))
				r.rewrite(0, func(b []byte) []byte {
					b[at[0]*size+7], b[at[1]*size+7] = first, second
					return b
				})
				r.start(r.fsys.disk.AfterKill(), "boot-1")
				r.repairAll(source)
				r.want(batches...)
			})
		}
	}
}

func TestFollowerServesTheGapsOfAFormerlyCompactedLog(t *testing.T) {
	var batches [][]byte
	var offsets []int64
	for i := range int64(14) {
		batches, offsets = append(batches, keyedAt(t, 3*i, 0, "key", "value")), append(offsets, 3*i)
	}
	r := newRepairedReplica(t, false, batches...)
	r.restart()
	if got := readAll(t, r.Log, 1); !slices.Equal(got, offsets) || len(r.Damage()) > 0 {
		t.Errorf("it serves %v, and reports %v", got, r.Damage())
	}
}

func TestShortSegmentIsFoundIfTheCheckpointIsOlderThanTheRoll(t *testing.T) {
	batches := plainBatches(t, 7)
	r := newRepairedReplica(t, false, batches[:5]...)
	noError(t, filesOf(r.Log).DataDir.RecoveryPoints.Store())
	r.add(batches[5])
	r.add(batches[6])
	noError(t, r.Flush())
	r.remove(0, segment.IndexSuffix)
	r.rewrite(0, func(b []byte) []byte { return b[:len(batches[0])] })
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	r.repairAll(newRepairedReplica(t, false, batches...))
	r.want(batches...)
}

func TestMissingSegmentIsFoundAfterAStartThatCouldNotLoadTheLog(t *testing.T) {
	batches := plainBatches(t, 18)
	r := newRepairedReplica(t, false, batches...)
	mustClose(t, managerOf(r.Log))
	r.remove(5, segment.Suffixes...)
	disk, obstacle := r.fsys.disk.AfterKill(), r.Dir()+"/"+segment.FileName(15, segment.TxnIndexSuffix)
	noError(t, disk.MkdirAll(obstacle, os.ModePerm))
	m := testManager(t, "/data", func(o *ManagerOptions) { o.FS, o.BootID, o.Config = faultyOn(disk), "boot-1", r.cfg })
	if len(m.Broken()) != 1 {
		t.Fatalf("broken logs: %v", m.Broken())
	}
	mustClose(t, m)
	noError(t, disk.RemoveAll(obstacle))
	r.start(disk.AfterKill(), "boot-1")
	r.repairAll(newRepairedReplica(t, false, batches...))
	r.want(batches...)
}

func TestRemovedActiveSegmentKeepsItsLogInService(t *testing.T) {
	batches := plainBatches(t, 19)
	for name, use := range map[string]func(*repairedReplica){
		"append": func(r *repairedReplica) { r.add(batches[18]) },
		"truncation": func(r *repairedReplica) {
			_, err := r.TruncateTo(17, repairTestEpoch)
			noError(r.t, err)
			for _, b := range batches[r.LogEndOffset():] {
				r.add(b)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRepairedReplica(t, false, batches[:16]...)
			r.add(batches[16])
			r.add(batches[17])
			filesOf(r.Log).Mu.Lock()
			noError(t, filesOf(r.Log).CloseSegmentLocked(filesOf(r.Log).Segments().Active()))
			filesOf(r.Log).Mu.Unlock()
			r.remove(15, segment.LogSuffix)
			use(r)
			r.repairAll(newRepairedReplica(t, false, batches...))
			r.want(batches...)
		})
	}
}

func TestRetryOfABatchInAShortSegmentIsRecognizedAfterTheRepair(t *testing.T) {
	var all [][]byte
	for i := range int32(7) {
		b := inEpochZero(idempotentBatch(t, 7, i))
		binary.BigEndian.PutUint64(b, uint64(i))
		all = append(all, b)
	}
	source, r := newRepairedReplica(t, false, all...), newRepairedReplica(t, false, all...)
	noError(t, filesOf(r.Log).DataDir.RecoveryPoints.Store())
	r.rewrite(0, func(b []byte) []byte { return b[:3*len(all[0])] })
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	retry := func() (AppendInfo, error) {
		return appendAsLeader(r.Log, idempotentBatch(t, 7, 3), AppendOptions{RequestVersion: 9, LeaderEpoch: repairTestEpoch + 1})
	}
	if info, err := retry(); !errors.Is(err, ErrDamaged) {
		t.Fatalf("before the repair: %+v, %v", info, err)
	}
	r.repairAll(source)
	if info, err := retry(); err != nil || !info.Duplicate || info.FirstOffset != 3 {
		t.Errorf("after the repair: %+v, %v", info, err)
	}
}

func TestBackgroundCheckLeavesDamageToTheRepairThatIsUnderWay(t *testing.T) {
	batches := plainBatches(t, 8)
	source, r := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
	r.change(2, OffsetRange{From: 2, To: 3}, func(File, int64) {}) // as after the repair's write
	noError(t, r.Repair(OffsetRange{From: 2, To: 3}, func(wanted OffsetRange) (Copy, error) {
		managerOf(r.Log).recheckDamage()
		if len(r.Damage()) == 0 {
			t.Error("readers are let in before the repair has corrected the transaction indexes")
		}
		return source.ReadCopy(wanted, 200)
	}))
}

func TestNegativeEpochIsDamageIfTheEpochsAreTakenFromTheBatches(t *testing.T) {
	r := newRepairedReplica(t, false, plainBatches(t, 4)...)
	r.rewrite(0, func(b []byte) []byte { b[12] ^= 0x80; return b })
	noError(t, r.fsys.disk.Remove(r.Dir()+"/"+checkpoint.LeaderEpochsName))
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	if data, err := r.ReadLocal(0, 1, UpToLogEnd, true); !errors.Is(err, ErrDamaged) {
		t.Errorf("%+v, %v", data, err)
	}
}

func TestZerosThatEndInAHeaderMoveNoBatchOfACompactedLog(t *testing.T) {
	batches := plainBatches(t, 8)
	r := newRepairedReplica(t, true, batches...)
	mustClose(t, managerOf(r.Log))
	r.rewrite(0, func(b []byte) []byte { clear(b[:4*len(batches[0])+8]); return b })
	r.start(r.fsys.disk.AfterKill(), "boot-1")
	if data, err := r.ReadLocal(0, 1, UpToLogEnd, true); !errors.Is(err, ErrDamaged) {
		t.Errorf("%+v, %v", data, err)
	}
}

func TestPowerCutDoesNotTurnKnownDamageIntoATornTail(t *testing.T) {
	r := newRepairedReplica(t, false, plainBatches(t, 8)...) // synced, but no checkpoint says so
	r.flip(2, 70)
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	if end, holes := r.LogEndOffset(), holesOf(r.Log); end != 8 || !slices.Equal(holes, []OffsetRange{{From: 2, To: 3}}) {
		t.Errorf("the log ends at %d, and has the holes %v", end, holes)
	}
}

func TestReadersDoNotWaitForTheReplayAfterAFlippedEpoch(t *testing.T) {
	var all [][]byte
	for i := range int32(3) {
		b := inEpochZero(idempotentBatch(t, 7, i))
		binary.BigEndian.PutUint64(b, uint64(i))
		all = append(all, b)
	}
	source, r := newRepairedReplica(t, false, all...), newRepairedReplica(t, false, all...)
	filesOf(r.Log).RunningSince = time.Time{}
	r.flip(1, 15)
	isServedDuringReplay := false
	r.fsys.onRead = func() { isServedDuringReplay = isServedDuringReplay || len(r.Damage()) == 0 }
	noError(t, r.repairFrom(source, OffsetRange{From: 1, To: 2}))
	if !isServedDuringReplay {
		t.Error("the offsets have counted as damaged until the last read of the repair")
	}
}

func TestRepairOverrulesAnEpochThatAStartHasTakenFromADamagedHeader(t *testing.T) {
	var batches [][]byte
	for offset, epoch := range []int32{0, 0, 0, 2, 2} {
		batches = append(batches, keyedAt(t, int64(offset), epoch, "key", "value"))
	}
	source, r := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
	r.rewrite(0, func(b []byte) []byte { b[2*len(batches[0])+15] = 2; return b })
	noError(t, r.fsys.disk.Remove(r.Dir()+"/"+checkpoint.LeaderEpochsName))
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	r.zero(2, OffsetRange{From: 2, To: 3})
	r.repairAll(source)
	r.want(batches...)
	if got, want := filesOf(r.Log).Epochs.Load().Entries(), filesOf(source.Log).Epochs.Load().Entries(); !slices.Equal(got, want) {
		t.Errorf("the epochs are %v, want %v", got, want)
	}
}

func TestGapThatCoversAPartOfTheDamageIsNoRepair(t *testing.T) {
	batches := plainBatches(t, 8)
	source, r := newRepairedReplica(t, true, batches[4:]...), newRepairedReplica(t, true, batches...)
	r.change(0, OffsetRange{From: 0, To: 5}, func(f File, _ int64) { f.WriteAt(make([]byte, 5*len(batches[0])), 0) })
	if err := r.repairFrom(source, OffsetRange{From: 0, To: 3}); !errors.As(err, new(*NoCopyError)) {
		t.Errorf("%v, and the damage is %v", err, holesOf(r.Log))
	}
}

func TestTruncationNeedsNoIndexFiles(t *testing.T) {
	batches := plainBatches(t, 5)
	r := newRepairedReplica(t, false, batches...)
	r.remove(0, segment.IndexSuffix, segment.TimeIndexSuffix)
	_, err := r.TruncateTo(3, repairTestEpoch)
	noError(t, err)
	r.add(batches[3])
	r.add(batches[4])
	wantRange(t, readAll(t, r.Log, 1), 0, 5)
	if found, err := offsetForTimestamp(r.Log, 1001, UpToLogEnd); err != nil || found.Offset != 1 {
		t.Errorf("a search by time finds %+v, %v", found, err)
	}
}

func TestRestOfAPartlyRepairedLossIsFoundWithoutTheListOfDamage(t *testing.T) {
	batches := plainBatches(t, 18)
	source := newRepairedReplica(t, false, batches...)
	for _, repaired := range []OffsetRange{{From: 6, To: 8}, {From: 7, To: 10}} {
		for _, lose := range []func(*repairedReplica){
			func(r *repairedReplica) { r.remove(5, segment.Suffixes...) },
			func(r *repairedReplica) { r.rewrite(5, func([]byte) []byte { return nil }) },
		} {
			r := newRepairedReplica(t, false, batches...)
			mustClose(t, managerOf(r.Log))
			lose(r)
			r.start(r.fsys.disk.AfterKill(), "boot-1")
			if _, err := r.ReadLocal(5, 1, UpToLogEnd, true); !errors.Is(err, ErrDamaged) {
				t.Fatal(err)
			}
			noError(t, r.repairFrom(source, repaired))
			mustClose(t, managerOf(r.Log))
			noError(t, r.fsys.disk.Remove(r.Dir()+"/damaged-offsets"))
			r.start(r.fsys.disk.AfterKill(), "boot-1")
			r.repairAll(source)
			r.want(batches...)
		}
	}
}

func TestEmptiedSegmentOfACompactedLogIsFoundAgainWithoutTheListOfDamage(t *testing.T) {
	r := newRepairedReplica(t, true, plainBatches(t, 18)...)
	filesOf(r.Log).AllowGapsBelow(15)
	mustClose(t, managerOf(r.Log))
	r.rewrite(5, func([]byte) []byte { return nil })
	r.start(r.fsys.disk.AfterKill(), "boot-1")
	mustClose(t, managerOf(r.Log))
	noError(t, r.fsys.disk.Remove(r.Dir()+"/"+segment.DamageFileName))
	r.remove(5, segment.IndexSuffix, segment.TimeIndexSuffix)
	r.start(r.fsys.disk.AfterKill(), "boot-1")
	if holes := holesOf(r.Log); !slices.Equal(holes, []OffsetRange{{From: 5, To: 10}}) {
		t.Errorf("the holes are %v", holes)
	}
}

// Without syncs, only the progress file shows that the page cache has survived, and so that a bad batch is no torn write.
func TestStartOnAFullDiskDoesNotTurnAKillIntoAPowerCut(t *testing.T) {
	batches := plainBatches(t, 18)
	r := newRepairedReplica(t, false, batches[:2]...)
	noError(t, filesOf(r.Log).DataDir.RecoveryPoints.Store())
	for _, b := range batches[2:] {
		r.add(b)
	}
	noError(t, diskOf(r.Log).Dir.RestartProgress())

	full := faultyOn(r.fsys.disk.AfterKill())
	full.failAfter(1, 0, syscall.ENOSPC)
	testManager(t, "/data", func(o *ManagerOptions) { o.FS, o.BootID, o.Config = full, "boot-1", r.cfg })
	r.fsys = faultyOn(full.disk.AfterKill())
	r.rewrite(5, func(b []byte) []byte { b[70] ^= 1; return b })
	r.start(r.fsys.disk, "boot-1")
	if end := r.LogEndOffset(); end != 18 {
		t.Errorf("the log ends at %d", end)
	}
}

// A file that is emptied while it is open has no bad bytes, although the segment's size says so.
func TestPartialRepairOfAnEmptiedOpenSegmentKeepsTheRestMissing(t *testing.T) {
	batches := plainBatches(t, 18)
	r, source := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
	r.change(5, OffsetRange{From: 5, To: 10}, func(f File, _ int64) { f.Truncate(0) })
	noError(t, r.repairFrom(source, OffsetRange{From: 8, To: 10}))
	mustClose(t, managerOf(r.Log))
	noError(t, r.fsys.disk.Remove(r.Dir()+"/"+segment.DamageFileName))
	r.start(r.fsys.disk, "boot-1")
	r.readAndRepair(source)
	r.want(batches...)
}

// A partial repair keeps the bad bytes for the rest of the damage. That rest can turn out to be intact, and then needs no repair.
func TestOffsetsThatAreIntactAgainLeaveNoBadBytes(t *testing.T) {
	for _, offset := range []int{8, 9, 10} { // the bad bytes lie before the batch with that offset
		batches := plainBatches(t, 18)
		r := newRepairedReplica(t, false, batches...)
		mustClose(t, managerOf(r.Log))
		r.rewrite(5, func(b []byte) []byte {
			return slices.Insert(b, len(slices.Concat(batches[5:offset]...)), batches[0][:20]...)
		})
		r.start(r.fsys.disk, "boot-1")
		noError(t, filesOf(r.Log).AddDamage(Damage{From: 8, To: 10, Cause: "a test"}))
		_, err := r.Salvage(OffsetRange{From: 8, To: 10})
		noError(t, err)
		r.want(batches...)
	}
}

// Neither neighbor confirms the offsets of the batch at first, so it is listed with them. It may be the last copy.
func TestIntactBatchBetweenTwoBadOnesIsNotLost(t *testing.T) {
	for name, at := range map[string]int64{"base offsets": 5, "deltas of the last offset": 26} {
		t.Run(name, func(t *testing.T) {
			batches := plainBatches(t, 18)
			r, source := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
			r.change(7, OffsetRange{From: 7, To: 10}, func(f File, pos int64) {
				f.WriteAt([]byte{4}, pos+at)
				f.WriteAt([]byte{4}, pos+int64(len(batches[7])+len(batches[8]))+at)
			})
			noError(t, r.repairFrom(source, OffsetRange{From: 7, To: 8}))
			size := r.Size()
			noError(t, r.repairFrom(source, OffsetRange{From: 7, To: 8})) // as for an undecided transaction
			if r.Size() > size {
				t.Errorf("a second repair of the same offsets has added %d bytes", r.Size()-size)
			}
			noError(t, r.repairFrom(source, OffsetRange{From: 9, To: 10}))
			_, err := r.Salvage(OffsetRange{From: 8, To: 9})
			noError(t, err)
			r.want(batches...)
		})
	}
}
