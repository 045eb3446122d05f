package log

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// hookedFS calls a function before each file is opened.
type hookedFS struct {
	OS
	hook func(name string)
}

func (h hookedFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	h.hook(name)
	return h.OS.OpenFile(name, flag, perm)
}

// A flush opens files by their names, which change when a future log replaces the current one. The flush must not miss
// the files and take the partition out of service.
func TestAFutureLogIsSwappedWhileItIsFlushed(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	var m *Manager
	var swap sync.Once
	swapped := make(chan error, 1)
	hook := func(name string) {
		if !strings.HasSuffix(name, checkpoint.LeaderEpochsName+".tmp") || !strings.Contains(name, datadir.FutureSuffix) {
			return
		}
		swap.Do(func() {
			done := make(chan struct{})
			go func() {
				_, err := m.SwapFuture(testPartition, func(*Log) {})
				swapped <- err
				close(done)
			}()
			select { // it comes now, or waits for the flush
			case <-done:
			case <-time.After(100 * time.Millisecond):
			}
		})
	}
	m = testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS = dirs, hookedFS{hook: hook} })
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	future, err := m.CreateFuture(testPartition, dirs[1])
	if err != nil {
		t.Fatal(err)
	}
	copyNext(t, l, future, 1<<20)
	if err := future.Flush(); err != nil {
		t.Error(err)
	}
	if err := <-swapped; err != nil {
		t.Error(err)
	}
	if err := future.Err(); err != nil || m.Get(testPartition) != future {
		t.Errorf("after the swap: %v", err)
	}
}

// A log can be deleted even if deleting its future log fails.
func TestALogIsDeletedWhoseMoveGoesToADirectoryThatFailed(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs })
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	if _, err := m.CreateFuture(testPartition, dirs[1]); err != nil {
		t.Fatal(err)
	}
	m.FailDir(dirs[1], errors.New("no such disk"))
	if err := m.Delete(testPartition); err != nil {
		t.Error(err)
	}
	l, err = m.Create(testPartition, protocol.UUID{2}, nil, dirs[0])
	if err != nil {
		t.Fatal(err)
	}
	if l.LogEndOffset() != 0 || m.Future(testPartition) != nil {
		t.Errorf("the new log ends at %d", l.LogEndOffset())
	}
	if left, _ := filepath.Glob(filepath.Join(dirs[0], "t-0", "*.log")); len(left) > 0 {
		t.Errorf("the new log has the deleted one's files: %v", left)
	}
}

