package balance

import (
	"maps"
	"math/rand"
	"strconv"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func planOf(brokers []ops.Broker, partitions []ops.Partition) *Plan {
	p := NewPlan(brokers, partitions)
	p.BalanceReplicas()
	p.BalanceLeaders()
	return p
}

// All partitions are as large and evenly spread, but the busy ones have the same leader and the same follower.
func TestBalanceSpreadsBusyPartitions(t *testing.T) {
	brokers := []ops.Broker{{ID: 0, Live: true}, {ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3, Live: true}}
	for _, tt := range []struct {
		name  string
		topic func(i int32) string
		load  int64
		even  bool
	}{
		{"one topic", func(int32) string { return "orders" }, 1 << 30, true},
		{"topics of one partition", func(i int32) string { return strconv.Itoa(int(i)) }, 1 << 30, true},
		{"too little load", func(int32) string { return "orders" }, leastLoadSlack / 4, false},
	} {
		var partitions []ops.Partition
		for i := range int32(16) {
			p := ops.Partition{Topic: tt.topic(i), Partition: i, Replicas: []int32{i % 4, (i + 1) % 4}, Size: 10 << 30}
			if i%4 == 0 {
				p.Load = tt.load
			}
			partitions = append(partitions, p)
		}
		p := planOf(brokers, partitions)
		if !tt.even {
			if moves := p.Moves(); len(moves) > 0 {
				t.Errorf("%s: %+v", tt.name, moves)
			}
			continue
		}
		written := map[int32]int64{}
		for _, t := range p.partitions {
			for _, id := range t.Replicas {
				written[id] += t.Load
			}
		}
		for _, b := range brokers {
			if written[b.ID] != 2*tt.load || p.LeaderLoad()[b.ID] > 2*tt.load || p.replicas[b.ID] != 8 || p.preferred[b.ID] < 3 {
				t.Errorf("%s: broker %d writes %d, leads %d, has %d replicas and is preferred %d times",
					tt.name, b.ID, written[b.ID], p.LeaderLoad()[b.ID], p.replicas[b.ID], p.preferred[b.ID])
			}
		}
		if moves := planOf(brokers, p.partitions).Moves(); len(moves) > 0 {
			t.Errorf("%s: a second plan has %+v", tt.name, moves)
		}
	}
}

// Where every broker has every partition, only leaders can change.
func TestBalanceSpreadsBusyLeaders(t *testing.T) {
	var partitions []ops.Partition
	for i := range int32(9) {
		partitions = append(partitions,
			ops.Partition{Topic: "orders", Partition: i, Replicas: []int32{i % 3, (i + 1) % 3, (i + 2) % 3}, Size: 1 << 30, Load: int64(oneIf(i%3 == 0)) << 30})
	}
	p := planOf([]ops.Broker{{ID: 0, Live: true}, {ID: 1, Live: true}, {ID: 2, Live: true}}, partitions)
	if !maps.Equal(p.LeaderLoad(), map[int32]int64{0: 1 << 30, 1: 1 << 30, 2: 1 << 30}) || !maps.Equal(p.preferred, map[int32]int{0: 3, 1: 3, 2: 3}) {
		t.Errorf("brokers lead %v in %v partitions", p.LeaderLoad(), p.preferred)
	}
}

// If the load undid an earlier aim, each plan would copy replicas back and forth.
func TestLoadUndoesNoOtherAim(t *testing.T) {
	seed := rand.Int63()
	random := rand.New(rand.NewSource(seed))
	for round := range 200 {
		brokers := []ops.Broker{{ID: 0, Live: true}, {ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3, Live: true}}
		var partitions []ops.Partition
		for topic := range 1 + round%4 {
			factor := 1 + random.Int31n(3)
			for i := range 1 + random.Int31n(30) {
				p := ops.Partition{Topic: strconv.Itoa(topic), Partition: i, Size: 10<<30 + random.Int63n(10<<30)}
				for r := range factor {
					p.Replicas = append(p.Replicas, (i+r)%3)
				}
				partitions = append(partitions, p)
			}
		}
		idle := planOf(brokers, partitions)
		for i := range partitions {
			partitions[i].Load = 1 << 32 >> random.Intn(10)
		}
		busy := planOf(brokers, partitions)
		before, after := newReplicaBalancer(idle), newReplicaBalancer(busy)
		for _, b := range brokers {
			if busy.replicas[b.ID] != idle.replicas[b.ID] ||
				abs(after.bytes[b.ID]-before.mean) > max(before.slack, abs(before.bytes[b.ID]-before.mean))+int64(len(brokers)) {
				t.Fatalf("seed %d, round %d: replicas %v and bytes %v have become %v and %v", seed, round, idle.replicas, before.bytes, busy.replicas, after.bytes)
			}
			for _, counts := range after.counts {
				if counts[b.ID] > min(counts[0], counts[1], counts[2], counts[3])+1 {
					t.Fatalf("seed %d, round %d: a topic has %v", seed, round, counts)
				}
			}
		}
	}
}

// Both still have replicas, and lead nothing.
func TestBalancePrefersNoDrainedOrAbsentLeader(t *testing.T) {
	var partitions []ops.Partition
	for i := range int32(8) {
		partitions = append(partitions, ops.Partition{Topic: "orders", Partition: i, Replicas: []int32{0, 1, 2, 3}})
	}
	p := NewPlan([]ops.Broker{{ID: 0, Live: true}, {ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3}}, partitions, 2)
	p.BalanceLeaders()
	if !maps.Equal(p.preferred, map[int32]int{0: 4, 1: 4}) {
		t.Errorf("the preferred leaders are %v", p.preferred)
	}
}
