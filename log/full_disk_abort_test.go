package log

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// An abort marker fits into the last block of the log's file, but there is no room for its entry in the transaction
// index. The partition stays in service, read_committed consumers still learn of the aborted transaction, and the
// entry is written when there is room. If the broker is killed before that, the next start adds the entry.
func TestAbortOnFullDiskKeepsThePartitionInService(t *testing.T) {
	for _, killed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			started := time.Now() // it goes on only while something sleeps
			dir, fsys, clock := t.TempDir(), &errorFS{}, newTestClock()
			open := func() (*Manager, *Log) {
				m := testManager(t, dir, func(o *ManagerOptions) { o.FS, o.Now = fsys, clock.Now })
				return m, testLog(t, m, nil)
			}
			m, l := open()
			abort := func(producer int64) {
				t.Helper()
				mustAppend(t, l, transactionalBatch(t, 0, producer, 0))
				fsys.set(func(op, name string) error {
					if op == "write" && strings.HasSuffix(name, segment.TxnIndexSuffix) {
						return syscall.ENOSPC
					}
					return nil
				})
				if _, err := appendAsLeader(l, protocol.AppendEndTxnBatch(nil, producer, 0, 1, protocol.EndTxnMarker{}),
					AppendOptions{RequestVersion: 11, Origin: OriginCoordinator}); err != nil {
					t.Fatalf("the marker of producer %d: %v", producer, err)
				}
				clock.advance(2 * datadir.FullRetryMs * time.Millisecond)
			}
			check := func(when string) {
				t.Helper()
				producersOf(l).SetHighWatermark(l.LogEndOffset())
				data, err := l.ReadLocal(0, 1<<20, UpToLastStable, true)
				if err != nil {
					t.Fatalf("%s: %v", when, err)
				}
				data.Region.Release()
				if got := data.AbortedTransactions; len(got) != 2 || got[0] != (AbortedTransaction{ProducerID: 1, FirstOffset: 0}) ||
					got[1] != (AbortedTransaction{ProducerID: 2, FirstOffset: 2}) {
					t.Errorf("%s: readers get %v", when, got)
				}
			}
			abort(1)
			abort(2)
			check("while the disk is full")
			if err := l.Flush(); err == nil || diskOf(l).RecoveryPoint() != 0 {
				t.Errorf("a flush says that all is synced up to %d: %v", diskOf(l).RecoveryPoint(), err)
			}
			producersOf(l).TakeSnapshot()
			if l.Err() != nil || time.Since(started) > 0 {
				t.Fatalf("%v; the log was locked for %v", l.Err(), time.Since(started))
			}
			if killed {
				kill(m)
				m, l = open()
				check("after a start on the full disk")
			}
			fsys.set(nil)
			m.RunUrgent()
			mustAppend(t, l, testBatch(t, 1, 10, 1))
			if err := l.Flush(); err != nil || diskOf(l).RecoveryPoint() != 5 {
				t.Errorf("a flush when there is room: %v; synced up to %d", err, diskOf(l).RecoveryPoint())
			}
			check("when there is room")
			if txns, err := index.OpenTxn(fsys, l.Dir()+"/"+segment.FileName(0, segment.TxnIndexSuffix)).All(); len(txns) != 2 || err != nil {
				t.Errorf("the file has %v, %v", txns, err)
			}
		})
	}
}

// A start on a full disk truncates the transaction index and cannot write it again. Its progress note must not suggest to the next
// start that the index is complete.
func TestAbortsSurviveAKillAfterAStartOnAFullDisk(t *testing.T) {
	dir, fsys := t.TempDir(), &errorFS{}
	open := func(boot string) (*Manager, *Log) {
		m := testManager(t, dir, func(o *ManagerOptions) { o.FS, o.BootID = fsys, boot })
		return m, testLog(t, m, nil)
	}
	m, l := open("first")
	mustAppend(t, l, transactionalBatch(t, 0, 1, 0))
	marker := protocol.AppendEndTxnBatch(nil, 1, 0, 1, protocol.EndTxnMarker{})
	if _, err := appendAsLeader(l, marker, AppendOptions{RequestVersion: 11, Origin: OriginCoordinator}); err != nil {
		t.Fatal(err)
	}
	producersOf(l).TakeSnapshot()
	kill(m)

	fsys.set(func(op, name string) error {
		if op == "write" && strings.HasSuffix(name, segment.TxnIndexSuffix) {
			return syscall.ENOSPC
		}
		return nil
	})
	m, _ = open("second")
	kill(m)

	fsys.set(nil)
	_, l = open("second")
	producersOf(l).SetHighWatermark(l.LogEndOffset())
	data, err := l.ReadLocal(0, 1<<20, UpToLastStable, true)
	if err != nil {
		t.Fatal(err)
	}
	data.Region.Release()
	if got := data.AbortedTransactions; len(got) != 1 {
		t.Errorf("readers get %v", got)
	}
}
