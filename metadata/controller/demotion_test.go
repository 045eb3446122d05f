package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// demotionWorld is an eligibleWorld whose brokers report their progress once a second. A write is overdue after 4.5 s.
type demotionWorld struct {
	*eligibleWorld
	reports map[int32]metadata.Progress
	stuckAt map[int32]int64 // the version of the metadata of each broker that applies no more
	silent  []int32
	results map[int32]metadata.BrokerHeartbeatResult // of the last heartbeats

	canHandOver bool
	begun       map[int32][]metadata.HandOverID // the hand-overs of each broker
	behind      []metadata.FollowerLag          // in each of them
}

func newDemotionWorld(t *testing.T, minISR int, replicas ...int32) *demotionWorld {
	w := &demotionWorld{
		eligibleWorld: newEligibleWorld(t, map[int32]int{1: minISR, 2: minISR, 3: minISR, 4: minISR, 5: minISR}, replicas...),
		results:       map[int32]metadata.BrokerHeartbeatResult{},
	}
	w.repair()
	w.pass(6) // all brokers are steady
	return w
}

// pass lets seconds pass, with the heartbeats and the controller's periodic work.
func (w *demotionWorld) pass(seconds int) {
	for range seconds {
		w.now = w.now.Add(time.Second)
		for _, b := range w.image.Brokers() {
			if !slices.Contains(w.silent, b.ID) {
				w.report(b)
			}
		}
		for records := w.c.FenceStale(w.image); len(records) > 0; records = w.c.FenceStale(w.image) {
			w.apply(records)
		}
		records, _ := w.c.ElectUnclean(w.image)
		w.apply(records)
		records, _ = w.c.BalanceLeaders(w.image)
		w.apply(records)
	}
}

func (w *demotionWorld) report(b *metadata.Broker) {
	h := metadata.BrokerHeartbeat{ID: b.ID, Epoch: b.Epoch, ImageVersion: w.image.Version(), Progress: new(w.reports[b.ID])}
	if version, isStuck := w.stuckAt[b.ID]; isStuck {
		h.ImageVersion = version
	}
	if w.canHandOver {
		h.CanHandOver = true
		w.begun[b.ID] = append(w.begun[b.ID], w.results[b.ID].HandOvers...)
		for _, l := range w.begun[b.ID] {
			h.HandOvers = append(h.HandOvers, metadata.HandOver{HandOverID: l, Behind: w.behind})
		}
	}
	records, result, err := w.c.Heartbeat(w.image, h)
	if err != nil {
		w.t.Fatal(err)
	}
	w.results[b.ID] = result
	w.apply(records)
}

// inject gives a broker a fault that is overdue at once. Only stale metadata takes time, 9 s.
func (w *demotionWorld) inject(id int32, cause metadata.Cause) {
	var own metadata.Progress
	for _, other := range w.image.Brokers() {
		switch {
		case other.ID == id:
		case cause == metadata.CauseUnreachable:
			w.reports[other.ID] = metadata.Progress{Unreachable: []metadata.FailingPeer{{ID: id, For: time.Minute}}}
		case cause == metadata.CauseIsolated:
			own.Unreachable = append(own.Unreachable, metadata.FailingPeer{ID: other.ID, For: time.Minute})
		}
	}
	switch cause {
	case metadata.CauseStalledDisk:
		own.Stall, own.StalledDir = time.Minute, "/data"
	case metadata.CauseSlowDisk:
		own.DiskDelay, own.SlowDir = 90, "/data"
	case metadata.CausePaused:
		own.Paused = 90
	case metadata.CauseStale:
		w.stuckAt[id] = w.image.Version()
		w.apply([]metadata.Record{&metadata.NoOpRecord{}})
	}
	w.reports[id] = own
}

func (w *demotionWorld) repair() {
	w.reports, w.stuckAt = map[int32]metadata.Progress{}, map[int32]int64{}
}

func (w *demotionWorld) electController() {
	w.c = New(w.c.opts)
	w.c.Activate(w.image)
	w.apply([]metadata.Record{&metadata.NoOpRecord{}})
}

func (w *demotionWorld) set(kind metadata.ResourceType, name, key, value string) {
	w.apply([]metadata.Record{&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: kind, Name: name}, Name: key, Value: &value}})
}

