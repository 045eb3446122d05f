package log

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// errorFS is the operating system's file system, in which some operations fail: those that check returns an error for.
// A write that fails writes half of its bytes.
type errorFS struct {
	OS
	mu    sync.Mutex
	check func(op, name string) error
	free  int64 // bytes; 0 is plenty
}

func (e *errorFS) set(check func(op, name string) error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.check = check
}

func (e *errorFS) failure(op, name string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.check == nil {
		return nil
	}
	if err := e.check(op, name); err != nil {
		return &fs.PathError{Op: op, Path: name, Err: err}
	}
	return nil
}

func (e *errorFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if err := e.failure("open", name); err != nil {
		return nil, err
	}
	f, err := e.OS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return errorFile{File: f, fs: e, name: name}, nil
}

func (e *errorFS) Rename(from, to string) error {
	return errors.Join(e.failure("rename", from), e.unless("rename", from, func() error { return e.OS.Rename(from, to) }))
}

func (e *errorFS) Remove(name string) error {
	return errors.Join(e.failure("remove", name), e.unless("remove", name, func() error { return e.OS.Remove(name) }))
}

func (e *errorFS) RemoveAll(name string) error {
	return errors.Join(e.failure("remove", name), e.unless("remove", name, func() error { return e.OS.RemoveAll(name) }))
}

func (e *errorFS) unless(op, name string, do func() error) error {
	if e.failure(op, name) != nil {
		return nil
	}
	return do()
}

func (e *errorFS) Usage(string) (total, usable int64, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.free == 0 {
		return 100 << 30, 50 << 30, nil
	}
	return 100 << 30, e.free, nil
}

type errorFile struct {
	File
	fs   *errorFS
	name string
}

func (f errorFile) WriteAt(b []byte, pos int64) (int, error) {
	if err := f.fs.failure("write", f.name); err != nil {
		n, _ := f.File.WriteAt(b[:len(b)/2], pos)
		return n, err
	}
	return f.File.WriteAt(b, pos)
}

// failsWith fails all operations of some kinds.
func failsWith(err error, ops ...string) func(op, name string) error {
	return func(op, name string) error {
		for _, o := range ops {
			if o == op {
				return err
			}
		}
		return nil
	}
}

// A lack of descriptors or memory is not a fault of the disk. Operations fail while it lasts, and succeed afterwards.
func TestShortageTakesNothingOffline(t *testing.T) {
	for _, shortage := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.EINTR} {
		t.Run(shortage.Error(), func(t *testing.T) {
			dir, fsys, clock := t.TempDir(), &errorFS{}, newTestClock()
			m := testManager(t, dir, func(o *ManagerOptions) { o.FS, o.Now, o.MaxOpenSegments = fsys, clock.Now, 1 })
			l := testLog(t, m, configWith(func(c *Config) {
				c.SegmentSize, c.IndexInterval, c.RetentionSize, c.FileDeleteDelay = 1000, 100, 5000, 0
			}))
			other, err := m.Create(protocol.TopicPartition{Topic: "other"}, protocol.UUID{2}, nil, "")
			if err != nil {
				t.Fatal(err)
			}
			appended := 0
			for range 12 {
				mustAppend(t, l, testBatch(t, 1, 300, 1))
				appended++
			}
			mustAppend(t, other, testBatch(t, 1, 300, 1))
			synced := make(chan error, 1)
			fsys.set(failsWith(shortage, "open", "write"))
			l.WaitDurable(l.LogEndOffset(), func(err error) { synced <- err })
			for range 5 {
				if _, err := appendAsLeader(l, testBatch(t, 1, 300, 1), AppendOptions{RequestVersion: 9}); err == nil {
					appended++
				} else if !errors.Is(err, protocol.ErrKafkaStorageError) {
					t.Errorf("an append: %v", err)
				}
			}
			l.Flush()
			m.RunRolledFlush()
			m.RunUrgent()
			m.RunProgress()
			m.RunCheckpoint()
			m.RunWatermarkCheckpoint()
			m.RunStartCheckpoint()
			m.RunRetention()
			m.RunDeletions()
			if m.Dirs()[0].Err != nil || l.Err() != nil {
				t.Fatalf("out of service: %v, %v", m.Dirs()[0].Err, l.Err())
			}
			fsys.set(nil)
			clock.advance(2 * time.Minute)
			m.RunUrgent()
			m.RunProgress()
			m.RunRolledFlush()
			if err := <-synced; err != nil {
				t.Errorf("who waited for the disk got %v", err)
			}
			mustAppend(t, l, testBatch(t, 1, 300, 1))
			appended++
			m.RunCheckpoint()
			m.RunRetention()
			m.RunDeletions()
			if err := l.Flush(); err != nil || diskOf(l).RecoveryPoint() != int64(appended) {
				t.Errorf("%d of %d records are synced: %v", diskOf(l).RecoveryPoint(), appended, err)
			}
			checkBatches(t, l)
			kill(m)
			l = testManager(t, dir, nil).Get(testPartition)
			if l.LogEndOffset() != int64(appended) {
				t.Errorf("after a kill the log ends at %d, not %d", l.LogEndOffset(), appended)
			}
			checkBatches(t, l)
		})
	}
}

