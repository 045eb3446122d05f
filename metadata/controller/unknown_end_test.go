package controller

import (
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Broker 1 is the last in sync, and returns with 30 records. Broker 2 has left the ISR with 38 of them, and broker 3 with 9.
func TestLastReplicaWithUnknownEndWaitsForAllReports(t *testing.T) {
	const waits = metadata.NoLeader
	unknown := func(end int64) *metadata.ReplicaLog {
		l := unsyncedLog(end)
		l.IsShort, l.IsEndUnknown = true, true
		return l
	}
	for _, tt := range []struct {
		name    string
		history func(w *crashWorld)
		leader  int32
	}{
		{"the furthest is away", func(w *crashWorld) {
			w.comeBack(3, unsyncedLog(9))
			w.comeBack(1, unknown(30))
		}, waits},
		{"the furthest returns last", func(w *crashWorld) {
			w.comeBack(1, unknown(30))
			w.comeBack(3, unsyncedLog(9))
			w.wantLeader(waits)
			w.comeBack(2, unsyncedLog(38))
		}, 2},
		{"it has lost nothing", func(w *crashWorld) {
			w.comeBack(1, unknown(38))
			w.comeBack(2, unsyncedLog(38))
			w.comeBack(3, unsyncedLog(9))
		}, 1},
		{"an empty log has a later epoch", func(w *crashWorld) {
			w.comeBack(1, unknown(30))
			w.comeBack(2, unsyncedLog(38))
			w.comeBack(3, &metadata.ReplicaLog{End: metadata.LogEnd{LeaderEpoch: 1}})
		}, 2},
		{"it starts again, and the controller changes", func(w *crashWorld) {
			w.comeBack(1, unknown(30))
			w.comeBack(1, w.syncedLog(1, 30))
			w.c.Activate(w.image)
			w.apply(w.c.TakeOver(w.image))
			w.comeBack(3, unsyncedLog(9))
			w.wantLeader(waits)
			w.comeBack(2, unsyncedLog(38))
		}, 2},
		{"a log that knows its end repairs its hole", func(w *crashWorld) {
			l := unsyncedLog(30)
			l.IsShort = true
			w.comeBack(1, l)
		}, 1},
	} {
		for _, isFenced := range []bool{false, true} {
			t.Run(fmt.Sprint(tt.name, ", fenced: ", isFenced), func(t *testing.T) {
				w := newCrashWorld(t, 1, 1)
				w.propose(false, 1)
				w.crashAll()
				if isFenced {
					w.expire()
				}
				tt.history(w)
				w.wantLeader(tt.leader)
				p := w.partition()
				if p.AwaitsReports() != (tt.leader == waits) || p.Eligible.HoldsCommits() || p.Eligible.IsBypassed(1) != (tt.leader == 2) {
					t.Errorf("%+v, %+v", p, p.Eligible)
				}
			})
		}
	}
}

func TestUncleanElectionDoesNotWaitForReports(t *testing.T) {
	w := newCrashWorld(t, 1, 1)
	w.propose(false, 1)
	w.crashAll()
	w.comeBack(1, &metadata.ReplicaLog{End: metadata.LogEnd{Offset: 30}, IsShort: true, IsEndUnknown: true})
	w.comeBack(2, unsyncedLog(38))
	w.wantLeader(metadata.NoLeader)
	b := w.c.newPartitionChange(w.image, w.image.Topic("t"), 0)
	b.rule = electUnclean
	w.apply(b.appendRecord(nil))
	if p := w.partition(); p.Leader != 2 || !slices.Equal(p.ISR, []int32{2}) {
		t.Errorf("%+v, %+v", p, p.Eligible)
	}
}
