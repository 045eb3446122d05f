package balance

import (
	"math/rand"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// A plan keeps the number of replicas and puts no two on one broker, whatever the cluster is like.
func TestReplicaPlanOfRandomClusters(t *testing.T) {
	seed := rand.Int63()
	random := rand.New(rand.NewSource(seed))
	for range 300 {
		count := 2 + random.Intn(6)
		var brokers []ops.Broker
		for id := range count {
			brokers = append(brokers, ops.Broker{ID: int32(id), Rack: []string{"", "a", "b"}[random.Intn(3)], Live: true})
		}
		factor := 1 + random.Intn(count-1)
		var partitions []ops.Partition
		for i := range random.Intn(40) {
			var replicas []int32
			for _, id := range random.Perm(count)[:factor] {
				replicas = append(replicas, int32(id))
			}
			partitions = append(partitions, ops.Partition{Topic: "t", Partition: int32(i), Leader: replicas[0], Replicas: replicas, ISR: replicas})
		}
		drained := int32(random.Intn(count))
		check := func(what string, p *Plan) {
			for _, m := range p.Moves() {
				sorted := slices.Compact(slices.Sorted(slices.Values(m.To)))
				if len(m.To) != factor || len(sorted) != factor {
					t.Fatalf("seed %d: %s moves %d from %v to %v", seed, what, m.Partition, m.From, m.To)
				}
			}
		}

		p := NewPlan(brokers, partitions, drained)
		if left := p.Drain(drained); len(left) > 0 || p.replicas[drained] != 0 {
			t.Fatalf("seed %d: %d partitions stay, %d replicas", seed, len(left), p.replicas[drained])
		}
		check("drain", p)

		p = NewPlan(brokers, partitions, drained)
		if left := p.DrainLeaders(drained); p.preferred[drained] != len(left) || (factor > 1 && len(left) > 0) {
			t.Fatalf("seed %d: broker %d is still preferred %d times", seed, drained, p.preferred[drained])
		}
		check("drain --leaders", p)

		p = NewPlan(brokers, partitions, drained)
		wanted := 1 + random.Intn(count)
		for i := range p.partitions {
			replicas := p.partitions[i].Replicas
			if ok := p.Place(&p.partitions[i], wanted); ok != (wanted < count) {
				t.Fatalf("seed %d: %d replicas on %d brokers: %v", seed, wanted, count-1, ok)
			} else if !ok {
				continue
			}
			sorted := slices.Compact(slices.Sorted(slices.Values(p.partitions[i].Replicas)))
			if len(sorted) != wanted || slices.Contains(sorted, drained) || len(p.partitions[i].Replicas) != wanted {
				t.Fatalf("seed %d: %d replicas of %v: %v", seed, wanted, replicas, p.partitions[i].Replicas)
			}
		}
		total := 0
		for _, n := range p.replicas {
			total += n
		}
		if wanted < count && total != wanted*len(partitions) {
			t.Fatalf("seed %d: %d replicas are counted, not %d", seed, total, wanted*len(partitions))
		}

		for i := range brokers {
			brokers[i].Rack = ""
		}
		p = NewPlan(brokers, partitions)
		p.BalanceReplicas()
		p.BalanceLeaders()
		least, most := len(partitions), 0
		for _, b := range brokers {
			least, most = min(least, p.replicas[b.ID]), max(most, p.replicas[b.ID])
		}
		if most-least > 1 {
			t.Fatalf("seed %d: replicas are not even: %v", seed, p.replicas)
		}
		check("balance", p)
	}
}

func TestReplicaPlanKeepsRacksApart(t *testing.T) {
	brokers := []ops.Broker{{ID: 1, Rack: "a", Live: true}, {ID: 2, Rack: "b", Live: true},
		{ID: 3, Rack: "a", Live: true}, {ID: 4, Rack: "b", Live: true}, {ID: 5, Rack: "b"}}
	partitions := []ops.Partition{{Topic: "t", Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}}}
	p := NewPlan(brokers, partitions, 2)
	p.Drain(2)
	if moves := p.Moves(); len(moves) != 1 || !slices.Equal(moves[0].To, []int32{1, 4}) || len(moves[0].Added()) != 1 {
		t.Errorf("%+v", moves)
	}
}

// Rack c was offline, and its replicas were copied to the others. Even shares alone would give it only some of them back.
func TestBalanceSpreadsOverRacksAgain(t *testing.T) {
	var brokers []ops.Broker
	for i, rack := range []string{"a", "a", "b", "b", "c", ""} {
		brokers = append(brokers, ops.Broker{ID: int32(i), Rack: rack, Live: true})
	}
	var partitions []ops.Partition
	for i := range int32(12) {
		partitions = append(partitions, ops.Partition{Topic: "t", Partition: i, Replicas: []int32{i % 4, (i + 1) % 4, (i + 2) % 4}})
	}
	for _, brokers := range [][]ops.Broker{brokers[:5], brokers} {
		p := NewPlan(brokers, partitions)
		p.BalanceReplicas()
		for _, planned := range p.partitions {
			if slices.ContainsFunc(planned.Replicas, func(id int32) bool { return p.countReplicasInRack(&planned, id, id) > 0 }) {
				t.Errorf("%d brokers: partition %d is on %v", len(brokers), planned.Partition, planned.Replicas)
			}
		}
		again := NewPlan(brokers, p.partitions)
		again.BalanceReplicas()
		if len(again.Moves()) > 0 {
			t.Errorf("%d brokers: the next plan moves %+v", len(brokers), again.Moves())
		}
	}
}