func (w *demotionWorld) allowUncleanElections() {
	w.set(metadata.TopicResource, "t", "unclean.leader.election.enable", "true")
}

func (w *demotionWorld) wantDemoted(want ...int32) {
	w.t.Helper()
	var got []int32
	for _, b := range w.image.Brokers() {
		if b.Demotion != nil {
			got = append(got, b.ID)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("the brokers %v are demoted, want %v", got, want)
	}
}

func (w *demotionWorld) wantStale(id int32, want bool) {
	w.t.Helper()
	if b, result := w.image.Broker(id), w.results[id]; b.Fenced != want || result.IsFenced != want || result.IsStale != want {
		w.t.Fatalf("stale and fenced should be %v: %+v, %+v", want, b, result)
	}
}

func TestRolesAfterDemotionOfLeader(t *testing.T) {
	// The states are those of eligibleWorld.want: after a fault that stops following, after slowness, after a fault that
	// concerns only leading, and after stale metadata.
	for _, tt := range []struct {
		replicas, minISR                  int
		stopped, slow, unreachable, stale string
	}{
		{replicas: 1, minISR: 1, stopped: "1 [1] [] []", slow: "1 [1] [] []", unreachable: "1 [1] [] []", stale: "-1 [1] [] []"},
		{replicas: 1, minISR: 2, stopped: "1 [1] [] []", slow: "1 [1] [] []", unreachable: "1 [1] [] []", stale: "-1 [1] [] []"},
		{replicas: 1, minISR: 3, stopped: "1 [1] [] []", slow: "1 [1] [] []", unreachable: "1 [1] [] []", stale: "-1 [1] [] []"},
		{replicas: 2, minISR: 1, stopped: "2 [2] [] []", slow: "2 [1 2] [] []", unreachable: "2 [1 2] [] []", stale: "2 [2] [] []"},
		{replicas: 2, minISR: 2, stopped: "2 [1 2] [] []", slow: "2 [1 2] [] []", unreachable: "2 [1 2] [] []", stale: "2 [2] [1] []"},
		{replicas: 2, minISR: 3, stopped: "2 [1 2] [] []", slow: "2 [1 2] [] []", unreachable: "2 [1 2] [] []", stale: "2 [2] [1] []"},
		{replicas: 3, minISR: 1, stopped: "2 [2 3] [] []", slow: "2 [2 3] [] []", unreachable: "2 [1 2 3] [] []", stale: "2 [2 3] [] []"},
		{replicas: 3, minISR: 2, stopped: "2 [2 3] [] []", slow: "2 [2 3] [] []", unreachable: "2 [1 2 3] [] []", stale: "2 [2 3] [] []"},
		{replicas: 3, minISR: 3, stopped: "2 [1 2 3] [] []", slow: "2 [1 2 3] [] []", unreachable: "2 [1 2 3] [] []", stale: "2 [2 3] [1] []"},
	} {
		for cause, state := range map[metadata.Cause]string{
			metadata.CauseStalledDisk: tt.stopped, metadata.CauseIsolated: tt.stopped, metadata.CauseSlowDisk: tt.slow, metadata.CausePaused: tt.slow,
			metadata.CauseUnreachable: tt.unreachable, metadata.CauseStale: tt.stale,
		} {
			t.Run(fmt.Sprintf("replicas=%d,min=%d,cause=%d", tt.replicas, tt.minISR, cause), func(t *testing.T) {
				replicas := []int32{1, 2, 3}[:tt.replicas]
				w := newDemotionWorld(t, tt.minISR, replicas...)
				w.allowUncleanElections()
				w.inject(1, cause)
				w.pass(12)
				w.wantDemoted(1)
				w.want(state)
				if got := w.image.Broker(1).Demotion.Cause; got != cause || !w.results[1].IsDemoted {
					t.Fatalf("the cause is %d, and the result %+v", got, w.results[1])
				}
				settled := w.image
				w.pass(30)
				if w.image != settled {
					t.Fatal("the metadata changes while the fault lasts")
				}

				w.repair()
				w.pass(6)
				w.wantDemoted()
				w.propose(false, replicas...)
				w.pass(1)
				w.want(fmt.Sprint(1, replicas, " [] []"))
			})
		}
	}
}

func TestDemotion(t *testing.T) {
	// Each history has three replicas, of which two must be in sync.
	for name, history := range map[string]func(w *demotionWorld){
		"a follower leaves the ISR, and joins only after its probation": func(w *demotionWorld) {
			w.inject(3, metadata.CauseStalledDisk)
			w.pass(1)
			w.want("1 [1 2] [] []")
			w.repair()
			w.pass(4)
			w.propose(false, 1, 2, 3)
			w.want("1 [1 2] [] []")
			w.pass(1)
			w.propose(false, 1, 2, 3)
			w.want("1 [1 2 3] [] []")
		},
		"a broker that cannot be reached may follow": func(w *demotionWorld) {
			w.propose(false, 1, 2)
			w.inject(3, metadata.CauseUnreachable)
			w.pass(2)
			w.wantDemoted(3)
			w.propose(false, 1, 2, 3)
			w.want("1 [1 2 3] [] []")
		},
		"a demoted broker joins an ISR that is below the minimum": func(w *demotionWorld) {
			w.inject(3, metadata.CauseStalledDisk)
			w.pass(1)
			w.propose(false, 1)
			w.propose(false, 1, 3)
			w.pass(1)
			w.wantDemoted(3)
			w.want("1 [1 3] [] []")
		},
		"a silent broker neither takes over nor counts for the minimum": func(w *demotionWorld) {
			w.silent = []int32{2}
			w.pass(5)
			w.inject(1, metadata.CauseStalledDisk)
			w.pass(1)
			w.want("3 [1 2 3] [] []")
		},
		"a demoted broker leaves an ISR that has grown": func(w *demotionWorld) {
			w.propose(false, 1, 2)
			w.inject(2, metadata.CauseSlowDisk)
			w.pass(1)
			w.want("1 [1 2] [] []")
			w.propose(false, 1, 2, 3)
			w.pass(1)
			w.want("1 [1 3] [] []")
		},
		"two stalled brokers leave the minimum in sync": func(w *demotionWorld) {
			w.inject(1, metadata.CauseStalledDisk)
			w.inject(2, metadata.CauseStalledDisk)
			w.pass(1)
			w.wantDemoted(1, 2)
			w.want("3 [2 3] [] []")
		},
		"a demoted broker leads if no other can": func(w *demotionWorld) {
			w.inject(1, metadata.CauseUnreachable)
			w.pass(2)
			w.fence(2, 3)
			w.want("1 [1] [3] []")
		},
		"a demotion ends with the session": func(w *demotionWorld) {
			w.inject(1, metadata.CauseStalledDisk)
			w.pass(1)
			w.silent = []int32{1}
			w.pass(9)
			w.wantDemoted()
		},
		"a new process is not demoted": func(w *demotionWorld) {
			w.inject(1, metadata.CauseStalledDisk)
			w.pass(1)
			w.start(1, unclean, 100)
			w.wantDemoted()
		},
		"a dead broker gets no other one demoted": func(w *demotionWorld) {
			w.inject(3, metadata.CauseUnreachable)
			w.silent = []int32{3}
			for range 12 {
				w.pass(1)
				w.wantDemoted()
			}
		},
	} {
		t.Run(name, func(t *testing.T) { history(newDemotionWorld(t, 2, 1, 2, 3)) })
	}
}

func TestDemotionForSlowness(t *testing.T) {
	for name, history := range map[string]func(w *demotionWorld){
		"a slow broker returns at once when another one fails": func(w *demotionWorld) {
			w.inject(1, metadata.CausePaused)
			w.pass(1)
			w.fence(3)
			w.silent = []int32{3}
			w.pass(1)
			w.wantDemoted()
			w.propose(false, 2, 1)
			w.pass(30)
			w.want("1 [2 1] [] []")
		},
		"a slow broker returns before a silent one is fenced": func(w *demotionWorld) {
			w.inject(1, metadata.CausePaused)
			w.pass(1)
			w.silent = []int32{3}
			w.pass(5)
			w.wantDemoted()
		},
		"a slow broker returns at once when another one wants to stop": func(w *demotionWorld) {
			w.inject(1, metadata.CausePaused)
			w.pass(1)
			w.set(metadata.TopicResource, "t", minISRKey, "2")
			w.heartbeat(3, metadata.BrokerHeartbeat{AsksToStop: true})
			if w.image.Broker(3).InControlledShutdown {
				w.t.Fatal("broker 3 may stop before broker 1 is in sync")
			}
			w.pass(1)
			w.wantDemoted()
		},
		"a slow broker returns at once when an ISR is too small": func(w *demotionWorld) {
			w.inject(1, metadata.CausePaused)
			w.pass(1)
			w.propose(false, 2)
			w.pass(1)
			w.wantDemoted()
		},
		"only one of two slow brokers is demoted": func(w *demotionWorld) {
			w.start(4, clean, noLog)
			w.start(5, clean, noLog)
			w.pass(1)
			w.inject(4, metadata.CauseSlowDisk) // it has no replicas
			w.pass(1)
			w.inject(2, metadata.CausePaused)
			for range 30 {
				w.pass(1)
				w.wantDemoted(4)
			}
		},
		"the setting of the cluster overrides that of the node": func(w *demotionWorld) {
			w.c.opts.KeepsSlowBrokers = true
			w.inject(1, metadata.CauseSlowDisk)
			w.pass(1)
			w.wantDemoted()
			w.set(metadata.BrokerResource, "", DemoteSlowKey, "true")
			w.pass(1)
			w.wantDemoted(1)
			w.set(metadata.BrokerResource, "", DemoteSlowKey, "false")
			w.pass(1)
			w.wantDemoted()
		},
	} {
		t.Run(name, func(t *testing.T) { history(newDemotionWorld(t, 2, 1, 2, 3)) })
	}
}

var allCauses = []metadata.Cause{
	metadata.CauseStalledDisk, metadata.CauseUnreachable, metadata.CauseIsolated, metadata.CauseSlowDisk, metadata.CausePaused, metadata.CauseStale,
}

func TestSlowBrokerThatKeepsItsRolesIsNamed(t *testing.T) {
	w := newDemotionWorld(t, 2, 1, 2, 3)
	wantSlow := func(want ...int32) {
		t.Helper()
		w.pass(2)
		got := w.c.SlowBrokers(w.image)
		if !slices.EqualFunc(got, want, func(f metadata.BrokerFault, id int32) bool { return f.ID == id }) {
			t.Fatalf("slow are %+v, want %v", got, want)
		}
	}
	w.set(metadata.BrokerResource, "", DemoteSlowKey, "false")
	for _, b := range w.image.Brokers() {
		w.inject(b.ID, metadata.CausePaused)
	}
	wantSlow() // all are equally slow
	w.repair()
	w.inject(3, metadata.CausePaused)
	wantSlow(3)
	w.wantDemoted()
	w.set(metadata.BrokerResource, "", DemoteSlowKey, "true")
	wantSlow()
	w.wantDemoted(3)
}

func TestVerdictCausesNoUncleanElection(t *testing.T) {
	for _, cause := range allCauses {
		t.Run(fmt.Sprint("cause=", cause), func(t *testing.T) {
			w := newDemotionWorld(t, 1, 1, 2, 3)
			w.allowUncleanElections()
			w.propose(false, 1)
			w.inject(1, cause)
			state := "1 [1] [] []"
			if cause == metadata.CauseStale {
				state = "-1 [1] [] []"
			}
			for range 2 {
				w.pass(30)
				w.wantDemoted(1)
				w.want(state)
				w.electController()
			}
			w.repair()
			w.pass(1)
			w.want("1 [1] [] []")
		})
	}
}

func TestDemotionLastsAcrossChangeOfController(t *testing.T) {
	for _, cause := range allCauses {
		t.Run(fmt.Sprint("cause=", cause), func(t *testing.T) {
			w := newDemotionWorld(t, 2, 1, 2, 3)
			w.inject(1, cause)
			w.pass(12)
			w.electController()
			settled := w.image
			w.pass(30)
			if w.image != settled {
				t.Fatalf("the new controller has changed the metadata: %+v", w.image.Broker(1))
			}
			w.repair()
			w.pass(6)
			w.wantDemoted()
		})
	}
}

func TestNewControllerFencesBrokerThatIsReportedGone(t *testing.T) {
	gone := metadata.FailingPeer{ID: 1, For: 9 * time.Second}
	for _, tt := range []struct {
		name     string
		failing  []metadata.FailingPeer // in the reports of broker 2
		isHeard  bool                   // broker 1 has sent the new controller a heartbeat
		isFenced bool
	}{
		{name: "it was not reached for a session", failing: []metadata.FailingPeer{gone}, isFenced: true},
		{name: "it was not reached for less", failing: []metadata.FailingPeer{{ID: 1, For: 8 * time.Second}}},
		{name: "the witness reaches no broker", failing: []metadata.FailingPeer{gone, {ID: 3, For: 5 * time.Second}}},
		{name: "it has sent a heartbeat", failing: []metadata.FailingPeer{gone}, isHeard: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newDemotionWorld(t, 1, 1, 2, 3)
			w.allowUncleanElections()
			w.propose(false, 1)
			w.electController()
			if tt.isHeard {
				w.pass(1)
			}
			w.silent, w.reports[2] = []int32{1}, metadata.Progress{Unreachable: tt.failing}
			w.pass(2)
			if !tt.isFenced {
				w.want("1 [1] [] []")
				return
			}
			w.want("-1 [1] [] []") // the report can be wrong, so an unclean election waits for the end of the session
			w.pass(7)
			w.want("2 [2] [] []")
		})
	}
}

