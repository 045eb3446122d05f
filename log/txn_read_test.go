package log

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

func transactionalBatch(t testing.TB, at, producer int64, sequence int32) []byte {
	t.Helper()
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{
		BaseOffset: at, Producer: &protocol.Producer{ID: producer, BaseSequence: sequence}, Transactional: true,
	}, protocol.Record{Value: []byte("v"), Timestamp: 1})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// markerAt makes the marker that ends a producer's transaction, as a follower gets it.
func markerAt(at, producer int64, commit bool) []byte {
	b := protocol.AppendEndTxnBatch(nil, producer, 0, 1, protocol.EndTxnMarker{Commit: commit})
	binary.BigEndian.PutUint64(b, uint64(at))
	return b
}

// A follower gets many transactions in one append. The last stable offset in the index entry of an aborted transaction
// must not be above the beginning of the producer's next aborted one. Otherwise a reader stops searching too early.
func TestAFollowerNamesTheNextAbortedTransactionOfAProducer(t *testing.T) {
	m := testManager(t, t.TempDir(), nil)
	l := testLog(t, m, nil)
	if err := l.BecomeFollower(0); err != nil {
		t.Fatal(err)
	}
	first := transactionalBatch(t, 0, 1, 0)
	for _, batches := range [][]byte{
		slices.Concat(first, markerAt(1, 1, false), transactionalBatch(t, 2, 1, 1), transactionalBatch(t, 3, 2, 0)),
		markerAt(4, 1, false), markerAt(5, 2, false),
	} {
		if _, err := l.AppendAsFollower(batches, 0); err != nil {
			t.Fatal(err)
		}
	}
	l.RaiseHighWatermark(l.LogEndOffset(), 0)
	read, err := l.ReadLocal(2, len(first), UpToLastStable, true)
	if err != nil {
		t.Fatal(err)
	}
	defer read.Region.Release()
	if want := []AbortedTransaction{{ProducerID: 1, FirstOffset: 2}}; read.NextOffset != 3 || !slices.Equal(read.AbortedTransactions, want) {
		t.Errorf("aborted transactions up to %d: %v, want %v", read.NextOffset, read.AbortedTransactions, want)
	}
}

// A follower copies, in one fetch, an aborted transaction and a later one that is open. Then another broker leads, the later one is cut off,
// and a new transaction is aborted in its place. Readers must learn of that too.
func TestTruncationKeepsLaterAbortedTransactionsFindable(t *testing.T) {
	m := testManager(t, t.TempDir(), nil)
	l := testLog(t, m, nil)
	copied := func(epoch int32, batches ...[]byte) {
		t.Helper()
		if err := l.BecomeFollower(epoch); err != nil {
			t.Fatal(err)
		}
		if _, err := l.AppendAsFollower(slices.Concat(batches...), epoch); err != nil {
			t.Fatal(err)
		}
	}
	copied(0, transactionalBatch(t, 0, 1, 0), markerAt(1, 1, false), markerAt(2, 9, true), transactionalBatch(t, 3, 2, 0))
	if _, err := truncateTo(l, 2); err != nil {
		t.Fatal(err)
	}
	copied(1, transactionalBatch(t, 2, 3, 0), markerAt(3, 3, false))
	l.RaiseHighWatermark(l.LogEndOffset(), 1)
	check := func(when string) {
		t.Helper()
		read, err := l.ReadLocal(2, 1, UpToLastStable, true)
		if err != nil {
			t.Fatal(err)
		}
		defer read.Region.Release()
		if want := []AbortedTransaction{{ProducerID: 3, FirstOffset: 2}}; read.NextOffset != 3 || !slices.Equal(read.AbortedTransactions, want) {
			t.Errorf("%s: records up to %d come with the aborted transactions %v, want %v", when, read.NextOffset, read.AbortedTransactions, want)
		}
	}
	check("with our index")

	// Apache Kafka, and earlier versions of this program, write the first offset of the open transaction as the last stable one.
	x := index.OpenTxn(OS{}, l.Dir()+"/"+segment.FileName(0, segment.TxnIndexSuffix))
	if err := x.Reset(); err != nil {
		t.Fatal(err)
	}
	for _, txn := range []AbortedTxn{
		{ProducerID: 1, FirstOffset: 0, LastOffset: 1, LastStableOffset: 3},
		{ProducerID: 3, FirstOffset: 2, LastOffset: 3, LastStableOffset: 4},
	} {
		if err := x.Append(txn); err != nil {
			t.Fatal(err)
		}
	}
	check("with Apache's index")
}

