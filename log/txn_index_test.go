package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

func flipFileBit(path string, pos int) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	b[pos] ^= 1
	return os.WriteFile(path, b, 0o644)
}

func TestWrongTransactionIndexIsRebuiltBeforeItIsUsed(t *testing.T) {
	damages := map[string]func(path string) error{
		"missing":           os.Remove,
		"short":             func(path string) error { return os.Truncate(path, index.AbortedTxnSize-1) },
		"other producer id": func(path string) error { return flipFileBit(path, 8) },
	}
	for name, damage := range damages {
		for _, state := range []string{"running", "running after a start", "truncating", "stopped", "stopped and started twice", "killed"} {
			t.Run(name+", "+state, func(t *testing.T) {
				dir, r := t.TempDir(), rand.New(rand.NewPCG(1, 1))
				m := testManager(t, dir, nil)
				l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize, c.IndexInterval = 2000, 100 }))
				var txns []endedTxn
				for i := int32(0); i < 30 || filesOf(l).Segments().Active().TxnIndex.Load() == nil; i++ {
					txns = append(txns, appendTxn(t, l, r, i))
					if i == 29 {
						m.RunRolledFlush()
						m.RunCheckpoint()
					}
				}
				// The active segment gets an abort that no checkpoint covers.
				first := mustAppend(t, l, transactionalBatch(t, 0, 9, 0)).FirstOffset
				txns = append(txns, endedTxn{9, first, mustEnd(t, l, 9, false).FirstOffset, true})
				end := mustAppend(t, l, testBatch(t, 1, 1, 1)).FirstOffset
				start := func() {
					m = testManager(t, dir, nil)
					l = m.Get(testPartition)
				}
				switch state {
				case "running after a start":
					mustClose(t, m)
					start()
				case "stopped", "stopped and started twice":
					mustClose(t, m)
				case "killed":
					m.RunProgress()
					kill(m)
				}
				paths, _ := filepath.Glob(filepath.Join(dir, "t-0", "*"+segment.TxnIndexSuffix))
				for _, path := range []string{paths[0], paths[2], paths[len(paths)-1]} {
					noError(t, damage(path))
				}
				switch state {
				case "truncating":
					noError(t, errorOf(truncateTo(l, end)))
				case "stopped and started twice":
					start()
					mustClose(t, m)
					start()
				case "stopped", "killed":
					start()
				}
				wantAborted(t, "after the damage", l, txns)
				mustClose(t, m)
				start()
				segments := l.SegmentCount()
				wantAborted(t, "after the next start", l, txns)
				if len(l.Damage()) > 0 || l.SegmentCount() != segments {
					t.Errorf("damage %v, and %d segments after %d", l.Damage(), l.SegmentCount(), segments)
				}
			})
		}
	}
}

func TestTornTransactionIndexIsNoDamageAfterAPowerCut(t *testing.T) {
	for boot, wantsWarning := range map[string]bool{"the same": true, "another": false} {
		dir := t.TempDir()
		m := testManager(t, dir, func(o *ManagerOptions) { o.BootID = "the same" })
		l := testLog(t, m, nil)
		first := mustAppend(t, l, transactionalBatch(t, 0, 9, 0)).FirstOffset
		txns := []endedTxn{{9, first, mustEnd(t, l, 9, false).FirstOffset, true}}
		m.RunProgress()
		kill(m)
		noError(t, os.WriteFile(filepath.Join(dir, "t-0", segment.FileName(0, segment.TxnIndexSuffix)), make([]byte, index.AbortedTxnSize), 0o644))
		var logged strings.Builder
		m = testManager(t, dir, func(o *ManagerOptions) { o.BootID, o.Logger = boot, slog.New(slog.NewTextHandler(&logged, nil)) })
		wantAborted(t, boot+" boot", m.Get(testPartition), txns)
		mustClose(t, m)
		if strings.Contains(logged.String(), "damaged") != wantsWarning {
			t.Errorf("in %s boot, the start logs:\n%s", boot, &logged)
		}
	}
}

