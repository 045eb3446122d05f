package log

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A follower truncates its log while one file cannot be opened, and tries again, as the fetcher does. Then it becomes
// leader. The state of producers must match the log that is left: a batch that is sent again is written, and
// read_committed consumers do not wait for a transaction that has no batch in the log any more.
func TestTruncationKeepsProducersWhenOpenFails(t *testing.T) {
	for n, failed := 1, true; failed; n++ {
		synctest.Test(t, func(t *testing.T) { // repetitions wait
			fsys := newFaultyFS()
			m := testManager(t, "/data", func(o *ManagerOptions) { o.FS = fsys })
			l := testLog(t, m, nil)
			for i := range int32(10) {
				mustAppend(t, l, idempotentBatch(t, 7, i))
			}
			mustAppend(t, l, transactionalBatch(t, 0, 5, 0))
			fsys.failOpensAfter(n, 1, syscall.EMFILE)
			_, first := truncateTo(l, 7)
			failed = fsys.repair()
			_, second := truncateTo(l, 7)
			if l.Err() != nil || l.LogEndOffset() != 7 {
				t.Fatalf("failed at open %d: the log ends at %d: %v; truncations: %v, %v", n, l.LogEndOffset(), l.Err(), first, second)
			}
			if info := mustAppend(t, l, idempotentBatch(t, 7, 7)); info.Duplicate || l.LogEndOffset() != 8 {
				t.Errorf("failed at open %d: the producer's batch came to %+v; the log ends at %d; truncations: %v, %v", n, info, l.LogEndOffset(), first, second)
			}
			if l.LastStableOffset() != 8 {
				t.Errorf("failed at open %d: the last stable offset is %d, the high watermark %d", n, l.LastStableOffset(), l.HighWatermark())
			}
		})
	}
}

func idempotentBatch(t *testing.T, producer int64, sequence int32) []byte {
	t.Helper()
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Producer: &protocol.Producer{ID: producer, BaseSequence: sequence}},
		protocol.Record{Value: fmt.Append(nil, "value ", sequence), Timestamp: 1})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// A power cut must not bring back files that a truncation has removed: a producer snapshot would have batches that are
// no longer in the log, and old segments would continue the new log.
func TestPowerCutBringsBackNoTruncatedRecords(t *testing.T) {
	for seed := range uint64(40) {
		fsys := newFaultyFS()
		open := func(boot string) (*Manager, *Log) {
			m := testManager(t, "/data", func(o *ManagerOptions) {
				o.FS, o.BootID, o.Config = fsys, boot, configWith(func(c *Config) { c.SegmentSize = 600 })
			})
			return m, testLog(t, m, nil)
		}
		m, l := open("boot-1")
		if err := truncateFullyAndStartAt(l, 12); err != nil {
			t.Fatal(err)
		}
		for i := range int32(10) {
			mustAppend(t, l, idempotentBatch(t, 7, i))
		}
		mustClose(t, m) // with a snapshot at 22
		m, l = open("boot-1")
		to := int64(19) // of the producer's batches that with sequence 6 is the last
		if seed%2 == 0 {
			to = 10 // all are cut off
		}
		if _, err := truncateTo(l, to); err != nil {
			t.Fatal(err)
		}
		for l.LogEndOffset() < 22 {
			mustAppend(t, l, testBatch(t, 1, 60, 1))
		}
		kill(m)
		fsys = fsys.cutPower(rand.New(rand.NewPCG(seed, 1)))
		_, l = open("boot-2")
		end, sequence := l.LogEndOffset(), int32(to-12)
		if seed%2 == 0 {
			sequence = 0
		}
		info, err := appendAsLeader(l, idempotentBatch(t, 7, sequence), AppendOptions{RequestVersion: 9})
		if err != nil || info.Duplicate || info.FirstOffset != end {
			t.Fatalf("seed %d: a log up to %d was cut at %d; after the power cut it is %d..%d, and what was cut off, sent again, comes to %+v, %v",
				seed, 22, to, l.LocalStartOffset(), end, info, err)
		}
	}
}