func TestStaleBrokerIsFencedUntilItHasCaughtUp(t *testing.T) {
	for _, changesController := range []bool{false, true} {
		t.Run(fmt.Sprint("changesController=", changesController), func(t *testing.T) {
			w := newDemotionWorld(t, 2, 1, 2, 3)
			w.inject(1, metadata.CauseStale)
			w.pass(9)
			w.wantStale(1, false)
			w.pass(1)
			w.wantStale(1, true)
			if changesController {
				w.electController()
			}
			w.pass(2)
			w.stuckAt[1]++ // it applies only the first version that it has missed
			w.pass(1)
			w.wantStale(1, true)
			w.repair()
			w.pass(1)
			w.wantStale(1, false)
			w.wantDemoted(1)
		})
	}
}

func TestBrokerThatFollowsBusyMetadataIsNotStale(t *testing.T) {
	w := newDemotionWorld(t, 2, 1, 2, 3)
	for range 60 {
		w.inject(1, metadata.CauseStale) // it always lacks the newest version
		w.pass(1)
		w.wantDemoted()
	}
}

func TestDemotedBrokerLeadsNoNewPartition(t *testing.T) {
	for _, cause := range allCauses {
		t.Run(fmt.Sprint("cause=", cause), func(t *testing.T) {
			w := newDemotionWorld(t, 2, 1, 2, 3)
			w.inject(1, cause)
			w.pass(12)
			records, results := w.c.CreateTopics(w.image, metadata.CreateTopics{Topics: []metadata.NewTopic{
				{Name: "two", Partitions: 6, ReplicationFactor: 2},
				{Name: "three", Partitions: 6, ReplicationFactor: 3},
				{Name: "assigned", Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{1, 2, 3}}}},
			}})
			w.apply(records)
			for _, result := range results {
				if result.Err != nil {
					t.Fatalf("%+v", result)
				}
				for _, p := range w.image.TopicByID(result.ID).Partitions {
					if p.Leader == 1 || (len(p.Replicas) == 2 && p.HasReplica(1)) {
						t.Errorf("%+v", p)
					}
				}
			}
		})
	}
}

