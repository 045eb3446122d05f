package replication

import (
	"cmp"
	"context"
	"io/fs"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/log"
)

// fullDisk is the operating system's file system, where nothing can be written while it is full.
type fullDisk struct {
	log.OS
	isFull atomic.Bool
}

type fullDiskFile struct {
	log.File
	disk *fullDisk
}

func (d *fullDisk) check() error {
	if d.isFull.Load() {
		return syscall.ENOSPC
	}
	return nil
}

func (d *fullDisk) Mkdir(name string, perm fs.FileMode) error {
	if err := d.check(); err != nil {
		return err
	}
	return d.OS.Mkdir(name, perm)
}

func (d *fullDisk) OpenFile(name string, flag int, perm fs.FileMode) (log.File, error) {
	f, err := d.OS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return fullDiskFile{f, d}, nil
}

func (f fullDiskFile) WriteAt(b []byte, at int64) (int, error) {
	if err := f.disk.check(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(b, at)
}

func (f fullDiskFile) Truncate(size int64) error {
	if err := f.disk.check(); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

// testManagerOn returns a manager of broker 1 whose logs are on a disk.
func testManagerOn(t *testing.T, disk *fullDisk) *Manager {
	t.Helper()
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true, FS: disk})
	if err != nil {
		t.Fatal(err)
	}
	m := NewManager(Options{BrokerID: 1, Logs: logs, NoBackground: true})
	t.Cleanup(func() {
		m.Close()
		logs.Close(context.Background())
	})
	return m
}

// failForAMoment has the log of a partition out of service until the disk has room and the manager of logs has noticed it.
func failForAMoment(t *testing.T, p *Partition, disk *fullDisk) (repair func()) {
	t.Helper()
	disk.isFull.Store(true)
	if _, err := p.Append(testBatch(t, "there is no room"), 1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9}); err == nil || p.Err() == nil {
		t.Fatalf("the log is in service: %v, %v", err, p.Err())
	}
	return func() {
		t.Helper()
		disk.isFull.Store(false)
		p.manager.opts.Logs.RunUrgent()
		if p.Err() != nil {
			t.Fatal(p.Err())
		}
	}
}

// The disk is full for a moment when the leader is about to ask for another ISR. It asks when its log is back in service: it proposes nothing else
// until it has a response, and writers wait for all members of both ISRs.
func TestLeaderAsksForItsISRAfterAShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the log tries again for two seconds
		disk := &fullDisk{}
		m := testManagerOn(t, disk)
		p := mustApply(t, m, command(1, 1, 0, 0, 1, 2))
		appendTo(t, p, "a")
		if err := p.NoteFetch(0, FollowerFetch{Broker: 3, BrokerEpoch: -1, Offset: 1}); err != nil {
			t.Fatal(err)
		}
		repair := failForAMoment(t, p, disk)
		if r := m.NextISRRequest(); r != nil {
			t.Errorf("a leader without a log asks for %+v", r.Partitions)
		}
		repair()
		if r := m.NextISRRequest(); r == nil || len(r.Partitions) != 1 || len(r.Partitions[0].ISR) != 3 {
			t.Errorf("the leader asks for %+v", r)
		}
	})
}

// A replica that lacks room for a moment is only replaced by one that has all records. Else the partition would have no leader, or, with unclean
// elections, one that lacks some.
func TestOnlyReplicaInSyncIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &fullDisk{}
		m := testManagerOn(t, disk)
		p := mustApply(t, m, command(1, 1, 0, 0, 1))
		appendTo(t, p, "a")
		repair := failForAMoment(t, p, disk)
		if failed := slices.Collect(m.Failed()); len(failed) != 0 {
			t.Error("the only replica in sync is to be replaced")
		}
		mustApply(t, m, command(1, 1, 0, 1, 1, 2))
		if failed := slices.Collect(m.Failed()); len(failed) != 1 {
			t.Error("another replica has all records and does not take over")
		}
		before := m.Recoveries()
		repair()
		if failed := slices.Collect(m.Failed()); len(failed) != 0 || m.Recoveries() != before+1 {
			t.Errorf("%d replicas have failed; %d recoveries, %d before", len(failed), m.Recoveries(), before)
		}
	})
}

// A topic is created while the disk is full. It is served when there is room again, without a restart.
func TestLogIsMadeWhenThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &fullDisk{}
		m := testManagerOn(t, disk)
		disk.isFull.Store(true)
		p := mustApply(t, m, command(1, 1, 3, 0, 1))
		m.RunTick()
		if _, err := p.Log(); err == nil {
			t.Fatal("there is a log without room for it")
		}
		disk.isFull.Store(false)
		time.Sleep(2 * time.Second) // until another write is tried
		m.RunTick()
		info := appendTo(t, p, "a")
		acknowledged := false
		p.When(Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: 1, Replicated: true}, func(err error) { acknowledged = err == nil })
		if info.LeaderEpoch != 3 || !acknowledged {
			t.Errorf("the first append: %+v; acknowledged: %v", info, acknowledged)
		}
		disk.isFull.Store(true)
		other := command(1, 1, 0, 0, 1, 2)
		other.Partition = 1
		if errs := m.Apply([]Command{other}, testSettings); len(errs) != 1 || errs[0] == nil {
			t.Errorf("another replica could serve the partition, but the errors for the controller are %v", errs)
		}
	})
}

// The only replica of a partition fails between an append and the move of its high watermark. Consumers get the record when the log is back
// in service, and not only after the next append.
func TestLastRecordIsReadableAfterAShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &fullDisk{}
		m := testManagerOn(t, disk)
		c := command(1, 1, 0, 0, 1)
		c.Replicas = []int32{1}
		p := mustApply(t, m, c)
		appendTo(t, p, "a")
		group := []log.GroupAppend{{Records: testBatch(t, "b"), Options: log.AppendOptions{RequestVersion: 9}}}
		err := p.appendAsLeader(group, 1, -1)
		info := group[0].Info
		if err := cmp.Or(err, group[0].Err); err != nil {
			t.Fatal(err)
		}
		repair := failForAMoment(t, p, disk)
		p.onAppended(info.LeaderEpoch, info.FirstOffset, int64(info.Size), 1)
		repair()
		m.RunTick()
		l, err := p.Log()
		if err != nil || l.HighWatermark() != 2 {
			t.Errorf("%v, high watermark %d of %d", err, l.HighWatermark(), l.LogEndOffset())
		}
	})
}