// The log is: a record, a transaction's record | its marker, a record | the producer's next transaction, which is aborted.
func TestTransactionWhoseMarkerAndIndexEntryAreLostIsNotServed(t *testing.T) {
	remove := func(path string) error {
		paths, err := filepath.Glob(path + ".*")
		for _, path := range paths {
			err = errors.Join(err, os.Remove(path))
		}
		return err
	}
	flip := func(path string) error {
		return errors.Join(flipFileBit(path+segment.LogSuffix, 70), os.Remove(path+segment.TxnIndexSuffix))
	}
	for name, damage := range map[string]func(path string) error{"missing segment": remove, "damaged marker": flip, "passing error": flip} {
		for _, isRunning := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", running ", isRunning), func(t *testing.T) {
				dir := t.TempDir()
				m := testManager(t, dir, nil)
				l := testLog(t, m, nil)
				roll := func() {
					filesOf(l).Mu.Lock()
					defer filesOf(l).Mu.Unlock()
					noError(t, replica.RepairTarget(l).Host.RollAtEndLocked())
				}
				mustAppend(t, l, testBatch(t, 1, 10, 1))
				first := mustAppend(t, l, transactionalBatch(t, 0, 7, 0)).FirstOffset
				roll()
				marker := mustEnd(t, l, 7, false).FirstOffset
				mustAppend(t, l, testBatch(t, 1, 10, 1))
				roll()
				next := mustAppend(t, l, transactionalBatch(t, 0, 7, 1)).FirstOffset
				mustEnd(t, l, 7, false)
				mustClose(t, m)
				if isRunning {
					m = testManager(t, dir, nil)
					l = m.Get(testPartition)
					noError(t, filesOf(l).CloseSegmentLocked(filesOf(l).Segments()[1])) // an open file would still be readable
				}
				noError(t, damage(filepath.Join(dir, "t-0", segment.FileName(marker, ""))))
				if !isRunning {
					m = testManager(t, dir, nil)
				}
				l = m.Get(testPartition)
				read := func(offset int64, upTo UpTo) (FetchData, error) {
					data, err := l.ReadLocal(offset, 1<<20, upTo, true)
					data.Region.Release()
					return data, err
				}
				if data, err := read(0, UpToLastStable); err != nil || data.NextOffset != first {
					t.Fatalf("the first read ends at %d, want %d: %v", data.NextOffset, first, err)
				}
				if _, err := read(first, UpToLastStable); !errors.Is(err, ErrDamaged) {
					t.Fatalf("a read of the transaction: %v", err)
				}
				if _, err := l.AbortedTxns(0, marker); !errors.Is(err, ErrDamaged) {
					t.Errorf("the aborts for an upload: %v", err)
				}
				if data, err := read(first, UpToHighWatermark); err != nil || data.NextOffset != marker {
					t.Errorf("a read of uncommitted records ends at %d: %v", data.NextOffset, err)
				}
				if data, err := read(next, UpToLastStable); err != nil || len(data.AbortedTransactions) != 1 {
					t.Errorf("a read behind the damage has the aborts %v: %v", data.AbortedTransactions, err)
				}

				if name == "passing error" {
					noError(t, flipFileBit(filepath.Join(dir, "t-0", segment.FileName(marker, segment.LogSuffix)), 70))
					m.recheckDamage()
				} else {
					lost := OffsetRange{From: l.Damage()[0].From, To: l.Damage()[0].To}
					found, err := l.InspectLosses([]OffsetRange{lost})
					noError(t, err)
					noError(t, l.AcceptLoss(lost, found[0].Markers))
				}
				if data, err := read(first, UpToLastStable); err != nil ||
					!slices.Contains(data.AbortedTransactions, AbortedTransaction{ProducerID: 7, FirstOffset: first}) {
					t.Errorf("after the damage has ended, the aborts are %v: %v", data.AbortedTransactions, err)
				}
			})
		}
	}
}

