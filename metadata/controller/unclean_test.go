package controller

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// uncleanWorld is a crashWorld in which only broker 1, the leader, is in sync. No other replica is eligible.
type uncleanWorld struct{ *crashWorld }

func newUncleanWorld(t *testing.T, isAutomatic bool) uncleanWorld {
	w := uncleanWorld{newCrashWorld(t, 1, 1)}
	w.c.opts.Voters = func() []int32 { return []int32{9} }
	w.propose(false, 1)
	if isAutomatic {
		w.apply([]metadata.Record{&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: "t"},
			Name: "unclean.leader.election.enable", Value: new("true")}})
	}
	return w
}

// report sends a heartbeat with the end of a log, or without one if end is nil.
func (w uncleanWorld) report(id int32, end *metadata.LogEnd) {
	var h metadata.BrokerHeartbeat
	if end != nil {
		h.Logs = w.logsLike(metadata.ReplicaLog{End: *end})
	}
	w.heartbeat(id, h)
}

// elect sends the operator's command, and returns its result.
func (w uncleanWorld) elect() error {
	records, results, _ := w.c.ElectLeaders(w.image, metadata.ElectLeaders{Type: metadata.ElectUnclean, All: true})
	w.apply(records)
	return results[0].Err
}

// step lets the controller tick, and sends the command unless the topic allows unclean elections. It compares the leader.
func (w uncleanWorld) step(leader int32) {
	w.t.Helper()
	w.apply(w.c.ElectAfterWait(w.image))
	if !w.c.allowsUncleanElection(w.image, "t") {
		var want error
		if leader == metadata.NoLeader {
			want = ErrAwaitingLogEnds
		}
		if err := w.elect(); !errors.Is(err, want) {
			w.t.Fatalf("the election ends with %v, want %v", err, want)
		}
	}
	p := w.partition()
	if p.Leader != leader || (leader != metadata.NoLeader && (p.Recovery != metadata.LeaderRecovering || !slices.Equal(p.ISR, []int32{leader}))) {
		w.t.Fatalf("want leader %d in an unclean election: %+v", leader, p)
	}
}

func endAt(epoch int32, offset int64) *metadata.LogEnd {
	return &metadata.LogEnd{LeaderEpoch: epoch, Offset: offset}
}

func inBothUncleanElections(t *testing.T, name string, run func(uncleanWorld)) {
	t.Run(name+", by an operator", func(t *testing.T) { run(newUncleanWorld(t, false)) })
	t.Run(name+", by the setting", func(t *testing.T) { run(newUncleanWorld(t, true)) })
}

func TestUncleanElectionTakesTheFurthestLog(t *testing.T) {
	for _, tt := range []struct {
		name       string
		two, three *metadata.LogEnd // nil if the broker never reports
		leader     int32
	}{
		{"the first is empty", endAt(-1, 0), endAt(0, 1000), 3},
		{"the first is shorter", endAt(4, 90), endAt(4, 100), 3},
		{"the first is longer", endAt(4, 100), endAt(4, 90), 2},
		{"the epoch counts first", endAt(4, 100), endAt(5, 90), 3},
		{"an empty log has the newest epoch", endAt(6, 0), endAt(5, 90), 3},
		{"both are equal", endAt(4, 100), endAt(4, 100), 2},
		{"records count more than a missing report", nil, endAt(4, 1), 3},
		{"a missing report counts more than an empty log", endAt(-1, 0), nil, 3},
		{"none reports", nil, nil, 2},
	} {
		inBothUncleanElections(t, tt.name, func(w uncleanWorld) {
			w.fence(1)
			w.step(metadata.NoLeader)
			w.report(2, tt.two)
			w.step(metadata.NoLeader)
			w.report(3, tt.three)
			if tt.two == nil || tt.three == nil {
				w.step(metadata.NoLeader)
				w.now = w.now.Add(w.c.logEndsWait())
				w.report(2, tt.two)
				w.report(3, tt.three)
			}
			w.step(tt.leader)
			if w.c.ElectAfterWait(w.image) != nil || len(w.c.uncleanWaits) > 0 {
				w.t.Errorf("%d elections still wait", len(w.c.uncleanWaits))
			}
		})
	}
}

func TestUncleanElectionWaitsOnlyIfThatCanHelp(t *testing.T) {
	inBothUncleanElections(t, "one replica can lead", func(w uncleanWorld) {
		w.fence(2, 1)
		w.step(3)
	})
	inBothUncleanElections(t, "the store has no heartbeats", func(w uncleanWorld) {
		w.c.opts.Voters = nil
		w.fence(1)
		w.step(2)
	})
	inBothUncleanElections(t, "the other broker has fallen silent", func(w uncleanWorld) {
		w.now = w.now.Add(w.c.logEndsWait() + time.Second)
		w.report(3, nil)
		w.fence(1)
		w.report(3, endAt(0, 10))
		w.step(3)
	})
	inBothUncleanElections(t, "the furthest log is on a broker that is starting", func(w uncleanWorld) {
		w.fence(2, 3, 1)
		w.heartbeat(3, metadata.BrokerHeartbeat{WantFence: true, Logs: w.logsLike(*unsyncedLog(100))})
		w.report(2, endAt(-1, 0))
		w.step(metadata.NoLeader)
		w.report(3, endAt(0, 100))
		w.step(3)
	})
	inBothUncleanElections(t, "a controller has forgotten the reports", func(w uncleanWorld) {
		w.fence(1)
		w.step(metadata.NoLeader)
		w.now = w.now.Add(time.Hour)
		w.c.Activate(w.image)
		w.c.sessions[1].isFencedEarly = false
		w.step(metadata.NoLeader)
		w.report(2, endAt(-1, 0))
		w.report(3, endAt(0, 100))
		w.step(3)
	})
}

func TestUncleanElectionIsNotMadeAfterItsClientHasGivenUp(t *testing.T) {
	w := newUncleanWorld(t, false)
	w.fence(1)
	w.step(metadata.NoLeader)
	w.now = w.now.Add(time.Minute)
	w.report(2, endAt(0, 10))
	w.report(3, nil)
	if records := w.c.ElectAfterWait(w.image); records != nil {
		t.Fatalf("the controller decides %+v", records[0])
	}
	w.step(metadata.NoLeader) // the next command waits again
}

// The replicas in sync are all new, so the cancellation has to choose among the others.
func TestCancelledReassignmentKeepsTheFurthestLog(t *testing.T) {
	w := newUncleanWorld(t, true)
	w.apply([]metadata.Record{&metadata.PartitionChangeRecord{TopicID: w.image.Topic("t").ID, Adding: &[]int32{1}}})
	w.fence(1)
	w.report(2, endAt(-1, 0))
	w.report(3, endAt(0, 100))
	b := w.c.newPartitionChange(w.image, w.image.Topic("t"), 0)
	if err := w.c.cancelReassignment(w.image, "t", b); err != nil {
		t.Fatal(err)
	}
	w.apply(b.appendRecord(nil))
	if p := w.partition(); p.Leader != 3 {
		t.Errorf("%+v", p)
	}
}
