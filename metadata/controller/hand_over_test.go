package controller

import (
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// lag sets how many offsets the followers 2 and 3 lack.
func (w *demotionWorld) lag(second, third int64) {
	w.behind = []metadata.FollowerLag{{Broker: 2, Offsets: second}, {Broker: 3, Offsets: third}}
}

func (w *demotionWorld) reassignTo(replicas ...int32) {
	records, _ := w.c.AlterPartitionReassignments(w.image, metadata.AlterReassignments{
		Reassignments: []metadata.Reassignment{{TopicPartition: protocol.TopicPartition{Topic: "t"}, Replicas: replicas}}})
	w.apply(records)
}

func (w *demotionWorld) wantLeaderAfter(seconds int, leader int32) {
	w.t.Helper()
	w.pass(seconds)
	if p := w.image.Topic("t").Partitions[0]; p.Leader != leader {
		w.t.Fatalf("broker %d should lead: %+v", leader, p)
	}
}

func newHandOverWorld(t *testing.T) *demotionWorld {
	w := newDemotionWorld(t, 2, 1, 2, 3)
	w.canHandOver, w.begun = true, map[int32][]metadata.HandOverID{}
	w.pass(1)
	return w
}

func TestEachVerdictElectsTheReplicaWithAllRecords(t *testing.T) {
	for cause := metadata.CauseStalledDisk; cause <= metadata.CauseStale; cause++ {
		w := newHandOverWorld(t)
		w.lag(5, 0)
		w.inject(1, cause)
		w.wantLeaderAfter(12, 3)
		w.wantStale(1, cause == metadata.CauseStale)
	}
}

func TestHandOver(t *testing.T) {
	for name, history := range map[string]func(w *demotionWorld){
		"a verdict waits while the followers copy, and then takes the longest log": func(w *demotionWorld) {
			w.inject(1, metadata.CauseStalledDisk)
			for left := int64(20); left > 10; left-- {
				w.lag(30, left)
				w.wantLeaderAfter(1, 1)
			}
			w.wantLeaderAfter(3, 3)
		},
		"a working leader keeps the records that no follower can get, until its disk hangs": func(w *demotionWorld) {
			w.lag(5, 5)
			w.inject(1, metadata.CauseUnreachable)
			w.wantLeaderAfter(60, 1)
			if epoch := w.image.Topic("t").Partitions[0].LeaderEpoch; epoch != w.begun[1][0].LeaderEpoch+1 {
				w.t.Fatalf("the leader epoch is %d; exactly one new epoch must end the hand-over", epoch)
			}
			w.inject(1, metadata.CauseStalledDisk)
			w.wantLeaderAfter(10, 2)
		},
		"a kept partition moves when its followers have caught up": func(w *demotionWorld) {
			w.lag(5, 5)
			w.inject(1, metadata.CauseUnreachable)
			w.wantLeaderAfter(20, 1)
			w.lag(5, 0)
			w.wantLeaderAfter(60, 3)
		},
		"a leader that gets no responses is replaced": func(w *demotionWorld) {
			w.inject(1, metadata.CauseStalledDisk)
			for range 3 {
				w.wantLeaderAfter(1, 1)
				clear(w.results)
			}
			w.wantLeaderAfter(1, 2)
		},
		"other changes and a new controller do not skip it": func(w *demotionWorld) {
			w.lag(5, 5)
			w.inject(1, metadata.CauseStalledDisk)
			w.pass(2)
			w.electController()
			w.propose(false, 1, 3)
			w.wantLeaderAfter(1, 1)
			w.lag(5, 0)
			w.wantLeaderAfter(1, 3)
		},
		"the preferred replica is elected only with all records": func(w *demotionWorld) {
			w.lag(5, 0)
			w.reassignTo(2, 1, 3)
			w.wantLeaderAfter(20, 1)
			if w.image.Topic("t").Partitions[0].LeaderEpoch == w.begun[1][0].LeaderEpoch {
				w.t.Fatal("no new leader epoch has ended the hand-over")
			}
			w.lag(0, 5)
			w.wantLeaderAfter(3, 2)
		},
		"a reassignment removes the leader only after it": func(w *demotionWorld) {
			w.lag(5, 5)
			w.reassignTo(2, 3)
			w.wantLeaderAfter(10, 1)
			w.electController()
			w.lag(5, 0)
			w.pass(1)
			w.want("3 [2 3] [] []")
		},
		"a reassignment ends when the leader dies": func(w *demotionWorld) {
			w.reassignTo(2, 3)
			w.silent = []int32{1}
			w.wantLeaderAfter(10, 2)
			if w.image.Topic("t").Partitions[0].IsReassigning() {
				w.t.Fatal("it goes on")
			}
		},
	} {
		t.Run(name, func(t *testing.T) { history(newHandOverWorld(t)) })
	}
}