func TestUnapplied(t *testing.T) {
	w := newDemotionWorld(t, 2, 1, 2, 3)
	w.inject(2, metadata.CauseStale)
	version := w.image.Version()
	expect := func(when string, want ...int32) {
		t.Helper()
		if got := w.c.Unapplied(w.image, version); !slices.Equal(got, want) {
			t.Fatalf("%s: %v, want %v", when, got, want)
		}
	}
	expect("before the next heartbeats", 1, 2, 3)
	w.c.NoteServedVersion(3, version)
	expect("after a notice of the store", 1, 2)
	w.pass(12)
	expect("while a broker is stale", 2)

	w.heartbeat(3, metadata.BrokerHeartbeat{WantShutDown: true})
	w.silent = []int32{3}
	w.c.opts.LocalBroker = 1
	w.electController()
	expect("without the local broker and one that was shut down", 2)
	w.repair()
	w.pass(1)
	expect("after the repair")
}

var allOrders = [][]int32{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}}

// Three brokers lose power together. Their sessions expire in any order, and they return in any order.
func TestLongestLogLeadsAfterAllBrokersFellSilent(t *testing.T) {
	for longest := int32(1); longest <= 3; longest++ {
		for _, expiry := range allOrders {
			for _, order := range allOrders {
				t.Run(fmt.Sprint(longest, expiry, order), func(t *testing.T) {
					w := newDemotionWorld(t, 2, 1, 2, 3)
					for _, id := range expiry {
						w.silent = append(w.silent, id)
						w.pass(1)
					}
					w.pass(10)
					for _, id := range order {
						if p := w.partition(); p.Leader != metadata.NoLeader {
							t.Fatalf("before broker %d is back: %+v", id, p)
						}
						end := int64(40)
						if id == longest {
							end = 100
						}
						w.start(id, unclean, end)
					}
					if p := w.partition(); p.Leader != longest || p.Recovery != metadata.LeaderRecovered {
						t.Fatalf("%+v", p)
					}
				})
			}
		}
	}
}