// heldSyncFS is a file system whose syncs wait for hold.
type heldSyncFS struct {
	*faultyFS
	hold func()
}

type heldSyncFile struct {
	File
	fs *heldSyncFS
}

func (f *heldSyncFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	file, err := f.faultyFS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return heldSyncFile{file, f}, nil
}

func (f heldSyncFile) Sync() error {
	f.fs.hold()
	return f.File.Sync()
}

// A follower's log is truncated fully and begins again at a lower offset during a flush, and at first there is no room
// for the new segment. The flush has synced the old batches. That must not make the new batches at the same offsets
// count as synced.
func TestFlushDuringAnUnfinishedTruncationSaysNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // repetitions wait
		fsys := &heldSyncFS{newFaultyFS(), func() {}}
		m := testManager(t, "/data", func(o *ManagerOptions) { o.FS = fsys })
		l := testLog(t, m, nil)
		for range 20 {
			mustAppend(t, l, testBatch(t, 1, 60, 1))
		}
		synced, flushed := make(chan struct{}), make(chan error, 1)
		fsys.hold = func() { <-synced }
		go func() { flushed <- l.Flush() }()
		synctest.Wait()
		fsys.hold = func() {}
		fsys.failIn = "/data/t-0"
		fsys.failAfter(1, 0, syscall.ENOSPC)
		err := truncateFullyAndStartAt(l, 5)
		fsys.repair()
		close(synced)
		<-flushed
		if err == nil || l.Err() == nil {
			t.Fatalf("the truncation did not wait for room: %v, %v", err, l.Err())
		}
		m.RunUrgent()
		if l.Err() != nil || l.LogEndOffset() != 5 || diskOf(l).RecoveryPoint() > 5 || l.DurableOffset() > 5 {
			t.Errorf("the log ends at %d, and is called synced up to %d and %d: %v", l.LogEndOffset(), diskOf(l).RecoveryPoint(), l.DurableOffset(), l.Err())
		}
	})
}

// A leader was replaced while a client waited for a sync. The log is truncated below all of its segments, and there
// are no descriptors to finish that. The client must get its response at once.
func TestWriterIsNotifiedWhenATruncationHasToWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // repetitions wait
		fsys := newFaultyFS()
		m := testManager(t, "/data", func(o *ManagerOptions) { o.FS = fsys })
		l := testLog(t, m, nil)
		if err := truncateFullyAndStartAt(l, 12); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, testBatch(t, 1, 60, 1))
		for range 2 {
			m.RunIdleClose()
		}
		fsys.failIn = "/data/t-0"
		fsys.failOpensAfter(1, 1<<30, syscall.EMFILE)
		var reported []error
		l.WaitDurable(13, func(err error) { reported = append(reported, err) })
		if _, err := truncateTo(l, 5); err == nil || l.Err() == nil || len(reported) != 1 || !errors.Is(reported[0], ErrTruncated) {
			t.Fatalf("the truncation: %v, %v; the writer gets %v", err, l.Err(), reported)
		}
		fsys.repair()
		m.RunUrgent()
		if l.Err() != nil || l.LogEndOffset() != 5 {
			t.Errorf("the log ends at %d: %v", l.LogEndOffset(), l.Err())
		}
	})
}

