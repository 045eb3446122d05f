package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestChooseByMajority(t *testing.T) {
	const waits = metadata.NoLeader
	other := func(broker, epoch int32, offset int64) logReport {
		return logReport{broker: broker, end: metadata.LogEnd{LeaderEpoch: epoch, Offset: offset}}
	}
	synced := func(broker, epoch int32, offset int64) logReport {
		r := other(broker, epoch, offset)
		r.isSynced = true
		return r
	}
	short := func(r logReport) logReport {
		r.isShort = true
		return r
	}
	for _, tt := range []struct {
		name     string
		replicas int
		reports  []logReport
		want     int32
	}{
		{"the furthest of two", 3, []logReport{synced(1, 4, 90), synced(2, 4, 100)}, 2},
		{"the first of equal ones", 3, []logReport{synced(1, 4, 100), synced(2, 4, 100)}, 1},
		{"the epoch counts first", 3, []logReport{synced(1, 4, 100), synced(2, 5, 90)}, 2},
		{"one of three", 3, []logReport{synced(1, 4, 100)}, waits},
		{"one of two", 2, []logReport{synced(1, 4, 100)}, waits},
		{"one that a reassignment is copying", 1, []logReport{synced(1, 4, 100)}, waits},
		{"two of four", 4, []logReport{synced(1, 4, 100), synced(2, 4, 100)}, waits},
		{"three of five", 5, []logReport{other(1, 4, 10), synced(2, 4, 100), other(3, 3, 5)}, 2},
		{"none is synced", 3, []logReport{other(1, 4, 100), other(2, 4, 100)}, waits},
		{"the synced one has found damage at its end", 3, []logReport{short(synced(1, 4, 100)), other(2, 4, 90)}, waits},
		{"a short one goes further", 3, []logReport{short(synced(1, 4, 100)), synced(2, 4, 90)}, 2},
		{"another has diverged in an earlier epoch", 3, []logReport{other(1, 3, 200), synced(2, 4, 100)}, 2},
		{"another has diverged in a later epoch", 3, []logReport{other(1, 5, 200), synced(2, 4, 100)}, 2},
		{"another contains the synced log", 3, []logReport{other(1, 4, 101), synced(2, 4, 100)}, 1},
		{"the other has a new disk", 3, []logReport{other(1, -1, 0), synced(2, 4, 100)}, waits},
		{"the partition has no records", 3, []logReport{other(1, -1, 0), synced(2, -1, 0)}, 2},
	} {
		leader, ok := chooseByMajority(tt.reports, tt.replicas)
		if !ok {
			leader.broker = waits
		}
		if leader.broker != tt.want {
			t.Errorf("%s: got %d, want %d", tt.name, leader.broker, tt.want)
		}
	}
}

// crashWorld has the brokers 1 to 3, and a topic "t" whose partitions broker 1 leads. All partitions of a broker have equal logs.
type crashWorld struct {
	*eligibleWorld
	minISR, partitions int
	isOld              map[int32]bool // the broker runs a version that does not hold its commits
	running            map[int32][]metadata.ReplicaLog
}

func newCrashWorld(t *testing.T, minISR, partitions int, oldBrokers ...int32) *crashWorld {
	w := &crashWorld{&eligibleWorld{world: newWorld(t, 1)}, minISR, partitions, map[int32]bool{}, map[int32][]metadata.ReplicaLog{}}
	for id := int32(1); id <= 3; id++ {
		w.isOld[id] = slices.Contains(oldBrokers, id)
		w.comeBack(id, nil)
	}
	created := &metadata.PartitionsRecord{TopicID: protocol.UUID{7}}
	for range partitions {
		created.Partitions = append(created.Partitions, &metadata.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}, Leader: 1})
	}
	w.apply([]metadata.Record{
		&metadata.FeatureRecord{Name: metadata.EligibleReplicasFeature, Level: 1}, &metadata.TopicRecord{Name: "t", ID: protocol.UUID{7}}, created,
	})
	return w
}

// crashAll ends all brokers and the controller.
func (w *crashWorld) crashAll() {
	clear(w.running)
	w.c.Activate(w.image)
}

func (w *crashWorld) syncedLog(id int32, end int64) *metadata.ReplicaLog {
	return &metadata.ReplicaLog{End: metadata.LogEnd{Offset: end}, SyncedEpoch: w.image.Broker(id).Epoch}
}

func unsyncedLog(end int64) *metadata.ReplicaLog {
	return &metadata.ReplicaLog{End: metadata.LogEnd{Offset: end}}
}

func (w *crashWorld) logsLike(l metadata.ReplicaLog) (logs []metadata.ReplicaLog) {
	for i := range w.partitions {
		l.TopicID, l.Partition = protocol.UUID{7}, int32(i)
		logs = append(logs, l)
	}
	return logs
}

