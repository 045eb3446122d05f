package replication

import (
	"context"
	"slices"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The controller lists the other replicas as synced, because it takes this leader for crashed. A majority could elect one of them.
func TestLeaderCommitsNothingUntilListsAreReleased(t *testing.T) {
	for name, lists := range map[string]*metadata.EligibleReplicas{
		"synced":   {LastKnown: []int32{2, 3}, Synced: []int32{2, 3}},
		"eligible": {Leaders: []int32{2}},
	} {
		t.Run(name, func(t *testing.T) {
			m := NewManager(Options{BrokerID: 1, Logs: testManager(t, 1).opts.Logs, NoBackground: true})
			defer m.Close()
			mustApply(t, m, command(1, 1, 0, 0, 1, 2, 3))
			held := command(1, 1, 0, 1, 1)
			held.Eligible = lists
			p := mustApply(t, m, held)
			appendTo(t, p, "a record")
			l := p.log.Load()
			if witnesses, _, _ := p.witnesses(); l.HighWatermark() != 0 || !slices.Equal(witnesses, []int32{2, 3}) {
				t.Fatalf("the high watermark is %d, and the witnesses are %v", l.HighWatermark(), witnesses)
			}
			update, isQueued := m.isrs.pending[p]
			if !isQueued || !slices.Equal(update.proposal.isr, []int32{1}) {
				t.Fatalf("the leader has not proposed its ISR: %+v", update)
			}
			p.handleISRResponse(update, metadata.AlterPartitionResult{
				State: &metadata.Partition{Replicas: held.Replicas, ISR: held.ISR, Leader: 1, PartitionEpoch: 2}})
			if l.HighWatermark() != 1 || m.isrs.shrinks.Load() != 0 {
				t.Errorf("the high watermark is %d, after %d shrinks", l.HighWatermark(), m.isrs.shrinks.Load())
			}
		})
	}
}

// After a crash, the stored high watermark can be below committed records.
func TestBypassedFollowerSavesAllThatItTruncates(t *testing.T) {
	for bypassed, wantSaved := range map[int32]int{1: 1, 3: 0} {
		m := testManager(t, 1)
		p := mustApply(t, m, command(1, 1, 0, 0, 1, 2, 3))
		appendTo(t, p, "above the high watermark")
		follow := command(2, 1, 1, 1, 2)
		follow.Eligible = &metadata.EligibleReplicas{Bypassed: []int32{bypassed}}
		mustApply(t, m, follow)
		if err := p.truncateDiverging(1, 0, 0); err != nil {
			t.Fatal(err)
		}
		if saved := m.opts.Logs.SavedTails(); len(saved) != wantSaved || p.log.Load().LogEndOffset() != 0 {
			t.Errorf("broker %d is bypassed, and broker 1 has saved %v", bypassed, saved)
		}
	}
}

func TestSyncedEpochAfterPowerCut(t *testing.T) {
	const epoch, none = 7, 0
	on, auto, off := durableSettings(log.DurableOn), durableSettings(log.DurableAuto), durableSettings(log.DurableOff)
	// Each history begins with a registered broker that has a record. Nothing stores the list unless the history does.
	for _, tt := range []struct {
		name    string
		first   func(string) TopicSettings
		history func(m *Manager, failing *crashfs.Kind)
		want    int64
	}{
		{"on", on, func(*Manager, *crashfs.Kind) {}, epoch},
		{"auto", auto, func(*Manager, *crashfs.Kind) {}, none},
		{"off", off, func(*Manager, *crashfs.Kind) {}, none},
		{"just turned off", on, func(m *Manager, _ *crashfs.Kind) { m.Configure(off) }, none},
		{"turned off on a full disk", on, func(m *Manager, failing *crashfs.Kind) {
			*failing = crashfs.Write
			m.Configure(off)
			m.unsynced.store()
		}, none},
		{"turned on, and synced", off, func(m *Manager, _ *crashfs.Kind) {
			m.Configure(on)
			m.RunTick()
			m.unsynced.store()
		}, epoch},
		{"turned on, and not synced yet", off, func(m *Manager, _ *crashfs.Kind) {
			m.Apply([]Command{command(2, 1, 1, 1, 2)}, off) // a replica outside the ISR begins no sync
			m.Configure(on)
			m.RunTick()
			m.unsynced.store()
		}, none},
		{"another topic is off", on, func(m *Manager, _ *crashfs.Kind) {
			other := command(1, 1, 0, 0, 1)
			other.Topic, other.TopicID[0] = "other", ^other.TopicID[0]
			m.Apply([]Command{other}, off)
			m.unsynced.store()
		}, epoch},
		{"a new broker epoch", on, func(m *Manager, _ *crashfs.Kind) {
			m.opts.BrokerEpoch = func() int64 { return epoch + 1 }
			m.RunTick()
			m.unsynced.store()
		}, epoch + 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			open := func(fsys log.FS) *log.Manager {
				logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{"/data"}, NodeID: 1, NoBackground: true, FS: fsys})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = logs.Close(context.Background()) }) // the first disk has lost its power
				return logs
			}
			var failing crashfs.Kind
			disk := crashfs.New(crashfs.PerDirectory, "/data")
			logs := open(crashfs.WithFaults(disk, func(op crashfs.Op) error {
				if op.Kind == failing {
					return syscall.ENOSPC
				}
				return nil
			}))
			m := NewManager(Options{BrokerID: 1, Logs: logs, NoBackground: true, BrokerEpoch: func() int64 { return epoch }})
			defer m.Close()
			m.Apply([]Command{command(1, 1, 0, 0, 1)}, tt.first)
			m.KeepUnsyncedAcks()
			appendTo(t, m.Get(testTopic.Topic, 0), "a record")
			tt.history(m, &failing)
			logs = open(disk.AfterPowerCut(1))
			if got := logs.SyncedEpochs()[logs.Get(testTopic)]; got != tt.want {
				t.Errorf("the synced epoch is %d, want %d", got, tt.want)
			}
		})
	}
}
