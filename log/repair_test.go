package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// repairedReplica is a follower's log on a disk in memory.
type repairedReplica struct {
	*Log
	t    *testing.T
	fsys *faultyFS
	cfg  *Config
}

const repairTestEpoch = 9

func newRepairedReplica(t *testing.T, isCompacted bool, batches ...[]byte) *repairedReplica {
	t.Helper()
	r := &repairedReplica{t: t, cfg: configWith(func(c *Config) { c.SegmentSize, c.IndexInterval, c.Compact = 400, 100, isCompacted })}
	r.start(crashfs.New(crashfs.PerDirectory), "boot-1")
	for _, b := range batches {
		r.add(b)
	}
	noError(t, r.Flush())
	return r
}

func (r *repairedReplica) start(disk *crashfs.Disk, boot string) {
	r.t.Helper()
	r.fsys = faultyOn(disk)
	r.Log = testLog(r.t, testManager(r.t, "/data", func(o *ManagerOptions) { o.FS, o.BootID, o.Config = r.fsys, boot, r.cfg }), r.cfg)
	noError(r.t, r.BecomeFollower(repairTestEpoch))
	producersOf(r.Log).SetHighWatermark(r.LogEndOffset())
}

func (r *repairedReplica) add(batch []byte) {
	r.t.Helper()
	_, err := r.AppendAsFollower(batch, repairTestEpoch)
	noError(r.t, err)
	producersOf(r.Log).SetHighWatermark(r.LogEndOffset())
}

// keyedAt returns a batch of one record. An empty value makes a tombstone.
func keyedAt(t *testing.T, offset int64, epoch int32, key, value string) []byte {
	record := protocol.Record{Key: []byte(key), Timestamp: 1000 + offset}
	if value != "" {
		record.Value = []byte(value)
	}
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: offset, LeaderEpoch: epoch}, record)
	noError(t, err)
	return b
}

func plainBatches(t *testing.T, count int64) (batches [][]byte) {
	for i := range count {
		batches = append(batches, keyedAt(t, i, int32(i/7), fmt.Sprint("key-", i), "value"))
	}
	return batches
}

// change lets damage change the file that holds the batch at offset, and lists the offsets as damaged. It gets the batch's position.
func (r *repairedReplica) change(offset int64, damaged OffsetRange, damage func(f File, pos int64)) {
	r.t.Helper()
	segments := filesOf(r.Log).Segments()
	s := segments[segments.Floor(offset)]
	walk, err := filesOf(r.Log).WalkIntactBatches(s, 0, OffsetRange{})
	noError(r.t, err)
	defer walk.Close()
	for walk.Next() && walk.Header.LastOffset < offset {
	}
	damage(walk.File.File, walk.Header.Pos)
	noError(r.t, walk.File.File.Sync())
	noError(r.t, filesOf(r.Log).AddDamage(Damage{From: damaged.From, To: damaged.To, File: walk.File.Path, Cause: "a test"}))
}

func (r *repairedReplica) flip(offset, at int64) {
	r.t.Helper()
	r.change(offset, OffsetRange{From: offset, To: offset + 1}, func(f File, pos int64) {
		var b [1]byte
		f.ReadAt(b[:], pos+at)
		f.WriteAt([]byte{b[0] ^ 2}, pos+at)
	})
}

func (r *repairedReplica) zero(offset int64, damaged OffsetRange) {
	r.t.Helper()
	r.change(offset, damaged, func(f File, pos int64) { f.WriteAt(make([]byte, protocol.BatchOverhead+3), pos) })
}

func (r *repairedReplica) repairFrom(source *repairedReplica, damaged OffsetRange) error {
	return r.Repair(damaged, func(wanted OffsetRange) (Copy, error) { return source.ReadCopy(wanted, 200) })
}

func (r *repairedReplica) stored() (all []byte) {
	for _, s := range filesOf(r.Log).Segments() {
		b := make([]byte, s.Size.Load())
		if f, err := r.fsys.disk.OpenFile(s.Path(r.Dir(), segment.LogSuffix), os.O_RDONLY, 0); err == nil {
			f.ReadAt(b, 0)
		}
		all = append(all, b...)
	}
	return all
}

func (r *repairedReplica) want(batches ...[]byte) {
	r.t.Helper()
	if damage := r.Damage(); len(damage) > 0 {
		r.t.Fatalf("the log still has %+v", damage)
	}
	if got, want := r.stored(), slices.Concat(batches...); !bytes.Equal(got, want) {
		r.t.Fatalf("the log has\n%x, want\n%x", got, want)
	}
}