// A full disk rejects records and nothing else, and takes them again when there is room.
func TestFullDiskRejectsRecordsUntilThereIsRoom(t *testing.T) {
	dir, fsys, clock := t.TempDir(), &errorFS{}, newTestClock()
	open := func() *Manager { return testManager(t, dir, func(o *ManagerOptions) { o.FS, o.Now = fsys, clock.Now }) }
	m := open()
	l := testLog(t, m, nil)
	producer := protocol.Producer{ID: 5}
	batch := func() []byte {
		b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Producer: &producer}, protocol.Record{Value: make([]byte, 100)})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for ; producer.BaseSequence < 3; producer.BaseSequence++ {
		mustAppend(t, l, batch())
	}
	fsys.set(failsWith(syscall.ENOSPC, "write"))
	group := make([]GroupAppend, 3)
	for i := range group {
		group[i] = GroupAppend{Records: batch(), Options: AppendOptions{RequestVersion: 9}}
		producer.BaseSequence++
	}
	l.AppendGroup(group)
	producer.BaseSequence = 3
	for i := range group {
		if err := group[i].Err; !errors.Is(err, protocol.ErrKafkaStorageError) {
			t.Errorf("append %d of a group on a full disk: %v", i, err)
		}
	}
	var full *DiskFullError
	if _, err := appendAsLeader(l, batch(), AppendOptions{RequestVersion: 9}); !errors.As(err, &full) {
		t.Errorf("the next append: %v", err)
	}
	m.RunUrgent()
	m.RunProgress()
	m.RunCheckpoint()
	if s := m.Dirs()[0]; s.Err != nil || !errors.As(s.Full, &full) {
		t.Errorf("the directory's state: %+v", s)
	}
	if offsets := readAll(t, l, 1<<20); len(offsets) != 3 {
		t.Errorf("read %v", offsets)
	}
	kill(m)
	m = open() // also on a full disk
	l = m.Get(testPartition)
	if offsets := readAll(t, l, 1<<20); len(offsets) != 3 {
		t.Errorf("read %v after a start on a full disk", offsets)
	}
	if _, err := appendAsLeader(l, batch(), AppendOptions{RequestVersion: 9}); !errors.Is(err, protocol.ErrKafkaStorageError) {
		t.Errorf("an append after a start on a full disk: %v", err)
	}
	fsys.set(nil)
	clock.advance(2 * time.Second)
	if info := mustAppend(t, l, batch()); info.FirstOffset != 3 || info.Duplicate {
		t.Errorf("when there was room: %+v", info)
	}
	if s := m.Dirs()[0]; s.Err != nil || s.Full != nil {
		t.Errorf("the directory's state when there is room: %+v", s)
	}
	checkBatches(t, l)
}

