package controller

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// eligibleWorld has the brokers 1 to 3, and a topic "t" with one partition that broker 1 leads. The minimum is only in the
// brokers' own files.
type eligibleWorld struct {
	*world
	staticMinISR map[int32]int // by broker; one of an earlier version has no entry
}

func newEligibleWorld(t *testing.T, staticMinISR map[int32]int, replicas ...int32) *eligibleWorld {
	w := &eligibleWorld{newWorld(t, 1), staticMinISR}
	w.c.opts.Features = []metadata.FeatureRange{{Name: metadata.EligibleReplicasFeature, Max: 1}}
	for id := int32(1); id <= 3; id++ {
		w.start(id, clean, 0)
	}
	w.apply([]metadata.Record{
		&metadata.FeatureRecord{Name: metadata.EligibleReplicasFeature, Level: 1},
		&metadata.TopicRecord{Name: "t", ID: protocol.UUID{7}},
		&metadata.PartitionsRecord{TopicID: protocol.UUID{7}, Partitions: []*metadata.Partition{{Replicas: replicas, ISR: replicas, Leader: 1}}},
	})
	return w
}

var twoEverywhere = map[int32]int{1: 2, 2: 2, 3: 2}

const (
	clean, unclean = true, false
	noLog          = -1
	shortLog       = 7 // a log with this end reports that it is short
)

// start registers and unfences a new process of a broker, whose log ends at an offset.
func (w *eligibleWorld) start(id int32, isClean bool, end int64) {
	w.register(id, isClean, end)
	w.heartbeat(id, metadata.BrokerHeartbeat{})
}

func (w *eligibleWorld) register(id int32, isClean bool, end int64) {
	w.apply(w.registration(id, isClean, end))
}

func (w *eligibleWorld) registration(id int32, isClean bool, end int64) []metadata.Record {
	r := metadata.BrokerRegistration{ID: id, Incarnation: w.newID(), PreviousEpoch: -1, Fenced: true,
		LogDirs: []protocol.UUID{{1, 15: byte(id)}}, Features: slices.Clone(w.c.opts.Features), Logs: []metadata.ReplicaLog{}}
	if n, ok := w.staticMinISR[id]; ok {
		r.Features = append(r.Features, metadata.StaticMinISRRange(n))
	}
	if old := w.image.Broker(id); old != nil && isClean {
		r.PreviousEpoch = old.Epoch
	}
	if end != noLog {
		r.Logs = append(r.Logs, metadata.ReplicaLog{TopicID: protocol.UUID{7}, End: metadata.LogEnd{Offset: end}, IsShort: end == shortLog})
	}
	records, _, err := w.c.RegisterBroker(w.image, r, w.image.Version()+1)
	if err != nil {
		w.t.Fatal(err)
	}
	return records
}

func (w *eligibleWorld) heartbeat(id int32, h metadata.BrokerHeartbeat) {
	h.ID, h.Epoch, h.ImageVersion = id, w.image.Broker(id).Epoch, w.image.Version()
	records, _, err := w.c.Heartbeat(w.image, h)
	if err != nil {
		w.t.Fatal(err)
	}
	w.apply(records)
}

func (w *eligibleWorld) fence(ids ...int32) {
	for _, id := range ids {
		w.heartbeat(id, metadata.BrokerHeartbeat{WantFence: true})
	}
}

func (w *eligibleWorld) partition() *metadata.Partition { return w.image.Topic("t").Partitions[0] }

func (w *eligibleWorld) propose(isAfterDataLoss bool, isr ...int32) {
	p := w.partition()
	change := metadata.ISRChange{TopicID: protocol.UUID{7}, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, IsAfterDataLoss: isAfterDataLoss}
	for _, id := range isr {
		change.ISR = append(change.ISR, metadata.ISRMember{Broker: id, Epoch: -1})
	}
	records, _, _ := w.c.AlterPartition(w.image, metadata.AlterPartition{Broker: p.Leader, Epoch: w.image.Broker(p.Leader).Epoch,
		Partitions: []metadata.ISRChange{change}})
	w.apply(records)
}

func (w *world) setMinISR(kind metadata.ResourceType, name, value string) {
	records, _ := w.c.IncrementalAlterConfigs(w.image, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: kind, Name: name}, Changes: []metadata.ConfigChange{{Name: minISRKey, Value: &value}}}}})
	w.apply(records)
}