func TestRepairOverwritesAFlippedBitInPlace(t *testing.T) {
	batches := plainBatches(t, 18)
	source := newRepairedReplica(t, false, batches...)
	for _, offset := range []int64{0, 4, 7, 16, 17} { // the last two are in the active segment
		r := newRepairedReplica(t, false, batches...)
		before := filesOf(r.Log).Segments()
		for at := range int64(len(batches[offset])) {
			r.flip(offset, at)
			if err := r.repairFrom(source, OffsetRange{From: offset, To: offset + 1}); err != nil {
				t.Fatalf("byte %d of batch %d: %v", at, offset, err)
			}
			r.want(batches...)
		}
		if !slices.Equal(before, filesOf(r.Log).Segments()) {
			t.Errorf("the repair of batch %d has rewritten a segment", offset)
		}
		r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
		r.want(batches...)
	}
}

func TestRepairRejectsAnotherHistory(t *testing.T) {
	common := [][]byte{keyedAt(t, 0, 0, "a", "1")}
	r := newRepairedReplica(t, false, append(common, keyedAt(t, 1, 2, "b", "new"), keyedAt(t, 2, 2, "c", "new"))...)
	r.flip(1, 70)
	for _, stale := range [][][]byte{{keyedAt(t, 1, 1, "b", "old")}, {keyedAt(t, 1, 1, "b", "old"), keyedAt(t, 2, 1, "c", "old")}} {
		err := r.repairFrom(newRepairedReplica(t, false, append(common, stale...)...), OffsetRange{From: 1, To: 2})
		if !errors.As(err, new(*NoCopyError)) || len(r.Damage()) != 1 {
			t.Errorf("a repair with records of a replaced leader: %v, damage %v", err, r.Damage())
		}
	}
}

func TestRepairRejectsABadCopy(t *testing.T) {
	batches := plainBatches(t, 10)
	source, r := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
	r.flip(3, 70)
	for at := range batches[3] {
		err := r.Repair(OffsetRange{From: 3, To: 4}, func(wanted OffsetRange) (Copy, error) {
			c, err := source.ReadCopy(wanted, 200)
			c.Batches[at] ^= 4
			return c, err
		})
		if !errors.As(err, new(*NoCopyError)) {
			t.Fatalf("a copy with a change in byte %d: %v", at, err)
		}
	}
	withGap := newRepairedReplica(t, false, slices.Delete(slices.Clone(batches), 3, 4)...)
	if err := r.repairFrom(withGap, OffsetRange{From: 3, To: 4}); !errors.As(err, new(*NoCopyError)) {
		t.Errorf("a copy that lacks the record: %v", err)
	}
}

func TestRepairTakesThePartsThatSourcesHave(t *testing.T) {
	batches := plainBatches(t, 18)
	r, first, second := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
	r.change(5, OffsetRange{From: 5, To: 10}, func(f File, _ int64) { f.Truncate(0) })
	first.flip(8, 70)
	second.flip(6, 70)
	noCopy, _ := errors.AsType[*NoCopyError](r.repairFrom(first, OffsetRange{From: 5, To: 10}))
	if noCopy == nil || noCopy.Part != (OffsetRange{From: 5, To: 8}) {
		t.Fatalf("the first source offers %+v", noCopy)
	}
	noError(t, r.repairFrom(first, noCopy.Part))
	noError(t, r.repairFrom(second, OffsetRange{From: 8, To: 10}))
	r.want(batches...)
}

// The batches of a compacted topic in which the key "a" is deleted, and a transaction's only record is overwritten.
func compactionHistory(t *testing.T) [][]byte {
	return [][]byte{
		keyedAt(t, 0, 0, "x", "1"), keyedAt(t, 1, 0, "a", "1"), keyedAt(t, 2, 0, "y", "1"), keyedAt(t, 3, 0, "z", "1"), keyedAt(t, 4, 0, "a", ""),
		transactionalBatch(t, 5, 7, 0), keyedAt(t, 6, 0, "u", "1"), keyedAt(t, 7, 0, "v", "1"), inEpochZero(markerAt(8, 7, true)),
		keyedAt(t, 9, 0, "w", "1"), keyedAt(t, 10, 0, "s", "1"), keyedAt(t, 11, 0, "t", "1"),
	}
}

func inEpochZero(batch []byte) []byte {
	binary.BigEndian.PutUint32(batch[12:], 0)
	return batch
}

