package log

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A log is kept and undeleted under another name, with a kill and power cuts before each change of the disk. It is always in one
// place, and has its records from the same start.
func TestKeptLogSurvivesEachCrash(t *testing.T) {
	id, renamed := protocol.UUID{1}, protocol.TopicPartition{Topic: "renamed"}
	disk := twoDisks()
	var mu sync.Mutex
	var crashes []*crashfs.Disk
	isWatched := false
	open := func(fsys FS, boot string) *Manager {
		return testManager(t, "", func(o *ManagerOptions) {
			o.Dirs, o.FS, o.BootID = []string{"/a", "/b"}, fsys, boot
			o.Config = configWith(func(c *Config) { c.SegmentSize, c.RetentionAge = 600, -1 })
		})
	}
	m := open(crashfs.WithFaults(disk, func(op crashfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if isWatched && op.Changes {
			crashes = append(crashes, disk.AfterKill(), disk.AfterPowerCut(uint64(len(crashes))), disk.Synced())
		}
		return nil
	}), "boot-1")
	l, err := m.Create(testPartition, id, nil, "/b")
	noError(t, err)
	for range 20 {
		mustAppend(t, l, testBatch(t, 1, 100, 1))
	}
	l.RaiseHighWatermark(20, l.LeaderEpoch())
	noError(t, l.Flush())
	noError(t, errorOf(l.RaiseLocalStartOffset(1)))
	m.RunWatermarkCheckpoint()
	isWatched = true
	noError(t, m.Keep(testPartition))
	noError(t, m.Undelete([]NewLog{{Partition: renamed, TopicID: id}}))
	isWatched = false

	for i, crashed := range append(crashes, disk.Synced()) {
		m := open(crashed, fmt.Sprint("boot-", 1+min(1, i%3)))
		if places := m.Count() + len(m.KeptLogs()); places != 1 {
			t.Fatalf("crash %d: the log is in %d places", i, places)
		}
		if m.Get(testPartition) != nil {
			noError(t, m.Keep(testPartition))
		}
		noError(t, m.Undelete([]NewLog{{Partition: renamed, TopicID: id}}))
		noError(t, m.CheckAbsent(testPartition))
		l := m.Get(renamed)
		if l.LocalStartOffset() != 1 || l.HighWatermark() != 20 || len(readAll(t, l, 1000)) != 19 {
			t.Fatalf("crash %d: the log has the offsets from %d to %d", i, l.LocalStartOffset(), l.LogEndOffset())
		}
	}
}

func TestKeptLogsGoBeforeTheDiskIsFull(t *testing.T) {
	fsys, clock := &errorFS{}, newTestClock()
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS, o.Now = fsys, clock.Now })
	held := protocol.UUID{2}
	for _, id := range []protocol.UUID{{1}, held} {
		l, err := m.Create(testPartition, id, nil, "")
		noError(t, err)
		mustAppend(t, l, testBatch(t, 1, 100, 1))
		noError(t, m.Keep(testPartition))
	}
	m.HoldKept(held, time.Minute)
	for _, step := range []struct {
		free int64
		wait time.Duration
		kept int
	}{{free: 16 << 30, kept: 2}, {free: 14 << 30, kept: 1}, {free: 14 << 30, wait: time.Minute, kept: 0}} {
		fsys.free = step.free
		clock.advance(step.wait)
		m.RunSpaceCheck()
		if got := len(m.KeptLogs()); got != step.kept || m.Dirs()[0].Full != nil {
			t.Errorf("%+v: %d logs are kept, and appends get %v", step, got, m.Dirs()[0].Full)
		}
	}
}

func TestRemovedKeptLogIsNotAbsentAfterAKill(t *testing.T) {
	for _, isFull := range []bool{false, true} {
		open := func(fsys FS) *Manager {
			return testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS, o.BootID = []string{"/a", "/b"}, fsys, "boot-1" })
		}
		disk := twoDisks()
		var failsOnce atomic.Bool
		m := open(crashfs.WithFaults(disk, func(op crashfs.Op) error {
			if op.Changes && failsOnce.Swap(false) {
				return syscall.ENOSPC
			}
			return nil
		}))
		l, err := m.Create(testPartition, protocol.UUID{1}, nil, "/b")
		noError(t, err)
		mustAppend(t, l, testBatch(t, 1, 100, 1))
		l.RaiseHighWatermark(1, l.LeaderEpoch())
		m.RunWatermarkCheckpoint()
		noError(t, m.Keep(testPartition))
		failsOnce.Store(isFull)
		if count := m.DeleteKept(m.KeptLogs(), false); count != 1 {
			t.Fatalf("full=%v: %d logs were removed", isFull, count)
		}
		noError(t, open(disk.AfterKill()).CheckAbsent(testPartition))
	}
}