// An index that is rebuilt without two commit markers joins three transactions to one aborted transaction.
func TestRepairOfOneMarkerLeavesNoJoinedTransaction(t *testing.T) {
	const epoch = repairTestEpoch + 1
	source, r := newRepairedReplica(t, false), newRepairedReplica(t, false)
	for _, l := range []*Log{source.Log, r.Log} {
		l.SetConfig(configWith(func(c *Config) { c.SegmentSize = 1 << 20 }))
	}
	noError(t, errorOf(source.BecomeLeader(epoch)), r.BecomeFollower(epoch))
	for i := range int32(3) {
		mustAppend(t, source.Log, transactionalBatch(t, 0, 7, i))
		mustEnd(t, source.Log, 7, i < 2)
	}
	noError(t, errorOf(r.AppendAsFollower(source.stored(), epoch)))
	producersOf(r.Log).SetHighWatermark(r.LogEndOffset())
	r.flip(3, protocol.BatchOverhead+5)
	r.flip(1, protocol.BatchOverhead+5)
	filesOf(r.Log).Segments().Active().TxnIndex.Load().MarkCorrupt()
	if _, err := r.ReadLocal(0, 1<<20, UpToLastStable, true); !errors.Is(err, ErrDamaged) {
		t.Fatalf("a read of the undecided transaction: %v", err)
	}

	noError(t, r.repairFrom(source, OffsetRange{From: 1, To: 2}))
	data, err := r.ReadLocal(0, 1<<20, UpToLastStable, true)
	data.Region.Release()
	if err != nil || data.NextOffset != 2 || len(data.AbortedTransactions) > 0 {
		t.Errorf("the committed transaction is read up to %d, with the aborts %v: %v", data.NextOffset, data.AbortedTransactions, err)
	}
}

func TestTransactionIsUndecidedWhenTheSegmentOfItsDamagedMarkerIsLost(t *testing.T) {
	batches := plainBatches(t, 12)
	batches[4], batches[6] = transactionalBatch(t, 4, 7, 0), markerAt(6, 7, false)
	binary.BigEndian.PutUint32(batches[6][12:], 0) // the leader epoch
	r := newRepairedReplica(t, false, batches...)
	r.flip(6, protocol.BatchOverhead+5)
	mustClose(t, managerOf(r.Log))
	r.remove(5, segment.LogSuffix)
	r.start(r.fsys.disk.AfterKill(), "boot-1")
	source := newRepairedReplica(t, false, batches...)
	for _, hole := range []OffsetRange{{From: 5, To: 6}, {From: 7, To: 10}} {
		if err := r.repairFrom(source, hole); !errors.Is(err, ErrTxnUndecided) {
			noError(t, err)
		}
	}
	if data, err := r.ReadLocal(4, 1, UpToLastStable, true); err == nil && len(data.AbortedTransactions) == 0 {
		t.Errorf("the aborted record is served as a committed one, with the damage %+v", r.Damage())
	}
}

// A read finds that an entry decides its transaction, and then has to rebuild the index, which loses that entry.
func TestReadThatRebuildsAnIndexChecksItsTransactionsAgain(t *testing.T) {
	batches := plainBatches(t, 12)
	batches[4], batches[6] = transactionalBatch(t, 4, 7, 0), markerAt(6, 7, false)
	binary.BigEndian.PutUint32(batches[6][12:], 0) // the leader epoch
	r := newRepairedReplica(t, false, batches...)
	r.flip(6, protocol.BatchOverhead+5)
	noError(t, filesOf(r.Log).DoubtAbortsIn(6, 7))
	// The search for undecided transactions reads the index first, and then a snapshot.
	x, isDamaged := filesOf(r.Log).Segments()[1].TxnIndex.Load(), false
	r.fsys.Faulty = crashfs.WithFaults(r.fsys.disk, func(op crashfs.Op) error {
		if !isDamaged && strings.HasSuffix(op.Path, producer.SnapshotSuffix) {
			isDamaged = true
			x.MarkCorrupt()
		}
		return nil
	})
	data, err := r.ReadLocal(4, 1, UpToLastStable, true)
	if !isDamaged || !errors.Is(err, ErrDamaged) {
		t.Errorf("the read gets %d bytes, the aborts %v, and the error %v", data.Region.Size(), data.AbortedTransactions, err)
	}
}
