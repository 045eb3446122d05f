package log

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

// hangingManager returns a manager that probes /a and /b. Changes of /a block while hang is locked.
func hangingManager(t *testing.T) (m *Manager, hang *sync.RWMutex) {
	hang = new(sync.RWMutex)
	fsys := crashfs.WithFaults(crashfs.New(crashfs.PerDirectory), func(op crashfs.Op) error {
		if op.Changes && strings.HasPrefix(op.Path, "/a") {
			hang.RLock()
			defer hang.RUnlock()
		}
		return nil
	})
	return testManager(t, "", func(o *ManagerOptions) {
		o.Dirs, o.FS, o.NoBackground = []string{"/a", "/b"}, fsys, false
		o.Overdue, o.DelayWindow = 50*time.Millisecond, time.Minute
	}), hang
}

func TestFullDiskRecoversWithoutAnAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isFull atomic.Bool
		fsys := crashfs.WithFaults(crashfs.New(crashfs.PerDirectory), func(op crashfs.Op) error {
			if op.Grows && isFull.Load() {
				return syscall.ENOSPC
			}
			return nil
		})
		m := testManager(t, "", func(o *ManagerOptions) {
			o.Dirs, o.FS, o.NoBackground = []string{"/a"}, fsys, false
			o.Overdue, o.DelayWindow = time.Second, time.Minute
		})
		l, err := m.Create(testPartition, protocol.UUID{1}, nil, "/a")
		noError(t, err)
		time.Sleep(2 * datadir.ProbeInterval)
		isFull.Store(true)
		if _, err := appendNumber(l); err == nil {
			t.Fatal("a full disk takes a record")
		}
		for _, want := range []bool{true, false} {
			isFull.Store(want)
			time.Sleep(3 * datadir.ProbeInterval)
			if full := m.Dirs()[0].Full; (full != nil) != want {
				t.Errorf("the disk is full: %v, and the directory reports %v", want, full)
			}
		}
	})
}

// The controller demotes a broker from a share of 40%. The pauses between the probes must not dilute the share of a slow disk. The
// sync time of an ordinary volume must not count at all, although each write waits for it.
func TestProbeReportsTheShareOfASlowDisk(t *testing.T) {
	const cycle, frozen = 1100 * time.Millisecond, time.Second
	always := func(d time.Duration) func(time.Duration) time.Duration {
		return func(time.Duration) time.Duration { return d }
	}
	for name, tt := range map[string]struct {
		delayAt func(sinceStart time.Duration) time.Duration
		isSlow  bool
	}{
		"each write takes 2 ms":         {always(2 * time.Millisecond), false},
		"each write takes 50 ms":        {always(50 * time.Millisecond), false},
		"each write takes 600 ms":       {always(600 * time.Millisecond), true},
		"frozen for 1 s in every 1.1 s": {func(sinceStart time.Duration) time.Duration { return max(0, frozen-sinceStart%cycle) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				fsys := crashfs.WithFaults(crashfs.New(crashfs.PerDirectory), func(op crashfs.Op) error {
					if op.Kind == crashfs.Sync && strings.HasSuffix(op.Path, datadir.ProbeName) {
						time.Sleep(tt.delayAt(time.Since(began)))
					}
					return nil
				})
				m := testManager(t, "", func(o *ManagerOptions) {
					o.Dirs, o.FS, o.NoBackground = []string{"/a"}, fsys, false
					o.Overdue, o.DelayWindow = 5*time.Second, 22*time.Second
				})
				time.Sleep(time.Minute)
				got := m.DiskProgress()
				if (tt.isSlow && (got.Delay < 40 || got.SlowDir != "/a")) || (!tt.isSlow && got.Delay != 0) {
					t.Errorf("the probes report %+v", got)
				}
			})
		})
	}
}

func TestAppendsDoNotPileUpBehindAHangingDisk(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		logs, blocked int
		waitsFirst    bool
	}{
		"one log, before the disk is overdue": {logs: 1, blocked: 1 + replica.MaxBlockedPerLog},
		"many logs, while it is overdue":      {logs: 40, blocked: replica.MaxBlockedPerDir, waitsFirst: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, hang := hangingManager(t)
			var logs []*Log
			for i := range tt.logs {
				l, err := m.Create(protocol.TopicPartition{Topic: "t", Partition: int32(i)}, protocol.UUID{1}, nil, "/a")
				noError(t, err)
				mustAppend(t, l, testBatch(t, 1, 10, 1000))
				logs = append(logs, l)
			}
			hang.Lock()
			resume := sync.OnceFunc(hang.Unlock)
			defer resume()
			if tt.waitsFirst {
				testkit.Eventually(t, "an overdue probe", m.dirs[0].Probe.IsOverdue.Load)
			}
			const appends = 40
			var rejected, appended atomic.Int32
			var running sync.WaitGroup
			for i := range appends {
				batch := testBatch(t, 1, 10, 1000)
				running.Go(func() {
					_, err := logs[i%len(logs)].Append(batch, AppendOptions{RequestVersion: 9})
					if errors.Is(err, replica.ErrStalled) {
						rejected.Add(1)
					} else if err == nil {
						appended.Add(1)
					}
				})
			}
			testkit.Eventually(t, "the other appends to be rejected", func() bool { return int(rejected.Load()) == appends-tt.blocked })
			if p := m.DiskProgress(); p.StalledDir != "/a" || p.Stall < m.opts.Overdue {
				t.Errorf("the progress is %+v", p)
			}
			resume()
			running.Wait()
			if int(appended.Load()) != tt.blocked {
				t.Errorf("%d appends have ended after the stall, want %d", appended.Load(), tt.blocked)
			}
			testkit.Eventually(t, "the end of the stall", func() bool { return !m.dirs[0].Probe.IsOverdue.Load() })
			mustAppend(t, logs[0], testBatch(t, 1, 10, 1000))
		})
	}
}