func TestRepairFitsACopyThatIsCompactedDifferently(t *testing.T) {
	all := compactionHistory(t)
	without := func(offsets ...int) (rest [][]byte) {
		for i, b := range all {
			if !slices.Contains(offsets, i) {
				rest = append(rest, b)
			}
		}
		return rest
	}
	dirty, clean, swept := CompactionBounds{}, CompactionBounds{CleanBelow: 9}, CompactionBounds{CleanBelow: 9, RemovedBelow: 9}
	for _, c := range []struct {
		name                    string
		own, source, want       [][]byte
		ownBounds, sourceBounds CompactionBounds
		zeroed                  int64
		damaged                 OffsetRange
	}{
		{"a value whose tombstone is still here", without(1), all, all, clean, dirty, 2, OffsetRange{From: 1, To: 3}},
		{"a value whose tombstone is gone here", without(1, 4, 5, 8), all, all, swept, dirty, 2, OffsetRange{From: 1, To: 3}},
		{"a batch whose marker is gone here", without(1, 4, 5, 8), without(1), without(1), swept, clean, 6, OffsetRange{From: 4, To: 7}},
		{"a tombstone that is gone at the source", all, without(1, 4, 5, 8), without(1, 4), dirty, swept, 4, OffsetRange{From: 4, To: 5}},
		{"a marker that is gone at the source", without(1), without(1, 4, 5, 8), without(1, 5, 8), clean, swept, 8, OffsetRange{From: 8, To: 9}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, source := newRepairedReplica(t, true, c.own...), newRepairedReplica(t, true, c.source...)
			diskOf(r.Log).SetBounds(c.ownBounds)
			diskOf(source.Log).SetBounds(c.sourceBounds)
			r.zero(c.zeroed, c.damaged)
			noError(t, r.repairFrom(source, c.damaged))
			r.want(c.want...)
			if first, _ := r.FirstOpenTransaction(); first >= 0 {
				t.Errorf("a transaction is open from offset %d", first)
			}
			if got := r.CompactionBounds(); bytes.Contains(r.stored(), all[1]) && got.CleanBelow > 4 {
				t.Errorf("the log has a deleted value, and the bounds %+v", got)
			}
		})
	}
}

// The log has got its batches without the marker and the last batch of a producer, as if a start had passed them.
func TestRepairCorrectsTransactionsAndProducers(t *testing.T) {
	all := [][]byte{transactionalBatch(t, 0, 7, 0), inEpochZero(markerAt(1, 7, false)), transactionalBatch(t, 2, 8, 0)}
	for offset := int64(3); offset < 14; offset++ {
		all = append(all, keyedAt(t, offset, 0, "k", "v"))
	}
	all = append(all, inEpochZero(markerAt(14, 8, false)))
	source, r := newRepairedReplica(t, false, all...), newRepairedReplica(t, false, slices.Delete(slices.Clone(all), 1, 3)...)
	noError(t, filesOf(r.Log).AddDamage(Damage{From: 1, To: 3, IsMissing: true}))
	noError(t, r.repairFrom(source, OffsetRange{From: 1, To: 3}))
	for range 2 {
		r.want(all...)
		got, _ := r.AbortedTxnsIn(0, 15)
		if want, _ := source.AbortedTxnsIn(0, 15); len(want) != 2 || !slices.Equal(got, want) {
			t.Errorf("aborted transactions %+v, want %+v", got, want)
		}
		if got, want := r.ActiveProducers(), source.ActiveProducers(); !slices.Equal(got, want) || r.LastStableOffset() != 15 {
			t.Errorf("last stable offset %d and producers %+v, want %+v", r.LastStableOffset(), got, want)
		}
		r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
	}
}

// Whatever step the power fails at, each batch is there afterwards, or is listed as damaged and can be repaired.
func TestPowerCutDuringRepairLosesNothing(t *testing.T) {
	all := compactionHistory(t)
	source := newRepairedReplica(t, true, all...)
	for step, isDone := 1, false; !isDone; step++ {
		r := newRepairedReplica(t, true, slices.Concat(all[:1], all[2:4], all[6:8], all[9:])...)
		diskOf(r.Log).SetBounds(CompactionBounds{CleanBelow: 9, RemovedBelow: 9})
		noError(t, r.SyncBounds())
		r.zero(2, OffsetRange{From: 1, To: 3})
		r.fsys.dieAt = r.fsys.changes + step
		isDone = r.repairFrom(source, OffsetRange{From: 1, To: 3}) == nil
		r.start(r.fsys.disk.AfterPowerCut(uint64(step)), "boot-2")
		for _, b := range slices.Concat(all[:1], all[3:4], all[6:8], all[9:]) {
			if !bytes.Contains(r.stored(), b) {
				t.Fatalf("a power cut at step %d has lost an intact batch", step)
			}
		}
		if damage := r.Damage(); len(damage) > 0 {
			noError(t, r.repairFrom(source, OffsetRange{From: damage[0].From, To: damage[len(damage)-1].To}))
		}
		r.want(all...)
	}
}

