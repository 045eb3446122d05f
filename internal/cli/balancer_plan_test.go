package cli

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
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
		s := &clusterState{index: map[partitionName]int{}}
		var moves []replicaMove
		for i := range int32(100) {
			s.index[partitionName{"orders", i}] = int(i)
			s.Partitions = append(s.Partitions, clusterPartition{Topic: "orders", Partition: i, Leader: 1, Replicas: []int32{1}, Size: tt.size})
			moves = append(moves, replicaMove{Topic: "orders", Partition: i, From: []int32{1}, To: []int32{2}})
		}
		if got := len(s.nextMoves(moves, tt.room)); got != tt.want {
			t.Errorf("%s: %d moves, not %d", tt.name, got, tt.want)
		}
	}
}

// Broker 3 is in the rack of the broker that is gone, and has room for a few of its replicas only.
func TestReplacementsGoWhereThereIsRoom(t *testing.T) {
	s := &clusterState{index: map[partitionName]int{},
		Brokers: []clusterBroker{{ID: 1, Rack: "a", Live: true}, {ID: 2, Rack: "b"}, {ID: 3, Rack: "b", Live: true}, {ID: 4, Rack: "a", Live: true}}}
	for i := range int32(10) {
		s.index[partitionName{"orders", i}] = int(i)
		s.Partitions = append(s.Partitions, clusterPartition{Topic: "orders", Partition: i, Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1}, Size: 100})
	}
	room := map[int32][]int64{1: {0}, 3: {400}, 4: {1 << 40}}
	got := map[int32]int{}
	for next := s.nextMoves(s.replacements([]int32{2}, room), room); len(next) > 0; next = s.nextMoves(s.replacements([]int32{2}, room), room) {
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
	state := func() *clusterState {
		return &clusterState{Brokers: []clusterBroker{{ID: 1, Live: true}, {ID: 2, Live: true}}, index: map[partitionName]int{{"a", 0}: 0, {"b", 0}: 1},
			Partitions: []clusterPartition{{Topic: "a", Replicas: []int32{1}}, {Topic: "b", Replicas: []int32{1}}}}
	}
	for _, tt := range []struct {
		name   string
		change func(*clusterState)
		want   bool
	}{
		{"nothing", func(*clusterState) {}, false},
		{"the partition has other replicas", func(s *clusterState) { s.Partitions[0].Replicas = []int32{1, 2} }, true},
		{"it is deleted", func(s *clusterState) { delete(s.index, partitionName{"a", 0}) }, true},
		{"another one is being reassigned", func(s *clusterState) { s.Partitions[1].Moving = true }, true},
		{"a broker is drained", func(s *clusterState) { s.Drained = []int32{2} }, true},
		{"a broker is away", func(s *clusterState) { s.Brokers[1].Live = false }, true},
	} {
		later := state()
		tt.change(later)
		if got := state().isOutdated(later, []replicaMove{{Topic: "a", From: []int32{1}, To: []int32{2}}}); got != tt.want {
			t.Errorf("%s: outdated is %v", tt.name, got)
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
	if got, want := p.line(began.Add(20*time.Second), 2, 400<<20), "2 partitions and 400.0 MiB left; copying is not catching up with the producers"; got != want {
		t.Errorf("%q, not %q", got, want)
	}
}

// If such a copy did not count, each step would begin more of them, and compare each with the same free room.
func TestCopyCountsThoughAnotherReplicaIsAway(t *testing.T) {
	s := &clusterState{Brokers: []clusterBroker{{ID: 1, Live: true}, {ID: 3}, {ID: 4, Live: true}}}
	p := &clusterPartition{Moving: true, Leader: 1, Replicas: []int32{1, 4, 3}, ISR: []int32{1}}
	if !s.isCopying(p) {
		t.Error("broker 4 copies, and that does not count")
	}
	if p.ISR = []int32{1, 4}; s.isCopying(p) {
		t.Error("a reassignment that only waits for broker 3 counts as a copy")
	}
}

func TestCopiesUnderWayCountInAStep(t *testing.T) {
	s := &clusterState{Brokers: []clusterBroker{{ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3, Live: true}}, index: map[partitionName]int{}}
	var moves []replicaMove
	for i, to := range []int32{3, 2, 3} {
		s.index[partitionName{"orders", int32(i)}] = i
		s.Partitions = append(s.Partitions, clusterPartition{Topic: "orders", Partition: int32(i), Leader: 1, Replicas: []int32{1}, ISR: []int32{1}, Size: stepBytes})
		moves = append(moves, replicaMove{Topic: "orders", Partition: int32(i), From: []int32{1}, To: []int32{to}})
	}
	s.Partitions[0].Moving, s.Partitions[0].Replicas = true, []int32{2}
	if next := s.nextMoves(moves, map[int32][]int64{1: {0}, 2: {1 << 40}, 3: {1 << 40}}); len(next) != 1 || next[0].Partition != 2 {
		t.Errorf("while partition 0 is copied to broker 2, the step is %+v", next)
	}
}

// endingMove is a cluster in which a move from broker 1 to 2 ends right after the first request for metadata.
type endingMove struct{ ended bool }

func (c *endingMove) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp := req.ResponseKind()
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		c.ended = true
		resp.Topics = []kmsg.MetadataResponseTopic{{Topic: new("orders"), Partitions: []kmsg.MetadataResponseTopicPartition{{Replicas: []int32{2, 1}}}}}
	case *kmsg.ListPartitionReassignmentsResponse:
		if !c.ended {
			resp.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{{Topic: "orders", Partitions: []kmsg.ListPartitionReassignmentsResponseTopicPartition{
				{Replicas: []int32{2, 1}, AddingReplicas: []int32{2}, RemovingReplicas: []int32{1}}}}}
		}
	}
	return resp, nil
}

// A plan that saw both replicas would replace that of broker 1 again, and the partition would keep one too many.
func TestMoveThatEndsWhileTheStateIsReadAddsNoReplica(t *testing.T) {
	_, all, err := (&admin{}).partitions(t.Context(), &endingMove{})
	if err != nil || !slices.Equal(all[0].Replicas, []int32{2}) {
		t.Errorf("%+v, %v", all, err)
	}
}

func TestBalancerDoesNotFillADiskStepByStep(t *testing.T) {
	s := &clusterState{index: map[partitionName]int{}}
	var moves []replicaMove
	for i := range int32(200) {
		s.index[partitionName{"orders", i}] = int(i)
		s.Partitions = append(s.Partitions, clusterPartition{Topic: "orders", Partition: i, Leader: 1, Replicas: []int32{1}, Size: 10})
		moves = append(moves, replicaMove{Topic: "orders", Partition: i, From: []int32{1}, To: []int32{2}})
	}
	free := int64(1000)
	for next := moves; len(next) > 0; moves = moves[len(next):] {
		next = s.nextMoves(moves, map[int32][]int64{1: {0}, 2: {free}})
		for _, m := range next {
			s.Partitions[m.Partition].Replicas = m.To
			free -= 10
		}
	}
	if free != 200 {
		t.Errorf("%d of 1000 bytes are left", free)
	}
}