// A fourth broker gets a quarter of the data, however sizes are distributed, and no more is copied than that needs.
func TestBalanceGivesNewBrokerItsShareOfBytes(t *testing.T) {
	seed := rand.Int63()
	random := rand.New(rand.NewSource(seed))
	allCopied := 0.0 // sum of the shares
	for round := range 100 {
		brokers := []ops.Broker{{ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3, Live: true}, {ID: 4, Live: true}}
		var partitions []ops.Partition
		total, largest := int64(0), int64(0)
		add := func(topic string, count, factor int, size func() int64) {
			for i := range count {
				p := ops.Partition{Topic: topic, Partition: int32(i), Size: size()}
				for r := range factor {
					p.Replicas = append(p.Replicas, int32((i+r)%3+1))
				}
				partitions = append(partitions, p)
				total += int64(factor) * p.Size
				largest = max(largest, p.Size)
			}
		}
		add("__consumer_offsets", 50, 3, func() int64 { return 0 })
		for topic := range 1 + round%5 {
			base := int64(1+random.Intn(20)) << 28
			add(string(rune('a'+topic)), 40, 1+random.Intn(3), func() int64 { return base + random.Int63n(base) })
		}

		p := NewPlan(brokers, partitions)
		p.BalanceReplicas()
		p.BalanceLeaders()
		bytes, counts, copied := map[int32]int64{}, map[string]map[int32]int{}, int64(0)
		for _, t := range p.partitions {
			if counts[t.Topic] == nil {
				counts[t.Topic] = map[int32]int{}
			}
			for _, id := range t.Replicas {
				bytes[id] += t.Size
				counts[t.Topic][id]++
			}
		}
		for _, m := range p.Moves() {
			for _, t := range p.partitions {
				if t.Topic == m.Topic && t.Partition == m.Partition {
					copied += t.Size * int64(len(m.Added()))
				}
			}
		}
		for _, b := range brokers {
			if share := float64(bytes[b.ID]) / float64(total); share < 0.225 || share > 0.275 {
				t.Errorf("seed %d, round %d: broker %d has %.3f of the data", seed, round, b.ID, share)
			}
			for topic, count := range counts {
				if count[b.ID]-count[b.ID%4+1] > 1 {
					t.Errorf("seed %d, round %d: replicas of %s: %v", seed, round, topic, count)
				}
			}
		}
		// A few sizes need many exchanges.
		share := float64(copied) / float64(total)
		allCopied += share
		if share > 0.65 {
			t.Errorf("seed %d, round %d: %.2f of the data is copied", seed, round, share)
		}

		again := NewPlan(brokers, p.partitions)
		again.BalanceReplicas()
		again.BalanceLeaders()
		if moves := again.Moves(); len(moves) > 0 {
			t.Errorf("seed %d, round %d: %d moves are left", seed, round, len(moves))
		}
	}
	if allCopied > 100*0.35 {
		t.Errorf("seed %d: %.2f of the data is copied on average", seed, allCopied/100)
	}
}

// Each broker has as many partitions as the others, but one has the large ones: partitions change places.
func TestBalanceExchangesLargeAndSmallPartitions(t *testing.T) {
	for replicas := range 3 {
		brokers := []ops.Broker{{ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3, Live: true}, {ID: 4, Live: true}}
		var partitions []ops.Partition
		total := int64(0)
		for i := range 48 {
			p := ops.Partition{Topic: "t", Partition: int32(i), Size: int64(1+i) << 28}
			for r := range replicas + 1 {
				p.Replicas = append(p.Replicas, int32((i/12+r)%4+1))
			}
			partitions, total = append(partitions, p), total+p.Size
		}
		p := NewPlan(brokers, partitions)
		p.BalanceReplicas()
		bytes := map[int32]int64{}
		for _, t := range p.partitions {
			for _, id := range t.Replicas {
				bytes[id] += t.Size
			}
		}
		for _, b := range brokers {
			if share := float64(bytes[b.ID]) / float64(total*int64(replicas+1)); share < 0.225 || share > 0.275 || p.replicas[b.ID] != 12*(replicas+1) {
				t.Errorf("%d replicas: broker %d has %.3f of the data, and %d replicas", replicas+1, b.ID, share, p.replicas[b.ID])
			}
		}
	}
}

// A large cluster is planned in a moment.
func BenchmarkBalance(b *testing.B) {
	var brokers []ops.Broker
	for id := range int32(30) {
		brokers = append(brokers, ops.Broker{ID: id, Live: true})
	}
	var partitions []ops.Partition
	for i := range int32(50_000) {
		partitions = append(partitions, ops.Partition{Topic: "t", Partition: i, Replicas: []int32{i % 15, (i + 1) % 15, (i + 2) % 15}})
	}
	for b.Loop() {
		p := NewPlan(brokers, partitions)
		p.BalanceReplicas()
		p.BalanceLeaders()
	}
}