func TestRecordsAreRejectedBeforeTheDiskIsFull(t *testing.T) {
	fsys := &errorFS{free: 100 << 20}
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, nil)
	var full *DiskFullError
	if _, err := appendAsLeader(l, testBatch(t, 1, 10, 1), AppendOptions{RequestVersion: 9}); !errors.As(err, &full) ||
		!errors.Is(err, protocol.ErrKafkaStorageError) {
		t.Fatalf("a client's append: %v", err)
	}
	if _, err := appendAsLeader(l, testBatch(t, 1, 10, 1), AppendOptions{RequestVersion: 9, Origin: OriginCoordinator}); err != nil {
		t.Errorf("a coordinator's append: %v", err)
	}
	for _, step := range []struct {
		free     int64
		rejected bool
	}{{1<<30 + 1, true}, {2 << 30, false}, {1<<30 + 1, false}, {1<<30 - 1, true}, {2 << 30, false}} {
		fsys.mu.Lock()
		fsys.free = step.free
		fsys.mu.Unlock()
		m.RunSpaceCheck()
		if full := m.Dirs()[0].Full; (full != nil) != step.rejected {
			t.Errorf("with %d bytes free: %v", step.free, full)
		}
	}
	mustAppend(t, l, testBatch(t, 1, 10, 1))
}

// The files of a log cannot be removed: they are immutable, or in use by a backup or a network file system.
func TestFilesThatCannotBeRemovedTakeNothingOffline(t *testing.T) {
	dir, fsys, clock := t.TempDir(), &errorFS{}, newTestClock()
	open := func() *Manager { return testManager(t, dir, func(o *ManagerOptions) { o.FS, o.Now = fsys, clock.Now }) }
	m := open()
	cfg := configWith(func(c *Config) { c.SegmentSize, c.RetentionSize, c.FileDeleteDelay = 1000, 2000, 0 })
	l := testLog(t, m, cfg)
	for range 20 {
		mustAppend(t, l, testBatch(t, 1, 300, 1))
	}
	held := func(names ...string) {
		fsys.set(func(op, name string) error {
			for _, n := range names {
				if (op == "remove" || op == "rename") && strings.Contains(name, n) {
					return syscall.EPERM
				}
			}
			return nil
		})
	}
	inService := func(when string) {
		t.Helper()
		m.RunRetention()
		m.RunDeletions()
		if m.Dirs()[0].Err != nil || l.Err() != nil {
			t.Fatalf("%s: out of service: %v, %v", when, m.Dirs()[0].Err, l.Err())
		}
		checkBatches(t, l)
	}
	first := segment.FileName(0, segment.LogSuffix)
	held(first)
	inService("with the first segment held")
	if l.LocalStartOffset() == 0 {
		t.Error("retention did not move the log's start")
	}
	held(first + segment.DeletedSuffix)
	inService("with the first segment renamed, but not removed")
	start := l.LocalStartOffset()
	m.RunStartCheckpoint()
	kill(m)
	m = open()
	if l = m.Get(testPartition); l == nil || l.LocalStartOffset() != start {
		t.Fatalf("after a start: %v", l)
	}
	l.SetConfig(cfg)
	inService("after a start")
	if _, err := os.Stat(dir + "/t-0/" + first + segment.DeletedSuffix); err != nil {
		t.Error(err)
	}

	held("t-0")
	if err := m.Delete(testPartition); err == nil {
		t.Error("a directory that is held was deleted")
	}
	if _, err := m.Create(testPartition, protocol.UUID{2}, nil, ""); err == nil {
		t.Error("a new log was made in the old one's directory")
	}
	held()
	l, err := m.Create(testPartition, protocol.UUID{2}, nil, "")
	if err != nil || l.LogEndOffset() != 0 {
		t.Fatal(err)
	}
	mustAppend(t, l, testBatch(t, 1, 300, 1))
	kill(m)
	if l = open().Get(testPartition); l.LogEndOffset() != 1 {
		t.Errorf("the new log ends at %d", l.LogEndOffset())
	}
}

// Deleting topics is what makes room on a full disk.
func TestLogIsDeletedOnFullDisk(t *testing.T) {
	dir, fsys := t.TempDir(), &errorFS{}
	open := func() *Manager { return testManager(t, dir, func(o *ManagerOptions) { o.FS = fsys }) }
	m := open()
	mustAppend(t, testLog(t, m, configWith(func(c *Config) { c.FileDeleteDelay = 0 })), testBatch(t, 1, 300, 1))
	m.RunProgress()
	fsys.set(failsWith(syscall.ENOSPC, "write"))
	if err := m.Delete(testPartition); err != nil {
		t.Error(err)
	}
	m.RunDeletions()
	if left, err := filepath.Glob(filepath.Join(dir, testPartition.Topic+"*")); err != nil || len(left) > 0 {
		t.Errorf("left on the disk: %v, %v", left, err)
	}
	fsys.set(nil)
	l := testLog(t, m, nil)
	mustAppend(t, l, testBatch(t, 1, 300, 1))
	m.RunProgress()
	kill(m)
	if l := open().Get(testPartition); l == nil || l.LogEndOffset() != 1 {
		t.Errorf("a new log of that name is not found again: %v", l)
	}
}

