package cli

import (
	"testing"
	"time"
)

func TestStepOfTheBalancerIsBounded(t *testing.T) {
	for _, tt := range []struct {
		name string
		size int64
		room map[int32]int64
		want int
	}{
		{"small partitions", 1, map[int32]int64{2: 1 << 40}, stepPartitions},
		{"large ones", stepBytes / 2, map[int32]int64{2: 1 << 40}, 2},
		{"larger than a step", 5 * stepBytes, map[int32]int64{2: 1 << 40}, 1},
		{"half of the room", 100, map[int32]int64{2: 600}, 3},
		{"room that is not known", 1, nil, 0},
	} {
		s := &clusterState{index: map[partitionName]int{}}
		var moves []replicaMove
		for i := range int32(100) {
			s.index[partitionName{"orders", i}] = int(i)
			s.Partitions = append(s.Partitions, clusterPartition{Topic: "orders", Partition: i, Replicas: []int32{1}, Size: tt.size})
			moves = append(moves, replicaMove{Topic: "orders", Partition: i, From: []int32{1}, To: []int32{2}})
		}
		if got := len(s.nextMoves(moves, tt.room)); got != tt.want {
			t.Errorf("%s: %d moves, not %d", tt.name, got, tt.want)
		}
	}
}

func TestProgressTellsTheTimeLeft(t *testing.T) {
	var p progress
	began := time.Now()
	p.line(began, 3, 300<<20)
	if got, want := p.line(began.Add(10*time.Second), 2, 200<<20), "2 partitions and 200.0 MiB left, 10.0 MiB a second, about 21s to go"; got != want {
		t.Errorf("%q, not %q", got, want)
	}
	if got, want := p.line(began.Add(20*time.Second), 2, 400<<20), "2 partitions and 400.0 MiB left; the copies do not gain on the producers"; got != want {
		t.Errorf("%q, not %q", got, want)
	}
}