func TestSilentBrokerLeavesAloneWhileEnoughOthersAreHeard(t *testing.T) {
	w := newDemotionWorld(t, 2, 1, 2, 3)
	w.silent = []int32{1}
	w.pass(9)
	w.want("2 [2 3] [] []")
}

func TestLogOfReplicaOutsideISRIsCompared(t *testing.T) {
	reportLog := func(w *demotionWorld, end int64) {
		l := metadata.ReplicaLog{TopicID: protocol.UUID{7}, End: metadata.LogEnd{Offset: end}}
		w.heartbeat(3, metadata.BrokerHeartbeat{Logs: []metadata.ReplicaLog{l, {TopicID: protocol.UUID{8}}}})
	}
	// Each history begins when broker 3 has left the ISR, and the two others have lost power.
	for name, history := range map[string]func(w *demotionWorld){
		"it reports the longest log in a heartbeat": func(w *demotionWorld) {
			reportLog(w, 90)
			w.start(1, unclean, 40)
			w.start(2, unclean, 60)
			w.want("3 [3] [] [2 1]")
		},
		"it registers with the longest log": func(w *demotionWorld) {
			w.start(2, unclean, 60)
			w.register(3, unclean, 90)
			w.start(1, unclean, 40)
			w.want("-1 [3] [] [2 1]")
			reportLog(w, 90)
			w.want("3 [3] [] [2 1]")
		},
		"its log is not the longest": func(w *demotionWorld) {
			reportLog(w, 50)
			w.start(1, unclean, 40)
			w.start(2, unclean, 60)
			w.want("2 [2] [] [1]")
		},
		"its log ends in a later epoch, and so may lack committed records": func(w *demotionWorld) {
			l := metadata.ReplicaLog{TopicID: protocol.UUID{7}, End: metadata.LogEnd{LeaderEpoch: 1, Offset: 90}}
			w.heartbeat(3, metadata.BrokerHeartbeat{Logs: []metadata.ReplicaLog{l}})
			w.start(1, unclean, 40)
			w.start(2, unclean, 60)
			w.want("2 [2] [] [1]")
		},
		"the partition has had a leader since its report": func(w *demotionWorld) {
			reportLog(w, 90)
			w.start(1, clean, 80)
			w.start(2, unclean, 60)
			w.fence(1)
			w.start(1, unclean, 80)
			if p := w.partition(); p.Leader != 1 {
				w.t.Fatalf("%+v", p)
			}
		},
		"a trusted replica comes before a longer log": func(w *demotionWorld) {
			reportLog(w, 90)
			w.start(1, clean, 80)
			w.want("1 [1] [2] []")
		},
		"it has fallen silent since its report": func(w *demotionWorld) {
			reportLog(w, 90)
			w.silent = []int32{1, 2, 3}
			w.pass(5)
			w.start(1, unclean, 40)
			w.start(2, unclean, 60)
			w.want("2 [2] [] [1]")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDemotionWorld(t, 2, 1, 2, 3)
			w.propose(false, 1, 2)
			w.silent = []int32{1, 2}
			w.pass(10)
			w.want("-1 [2] [1] []")
			history(w)
		})
	}
}