func TestTruncationDuringRepairIsNotUndone(t *testing.T) {
	batches := plainBatches(t, 10)
	source, r := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
	r.flip(8, 70)
	later := [][]byte{keyedAt(t, 7, 1, "key-7", "other"), keyedAt(t, 8, 1, "key-8", "other"), keyedAt(t, 9, 1, "key-9", "other")}
	err := r.Repair(OffsetRange{From: 8, To: 9}, func(wanted OffsetRange) (Copy, error) {
		_, err := r.TruncateTo(7, repairTestEpoch)
		noError(t, err)
		r.add(slices.Concat(later...))
		return source.ReadCopy(wanted, 200)
	})
	if !errors.Is(err, ErrRepairOutdated) {
		t.Errorf("the repair returns %v", err)
	}
	r.want(slices.Concat(batches[:7], later)...)
}

func TestRepairFromAFetch(t *testing.T) {
	batches := plainBatches(t, 18)
	r := newRepairedReplica(t, false, batches...)
	r.change(5, OffsetRange{From: 5, To: 10}, func(f File, _ int64) { f.Truncate(0) })
	noError(t, r.Repair(OffsetRange{From: 5, To: 10}, func(wanted OffsetRange) (Copy, error) {
		return CopyOfFetch(wanted, slices.Concat(batches[wanted.From:]...)[:250], 18), nil // it ends inside a batch
	}))
	r.want(batches...)
}

// All files of the partition are gone, and the leader epochs with them. The checkpoints still have its end.
func TestRepairOfALogWithoutEpochsTakesCommittedRecords(t *testing.T) {
	batches := plainBatches(t, 18)
	source, r := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
	mustClose(t, managerOf(r.Log))
	files, err := r.fsys.ReadDir(r.Dir())
	noError(t, err)
	for _, f := range files {
		noError(t, r.fsys.Remove(r.Dir()+"/"+f.Name()))
	}
	r.start(r.fsys.disk, "boot-1")
	producersOf(source.Log).SetHighWatermark(0)
	if err := r.repairFrom(source, OffsetRange{From: 0, To: 18}); !errors.As(err, new(*NoCopyError)) {
		t.Errorf("a repair with records that may not be committed: %v", err)
	}
	producersOf(source.Log).SetHighWatermark(18)
	noError(t, r.repairFrom(source, OffsetRange{From: 0, To: 18}))
	r.want(batches...)
	if got, want := filesOf(r.Log).Epochs.Load().Entries(), filesOf(source.Log).Epochs.Load().Entries(); !slices.Equal(got, want) {
		t.Errorf("the log has the epochs %v, want %v", got, want)
	}
}

func TestFollowerReachesAnEndThatIsGivenUp(t *testing.T) {
	batches := plainBatches(t, 18)
	r, follower := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches[:16]...)
	r.zero(16, OffsetRange{From: 16, To: 18})
	r.zero(17, OffsetRange{From: 16, To: 18})
	noError(t, r.AcceptLoss(OffsetRange{From: 16, To: 18}, nil))
	r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
	data, err := r.ReadLocal(16, 1000, UpToLogEnd, true)
	noError(t, err)
	defer data.Region.Release()
	if data.NextOffset != 18 || len(r.Damage()) > 0 {
		t.Fatalf("a reader gets to offset %d of 18, and the log has the damage %v", data.NextOffset, r.Damage())
	}
	fetched, err := data.Region.AppendStored(nil)
	noError(t, err)
	follower.add(fetched)
	if follower.LogEndOffset() != 18 {
		t.Errorf("the follower ends at %d, want 18", follower.LogEndOffset())
	}
}

func (r *repairedReplica) remove(base int64, suffixes ...string) {
	for _, suffix := range suffixes {
		r.fsys.disk.Remove(r.Dir() + "/" + segment.FileName(base, suffix))
	}
	r.fsys.disk.SyncNames()
}