// want compares the leader, the ISR, the eligible replicas and the last known ones. It also checks that a snapshot keeps them.
func (w *eligibleWorld) want(state string) {
	w.t.Helper()
	p := w.partition()
	var lists metadata.EligibleReplicas
	if p.Eligible != nil {
		lists = *p.Eligible
	}
	if got := fmt.Sprint(p.Leader, p.ISR, lists.Leaders, lists.LastKnown); got != state {
		w.t.Fatalf("the state is %s, want %s", got, state)
	}
	records, err := metadata.ParseRecords(metadata.AppendRecords(nil, slices.Collect(w.image.Records())))
	if err != nil {
		w.t.Fatal(err)
	}
	if restored := imageAfter(metadata.EmptyImage(), records).Topic("t").Partitions[0]; !reflect.DeepEqual(restored.Eligible, p.Eligible) {
		w.t.Fatalf("a snapshot has %+v, want %+v", restored.Eligible, p.Eligible)
	}
}

func drainAndCutPower(w *eligibleWorld) {
	d := mirrorDecision{topicMaker: topicMaker{c: w.c, m: w.image}}
	w.apply(d.enter(metadata.MirrorDraining, w.image.Topic("t"), metadata.TopicMirror{Partitions: make([]metadata.PartitionMirror, 1)}, 1))
	w.want("1 [1] [2] []")
	w.start(1, unclean, 40)
	w.want("-1 [2] [] [1]")
}

func TestEligibleReplicas(t *testing.T) {
	// Each history begins when broker 3 and then broker 2 have left the ISR.
	for name, history := range map[string]func(w *eligibleWorld){
		"the follower is back first after a power cut of the leader": func(w *eligibleWorld) {
			w.fence(1)
			w.start(3, clean, 90)
			w.want("-1 [1] [2] []")
			w.start(2, clean, 100)
			w.want("2 [2] [1] []")
			w.start(1, unclean, 40)
			w.want("2 [2] [] [1]")
			w.propose(false, 2, 1)
			w.want("2 [2 1] [] []")
		},
		"a draining topic keeps its eligible replicas": drainAndCutPower,
		"the leader is back first": func(w *eligibleWorld) {
			w.start(1, unclean, 40)
			w.want("-1 [2] [] [1]")
			w.start(2, clean, 100)
			w.want("2 [2] [] [1]")
		},
		"a leader that has stopped cleanly leads again at once": func(w *eligibleWorld) {
			w.start(1, clean, 100)
			w.want("1 [1] [2] []")
		},
		"the follower was killed, and has the longer log": func(w *eligibleWorld) {
			w.start(2, unclean, 100)
			w.want("1 [1] [] [2]")
			w.start(1, unclean, 40)
			w.want("2 [2] [] [1]")
		},
		"the leader was killed, and the follower has lost power": func(w *eligibleWorld) {
			w.start(1, unclean, 100)
			w.start(2, unclean, 40)
			w.want("1 [1] [] [2]")
		},
		"the disk of the follower was replaced": func(w *eligibleWorld) {
			w.start(1, unclean, 100)
			w.start(2, clean, noLog)
			w.want("1 [1] [] []")
		},
		"the follower is unregistered": func(w *eligibleWorld) {
			w.start(1, unclean, 100)
			records, _ := w.c.UnregisterBroker(w.image, 2)
			w.apply(records)
			w.want("1 [1] [] []")
		},
		"an unclean election takes the last known replica": func(w *eligibleWorld) {
			w.start(2, clean, 100)
			w.fence(1)
			w.start(3, clean, 90)
			w.start(2, unclean, 100)
			w.want("-1 [1] [] [2]")
			records, _, _ := w.c.ElectLeaders(w.image, metadata.ElectLeaders{Type: metadata.ElectUnclean, All: true})
			w.apply(records)
			w.want("2 [2] [] []")
		},
		"the log of the leader fails": func(w *eligibleWorld) {
			w.start(2, clean, 100)
			w.heartbeat(1, metadata.BrokerHeartbeat{FailedReplicas: []protocol.TopicPartition{{Topic: "t"}}})
			w.want("2 [2] [] []")
		},
		"a follower that lacks committed records is not eligible": func(w *eligibleWorld) {
			w.start(2, clean, 100)
			w.propose(false, 1, 2)
			w.propose(true, 1)
			w.want("1 [1] [] []")
		},
		"only a lower minimum of the leader empties the lists": func(w *eligibleWorld) {
			w.setMinISR(metadata.BrokerResource, "", "3")
			w.setMinISR(metadata.BrokerResource, "3", "1")
			w.want("1 [1] [2] []")
			w.setMinISR(metadata.BrokerResource, "1", "1")
			w.want("1 [1] [] []")
		},
		"a lower minimum of the topic": func(w *eligibleWorld) {
			w.setMinISR(metadata.TopicResource, "t", "1")
			w.want("1 [1] [] []")
		},
		"the leader returns with a lower minimum in its file": func(w *eligibleWorld) {
			w.staticMinISR = map[int32]int{1: 1}
			w.start(1, clean, 100)
			w.want("1 [1] [] []")
		},
		"the feature is switched off": func(w *eligibleWorld) {
			records, _ := w.c.UpdateFeatures(w.image, []metadata.FeatureUpdate{
				{Name: metadata.EligibleReplicasFeature, Upgrade: metadata.FeatureUnsafeDowngrade}}, nil, false)
			w.apply(records)
			w.want("1 [1] [] []")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newEligibleWorld(t, twoEverywhere, 1, 2, 3)
			w.fence(3, 2)
			w.want("1 [1] [2] []")
			history(w)
		})
	}
}