// copyNext copies the next batches of a log to the future log that will replace it.
func copyNext(t *testing.T, current, future *Log, maxBytes int) {
	t.Helper()
	data, err := current.ReadLocal(future.LogEndOffset(), maxBytes, UpToLogEnd, true)
	if err != nil {
		t.Fatal(err)
	}
	b, err := data.Region.AppendStored(nil)
	data.Region.Release()
	if err == nil {
		_, err = future.AppendAsFollower(b, future.LeaderEpoch())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// heldFS blocks the syncs of segments in one directory until the test releases them.
type heldFS struct {
	OS
	dir   string
	held  chan struct{} // a value for each sync that waits
	letGo chan struct{} // closed to let all go on
}

type heldFile struct {
	File
	fs heldFS
}

func (h heldFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := h.OS.OpenFile(name, flag, perm)
	if err == nil && strings.HasPrefix(name, h.dir+"/") && strings.HasSuffix(name, segment.LogSuffix) {
		f = heldFile{f, h}
	}
	return f, err
}

func (f heldFile) Sync() error {
	f.fs.held <- struct{}{}
	<-f.fs.letGo
	return f.File.Sync()
}

// A log moves to another data directory while callers wait for its records to be synced. They then wait for the new
// log, which has the records.
func TestWaitersForTheDiskGoAlongWithAMove(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	held := heldFS{dir: dirs[0], held: make(chan struct{}, 10), letGo: make(chan struct{})}
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS, o.NoBackground = dirs, held, false })
	var once sync.Once
	defer once.Do(func() { close(held.letGo) })
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
	if err != nil {
		t.Fatal(err)
	}
	results := make(chan error, 10)
	onDurable := func(err error) { results <- err }
	for range 3 { // too large for the journal, so the log syncs its own files
		l.WaitDurable(mustAppend(t, l, testBatch(t, 1, durable.MaxJournaledSize, 1)).LastOffset+1, onDurable)
	}
	<-held.held
	future, err := m.CreateFuture(testPartition, dirs[1])
	if err != nil {
		t.Fatal(err)
	}
	copyNext(t, l, future, 1<<20)
	if _, err := m.SwapFuture(testPartition, func(*Log) {
		l.WaitDurable(3, onDurable) // a caller that still has the old log
	}); err != nil {
		t.Fatal(err)
	}
	l.WaitDurable(3, onDurable)
	for range 5 {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	if future.DurableOffset() != 3 {
		t.Errorf("notified when the durable offset was only %d", future.DurableOffset())
	}
	once.Do(func() { close(held.letGo) })
}

// If the durable offset of the current log rose while it is being replaced, records could be acknowledged as durable
// that the new log has not synced.
func TestWhatIsDurableIsSoAfterAMove(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs })
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	future, err := m.CreateFuture(testPartition, dirs[1])
	if err != nil {
		t.Fatal(err)
	}
	copyNext(t, l, future, 1<<20)
	l.WaitDurable(1, func(err error) {
		if err != nil {
			t.Error(err)
		}
	})
	if _, err := m.SwapFuture(testPartition, func(*Log) {
		if err := l.Flush(); err != nil {
			t.Error(err)
		}
	}); err != nil {
		t.Fatal(err)
	}
	if future.DurableOffset() != 1 {
		t.Errorf("durable below %d after the move, it was below 1 before", future.DurableOffset())
	}
}

// A flush opens files by their names. A topic is deleted and created again during a flush, and the new log must not
// get the files of the old one.
func TestALogIsDeletedAndMadeAnewWhileItIsFlushed(t *testing.T) {
	var m *Manager
	var once sync.Once
	anew := make(chan error, 1)
	hook := func(name string) {
		if !strings.HasSuffix(name, checkpoint.LeaderEpochsName+".tmp") {
			return
		}
		once.Do(func() {
			done := make(chan struct{})
			go func() {
				defer close(done)
				err := m.Delete(testPartition)
				if err == nil {
					_, err = m.Create(testPartition, protocol.UUID{2}, nil, "")
				}
				anew <- err
			}()
			select { // it comes now, or waits for the flush
			case <-done:
			case <-time.After(100 * time.Millisecond):
			}
		})
	}
	m = testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = hookedFS{hook: hook} })
	l := testLog(t, m, nil)
	if _, err := appendAsLeader(l, testBatch(t, 1, 100, 1), AppendOptions{RequestVersion: 9, LeaderEpoch: 7}); err != nil {
		t.Fatal(err)
	}
	if err := l.Flush(); err != nil && err != ErrClosed {
		t.Error(err)
	}
	if err := <-anew; err != nil {
		t.Fatal(err)
	}
	if epoch := m.Get(testPartition).LatestEpoch(); epoch != -1 {
		t.Errorf("the new topic has leader epoch %d, its predecessor's", epoch)
	}
}

// move makes a log with some records and one that is to replace it, in another directory.
func move(t *testing.T, dirs []string, records int) (m *Manager, current, future *Log) {
	t.Helper()
	m = testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs })
	current, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
	if err != nil {
		t.Fatal(err)
	}
	for range records {
		mustAppend(t, current, testBatch(t, 1, 100, 1))
	}
	if future, err = m.CreateFuture(testPartition, dirs[1]); err != nil {
		t.Fatal(err)
	}
	if records > 0 {
		copyNext(t, current, future, 1<<20)
	}
	return m, current, future
}