// comeBack registers and unfences a broker after an unclean stop. A broker without a log creates an empty one.
func (w *crashWorld) comeBack(id int32, l *metadata.ReplicaLog) {
	r := metadata.BrokerRegistration{ID: id, Incarnation: w.newID(), PreviousEpoch: -1, Fenced: true, Logs: []metadata.ReplicaLog{},
		LogDirs:  []protocol.UUID{{1, 15: byte(id)}},
		Features: []metadata.FeatureRange{{Name: metadata.EligibleReplicasFeature, Max: 1}, metadata.StaticMinISRRange(w.minISR)}}
	if !w.isOld[id] {
		r.Features = append(r.Features, metadata.ReleasesListsRange())
	}
	w.running[id] = w.logsLike(metadata.ReplicaLog{End: metadata.LogEnd{LeaderEpoch: -1}})
	if l != nil {
		r.Logs = w.logsLike(*l)
		w.running[id] = r.Logs
	}
	records, _, err := w.c.RegisterBroker(w.image, r, w.image.Version()+1)
	if err != nil {
		w.t.Fatal(err)
	}
	w.apply(records)
	w.heartbeat(id, metadata.BrokerHeartbeat{Logs: w.running[id]})
}

func (w *crashWorld) sendHeartbeats() {
	for id := int32(1); id <= 3; id++ {
		if logs, isRunning := w.running[id]; isRunning {
			w.heartbeat(id, metadata.BrokerHeartbeat{Logs: logs})
		}
	}
}

// expire fences the brokers that do not run.
func (w *crashWorld) expire() {
	w.now = w.now.Add(10 * time.Second)
	w.sendHeartbeats()
	for records := w.c.FenceStale(w.image); records != nil; records = w.c.FenceStale(w.image) {
		w.apply(records)
	}
}

// wantLeader lets the sessions expire and the brokers report, and then compares the leader.
func (w *crashWorld) wantLeader(leader int32) {
	w.t.Helper()
	w.expire()
	w.sendHeartbeats()
	if p := w.partition(); p.Leader != leader || p.Recovery != metadata.LeaderRecovered {
		w.t.Fatalf("want leader %d in a clean election: %+v, %+v", leader, p, p.Eligible)
	}
}

func TestMajorityIsEnoughAfterAllHaveCrashed(t *testing.T) {
	for _, minISR := range []int{1, 2, 3} {
		for _, order := range [][3]int32{{1, 2, 3}, {2, 1, 3}, {1, 3, 2}, {3, 1, 2}, {2, 3, 1}, {3, 2, 1}} {
			for late := range 3 { // so many of the two return only after the sessions have expired
				t.Run(fmt.Sprintf("minimum %d, order %v, %d late", minISR, order, late), func(t *testing.T) {
					w := newCrashWorld(t, minISR, 1)
					epoch, further, shorter, away := w.partition().LeaderEpoch, order[0], order[1], order[2]
					w.crashAll()
					if late == 2 {
						w.expire()
					}
					w.comeBack(further, w.syncedLog(further, 100))
					if late > 0 {
						w.wantLeader(metadata.NoLeader) // one replica's word is not enough
					}
					w.comeBack(shorter, w.syncedLog(shorter, 90))
					w.wantLeader(further)
					if p := w.partition(); p.LeaderEpoch <= epoch || !slices.Equal(p.Eligible.Bypassed, []int32{away}) {
						t.Fatalf("%+v, %+v", p, p.Eligible)
					}
					w.propose(false, further, shorter)
					w.comeBack(away, w.syncedLog(away, 110))
					if !w.partition().Eligible.IsBypassed(away) {
						t.Fatal("the replica that was away does not learn that it must save what it truncates")
					}
					w.propose(false, 1, 2, 3)
					w.want(fmt.Sprint(further, " [1 2 3] [] []"))
					if e := w.partition().Eligible; e != nil {
						t.Errorf("left over: %+v", e)
					}
				})
			}
		}
	}
}