func TestLongestLogLeadsAfterAllBrokersHaveCrashed(t *testing.T) {
	for state, ends := range map[string][3]int64{
		"1 [1] [] [2 3]": {100, 60, 40},
		"2 [2] [] [1 3]": {60, 100, 40},
		"3 [3] [] [1 2]": {60, 40, 100},
	} {
		t.Run(state, func(t *testing.T) {
			w := newEligibleWorld(t, twoEverywhere, 1, 2, 3)
			for i, end := range ends {
				w.start(int32(i+1), unclean, end)
			}
			w.want(state)
			if w.partition().Recovery != metadata.LeaderRecovered {
				t.Error("the election counts as unclean")
			}
		})
	}
}

func TestShortReplicaYieldsAfterCleanStop(t *testing.T) {
	w := newEligibleWorld(t, twoEverywhere, 1, 2, 3)
	w.fence(3, 2, 1)
	w.start(1, clean, shortLog)
	w.want("-1 [2] [] [1]")
	w.start(2, clean, 100)
	w.want("2 [2] [] [1]")
}

func TestShortReplicaWaitsForReplicasInSyncThatAreDown(t *testing.T) {
	for name, minISR := range map[string]map[int32]int{"with eligible replicas": twoEverywhere, "without them": nil} {
		t.Run(name, func(t *testing.T) {
			w := newEligibleWorld(t, minISR, 1, 2, 3)
			noLeader := metadata.NoLeader
			records := []metadata.Record{&metadata.PartitionChangeRecord{TopicID: protocol.UUID{7}, Leader: &noLeader}}
			for id := int32(1); id <= 3; id++ {
				records = append(records, brokerChangeRecord(w.image.Broker(id), true, false))
			}
			w.image = imageAfter(w.image, records)
			clear(w.c.sessions)
			for id := int32(1); id <= 3; id++ {
				if leader := w.partition().Leader; leader != metadata.NoLeader {
					t.Fatalf("broker %d leads before broker %d is back", leader, id)
				}
				// The world's invariants do not allow for a cluster whose brokers have all stopped together.
				w.image = imageAfter(w.image, w.registration(id, clean, shortLog))
				records, _, err := w.c.Heartbeat(w.image, metadata.BrokerHeartbeat{ID: id, Epoch: w.image.Broker(id).Epoch, ImageVersion: math.MaxInt64})
				if err != nil {
					t.Fatal(err)
				}
				w.image = imageAfter(w.image, records)
			}
			if w.partition().Leader == metadata.NoLeader {
				t.Error("all replicas are short, and none leads")
			}
		})
	}
}

func TestLastKnownReplicaIsForgottenWhenLeaderProposesEnoughReplicas(t *testing.T) {
	w := newEligibleWorld(t, twoEverywhere, 1, 2, 3)
	w.start(1, unclean, 100)
	w.want("2 [2 3] [] [1]")
	w.propose(false, 2, 3)
	w.want("2 [2 3] [] []")
}

