package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// After a power cut, read_committed consumers must learn of every aborted transaction that is still in the log, and of
// no committed one, whatever is left of the transaction indexes.
func TestPowerCutHidesNoAbortedTransaction(t *testing.T) {
	for range 40 {
		seed := rand.Uint64()
		if *crashSeed != 0 {
			seed = *crashSeed
		}
		abortedAfterPowerCut(t, seed)
		if t.Failed() || *crashSeed != 0 {
			return
		}
	}
}

func abortedAfterPowerCut(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 77))
	fsys := newFaultyFS()
	fsys.commits = r.IntN(20)
	open := func(boot string) (*Manager, *Log) {
		m := testManager(t, "/data", func(o *ManagerOptions) {
			o.FS, o.BootID, o.RecoveryThreads = fsys, boot, 1
			o.Config = configWith(func(c *Config) { c.SegmentSize, c.IndexInterval = 2000, 100 })
		})
		return m, testLog(t, m, nil)
	}
	m, l := open("boot-1")
	var txns []endedTxn
	for i := range int32(20 + r.IntN(60)) {
		txns = append(txns, appendTxn(t, l, r, i))
		switch r.IntN(8) {
		case 0:
			m.RunUrgent()
			m.RunProgress()
		case 1:
			m.RunRolledFlush()
		case 2: // as barnabas.durable does
			l.WaitDurable(l.LogEndOffset(), func(err error) {
				if err != nil {
					t.Error(err)
				}
			})
		case 3:
			m.RunCheckpoint()
		}
	}
	kill(m)
	fsys = fsys.cutPower(r)
	m, l = open("boot-2")
	defer kill(m)
	wantAborted(t, fmt.Sprintf("-crash.seed=%d", seed), l, txns)
}

// endedTxn is a transaction that a log has.
type endedTxn struct {
	producer, first, marker int64
	aborted                 bool
}

// appendTxn appends the i-th transaction, and other records between its data and its marker.
func appendTxn(t *testing.T, l *Log, r *rand.Rand, i int32) endedTxn {
	t.Helper()
	x := endedTxn{producer: int64(1 + i%3), aborted: r.IntN(2) == 0}
	x.first = mustAppend(t, l, transactionalBatch(t, 0, x.producer, i/3)).FirstOffset
	for range r.IntN(4) {
		mustAppend(t, l, testBatch(t, 1, 100, 1))
	}
	x.marker = mustEnd(t, l, x.producer, !x.aborted).FirstOffset
	return x
}

// wantAborted fails unless readers of committed records learn of the aborted transactions that are still in the log, and of no others.
func wantAborted(t *testing.T, label string, l *Log, txns []endedTxn) {
	t.Helper()
	producersOf(l).SetHighWatermark(l.LogEndOffset())
	for _, x := range txns {
		if x.marker >= l.LogEndOffset() || x.first < l.LocalStartOffset() {
			continue
		}
		data, err := l.ReadLocal(x.first, 1, UpToLastStable, true)
		if err != nil {
			t.Fatalf("%s: %v", label, err)
		}
		data.Region.Release()
		if reported := slices.Contains(data.AbortedTransactions, AbortedTransaction{ProducerID: x.producer, FirstOffset: x.first}); reported != x.aborted {
			t.Errorf("%s: transaction %+v, log %d..%d: readers get %v", label, x, l.LocalStartOffset(), l.LogEndOffset(), data.AbortedTransactions)
			return
		}
	}
}

// A start rebuilds a damaged transaction index, also after a clean shutdown. It also rebuilds the transaction index of
// a segment whose index files were deleted.
func TestDamagedTransactionIndexIsMadeAnew(t *testing.T) {
	for _, tt := range []struct {
		name   string
		damage func(path string) error
	}{
		{"zeros", func(path string) error { return vfs.WriteFile(OS{}, path, make([]byte, 2*index.AbortedTxnSize), false) }},
		{"an unknown version", func(path string) error {
			return vfs.WriteFile(OS{}, path, bytes.Repeat([]byte{1}, index.AbortedTxnSize), false)
		}},
		{"indexes removed", func(path string) error {
			return errors.Join(OS{}.Remove(path), OS{}.Remove(strings.TrimSuffix(path, segment.TxnIndexSuffix)+segment.IndexSuffix))
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, r := t.TempDir(), rand.New(rand.NewPCG(1, 1))
			m := testManager(t, dir, nil)
			l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize, c.IndexInterval = 2000, 100 }))
			var txns []endedTxn
			for i := range int32(40) {
				txns = append(txns, appendTxn(t, l, r, i))
			}
			mustClose(t, m)
			indexes, _ := filepath.Glob(filepath.Join(dir, "t-0", "*"+segment.TxnIndexSuffix))
			if len(indexes) < 3 {
				t.Fatal(indexes)
			}
			for _, path := range []string{indexes[0], indexes[2]} {
				if err := tt.damage(path); err != nil {
					t.Fatal(err)
				}
			}
			wantAborted(t, "after a start", testManager(t, dir, nil).Get(testPartition), txns)
		})
	}
}

// mustEnd appends the marker that ends a producer's transaction.
func mustEnd(t testing.TB, l *Log, producer int64, commit bool) AppendInfo {
	t.Helper()
	info, err := appendAsLeader(l, protocol.AppendEndTxnBatch(nil, producer, 0, 1, protocol.EndTxnMarker{Commit: commit}),
		AppendOptions{RequestVersion: 11, Origin: OriginCoordinator})
	if err != nil {
		t.Fatal(err)
	}
	l.RaiseHighWatermark(l.LogEndOffset(), l.LeaderEpoch())
	return info
}