func TestWhoLeadsWhileOneReplicaStaysAway(t *testing.T) {
	const waits = metadata.NoLeader
	// Broker 3 stays away. Each history begins when all three were in sync, and have crashed.
	for _, tt := range []struct {
		name    string
		history func(w *crashWorld)
		leader  int32
	}{
		{"neither had synced", func(w *crashWorld) {
			w.comeBack(1, unsyncedLog(100))
			w.comeBack(2, unsyncedLog(100))
		}, waits},
		{"only the first had synced", func(w *crashWorld) {
			w.comeBack(1, w.syncedLog(1, 100))
			w.comeBack(2, unsyncedLog(40))
		}, 1},
		{"another program has run since the logs were synced", func(w *crashWorld) {
			for _, id := range []int32{1, 2} {
				l := w.syncedLog(id, 100)
				l.SyncedEpoch += 100
				w.comeBack(id, l)
			}
		}, waits},
		{"the longer log is short", func(w *crashWorld) {
			w.comeBack(1, w.syncedLog(1, 90))
			l := w.syncedLog(2, 100)
			l.IsShort = true
			w.comeBack(2, l)
		}, 1},
		{"both are short", func(w *crashWorld) {
			for _, id := range []int32{1, 2} {
				l := w.syncedLog(id, 100)
				l.IsShort = true
				w.comeBack(id, l)
				w.running[id] = w.logsLike(*unsyncedLog(100)) // a repair does not show that the end was right
			}
		}, waits},
		{"one has a new disk", func(w *crashWorld) {
			w.comeBack(1, w.syncedLog(1, 100))
			w.comeBack(2, nil)
		}, waits},
		{"a second crash does not make a replica synced", func(w *crashWorld) {
			w.comeBack(1, unsyncedLog(40))
			w.comeBack(2, unsyncedLog(40))
			w.comeBack(1, w.syncedLog(1, 40))
		}, waits},
		{"a second crash during the start", func(w *crashWorld) {
			l := w.syncedLog(1, 100)
			w.comeBack(1, l)
			w.comeBack(1, l)
			w.comeBack(2, unsyncedLog(40))
		}, 1},
		{"a second crash with an older copy of the disk", func(w *crashWorld) {
			l := w.syncedLog(1, 100)
			w.comeBack(1, l)
			l.End.Offset = 50
			w.comeBack(1, l)
			w.comeBack(2, unsyncedLog(40))
		}, waits},
		{"the first has died again", func(w *crashWorld) {
			w.comeBack(1, w.syncedLog(1, 100))
			delete(w.running, 1)
			w.comeBack(2, w.syncedLog(2, 100))
		}, waits},
		{"the controller changes at each step", func(w *crashWorld) {
			w.comeBack(1, w.syncedLog(1, 90))
			w.c.Activate(w.image)
			w.comeBack(2, w.syncedLog(2, 100))
			w.c.Activate(w.image)
			w.expire()
			w.c.Activate(w.image)
		}, 2},
		{"an unrelated minimum changes", func(w *crashWorld) {
			w.comeBack(1, w.syncedLog(1, 100))
			w.comeBack(2, w.syncedLog(2, 90))
			w.setMinISR(metadata.BrokerResource, "1", "1")
		}, 1},
	} {
		for minISR := 1; minISR <= 2; minISR++ {
			t.Run(fmt.Sprint(tt.name, ", minimum ", minISR), func(t *testing.T) {
				w := newCrashWorld(t, minISR, 1)
				w.crashAll()
				tt.history(w)
				w.wantLeader(tt.leader)
			})
		}
	}
}

// Brokers 1 and 2 crash and return, and broker 3 fails only later. It may have committed records alone.
func TestMajorityDoesNotOverruleLeaderThatHasGoneOn(t *testing.T) {
	for name, oldBrokers := range map[string][]int32{"it has emptied the lists": nil, "its version commits without asking": {3}} {
		t.Run(name, func(t *testing.T) {
			w := newCrashWorld(t, 1, 1, oldBrokers...)
			w.comeBack(1, w.syncedLog(1, 100))
			w.comeBack(2, w.syncedLog(2, 100))
			if oldBrokers == nil {
				w.want("3 [3] [] [2 1]")
				w.propose(false, 3)
			}
			delete(w.running, 3)
			w.wantLeader(metadata.NoLeader)
		})
	}
}

func TestReplicaThatWasBehindOnlyCountsForTheMajority(t *testing.T) {
	w := newCrashWorld(t, 1, 1)
	w.propose(false, 1, 3)
	w.crashAll()
	w.comeBack(2, w.syncedLog(2, 50))
	w.comeBack(1, w.syncedLog(1, 100))
	w.wantLeader(1)

	w = newCrashWorld(t, 1, 1)
	w.propose(false, 1)
	w.crashAll()
	w.comeBack(2, w.syncedLog(2, 50))
	w.comeBack(3, w.syncedLog(3, 50))
	w.wantLeader(metadata.NoLeader)
}

// With a minimum of 1 and no syncs, the last replica in sync leads as soon as it is back.
func TestUnsyncedLastReplicaDoesNotWaitForMajority(t *testing.T) {
	w := newCrashWorld(t, 1, 1)
	w.crashAll()
	w.expire()
	last := w.partition().ISR[0]
	w.comeBack(last, unsyncedLog(100))
	w.wantLeader(last)
}

func TestMajorityElectsAllPartitionsInOneEntry(t *testing.T) {
	w := newCrashWorld(t, 2, 10_000)
	w.crashAll()
	w.comeBack(1, w.syncedLog(1, 100))
	w.comeBack(2, w.syncedLog(2, 100))
	w.expire()
	before := w.image.Version()
	w.sendHeartbeats()
	isLeaderless := func(p *metadata.Partition) bool { return p.Leader == metadata.NoLeader }
	if entries := w.image.Version() - before; entries != 1 || slices.ContainsFunc(w.image.Topic("t").Partitions, isLeaderless) {
		t.Errorf("after %d entries, the first partition is %+v", entries, w.partition())
	}
}

func TestEmptyLastKnownLogDoesNotWinByItsEpoch(t *testing.T) {
	w := newCrashWorld(t, 2, 1)
	w.crashAll()
	w.comeBack(1, &metadata.ReplicaLog{End: metadata.LogEnd{LeaderEpoch: 1}})
	w.comeBack(2, unsyncedLog(38))
	w.comeBack(3, unsyncedLog(9))
	w.wantLeader(2)
}
