package replication

import (
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestHandOverNamesFollowersThatLackAcknowledgedRecords(t *testing.T) {
	m := testManager(t, 1)
	p := mustApply(t, m, command(1, 1, 0, 0, 1, 2, 3))
	begin := func(epoch int32) {
		m.BeginHandOvers([]metadata.HandOverID{{PartitionID: metadata.PartitionID{TopicID: p.TopicID}, LeaderEpoch: epoch}})
	}
	wantBehind := func(want string) {
		t.Helper()
		if got := m.HandOvers(false); len(got) != 1 || fmt.Sprint(got[0].Behind) != want {
			t.Fatalf("the hand-overs are %+v, want %s behind", got, want)
		}
	}
	appendTo(t, p, "acknowledged")
	if !p.AcknowledgeUnreplicated(Acknowledgement{Offset: 1}) {
		t.Fatal("acks=1 waits without a hand-over")
	}
	appendTo(t, p, "under way")
	begin(0)
	if p.AcknowledgeUnreplicated(Acknowledgement{Offset: 2}) {
		t.Fatal("acks=1 does not wait during a hand-over")
	}
	wantBehind("[{2 1} {3 1}]")
	if err := p.NoteFetch(0, FollowerFetch{Broker: 3, BrokerEpoch: 5, Offset: 1}); err != nil {
		t.Fatal(err)
	}
	wantBehind("[{2 1}]")

	mustApply(t, m, command(1, 1, 1, 1, 1, 2, 3))
	begin(0) // a late response
	if len(m.HandOvers(false)) > 0 || !p.AcknowledgeUnreplicated(Acknowledgement{LeaderEpoch: 1, Offset: 1}) {
		t.Fatal("the hand-over outlasts its leader epoch")
	}
	begin(1)
	wantBehind("[{2 1} {3 1}]") // no other broker has led, so this one knows what was acknowledged

	mustApply(t, m, command(1, 1, 3, 2, 1, 2, 3))
	begin(3)
	wantBehind("[{2 2} {3 2}]") // all records of earlier leaders count
}

func TestFormerLeaderSavesWhatItHasAcknowledged(t *testing.T) {
	for acknowledged, wantSaved := range []int{0, 0, 1} {
		m := testManager(t, 1)
		p := mustApply(t, m, command(1, 1, 0, 0, 1, 2, 3))
		appendTo(t, p, "copied")
		appendTo(t, p, "not copied")
		p.AcknowledgeUnreplicated(Acknowledgement{Offset: int64(acknowledged)})
		mustApply(t, m, command(2, 1, 1, 1, 2, 3))
		if err := p.truncateDiverging(1, 0, 1); err != nil {
			t.Fatal(err)
		}
		if saved := m.opts.Logs.SavedTails(); len(saved) != wantSaved {
			t.Errorf("with %d acknowledged records, the saved copies are %v", acknowledged, saved)
		}
	}
}

func TestFormerLeaderSavesWhatItHasAcknowledgedBeforeARestart(t *testing.T) {
	for wantSaved, isAcknowledged := range []bool{false, true} {
		dir := t.TempDir()
		start := func() *Manager {
			logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{dir}, NodeID: 1, NoBackground: true})
			if err != nil {
				t.Fatal(err)
			}
			return NewManager(Options{BrokerID: 1, Logs: logs})
		}
		kill := func(m *Manager) {
			m.Close()
			m.opts.Logs.Discard()
		}
		m := start()
		p := mustApply(t, m, command(1, 1, 0, 0, 1, 2, 3))
		appendTo(t, p, "copied")
		appendTo(t, p, "not copied")
		if isAcknowledged {
			p.AcknowledgeUnreplicated(Acknowledgement{Offset: 2})
		}
		m.opts.Logs.RunWatermarkCheckpoint()
		kill(m)

		m = start()
		if err := mustApply(t, m, command(2, 1, 1, 1, 2, 3)).truncateDiverging(1, 0, 1); err != nil {
			t.Fatal(err)
		}
		if saved := m.opts.Logs.SavedTails(); len(saved) != wantSaved {
			t.Errorf("acknowledged: %v, and the saved copies are %v", isAcknowledged, saved)
		}
		kill(m)
	}
}