// A transaction index is lost or damaged, but the batches and producer snapshots are there. Compaction must not treat
// the value of an aborted transaction as the newest value of its key.
func TestCompactionKeepsCommittedValuesWithoutTheTransactionIndex(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"lost in a power cut": func(path string) error { return OS{}.Remove(path) },
		"zeros after a power cut": func(path string) error {
			return vfs.WriteFile(OS{}, path, make([]byte, index.AbortedTxnSize), false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			open := func(boot string) (*Manager, *Log) {
				m := testManager(t, dir, func(o *ManagerOptions) {
					o.BootID, o.Cleaner, o.ProducerState = boot, &CleanerOptions{}, producersNeverExpire()
					o.Config = configWith(func(c *Config) {
						c.Compact, c.Delete, c.MinDirtyRatio, c.SegmentSize, c.IndexInterval = true, false, 0, 1000, 0
					})
				})
				return m, testLog(t, m, nil)
			}
			put := func(l *Log, producer *protocol.Producer, key, value string) {
				b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Producer: producer, Transactional: producer != nil},
					protocol.Record{Timestamp: 1, Key: []byte(key), Value: []byte(value)})
				if err != nil {
					t.Fatal(err)
				}
				mustAppend(t, l, b)
			}
			m, l := open("boot-1")
			put(l, nil, "balance", "100, committed")
			put(l, &protocol.Producer{ID: 1}, "balance", "0, aborted")
			mustEnd(t, l, 1, false)
			for i := range 30 {
				put(l, nil, fmt.Sprint("other ", i), strings.Repeat("v", 100))
			}
			kill(m) // nothing has been synced
			if err := damage(filepath.Join(dir, "t-0", segment.FileName(0, segment.TxnIndexSuffix))); err != nil {
				t.Fatal(err)
			}
			m, l = open("boot-2")
			producersOf(l).SetHighWatermark(l.LogEndOffset())
			if _, err := m.Cleaner().CleanOnce(t.Context()); err != nil {
				t.Fatal(err)
			}
			read, err := l.ReadLocal(0, 1<<20, UpToLastStable, true)
			if err != nil {
				t.Fatal(err)
			}
			b, err := read.Region.AppendStored(nil)
			read.Region.Release()
			if err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(string(b), "100, committed") {
				t.Errorf("the committed value is gone from the disk; the aborted one is there: %v, readers get %v",
					strings.Contains(string(b), "0, aborted"), read.AbortedTransactions)
			}
		})
	}
}

// A power cut can leave zeros at the end of a transaction index. The start then rebuilds all of it, also the entries
// below the recovery point. The next start must do that again unless they are on the disk.
func TestSecondCrashHidesNoAbortedTransaction(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	options := func(fsys FS, boot string) ManagerOptions {
		return ManagerOptions{Dirs: []string{"/d"}, NodeID: 1, FS: fsys, BootID: boot, NoBackground: true, RecoveryThreads: 1}
	}
	open := func(fsys FS, boot string) *Manager {
		return testManager(t, "", func(o *ManagerOptions) { *o = options(fsys, boot) })
	}
	first := newFaultyFS()
	m := open(first, "1")
	l := testLog(t, m, nil)
	var txns []endedTxn
	for i := range int32(10) {
		txns = append(txns, appendTxn(t, l, r, i))
		if i >= 8 { // so a start need not read the batches before
			if err := producersOf(l).Live.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	m.RunCheckpoint()
	kill(m)
	first.damage(t, "/d/t-0/"+segment.FileName(0, segment.TxnIndexSuffix), func(b []byte) []byte { return append(b, make([]byte, index.AbortedTxnSize)...) })
	for _, power := range []bool{false, true} {
		for change, died := 1, true; died && !t.Failed(); change++ {
			fsys, boot := first.cutPower(r), "2"
			fsys.dieAfter(change)
			if m, err := OpenManager(t.Context(), options(fsys, boot)); err == nil {
				kill(m)
			}
			died = fsys.revive()
			if power {
				fsys, boot = fsys.cutPower(r), "3"
			}
			wantAborted(t, fmt.Sprintf("change %d, power cut %v", change, power), open(fsys, boot).Get(testPartition), txns)
			if _, err := fsys.Stat("/d/t-0/" + segment.FileName(0, segment.TxnIndexSuffix) + ".damaged"); err == nil {
				t.Errorf("change %d, power cut %v: the damaged index is still there", change, power)
			}
		}
	}
}

// A start after a clean shutdown takes a log without a producer snapshot for one without transactions.
func TestTransactionStaysOpenAfterShutdownAndPowerCut(t *testing.T) {
	fsys := newFaultyFS()
	m := testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, nil)
	mustAppend(t, l, transactionalBatch(t, 0, 1, 0))
	if err := errors.Join(l.Flush(), m.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	m = testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = fsys.cutPower(rand.New(rand.NewPCG(1, 1))), "boot-2" })
	if l = m.Get(testPartition); l.HighWatermark() != 1 || l.LastStableOffset() != 0 {
		t.Errorf("the high watermark is %d, the last stable offset %d", l.HighWatermark(), l.LastStableOffset())
	}
}