// readAndRepair reads the whole log, and repairs the damage at which it stops. It returns how often that was.
func (r *repairedReplica) readAndRepair(source *repairedReplica) (repairs int) {
	r.t.Helper()
	for next := int64(0); next < r.LogEndOffset(); {
		data, err := r.ReadLocal(next, 1, UpToLastStable, true)
		if damage, ok := errors.AsType[*DamageError](err); ok && repairs < 5 {
			noError(r.t, r.repairFrom(source, OffsetRange{From: damage.From, To: damage.To}))
			repairs++
			continue
		}
		noError(r.t, err)
		data.Region.Release()
		next = max(data.NextOffset, next+1)
	}
	return repairs
}

func TestSegmentThatIsLostDuringACrashIsRepaired(t *testing.T) {
	batches := plainBatches(t, 18)
	source := newRepairedReplica(t, false, batches...)
	for name, damage := range map[string]func(*repairedReplica){
		"the first is missing": func(r *repairedReplica) { r.remove(0, segment.Suffixes...) },
		"the second is short": func(r *repairedReplica) {
			f, _ := r.fsys.disk.OpenFile(filesOf(r.Log).Segments()[1].Path(r.Dir(), segment.LogSuffix), os.O_RDWR, 0)
			f.Truncate(int64(len(batches[5])))
			f.Sync()
		},
	} {
		for _, boot := range []string{"boot-1", "boot-2"} {
			for _, checkpointAt := range []int{3, 7, 12, 18} {
				t.Run(fmt.Sprint(name, ", ", boot, ", checkpoint at ", checkpointAt), func(t *testing.T) {
					r := newRepairedReplica(t, false, batches[:checkpointAt]...)
					dir := filesOf(r.Log).DataDir
					noError(t, dir.RecoveryPoints.Store())
					for _, b := range batches[checkpointAt:] {
						r.add(b)
					}
					noError(t, r.Flush())
					damage(r)
					r.start(r.fsys.disk.AfterKill(), boot)
					if r.LogEndOffset() < 18 && r.LocalStartOffset() == 0 && checkpointAt < 12 {
						return // it looks like a torn tail, which a follower fetches again
					}
					r.readAndRepair(source)
					r.want(batches...)
				})
			}
		}
	}
}

func TestRemovedSegmentIsRestoredWhileItIsOpen(t *testing.T) {
	batches := plainBatches(t, 8)
	r := newRepairedReplica(t, false, batches...)
	for _, s := range filesOf(r.Log).Segments() {
		r.remove(s.BaseOffset, segment.LogSuffix)
		noError(t, replica.RepairTarget(r.Log).VerifyOnDisk(s, s.BaseOffset, func(*segment.Verifier) error { return nil }))
	}
	r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
	r.want(batches...)
}

// This replica has copied a compacted log, so it has learned of epoch 1 only at offset 3.
func TestRepairOfACopyThatHasLearnedOfAnEpochLate(t *testing.T) {
	all := [][]byte{keyedAt(t, 0, 0, "a", "1"), keyedAt(t, 1, 0, "b", "1"), keyedAt(t, 2, 1, "c", "1"), keyedAt(t, 3, 1, "c", "2")}
	source := newRepairedReplica(t, true, all...)
	r := newRepairedReplica(t, true, all[0], all[1], all[3])
	r.zero(1, OffsetRange{From: 1, To: 3})
	noError(t, r.repairFrom(source, OffsetRange{From: 1, To: 3}))
	r.want(all...)
	if got, want := filesOf(r.Log).Epochs.Load().Entries(), filesOf(source.Log).Epochs.Load().Entries(); !slices.Equal(got, want) {
		t.Errorf("the epochs are %v, want %v", got, want)
	}
}

// The log has lost its first batches together with their epoch, and has then fetched batches that follow a gap of compaction.
func TestRepairOfALogWhoseEpochsBeginBehindAGap(t *testing.T) {
	batches := [][]byte{keyedAt(t, 0, 0, "a", "v"), keyedAt(t, 1, 0, "b", "v"), keyedAt(t, 5, 0, "c", "v")}
	source, r := newRepairedReplica(t, true, batches...), newRepairedReplica(t, true, batches...)
	filesOf(r.Log).Epochs.Load().SetEntries([]EpochEntry{{Epoch: 0, StartOffset: 5}})
	r.flip(0, 65)
	noError(t, r.repairFrom(source, OffsetRange{From: 0, To: 1}))
	r.want(batches...)
}