func TestKillBetweenTheRenamesOfAMove(t *testing.T) {
	for _, tt := range []struct {
		name    string
		records int
		after   func(t *testing.T, current, future *Log) // what happens to the logs before the kill
		kept    int                                      // the directory of the log that is served
		end     int64
		left    string // how the other's directory ends
	}{
		{"the logs are the same", 3, func(t *testing.T, current, future *Log) {}, 1, 3, datadir.DeleteSuffix},
		{"the logs are empty", 0, func(t *testing.T, current, future *Log) {}, 1, 0, datadir.DeleteSuffix},
		{"the old one was offline while the new one grew", 3, func(t *testing.T, current, future *Log) {
			mustAppend(t, future, testBatch(t, 1, 100, 1))
		}, 1, 4, datadir.StraySuffix},
		{"the new one was offline while the old one grew", 3, func(t *testing.T, current, future *Log) {
			mustAppend(t, current, testBatch(t, 1, 100, 1))
		}, 0, 4, datadir.StraySuffix},
		{"the new one is shorter, with a later leader epoch", 3, func(t *testing.T, current, future *Log) {
			if _, err := truncateTo(future, 1); err != nil {
				t.Fatal(err)
			}
			if _, err := appendAsLeader(future, testBatch(t, 1, 100, 1), AppendOptions{RequestVersion: 9, LeaderEpoch: 5}); err != nil {
				t.Fatal(err)
			}
		}, 1, 2, datadir.StraySuffix},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dirs := []string{t.TempDir(), t.TempDir()}
			m, current, future := move(t, dirs, tt.records)
			if err := diskOf(future).RenameFutureToCurrent(); err != nil { // the first of SwapFuture's two renames
				t.Fatal(err)
			}
			tt.after(t, current, future)
			kill(m)
			m = testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs })
			l := m.Get(testPartition)
			if l == nil || l.DataDir() != dirs[tt.kept] || l.LogEndOffset() != tt.end {
				t.Fatalf("log in use: %+v", l)
			}
			if tt.end > 0 {
				readAll(t, l, 1<<20)
			}
			if left, _ := filepath.Glob(filepath.Join(dirs[1-tt.kept], "t-0*")); len(left) != 1 || !strings.HasSuffix(left[0], tt.left) {
				t.Errorf("the other log's directory is %v", left)
			}
			kill(m)
			if m = testManager(t, "", func(o *ManagerOptions) { o.Dirs = dirs }); m.Get(testPartition).LogEndOffset() != tt.end {
				t.Errorf("after another start the log ends at %d", m.Get(testPartition).LogEndOffset())
			}
		})
	}
}

