package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// placed returns the metadata of one topic, and of brokers from 0 whose racks are the letters of racks. A dash stands for no rack.
func placed(t testing.TB, racks string, partitions ...*metadata.Partition) *metadata.Image {
	id := protocol.UUID{1}
	records := []metadata.Record{&metadata.TopicRecord{Name: "orders", ID: id}, &metadata.PartitionsRecord{TopicID: id, Partitions: partitions}}
	for i, rack := range racks {
		records = append(records, &metadata.BrokerRecord{Broker: metadata.Broker{ID: int32(i), Rack: strings.Trim(string(rack), "-")}})
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	return image
}

func on(replicas ...int32) *metadata.Partition {
	return &metadata.Partition{Replicas: replicas, ISR: replicas, Leader: replicas[0]}
}

func TestRisksOfAPlacement(t *testing.T) {
	three, leaving := []int32{0, 1, 2}, on(0, 1, 2, 3)
	leaving.Adding, leaving.Removing = []int32{2}, []int32{3}
	for _, tt := range []struct {
		name, racks string
		voters      []int32
		partition   *metadata.Partition
		minISR      int
		want        string // rack, brokers, quorum, partitions, movable
	}{
		{"a single broker", "a", []int32{0}, on(0), 1, "[]"},
		{"no racks", "---", three, on(0, 1, 2), 2, "[]"},
		{"a rack for each", "abc", three, on(0, 1, 2), 2, "[]"},
		{"two in each rack", "abcabc", three, on(3, 1, 5), 2, "[]"},
		{"racks are being added", "a--", three, on(0, 1, 2), 2, "[]"},
		{"a broker came back in another rack", "aba", three, on(0, 1, 2), 2, "[{a [0 2] true 1 0}]"},
		{"one replica is enough", "aba", nil, on(0, 1, 2), 1, "[]"},
		{"one rack", "aaa", nil, on(0, 1, 2), 1, "[{a [0 1 2] false 1 0}]"},
		{"a free rack", "abca", three, on(0, 1, 3), 2, "[{a [0 3] false 1 1}]"},
		{"a reassignment repairs it", "abca", three, leaving, 2, "[]"},
		{"only the voters", "aabc", three, on(1, 2, 3), 2, "[{a [0 1] true 0 0}]"},
		{"two of five voters", "aabbc", []int32{0, 1, 2, 3, 4}, on(0, 2, 4), 2, "[]"},
		{"half of four voters", "aabc", []int32{0, 1, 2, 3}, on(0, 2, 3), 2, "[{a [0 1] true 0 0}]"},
		{"dedicated controllers", "abca", []int32{7, 8, 9}, on(0, 1, 2), 2, "[]"},
		{"one replica", "abca", three, on(0), 1, "[]"},
		{"all replicas are needed", "abca", three, on(0, 3), 2, "[]"},
	} {
		p := placement{image: placed(t, tt.racks, tt.partition), voters: tt.voters, minISR: func(string) int { return tt.minISR }}
		if got := fmt.Sprint(p.risks(racksOf(p.image))); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestOneMachineIsNamedOnlyIfASettingStatesIt(t *testing.T) {
	host, stated := drift.Machine{Name: "a"}, drift.Machine{Name: "a", IsStated: true}
	for _, tt := range []struct {
		known map[int32]drift.Machine
		want  int
	}{
		{map[int32]drift.Machine{0: host, 1: host, 2: host}, 0},
		{map[int32]drift.Machine{0: host, 1: host, 2: {Name: "b"}}, 3},
		{map[int32]drift.Machine{0: stated, 1: stated, 2: stated}, 3},
	} {
		if got := machinesOf(tt.known); len(got) != tt.want {
			t.Errorf("%v: %v", tt.known, got)
		}
	}
}

func BenchmarkPlacementOfTenThousandPartitions(b *testing.B) {
	var partitions []*metadata.Partition
	for i := range int32(10_000) {
		partitions = append(partitions, on(i%6, (i+1)%6, (i+2)%6))
	}
	p := placement{image: placed(b, "abcabb", partitions...), voters: []int32{0, 1, 2}, minISR: func(string) int { return 2 }}
	b.ReportAllocs()
	for b.Loop() {
		p.risks(racksOf(p.image))
	}
}