func TestRetryOfADamagedBatchIsNotStoredTwice(t *testing.T) {
	var all [][]byte
	for i := range int32(3) {
		b := inEpochZero(idempotentBatch(t, int64(7+i), 0))
		binary.BigEndian.PutUint64(b, uint64(i))
		all = append(all, b)
	}
	source, r := newRepairedReplica(t, false, all...), newRepairedReplica(t, false, all...)
	noError(t, filesOf(r.Log).DataDir.RecoveryPoints.Store())
	r.zero(1, OffsetRange{From: 1, To: 2})
	r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
	retry := func() (AppendInfo, error) {
		return appendAsLeader(r.Log, idempotentBatch(t, 8, 0), AppendOptions{RequestVersion: 9, LeaderEpoch: repairTestEpoch + 1})
	}
	if info, err := retry(); !errors.Is(err, ErrDamaged) {
		t.Fatalf("before the repair: %+v, %v", info, err)
	}
	noError(t, r.repairFrom(source, OffsetRange{From: 1, To: 2}))
	if info, err := retry(); err != nil || !info.Duplicate || info.FirstOffset != 1 {
		t.Errorf("after the repair: %+v, %v", info, err)
	}
}

// batchesOfOneProducer returns batches whose sequence numbers are their offsets.
func batchesOfOneProducer(t *testing.T, count int32) (all [][]byte) {
	for i := range count {
		b := inEpochZero(idempotentBatch(t, 7, i))
		binary.BigEndian.PutUint64(b, uint64(i))
		all = append(all, b)
	}
	return all
}

// A repair that has got only some of the lost batches leaves a gap without bad bytes.
func TestRetryFromBeforeAPartlyRepairedGapIsNotRejected(t *testing.T) {
	all := batchesOfOneProducer(t, 6)
	source, r := newRepairedReplica(t, false, all...), newRepairedReplica(t, false, all...)
	r.change(2, OffsetRange{From: 2, To: 5}, func(f File, pos int64) { f.Truncate(pos) })
	noError(t, filesOf(r.Log).DataDir.RecoveryPoints.Store())
	r.start(r.fsys.disk.AfterKill(), "boot-1")
	noError(t, r.repairFrom(source, OffsetRange{From: 3, To: 5}))
	r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
	retry := func() (AppendInfo, error) {
		return appendAsLeader(r.Log, idempotentBatch(t, 7, 1), AppendOptions{RequestVersion: 9, LeaderEpoch: repairTestEpoch + 1})
	}
	if info, err := retry(); !errors.Is(err, ErrDamaged) {
		t.Fatalf("with the damage %v: %+v, %v", r.Damage(), info, err)
	}
	noError(t, r.repairFrom(source, OffsetRange{From: 2, To: 3}))
	if info, err := retry(); err != nil || !info.Duplicate || info.FirstOffset != 1 {
		t.Errorf("after the repair: %+v, %v", info, err)
	}
}

// The check of the producer state reads the whole segment, and so finds the third flip.
func TestOnlyTheLastRepairInASegmentReadsAllOfIt(t *testing.T) {
	all := batchesOfOneProducer(t, 5)
	source, r := newRepairedReplica(t, false, all...), newRepairedReplica(t, false, all...)
	filesOf(r.Log).RunningSince = time.Time{} // the damage is found after the start
	for _, offset := range []int64{4, 2, 0} {
		r.flip(offset, 70)
	}
	noError(t, filesOf(r.Log).ClearDamage(4, 5))
	for _, step := range []struct{ repaired, left int64 }{{0, 2}, {2, 4}} {
		noError(t, r.repairFrom(source, OffsetRange{From: step.repaired, To: step.repaired + 1}))
		if damage := r.Damage(); len(damage) != 1 || damage[0].From != step.left {
			t.Fatalf("after the repair of offset %d the log knows of %v", step.repaired, damage)
		}
	}
}

func TestRetentionPassesADamagedSegmentWhoseFileIsRemoved(t *testing.T) {
	r := newRepairedReplica(t, false, plainBatches(t, 8)...)
	r.flip(7, 70)
	r.remove(filesOf(r.Log).Segments().Active().BaseOffset, segment.LogSuffix)
	if _, err := r.DeleteOldSegments(); err != nil || r.Err() != nil {
		t.Errorf("retention: %v; the log: %v", err, r.Err())
	}
}

func TestRaisedOffsetOfTheLastBatchIsDamageAfterAPowerCut(t *testing.T) {
	batches := plainBatches(t, 8)
	source, r := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
	noError(t, filesOf(r.Log).DataDir.RecoveryPoints.Store())
	r.flip(7, 6)
	noError(t, filesOf(r.Log).ClearDamage(0, 8)) // it is not found yet
	r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
	if end := r.LogEndOffset(); end != 8 {
		t.Fatalf("the log ends at %d", end)
	}
	noError(t, r.repairFrom(source, OffsetRange{From: 7, To: 8}))
	r.want(batches...)
}

