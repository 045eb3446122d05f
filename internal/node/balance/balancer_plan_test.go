package balance

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func TestStepOfTheBalancerIsBounded(t *testing.T) {
	for _, tt := range []struct {
		name string
		size int64
		room map[int32][]int64
		want int
	}{
		{"small partitions", 1, map[int32][]int64{1: {0}, 2: {1 << 40}}, stepPartitions},
		{"large ones", stepBytes / 2, map[int32][]int64{1: {0}, 2: {1 << 40}}, 2},
		{"larger than a step", 5 * stepBytes, map[int32][]int64{1: {0}, 2: {1 << 40}}, 1},
		{"half of the room", 100, map[int32][]int64{1: {0}, 2: {600}}, 3},
		{"several directories", 400, map[int32][]int64{1: {0}, 2: {600, 600}}, 0},
		{"room that is not known", 1, map[int32][]int64{1: {0}}, 0},
		{"a size that is not known", 0, map[int32][]int64{2: {600}}, 0},
	} {
		s := &ops.State{}
		var moves []ops.Move
		for i := range int32(100) {
			s.Partitions = append(s.Partitions, ops.Partition{Topic: "orders", Partition: i, Leader: 1, Replicas: []int32{1}, Size: tt.size})
			moves = append(moves, ops.Move{Topic: "orders", Partition: i, From: []int32{1}, To: []int32{2}})
		}
		if got := len(nextMoves(s, moves, tt.room)); got != tt.want {
			t.Errorf("%s: %d moves, not %d", tt.name, got, tt.want)
		}
	}
}

// Broker 3 is in the rack of the broker that is gone, and has room for a few of its replicas only.
func TestReplacementsGoWhereThereIsRoom(t *testing.T) {
	s := &ops.State{
		Brokers: []ops.Broker{{ID: 1, Rack: "a", Live: true}, {ID: 2, Rack: "b"}, {ID: 3, Rack: "b", Live: true}, {ID: 4, Rack: "a", Live: true}}}
	for i := range int32(10) {
		s.Partitions = append(s.Partitions, ops.Partition{Topic: "orders", Partition: i, Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1}, Size: 100})
	}
	room := map[int32][]int64{1: {0}, 3: {400}, 4: {1 << 40}}
	got := map[int32]int{}
	for next := nextMoves(s, replacementMoves(s, []int32{2}, room), room); len(next) > 0; next = nextMoves(s, replacementMoves(s, []int32{2}, room), room) {
		for _, m := range next {
			s.Partitions[m.Partition].Replicas = m.To
			got[m.To[1]]++
			room[m.To[1]][0] -= 100
		}
	}
	if got[3] != 3 || got[4] != 7 {
		t.Errorf("replicas by broker: %v", got)
	}
}

func TestChangesThatOutdateAPlan(t *testing.T) {
	state := func() *ops.State {
		return &ops.State{Brokers: []ops.Broker{{ID: 1, Live: true}, {ID: 2, Live: true}},
			Partitions: []ops.Partition{{Topic: "a", Replicas: []int32{1}}, {Topic: "b", Replicas: []int32{1}}}}
	}
	for _, tt := range []struct {
		name   string
		change func(*ops.State)
		want   bool
	}{
		{"nothing", func(*ops.State) {}, false},
		{"the partition has other replicas", func(s *ops.State) { s.Partitions[0].Replicas = []int32{1, 2} }, true},
		{"it is deleted", func(s *ops.State) { s.Partitions = s.Partitions[1:] }, true},
		{"another one is being reassigned", func(s *ops.State) { s.Partitions[1].Moving = true }, true},
		{"a broker is drained", func(s *ops.State) { s.Drained = []int32{2} }, true},
		{"a broker is offline", func(s *ops.State) { s.Brokers[1].Live = false }, true},
	} {
		later := state()
		tt.change(later)
		if got := areMovesOutdated(state(), later, []ops.Move{{Topic: "a", From: []int32{1}, To: []int32{2}}}); got != tt.want {
			t.Errorf("%s: outdated is %v", tt.name, got)
		}
	}
}

// If such a copy did not count, each step would begin more of them, and compare each with the same free room.
func TestCopyCountsThoughAnotherReplicaIsOffline(t *testing.T) {
	s := &ops.State{Brokers: []ops.Broker{{ID: 1, Live: true}, {ID: 3}, {ID: 4, Live: true}}}
	p := &ops.Partition{Moving: true, Leader: 1, Replicas: []int32{1, 4, 3}, ISR: []int32{1}}
	if !isCopying(s, p) {
		t.Error("broker 4 copies, and that does not count")
	}
	p.ISR = []int32{1, 4}
	if isCopying(s, p) {
		t.Error("a reassignment that only waits for broker 3 counts as a copy")
	}
}

func TestCopiesUnderWayCountInAStep(t *testing.T) {
	s := &ops.State{Brokers: []ops.Broker{{ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3, Live: true}}}
	var moves []ops.Move
	for i, to := range []int32{3, 2, 3} {
		s.Partitions = append(s.Partitions, ops.Partition{Topic: "orders", Partition: int32(i), Leader: 1, Replicas: []int32{1}, ISR: []int32{1}, Size: stepBytes})
		moves = append(moves, ops.Move{Topic: "orders", Partition: int32(i), From: []int32{1}, To: []int32{to}})
	}
	s.Partitions[0].Moving, s.Partitions[0].Replicas = true, []int32{2}
	if next := nextMoves(s, moves, map[int32][]int64{1: {0}, 2: {1 << 40}, 3: {1 << 40}}); len(next) != 1 || next[0].Partition != 2 {
		t.Errorf("while partition 0 is copied to broker 2, the step is %+v", next)
	}
}

func TestBalancerDoesNotFillADiskStepByStep(t *testing.T) {
	s := &ops.State{}
	var moves []ops.Move
	for i := range int32(200) {
		s.Partitions = append(s.Partitions, ops.Partition{Topic: "orders", Partition: i, Leader: 1, Replicas: []int32{1}, Size: 10})
		moves = append(moves, ops.Move{Topic: "orders", Partition: i, From: []int32{1}, To: []int32{2}})
	}
	free := int64(1000)
	for next := moves; len(next) > 0; moves = moves[len(next):] {
		next = nextMoves(s, moves, map[int32][]int64{1: {0}, 2: {free}})
		for _, m := range next {
			s.Partitions[m.Partition].Replicas = m.To
			free -= 10
		}
	}
	if free != 200 {
		t.Errorf("%d of 1000 bytes are left", free)
	}
}