// A sync reads the number of truncations and then the log end offset, without the lock. If the number is the same when
// it has finished, it takes that offset for durable. So the number must change after the end has been lowered.
func TestSyncThatSawTheOldEndNoticesTheTruncation(t *testing.T) {
	l := testLog(t, testManager(t, "/d", func(o *ManagerOptions) { o.FS = newFaultyFS() }), nil)
	batch := testBatch(t, 1, 10, 1)
	for round := range 200 {
		mustAppend(t, l, batch)
		type view struct {
			truncations uint32
			end         int64
		}
		var done atomic.Bool
		started, last := make(chan struct{}), make(chan view)
		go func() {
			seen := view{filesOf(l).Truncations.Load(), 1}
			close(started)
			for spins := 1; !done.Load(); spins++ {
				if now := (view{filesOf(l).Truncations.Load(), l.LogEndOffset()}); now.end == 1 {
					seen = now
				}
				if spins%10_000 == 0 {
					runtime.Gosched()
				}
			}
			last <- seen
		}()
		<-started
		var err error
		if round%2 == 0 {
			_, err = truncateTo(l, 0)
		} else {
			err = truncateFullyAndStartAt(l, 0)
		}
		done.Store(true)
		if seen := <-last; err != nil || seen.truncations == filesOf(l).Truncations.Load() {
			t.Fatalf("round %d: a sync would take offset %d for durable, and the log ends at %d; %v", round, seen.end, l.LogEndOffset(), err)
		}
	}
}

// After an unclean election a follower can have to go back below the offset up to which it had deleted records.
func TestStartOffsetStaysLoweredAfterKill(t *testing.T) {
	for name, truncate := range map[string]func(*Log) error{
		"partly": func(l *Log) error { _, err := truncateTo(l, 2); return err },
		"fully":  func(l *Log) error { return truncateFullyAndStartAt(l, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := testManager(t, dir, nil)
			l := testLog(t, m, nil)
			for range 10 {
				mustAppend(t, l, testBatch(t, 1, 10, 1))
			}
			if _, err := l.DeleteRecordsTo(8); err != nil {
				t.Fatal(err)
			}
			m.RunStartCheckpoint()
			if err := truncate(l); err != nil {
				t.Fatal(err)
			}
			mustAppend(t, l, testBatch(t, 3, 10, 1))
			kill(m)
			if l = testManager(t, dir, nil).Get(testPartition); l.LocalStartOffset() > 2 || l.LogEndOffset() != 5 {
				t.Errorf("the log has the offsets from %d to %d", l.LocalStartOffset(), l.LogEndOffset())
			}
		})
	}
}

// watchedFS calls a function before each read and each truncation of an offset index.
type watchedFS struct {
	OS
	before func(op string)
}

type watchedFile struct {
	File
	before func(op string)
}

func (w watchedFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := w.OS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, segment.IndexSuffix) {
		return f, err
	}
	return watchedFile{f, w.before}, nil
}

func (f watchedFile) ReadAt(p []byte, pos int64) (int, error) {
	f.before("read")
	return f.File.ReadAt(p, pos)
}

func (f watchedFile) Truncate(size int64) error {
	f.before("truncate")
	return f.File.Truncate(size)
}

// A read begins when the log's end has been lowered, and the index file is cut while the read looks into it.
func TestReadDuringTruncationTakesNothingOffline(t *testing.T) {
	const (
		idle = iota
		truncating
		reading
	)
	var l *Log
	var state atomic.Int32
	inIndex, truncated, read := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	before := func(op string) {
		switch {
		case op == "truncate" && state.CompareAndSwap(truncating, reading):
			private[index.Cache](filesOf(l).Segments().Active().Open.Load().Indexes.Load().Offsets, "cache").Reset() // the truncation has filled it
			go func() {
				data, err := l.ReadLocal(1, 1000, UpToLogEnd, true)
				data.Region.Release()
				read <- err
			}()
			<-inIndex
		case op == "read" && state.CompareAndSwap(reading, idle):
			close(inIndex)
			<-truncated
		}
	}
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = watchedFS{before: before} })
	l = testLog(t, m, configWith(func(c *Config) { c.IndexInterval = 1 }))
	for range 2 * index.MaxLastEntries {
		mustAppend(t, l, testBatch(t, 1, 10, 1))
	}
	state.Store(truncating)
	if _, err := truncateTo(l, 5); err != nil {
		t.Fatal(err)
	}
	close(truncated)
	if err := <-read; err != nil || l.Err() != nil {
		t.Errorf("the read: %v; the log: %v", err, l.Err())
	}
}