func TestTransactionInAMissingSegmentStaysOpen(t *testing.T) {
	batches := append([][]byte{transactionalBatch(t, 0, 7, 0)}, plainBatches(t, 7)[1:]...)
	r := newRepairedReplica(t, false, batches...)
	r.remove(0, segment.Suffixes...)
	r.start(r.fsys.disk.AfterKill(), "boot-1")
	if stable := r.LastStableOffset(); stable != 0 {
		t.Errorf("the last stable offset is %d, with the damage %v", stable, r.Damage())
	}
}

func TestFetchedBatchDoesNotFollowTheGapOfTruncatedDamage(t *testing.T) {
	r := newRepairedReplica(t, false, plainBatches(t, 4)...)
	r.flip(2, 70)
	longer, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: 3}, protocol.Record{}, protocol.Record{})
	noError(t, err)
	if _, err := r.AppendFetched(longer, 0, repairTestEpoch); err != nil || r.LogEndOffset() != 2 {
		t.Errorf("the log ends at %d: %v", r.LogEndOffset(), err)
	}
}

// The gap at offset 6 follows an intact batch, so the bad bytes cannot have held it.
func TestRepairTakesNoGapBehindAnIntactBatchForDamage(t *testing.T) {
	all := [][]byte{keyedAt(t, 0, 0, "a", "1"), keyedAt(t, 3, 0, "b", "1"), keyedAt(t, 5, 0, "c", "1"), keyedAt(t, 7, 0, "d", "1")}
	source, r := newRepairedReplica(t, true, all...), newRepairedReplica(t, true, all...)
	r.zero(3, OffsetRange{From: 1, To: 6})
	noError(t, r.repairFrom(source, OffsetRange{From: 1, To: 6}))
	r.want(all...)
}

// addDurably appends a batch, and waits until it could be acknowledged.
func (r *repairedReplica) addDurably(batch []byte) {
	r.add(batch)
	synced := make(chan error, 1)
	r.WaitDurable(r.LogEndOffset(), func(err error) { synced <- err })
	managerOf(r.Log).RunUrgent()
	noError(r.t, <-synced)
}

func TestAbortThatTheJournalRestoresIntoAMissingSegmentIsIndexed(t *testing.T) {
	plain := plainBatches(t, 7)
	for _, flushes := range []bool{false, true} {
		r := newRepairedReplica(t, false, transactionalBatch(t, 0, 6, 0), inEpochZero(markerAt(1, 6, false))) // creates the index
		r.addDurably(plain[2])
		r.addDurably(transactionalBatch(t, 3, 7, 0))
		r.addDurably(inEpochZero(markerAt(4, 7, false)))
		r.addDurably(plain[5])
		if flushes {
			noError(t, r.Flush())
			noError(t, filesOf(r.Log).DataDir.RecoveryPoints.Store())
		}
		managerOf(r.Log).RunProgress()
		r.remove(0, segment.LogSuffix)
		r.start(r.fsys.disk.AfterKill(), "boot-1")
		if aborted, err := replica.RepairTarget(r.Log).Host.CollectAborted(filesOf(r.Log).Segments(), 3, 5); err != nil || len(aborted) != 1 {
			t.Errorf("flushed: %v; the aborts are %v, with the damage %v: %v", flushes, aborted, r.Damage(), err)
		}
	}
}

// The journal has only the end of the missing segment, and no epochs show where the log began.
func TestYoungLogDoesNotBeginWithItsFirstRecordInTheJournal(t *testing.T) {
	batches := plainBatches(t, 7)
	r := newRepairedReplica(t, false)
	r.add(batches[0])
	noError(t, diskOf(r.Log).SyncBatches())
	for _, b := range batches[1:] {
		r.addDurably(b)
	}
	r.fsys.disk.Remove(r.Dir() + "/leader-epoch-checkpoint")
	r.remove(0, segment.Suffixes...)
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	if start, damage := r.LocalStartOffset(), r.Damage(); start != 0 || len(damage) != 1 || damage[0].From != 0 {
		t.Errorf("the log begins at %d, with the damage %v", start, damage)
	}
}