func TestPowerCutWhileWholeClusterStops(t *testing.T) {
	for name, otherIsBack := range map[string]bool{"the other is still down": false, "the other has registered, and is still fenced": true} {
		t.Run(name, func(t *testing.T) {
			w := newEligibleWorld(t, twoEverywhere, 1, 2, 3)
			stopping := []metadata.Record{brokerChangeRecord(w.image.Broker(2), false, true), brokerChangeRecord(w.image.Broker(3), false, true)}
			w.image = imageAfter(w.image, stopping)
			w.image = imageAfter(w.image, w.c.fence(w.image, w.image.Broker(1)))
			w.want("-1 [2 3] [] []")
			if otherIsBack {
				w.image = imageAfter(w.image, w.registration(3, clean, 100))
			}
			w.image = imageAfter(w.image, w.registration(2, unclean, 40))
			w.want("-1 [3] [] [2]")
		})
	}
}

// An eligible replica that is down may come back with less than the added one, which a cancellation would delete.
func TestCancelledReassignmentNeedsEligibleReplicaThatRuns(t *testing.T) {
	w := newEligibleWorld(t, twoEverywhere, 1, 2)
	reassign := func(target ...int32) error {
		records, results := w.c.AlterPartitionReassignments(w.image, metadata.AlterReassignments{Reassignments: []metadata.Reassignment{
			{TopicPartition: protocol.TopicPartition{Topic: "t"}, Replicas: target}}})
		w.apply(records)
		return results[0].Err
	}
	w.fence(2)
	if err := reassign(3, 2); err != nil {
		t.Fatal(err)
	}
	w.propose(false, 1, 3)
	w.fence(1)
	w.want("3 [3] [1] []")
	if err := reassign(); !errors.Is(err, protocol.ErrInvalidReplicaAssignment) {
		t.Fatalf("the cancellation returns %v", err)
	}
	w.start(1, clean, 100)
	if err := reassign(); err != nil {
		t.Fatal(err)
	}
	w.want("1 [1] [] []")
}

// Without a second replica that is known to have all committed records, the last one leads again, and no record has the lists.
func TestNoEligibleReplicas(t *testing.T) {
	for name, w := range map[string]*eligibleWorld{
		"one replica":                   newEligibleWorld(t, twoEverywhere, 1),
		"the leader has a minimum of 1": newEligibleWorld(t, map[int32]int{1: 1, 2: 2, 3: 2}, 1, 2),
		"a broker of an older version":  newEligibleWorld(t, map[int32]int{1: 2, 2: 2}, 1, 2),
	} {
		t.Run(name, func(t *testing.T) {
			w.t = t
			w.fence(2)
			w.want("1 [1] [] []")
			w.start(1, unclean, 40)
			w.want("1 [1] [] []")
		})
	}
}

// A replica that stays and is offline does not block a move (KAFKA-19975), unless the move would leave too few replicas in sync.
func TestReassignmentCompletesBesideOfflineReplica(t *testing.T) {
	for _, tt := range []struct {
		minISR       string
		target, want []int32
	}{
		{minISR: "2", target: []int32{1, 2, 3, 4}, want: []int32{1, 2, 3, 4}},
		{minISR: "2", target: []int32{2, 3, 4}, want: []int32{2, 3, 4}},
		{minISR: "3", target: []int32{2, 3, 4}, want: []int32{2, 3, 4, 1}},
		{minISR: "1", target: []int32{3, 4}, want: []int32{3, 4, 1, 2}},
	} {
		w := newEligibleWorld(t, map[int32]int{1: 1, 2: 1, 3: 1, 4: 1}, 1, 2, 3)
		w.start(4, clean, noLog)
		w.setMinISR(metadata.TopicResource, "t", tt.minISR)
		w.fence(3)
		records, _ := w.c.AlterPartitionReassignments(w.image, metadata.AlterReassignments{Reassignments: []metadata.Reassignment{
			{TopicPartition: protocol.TopicPartition{Topic: "t"}, Replicas: tt.target}}})
		w.apply(records)
		if len(w.partition().Adding) != 1 {
			t.Fatalf("%+v: before the new replica is in sync: %+v", tt, w.partition())
		}
		w.propose(false, 1, 2, 4)
		if p := w.partition(); !slices.Equal(p.Replicas, tt.want) || (len(p.Adding) == 0) != slices.Equal(tt.want, tt.target) {
			t.Errorf("%+v: %+v", tt, p)
		}
	}
}