// All transactions are aborted, each while their data is read, and their markers lie in the next segment.
func TestReadOfNewestCommittedRecordsListsAbortedTransactions(t *testing.T) {
	m := testManager(t, t.TempDir(), nil)
	l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = 100 }))
	var wg sync.WaitGroup
	var stop atomic.Bool
	for range 2 {
		wg.Go(func() {
			for !stop.Load() {
				end := l.LogEndOffset()
				offset := end - end%2 // of the data of the newest transaction
				read, err := l.ReadLocal(offset, 1, UpToLastStable, true)
				if err != nil {
					t.Error(err)
					return
				}
				if read.Region.Size() > 0 && len(read.AbortedTransactions) == 0 {
					t.Errorf("the transaction at offset %d seems to be committed", offset)
					stop.Store(true)
				}
				read.Region.Release()
			}
		})
	}
	for i := range int32(500) {
		if stop.Load() {
			break
		}
		mustAppend(t, l, transactionalBatch(t, 0, 1, i))
		b := protocol.AppendEndTxnBatch(nil, 1, 0, 1, protocol.EndTxnMarker{})
		if _, err := appendAsLeader(l, b, AppendOptions{RequestVersion: 11, Origin: OriginCoordinator}); err != nil {
			t.Fatal(err)
		}
		l.RaiseHighWatermark(l.LogEndOffset(), l.LeaderEpoch())
	}
	stop.Store(true)
	wg.Wait()
}

func TestAMoveDoesNotRememberAllTransactions(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs })
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
	if err != nil {
		t.Fatal(err)
	}
	for i := range int32(100) {
		mustAppend(t, l, transactionalBatch(t, 0, 1, i))
		b := protocol.AppendEndTxnBatch(nil, 1, 0, 1, protocol.EndTxnMarker{Commit: true})
		if _, err := appendAsLeader(l, b, AppendOptions{RequestVersion: 11, Origin: OriginCoordinator}); err != nil {
			t.Fatal(err)
		}
	}
	l.RaiseHighWatermark(l.LogEndOffset(), l.LeaderEpoch())
	future, err := m.CreateFuture(testPartition, dirs[1])
	if err != nil {
		t.Fatal(err)
	}
	for future.LogEndOffset() < l.LogEndOffset() {
		copyNext(t, l, future, 1000)
		if err := future.TruncateDiverging(l); err != nil {
			t.Fatal(err)
		}
	}
	if offset, ok := producersOf(future).Live.FirstUnstableOffset(); ok {
		t.Errorf("the transaction at offset %d is remembered, although it ended long ago", offset)
	}
}

// A start assumes that a log without producer snapshots has no producers. So a snapshot that has failed must be taken
// at the shutdown.
func TestASnapshotThatFailedIsTakenAtTheShutdown(t *testing.T) {
	fsys := &errorFS{}
	dir := t.TempDir()
	m := testManager(t, dir, func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, nil)
	mustAppend(t, l, transactionalBatch(t, 0, 1, 0))
	mustAppend(t, l, transactionalBatch(t, 0, 1, 1))
	fsys.set(func(op, name string) error {
		if op == "open" && strings.HasSuffix(name, producer.SnapshotSuffix) {
			return syscall.EMFILE
		}
		return nil
	})
	if _, err := truncateTo(l, 1); err != nil {
		t.Fatal(err)
	}
	fsys.set(nil)
	mustClose(t, m)
	m = testManager(t, dir, nil)
	if l = m.Get(testPartition); l.HighWatermark() != 1 || l.LastStableOffset() != 0 {
		t.Errorf("high watermark %d, last stable offset %d with a transaction open from 0", l.HighWatermark(), l.LastStableOffset())
	}
}

// A truncation that removes an abort marker opens its transaction again, and removes the entry of the transaction
// index. A read from a follower that is under way has the old last stable offset.
func TestReadDuringTruncationHidesNoAbortedTransaction(t *testing.T) {
	var l *Log
	reading := false
	hook := func(file string) {
		if reading && strings.HasSuffix(file, segment.TxnIndexSuffix) {
			reading = false
			if cut, err := truncateTo(l, 1); !cut || err != nil {
				t.Error(cut, err)
			}
		}
	}
	l = testLog(t, testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = hookedFS{hook: hook} }), nil)
	if _, err := l.AppendAsFollower(slices.Concat(transactionalBatch(t, 0, 1, 0), markerAt(1, 1, false)), replica.NoLeaderEpoch); err != nil {
		t.Fatal(err)
	}
	l.RaiseHighWatermark(2, replica.NoLeaderEpoch)
	reading = true
	read, err := l.ReadLocal(0, 1, UpToLastStable, true)
	if err != nil || reading || read.Region.Size() > 0 {
		t.Errorf("%d bytes with the aborted transactions %v, and %v", read.Region.Size(), read.AbortedTransactions, err)
	}
	read.Region.Release()
}