// Neither the journal nor a progress note knows the log. Retention or a full truncation would have written the epochs.
func TestYoungLogWithoutEpochsBeginsAtZero(t *testing.T) {
	batches := plainBatches(t, 7)
	r := newRepairedReplica(t, false)
	for _, b := range batches {
		r.add(b)
	}
	r.fsys.disk.Remove(r.Dir() + "/leader-epoch-checkpoint")
	r.remove(0, segment.Suffixes...)
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	if start, damage := r.LocalStartOffset(), r.Damage(); start != 0 || len(damage) != 1 {
		t.Errorf("the log begins at %d, with the damage %v", start, damage)
	}

	r = newRepairedReplica(t, false)
	noError(t, r.TruncateFullyAndStartAt(5, repairTestEpoch))
	r.addDurably(batches[5])
	r.addDurably(batches[6])
	r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
	if start, damage := r.LocalStartOffset(), r.Damage(); start != 5 || len(damage) > 0 {
		t.Errorf("after a full truncation the log begins at %d, with the damage %v", start, damage)
	}
}

// The damaged records may be committed. If the log ended before them, it could lead, and the other replicas would truncate.
func TestTruncationOfADivergedTailKeepsTheDamageBeforeIt(t *testing.T) {
	batches := plainBatches(t, 9)
	for _, damaged := range []int64{2, 5, 6} { // 5 begins a segment
		for _, restarts := range []bool{false, true} {
			source, r := newRepairedReplica(t, false, batches...), newRepairedReplica(t, false, batches...)
			r.flip(damaged, 70)
			noError(t, r.TruncateDiverged(damaged+1, repairTestEpoch))
			if restarts {
				r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
			}
			if end := r.LogEndOffset(); end != damaged+1 || !r.IsShort() {
				t.Fatalf("with damage at %d the log ends at %d, and has the damage %v", damaged, end, r.Damage())
			}
			r.add(batches[damaged+1])
			noError(t, r.repairFrom(source, OffsetRange{From: damaged, To: damaged + 1}))
			r.want(batches[:damaged+2]...)
		}
	}
}

// No later header contradicts the raised offset, but the journal has the same batch at its true offset.
func TestJournalOverrulesARaisedOffset(t *testing.T) {
	batches := plainBatches(t, 4)
	r := newRepairedReplica(t, false)
	for _, b := range batches {
		r.addDurably(b)
	}
	r.change(3, OffsetRange{}, func(f File, pos int64) { f.Truncate(pos + 5) })
	r.change(2, OffsetRange{}, func(f File, pos int64) { f.WriteAt([]byte{3}, pos+7) })
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	r.want(batches...)
}

// The log is so young that only the journal knows where it began.
func TestFirstSegmentThatOnlyTheJournalKnowsIsNotTakenForDeleted(t *testing.T) {
	batches := plainBatches(t, 7)
	r := newRepairedReplica(t, false)
	for _, b := range batches {
		if r.LogEndOffset() < 5 { // the first segment
			r.addDurably(b)
		} else {
			r.add(b)
		}
	}
	r.fsys.disk.Remove(r.Dir() + "/leader-epoch-checkpoint")
	r.remove(0, segment.Suffixes...)
	r.start(r.fsys.disk.AfterKill(), "boot-2")
	if start := r.LocalStartOffset(); start != 0 {
		t.Errorf("the log begins at %d", start)
	}
}

func TestRepairDoesNotJoinTransactionsAcrossAnotherLoss(t *testing.T) {
	plain := plainBatches(t, 7)
	all := [][]byte{plain[0], plain[1], plain[2], transactionalBatch(t, 3, 7, 0), inEpochZero(markerAt(4, 7, true)),
		transactionalBatch(t, 5, 7, 1), inEpochZero(markerAt(6, 7, false))}
	source, r := newRepairedReplica(t, false, all...), newRepairedReplica(t, false, all...)
	r.change(4, OffsetRange{}, func(f File, pos int64) { f.Truncate(pos) })
	noError(t, filesOf(r.Log).ClearDamage(0, 7))
	noError(t, filesOf(r.Log).DataDir.RecoveryPoints.Store())
	r.start(r.fsys.disk.AfterKill(), "boot-1")
	r.flip(1, 70)
	noError(t, r.repairFrom(source, OffsetRange{From: 1, To: 2}))
	if aborted, _ := replica.RepairTarget(r.Log).Host.CollectAborted(filesOf(r.Log).Segments(), 0, 7); len(aborted) != 1 || aborted[0].FirstOffset != 5 {
		t.Errorf("the aborted transactions are %+v", aborted)
	}
}