// A leader acknowledges what is below the high watermark.
func TestHighWatermarkStaysWhileLogIsOffline(t *testing.T) {
	fsys := &errorFS{}
	l := testLog(t, testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = fsys }), nil)
	mustAppend(t, l, testBatch(t, 1, 10, 1))
	if _, err := appendAsLeader(l, testBatch(t, 1, 10, 1), AppendOptions{RequestVersion: 9}); err != nil {
		t.Fatal(err)
	}
	fsys.set(failsWith(syscall.EIO, "write"))
	if _, err := appendAsLeader(l, testBatch(t, 1, 10, 1), AppendOptions{RequestVersion: 9}); err == nil || l.Err() == nil {
		t.Fatalf("%v, %v", err, l.Err())
	}
	if l.RaiseHighWatermark(2, l.LeaderEpoch()) || l.HighWatermark() != 1 {
		t.Errorf("the high watermark is %d", l.HighWatermark())
	}
}

// The epochs of a fetch are noted before it is written.
func TestFailedWriteOfFollowerLeavesNoEpochs(t *testing.T) {
	fsys, clock := &errorFS{}, newTestClock()
	l := testLog(t, testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS, o.Now = fsys, clock.Now }), nil)
	batchOf := func(epoch int32, offset int64) []byte {
		b := testBatch(t, 1, 10, 1)
		binary.BigEndian.PutUint64(b, uint64(offset))
		binary.BigEndian.PutUint32(b[12:], uint32(epoch)) // neither is in the checksum
		return b
	}
	append1 := func(batches ...[]byte) error {
		_, err := l.AppendAsFollower(slices.Concat(batches...), 3)
		return err
	}
	noError(t, l.BecomeFollower(3))
	noError(t, append1(batchOf(1, 0), batchOf(2, 1)))
	fsys.set(failsWith(syscall.ENOSPC, "write"))
	if err := append1(batchOf(2, 2), batchOf(3, 3)); err == nil {
		t.Fatal("the write did not fail")
	}
	if epoch, end := l.EndOffsetForEpoch(2); epoch != 2 || end != 2 || l.LatestEpoch() != 2 {
		t.Errorf("epoch 2 ends at %d, as epoch %d; the newest is %d", end, epoch, l.LatestEpoch())
	}
	fsys.set(nil)
	clock.advance(datadir.FullRetryMs * time.Millisecond)
	if err := append1(batchOf(2, 2), batchOf(3, 3)); err != nil {
		t.Fatal(err)
	}
	if epoch, end := l.EndOffsetForEpoch(1); epoch != 1 || end != 1 {
		t.Errorf("epoch 1 ends at %d, as epoch %d", end, epoch)
	}
}

// While a disk counts as full, one append a second may try whether there is room again. A follower that has to begin at an earlier offset
// tries with the append after that.
func TestFollowerBeginsInsideBatchAfterFullDisk(t *testing.T) {
	fsys, clock := &errorFS{}, newTestClock()
	l := testLog(t, testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS, o.Now = fsys, clock.Now }), nil)
	noError(t, l.BecomeFollower(0))
	noError(t, l.TruncateFullyAndStartAt(1, 0))
	noError(t, managerOf(l).dirs[0].StoreCheckpoints())
	batch := testBatch(t, 2, 10, 1) // offsets 0 and 1; the leader has deleted the first
	binary.BigEndian.PutUint32(batch[12:], 0)
	fsys.set(failsWith(syscall.ENOSPC, "write"))
	if _, err := l.AppendFetched(batch, 1, 0); err == nil {
		t.Fatal("the write did not fail")
	}
	fsys.set(nil)
	if err := l.TruncateFullyAndStartAt(1, 0); err != nil {
		t.Fatal(err)
	}
	clock.advance(datadir.FullRetryMs * time.Millisecond)
	if _, err := l.AppendFetched(batch, 1, 0); err != nil || l.LogEndOffset() != 2 {
		t.Errorf("%v; the log ends at %d", err, l.LogEndOffset())
	}
}