// A follower truncates its log while the log is being moved, and then follows a new leader. The truncated records must
// not come back.
func TestMoveDoesNotBringTruncatedRecordsBack(t *testing.T) {
	m, l, future := move(t, []string{t.TempDir(), t.TempDir()}, 10)
	if _, err := truncateTo(l, 5); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		b := testBatch(t, 1, 20, 1)
		if _, err := appendAsLeader(l, b, AppendOptions{RequestVersion: 9, LeaderEpoch: 1}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := m.SwapFuture(testPartition, func(*Log) {}); err == nil {
		t.Fatal("a log with truncated records has taken the current one's place")
	}
	mustAppend(t, l, testBatch(t, 1, 20, 1)) // the current log stays in use
	if err := future.TruncateDiverging(l); err != nil || future.LogEndOffset() != 5 {
		t.Fatalf("the future log ends at %d: %v", future.LogEndOffset(), err)
	}
	copyNext(t, l, future, 1<<20)
	if _, err := m.SwapFuture(testPartition, func(*Log) {}); err != nil {
		t.Fatal(err)
	}
	if l = m.Get(testPartition); l != future || l.LogEndOffset() != 11 || l.EpochForOffset(7) != 1 {
		t.Errorf("after the move the log ends at %d, offset 7 has leader epoch %d", l.LogEndOffset(), l.EpochForOffset(7))
	}
	mustAppend(t, l, testBatch(t, 1, 20, 1))
}

// unsyncedFS has no descriptors for the syncs of directories while that fault is switched on.
type unsyncedFS struct {
	OS
	short *atomic.Bool
}

func (f unsyncedFS) SyncDir(name string) error {
	if f.short.Load() {
		return &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
	}
	return f.OS.SyncDir(name)
}

// A move that fails at its last step, for lack of a descriptor, must not prevent the next move.
func TestALogMovesAfterAMoveThatFailedAtItsEnd(t *testing.T) {
	dirs, short := []string{t.TempDir(), t.TempDir()}, new(atomic.Bool)
	m := testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS = dirs, unsyncedFS{short: short} })
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	for _, fails := range []bool{true, false} {
		future, err := m.CreateFuture(testPartition, dirs[1])
		if err != nil {
			t.Fatal(err)
		}
		copyNext(t, l, future, 1<<20)
		if err := future.Flush(); err != nil {
			t.Fatal(err)
		}
		short.Store(fails)
		_, err = m.SwapFuture(testPartition, func(*Log) {})
		short.Store(false)
		if (err != nil) != fails {
			t.Fatalf("move, short of descriptors %v: %v", fails, err)
		}
		if fails {
			if err := m.DeleteFuture(testPartition); err != nil {
				t.Error(err)
			}
		}
	}
	if l = m.Get(testPartition); l.DataDir() != dirs[1] {
		t.Errorf("the log is in %s", l.DataDir())
	}
}

// While a log is copied to another directory, its leader changes and DeleteRecords moves its start into a batch. The
// copy is truncated to that offset, inside one of its batches, and continues with the whole batch.
func TestCopyGoesOnWithABatchInWhichTheLogBegins(t *testing.T) {
	for _, count := range []int{1, 20} { // records in a batch of what is cut off
		m := testManager(t, "", func(o *ManagerOptions) { o.Dirs = []string{t.TempDir(), t.TempDir()} })
		l := testLog(t, m, nil)
		to := m.Dirs()[0].Path
		if l.DataDir() == to {
			to = m.Dirs()[1].Path
		}
		for range 20 / count {
			mustAppend(t, l, testBatch(t, count, 10, 1))
		}
		future, err := m.CreateFuture(testPartition, to)
		if err != nil {
			t.Fatal(err)
		}
		copyAll := func() {
			t.Helper()
			for range 10 {
				if err := future.TruncateDiverging(l); err != nil {
					t.Fatal(err)
				}
				if future.LogEndOffset() == l.LogEndOffset() {
					return
				}
				data, err := l.ReadLocal(future.LogEndOffset(), 1000, UpToLogEnd, true)
				if err != nil {
					t.Fatal(err)
				}
				b, err := data.Region.AppendStored(nil)
				data.Region.Release()
				if err != nil {
					t.Fatal(err)
				}
				if _, err := future.AppendFetched(b, data.LogStartOffset, future.LeaderEpoch()); err != nil {
					t.Fatalf("batches of %d: the copy ends at %d: %v", count, future.LogEndOffset(), err)
				}
			}
		}
		copyAll()
		if _, err := truncateTo(l, 0); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			if _, err := appendAsLeader(l, testBatch(t, 5, 10, 1), AppendOptions{RequestVersion: 9, LeaderEpoch: 1}); err != nil {
				t.Fatal(err)
			}
		}
		producersOf(l).SetHighWatermark(25)
		if _, err := l.DeleteRecordsTo(17); err != nil {
			t.Fatal(err)
		}
		copyAll()
		next, err := m.SwapFuture(testPartition, func(*Log) {})
		if err != nil {
			t.Fatal(err)
		}
		if next.LocalStartOffset() != 17 || next.LogEndOffset() != 25 || next.SegmentCount() != 1 {
			t.Errorf("the log is %d..%d", next.LocalStartOffset(), next.LogEndOffset())
		}
		wantRange(t, readAll(t, next, 1<<20), 17, 25)
	}
}
